/* See edit.h. */
#include "replication/server/resp/edit.h"

#include <stdlib.h>
#include <string.h>

#include "engine/counter.h"
#include "replication/server/resp/internal.h"
#include "replication/server/resp/point.h"
#include "wal/base/pages.h"
#include "wal/base/status.h"

/* ---- looking and writing --------------------------------------------------------------------------- */

static int keep(void *arg, const char *val, size_t n) {
  struct buf *value = arg;
  value->len = 0;
  int rc = buf_reserve(value, n + 1);
  return rc || !n ? rc : buf_append(value, val, n);
}

static int keep_logged(void *arg, const struct value_head *head, const char *val, size_t n) {
  (void)head;
  return keep(arg, val, n);
}

static int see(void *arg, const char *val, size_t n) {
  (void)arg, (void)val, (void)n;
  return DW_OK;
}

static int see_logged(void *arg, const struct value_head *head, const char *val, size_t n) {
  (void)arg, (void)head, (void)val, (void)n;
  return DW_OK;
}

static int note(struct edit *e, const uint8_t *key, size_t klen) {
  uint8_t n[4];
  if (!e->seen) return DW_OK;
  put_u32(n, (uint32_t)klen);
  int rc = buf_append(e->seen, n, 4);
  return rc ? rc : buf_append(e->seen, key, klen);
}

int edit_look(struct edit *e, const uint8_t *key, size_t klen, const uint8_t **val, size_t *vlen) {
  const struct overlay_entry *own = e->log ? NULL : overlay_find(&e->over, key, klen);
  if (own) {
    *val = own->val;
    *vlen = own->vlen;
    return own->deleted ? DW_NOT_FOUND : DW_OK;
  }
  int rc = e->log ? exact_look(e->log, NS_USER, key, klen, keep_logged, &e->value) : note(e, key, klen);
  if (!e->log && rc == DW_OK) rc = engine_point_look(e->point, NS_USER, key, klen, keep, &e->value);
  *val = e->value.data;
  *vlen = rc == DW_OK ? e->value.len : 0;
  return rc;
}

int edit_there(struct edit *e, const uint8_t *key, size_t klen) {
  const struct overlay_entry *own = e->log ? NULL : overlay_find(&e->over, key, klen);
  if (own) return own->deleted ? DW_NOT_FOUND : DW_OK;
  if (e->log) return exact_look(e->log, NS_USER, key, klen, see_logged, NULL);
  int rc = note(e, key, klen);
  return rc ? rc : engine_point_look(e->point, NS_USER, key, klen, see, NULL);
}

int edit_put(struct edit *e, const uint8_t *key, size_t klen, const uint8_t *val, size_t vlen) {
  int rc = dw_batch_put(e->out, key, klen, val, vlen);
  return rc || e->log ? rc : overlay_set(&e->over, key, klen, val ? val : (const uint8_t *)"", vlen);
}

struct made {
  struct made *next;
  uint8_t bytes[];
};

int edit_put_made(struct edit *e, const uint8_t *key, size_t klen, const uint8_t *val, size_t vlen) {
  if (e->log) return edit_put(e, key, klen, val, vlen);
  struct made *m = malloc(sizeof *m + vlen);
  if (!m) return dw_fail_nomem(vlen);
  m->next = e->made;
  e->made = m;
  if (vlen) memcpy(m->bytes, val, vlen);
  return edit_put(e, key, klen, m->bytes, vlen);
}

void edit_added(struct edit *e, int64_t by) {
  if (e->sums) counter_noted(e->sums, dw_batch_count(e->out) - 1, by);
}

int edit_delete(struct edit *e, const uint8_t *key, size_t klen) {
  int rc = dw_batch_delete(e->out, key, klen);
  return rc || e->log ? rc : overlay_set(&e->over, key, klen, NULL, 0);
}

int edit_reply_room(struct edit *e, size_t n, bool *fits) {
  e->takes += BESIDE_VALUE + n;
  if (e->takes > OUT_HARD) return dw_fail(DW_INVALID, "the reply would exceed %u bytes", OUT_HARD);
  *fits = !e->room || e->takes <= e->room;
  if (e->c) return memory_room(e->c, e->reply, n);
  if (!*fits || !e->room || e->reply->cap >= e->room || n < IN_CHUNK) return DW_OK;
  int rc = buf_reserve(e->reply, e->room);
  if (rc == DW_OK) large_pages(e->reply->data, e->room);
  return rc;
}

