/* Fuzzes changes and reloads of a running node's settings. A refused change has no effect; a setting that needs a
 * restart never changes; a node that was started in async mode stays in it; the displayed value of a live setting can
 * be set again without changing it; the JSON is valid.
 *
 * The input is lines. A line that begins with "!" is a file, with ";" for its line ends: the node starts with the first
 * file and reloads later ones. Any other line is one command of tab-separated items: NAME=VALUE, or NAME to reset
 * it. */
#include <cjson/cJSON.h>
#include <sys/mman.h>
#include <unistd.h>

#include "fuzz/support/fuzz.h"
#include "replication/server/config/config_json.h"

#define STEPS 8
#define CHANGES 6

static int read_file(struct config *c, const uint8_t *p, size_t n) {
  static int fd = -1;
  static char path[40], text[4096];
  if (fd < 0) CHECK((fd = memfd_create("config", 0)) >= 0);
  snprintf(path, sizeof path, "/proc/self/fd/%d", fd);
  if (n > sizeof text) n = sizeof text;
  for (size_t i = 0; i < n; i++) text[i] = (char)(p[i] == ';' ? '\n' : p[i]);
  CHECK(ftruncate(fd, 0) == 0 && pwrite(fd, text, n, 0) == (ssize_t)n);
  char *argv[] = {"program", "--data=d", "--listen=1", "--retain=2h", "--config", path};
  struct buf errors = {0};
  const int rc = config_load(c, DAEMON_PRIMARY, sizeof argv / sizeof *argv, argv, &errors);
  buf_free(&errors);
  return rc;
}

static int change(struct config_merge *m, const uint8_t *p, size_t n) {
  struct config_change all[CHANGES];
  struct buf warnings = {0};
  size_t count = 0;
  for (size_t at = 0; at < n && count < CHANGES;) {
    const uint8_t *word = p + at, *tab = memchr(word, '\t', n - at);
    const size_t len = tab ? (size_t)(tab - word) : n - at;
    const uint8_t *eq = memchr(word, '=', len);
    const size_t name_n = eq ? (size_t)(eq - word) : len;
    all[count++] = (struct config_change){word, eq ? eq + 1 : NULL, name_n, eq ? len - name_n - 1 : 0};
    at += len + 1;
  }
  const int rc = merge_change(m, all, count, &warnings);
  buf_free(&warnings);
  return rc;
}

static void check_shown(const struct config_merge *m, const struct config *now, const struct option *o) {
  char room[OPTION_TEXT_BYTES];
  struct config_merge again = *m;
  struct buf warnings = {0};
  const char *text = option_text(now, o, room);
  CHECK(text);
  CHECK(merge_change(&again, &(struct config_change){o->name, text, strlen(o->name), strlen(text)}, 1, &warnings) ==
        DW_OK);
  CHECK(again.set[o - option_table] == option_number(now, o));
  buf_free(&warnings);
}

static void check(const struct config_merge *m, const struct config *before, int rc) {
  struct config now;
  merge_now(m, &now);
  for (size_t k = 0; k < option_count; k++) {
    const struct option *o = &option_table[k];
    if (rc) CHECK(option_same(&now, before, o) && now.origin[k].source == before->origin[k].source);
    if (!o->live) CHECK(option_same(&now, m->start, o));
    if (o->live && !option_same(&now, before, o)) check_shown(m, &now, o);
  }
  CHECK(m->start->engine.mode != DW_ASYNC || now.engine.mode == DW_ASYNC);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size) {
  static struct config files[1 + STEPS];
  struct config_merge m = {.kind = DAEMON_PRIMARY, .start = files, .next = files};
  size_t used = 1;
  CHECK(read_file(files, data, 0) == DW_OK);
  for (size_t at = 0, step = 0; at < size && step < STEPS; step++) {
    const uint8_t *line = data + at, *end = memchr(line, '\n', size - at);
    const size_t n = end ? (size_t)(end - line) : size - at;
    struct config before;
    at += n + 1;
    merge_now(&m, &before);
    int rc = n && *line == '!' ? read_file(&files[used++], line + 1, n - 1) : change(&m, line, n);
    if (rc == DW_OK && n && *line == '!' && step == 0) m.start = m.next = &files[1];
    if (rc == DW_OK && n && *line == '!' && step > 0) rc = merge_reload(&m, &files[used - 1]);
    check(&m, &before, rc);
  }
  char *json = config_json(&m, NULL);
  cJSON *parsed = cJSON_Parse(json);
  CHECK(parsed);
  cJSON_Delete(parsed);
  free(json);
  while (used) config_free(&files[--used]);
  return 0;
}