int edit_reply_value(struct edit *e, int rc, const uint8_t *val, size_t vlen) {
  bool fits = true;
  if (rc == DW_NOT_FOUND) return resp_nil(e->reply, e->proto);
  if (rc == DW_OK) rc = edit_reply_room(e, vlen, &fits);
  return rc || !fits ? rc : resp_bulk(e->reply, val, vlen);
}

void edit_end(struct edit *e) {
  for (struct made *m; (m = e->made);) {
    e->made = m->next;
    free(m);
  }
  overlay_free(&e->over);
  buf_free(&e->value);
}

/* ---- jobs ------------------------------------------------------------------------------------------ */

edit_fn edit_of(const struct cmd *cmd) {
  const struct cmd_spec *spec = resp_find(cmd->argv[0], cmd->argl[0]);
  return spec->subs && !about_value(cmd) ? NULL : spec->edit;
}

struct cmd job_command(const struct job *j, uint32_t k) {
  return (struct cmd){j->begin[k + 1] - j->begin[k], j->argv + j->begin[k], j->argl + j->begin[k]};
}

static struct job *make(const struct cmd *cmd, bool copies) {
  const size_t bytes = copies ? cmd->argl[0] + cmd_bytes(cmd) : 0;
  const size_t lists = cmd->argc * (sizeof *cmd->argv + sizeof *cmd->argl) + 2 * sizeof(size_t);
  struct job *j = malloc(sizeof *j + lists + bytes);
  if (!j) return NULL;
  *j = (struct job){.count = 1, .argv = (const uint8_t **)(j + 1)};
  j->argl = (size_t *)(j->argv + cmd->argc);
  j->begin = j->argl + cmd->argc;
  j->begin[0] = 0;
  j->begin[1] = cmd->argc;
  uint8_t *at = (uint8_t *)(j->begin + 2);
  for (size_t i = 0; i < cmd->argc; i++) {
    j->argv[i] = copies ? at : cmd->argv[i];
    j->argl[i] = cmd->argl[i];
    if (!copies || !cmd->argl[i]) continue;
    memcpy(at, cmd->argv[i], cmd->argl[i]);
    at += cmd->argl[i];
  }
  return j;
}

struct job *job_copy(const struct cmd *cmd) {
  return make(cmd, true);
}
struct job *job_borrow(const struct cmd *cmd) {
  return make(cmd, false);
}

void job_free(struct job *j) {
  if (!j) return;
  for (uint32_t k = 0; j->said && k < j->count; k++) buf_free(&j->said[k]);
  free(j->said);
  if (j->argv != (const uint8_t **)(j + 1)) {
    free(j->argv);
    free(j->argl);
    free(j->begin);
  }
  buf_free(&j->bytes);
  buf_free(&j->watched);
  buf_free(&j->news);
  free(j);
}

int job_watched(struct job *j, struct exact_view *v) {
  const uint8_t *at = j->watched.data, *end = at + j->watched.len;
  int rc = DW_OK;
  while (rc == DW_OK && at < end) {
    const dw_point point = {get_u64(at), get_u64(at + 8)};
    const uint32_t klen = get_u32(at + 16);
    rc = exact_unchanged(v, NS_USER, at + 20, klen, &point);
    at += 20 + klen;
  }
  j->lost = rc == DW_CONFLICT;
  return rc;
}

int job_run(struct job *j, struct edit *e) {
  struct counter_notes sums = {.n = 0};
  e->reply->len = 0;
  e->takes = 0;
  e->job = j;
  j->news.len = 0;
  e->sums = e->log ? &sums : NULL;
  int rc = e->log ? job_watched(j, e->log) : DW_OK;
  if (rc == DW_OK && j->array) rc = resp_array(e->reply, j->count);
  for (uint32_t k = 0; rc == DW_OK && k < j->count; k++) {
    const struct cmd cmd = job_command(j, k);
    const edit_fn edit = edit_of(&cmd);
    rc = edit ? edit(e, &cmd) : resp_raw(e->reply, j->said[k].data, j->said[k].len);
    if (rc == DW_OK && e->reply->len > OUT_HARD) rc = dw_fail(DW_INVALID, "the reply would exceed %u bytes", OUT_HARD);
  }
  if (rc == DW_OK && sums.n) rc = counter_note(e->log, e->out, &sums);
  e->sums = NULL;
  return rc;
}
