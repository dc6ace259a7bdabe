/* `dabbawal load`: reads, parses, sends with a bounded window, counts what comes back.
 *
 *   file --input.h--> parser --records--> queued bytes --socket--> server
 *                                              <-------replies---- matched to records in order
 *
 * Memory is bounded by the input's chunks, one record, the window (--pipeline) and QUEUE_BYTES of unsent commands, that
 * of the server by FLIGHT_BYTES of unanswered ones: whatever would exceed them first waits for replies. Nothing is sent
 * twice: a failed record is reported and counted. Nothing is held back: before it waits for more input it sends what it
 * has. Ctrl-C ends the reading; what is in flight gets STOP_MS.
 *
 * Redis's append-only directory comes through load_aof.h instead. Once --follow has caught up, Ctrl-C is the regular
 * end: all that Redis has written by then is still loaded.
 */
#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>
#include <sys/stat.h>
#include <unistd.h>

#include "engine/collections/encoding.h"
#include "replication/cli/interrupt.h"
#include "replication/cli/load/load_aof.h"
#include "replication/cli/load/load_flags.h"
#include "replication/cli/load/load_parse.h"
#include "replication/cli/load/load_progress.h"
#include "replication/cli/load/load_ttl.h"
#include "replication/cli/migrate/live_load.h"
#include "replication/cli/redis/redis_server.h"
#include "replication/cli/request.h"
#include "replication/cli/shards/routing.h"
#include "replication/server/config/config.h"
#include "replication/server/resp/client/call.h"
#include "replication/util/error_reply.h"
#include "replication/server/text/input.h"
#include "replication/util/text.h"
#include "wal/base/service/clock.h"
#include "wal/base/status.h"

#define WINDOW 1024u
#define QUEUE_BYTES (1u << 20)
#define FLIGHT_BYTES (8u << 20) /* or one record */
#define FLUSH_BYTES 65536u
#define SHOWN_MAX 10 /* messages of one kind; the rest is counted */
#define KINDS_MAX 64u
#define FOLLOW_MS 20
#define PAUSE_MS 500 /* without input, after which detection stops looking ahead */
#define STOP_MS 5000u
#define TIMEOUT_MS 60000u
#define STOPPED (-1) /* by Ctrl-C; no error code */

struct load {
  const char *name; /* of the input, for messages */
  struct load_parser parser;
  struct load_flags flags;
  bool guessed; /* the format, from the first line */
  uint64_t window, timeout_ms;
  const char *mode;
  int stop;            /* can be read once Ctrl-C was pressed */
  struct input *input; /* one of these two */
  struct aof_dir *aof;
  bool follow, caught_up;
  bool piped, allow_empty, has_input; /* piped: from standard input or a pipe; has_input: after decompression */
  bool has_databases;                 /* the server has taken a SELECT of another one than 0 */
  uint64_t input_bytes;               /* size of the file, 0: unknown */
  bool whole;                         /* all of it was read */
  struct resp_client *client;
  bool connected, is_sharded;
  struct buf command, key;
  struct sent {
    uint64_t line;    /* where it began */
    uint64_t records; /* load_parser.covered */
    size_t bytes;
    size_t key_bytes; /* its part of `keys` */
  } * ring;           /* the records in flight */
  struct buf keys;    /* their keys (load_command.h), from offset keys_at on */
  size_t keys_at;
  size_t flight_bytes;
  uint64_t sent, answered, last_line;      /* last_line: where the last record that was answered began */
  uint64_t loaded, refused, in_doubt, bad; /* answers by kind; malformed records */
  uint64_t errors, doubts;                 /* replies, also to commands that cover no record; errors includes doubts */
  struct kind {
    char name[64];
    uint64_t count;
  } kinds[KINDS_MAX]; /* data types and commands that there are not here */
  struct load_progress progress;
};

static const char *unit(const struct load *l) {
  return l->parser.format == LOAD_RESP ? "command" : "line";
}

static uint64_t read_bytes(const struct load *l) {
  return l->aof ? aof_dir_read_bytes(l->aof) : input_read_bytes(l->input);
}

static bool broken_off(const struct load *l) {
  return interrupt_signal() && !l->caught_up;
}

/* How many of it there were by now; 0: there are too many kinds. */
static uint64_t count_kind(struct load *l, const char *name) {
  for (struct kind *k = l->kinds; k < l->kinds + KINDS_MAX; k++) {
    if (!k->count) snprintf(k->name, sizeof k->name, "%s", name);
    if (strcasecmp(k->name, name) == 0) return ++k->count;
  }
  return 0;
}

static void complain(struct load *l, uint64_t count, uint64_t line, const char *what) {
  if (count > SHOWN_MAX) return;
  load_progress_clear(&l->progress);
  if (l->guessed && l->parser.format == LOAD_DEB822) {
    cli_fail("load", 0,
             "%s: the input is being read as a Debian package index (deb822); if that is wrong, use --format tsv, "
             "csv, jsonl or resp",
             l->name);
    l->guessed = false;
  }
  cli_fail("load", 0, "%s: %s %llu: %s", l->name, unit(l), (unsigned long long)line, what);
  if (count == SHOWN_MAX) cli_fail("load", 0, "%s: further errors of this kind are counted but not shown", l->name);
}

/* ---- replies ----------------------------------------------------------------------------------- */

/* The result is valid until the next command is sent. */
static struct slice take_keys(struct load *l, size_t n) {
  l->keys_at += n;
  return (struct slice){n ? l->keys.data + l->keys_at - n : NULL, n};
}

static int keep_keys(struct load *l, const struct buf *keys) {
  if (l->keys_at > l->keys.len / 2) {
    buf_consume(&l->keys, l->keys_at);
    l->keys_at = 0;
  }
  return keys->len ? buf_append(&l->keys, keys->data, keys->len) : DW_OK;
}

/* If the data itself was refused, every key is named. Other errors, such as a full disk, would repeat for all keys. */
static void complain_of_keys(struct load *l, uint64_t count, uint64_t line, const char *error, struct slice keys,
                             bool is_about_data) {
  char key[LOAD_KEY_TEXT_BYTES], what[sizeof key + 320];
  if (!keys.n) complain(l, count, line, error);
  for (; (is_about_data || count <= SHOWN_MAX) && load_keys_next(&keys, key); count = SHOWN_MAX + 1) {
    snprintf(what, sizeof what, "%s (key %s)", error, key);
    complain(l, is_about_data ? 0 : count, line, what);
  }
}

static int on_reply(void *arg, const struct resp_reader *r) {
  struct load *l = arg;
  if (l->answered == l->sent) return dw_fail(DW_CORRUPT, "the server sent more replies than there were commands");
  const struct sent *sent = &l->ring[l->answered++ % l->window];
  const uint64_t line = sent->line;
  const struct slice keys = take_keys(l, sent->key_bytes);
  l->flight_bytes -= sent->bytes;
  if (line) l->last_line = line;
  if (!r->has_error) {
    l->loaded += sent->records;
    return DW_OK;
  }
  l->errors++;
  char text[300], name[sizeof l->kinds->name];
  snprintf(text, sizeof text, "%.*s", (int)(r->text.len < 299 ? r->text.len : 299), (const char *)r->text.data);
  if (strncmp(text, "READONLY", 8) == 0) {
    l->refused++;
    return dw_fail(DW_READ_ONLY, "%s (run load against the primary)", text);
  }
  if (line == 0) { /* DW.MODE's */
    l->refused++;
    return dw_fail(DW_INVALID, "the server rejected --mode '%s': %s", l->mode, text);
  }
  if (sscanf(text, "ERR unknown command '%31[^']", name) == 1) count_kind(l, name);
  const bool in_doubt = error_reply_parse(text, strlen(text)).in_doubt;
  const bool is_about_data = r->kind == '*' || strncmp(text, "ERR ", 4) == 0 || strncmp(text, "WRONGTYPE ", 10) == 0 ||
                             strncmp(text, "EXECABORT ", 10) == 0 || strncmp(text, "NOGROUP ", 8) == 0;
  *(in_doubt ? &l->in_doubt : &l->refused) += sent->records;
  complain_of_keys(l, in_doubt ? ++l->doubts : l->errors - l->doubts, line, text, keys, is_about_data);
  return DW_OK;
}

/* No more than so much in flight, and not sent. */
static int wait_until(struct load *l, uint64_t records, size_t bytes, size_t queued) {
  int rc = DW_OK;
  while (rc == DW_OK &&
         (l->sent - l->answered > records || l->flight_bytes > bytes || resp_client_queued(l->client) > queued)) {
    if (broken_off(l) && l->timeout_ms > STOP_MS) resp_client_patience(l->client, STOP_MS);
    rc = resp_client_pump(l->client);
    load_progress_show(&l->progress, l->loaded, read_bytes(l), l->input_bytes, false);
  }
  return rc;
}

/* ---- records ----------------------------------------------------------------------------------- */

static int send_command(struct load *l, uint64_t line, const void *bytes, size_t n) {
  int rc = broken_off(l) ? STOPPED : wait_until(l, l->window - 1, n < FLIGHT_BYTES ? FLIGHT_BYTES - n : 0, QUEUE_BYTES);
  if (rc || (rc = keep_keys(l, &l->parser.keys))) return rc;
  l->ring[l->sent++ % l->window] = (struct sent){line, l->parser.covered, n, l->parser.keys.len};
  l->flight_bytes += n;
  rc = resp_client_queue(l->client, bytes, n);
  /* With shards, sending also waits for the replies, so it is worth filling the window first. */
  if (rc == DW_OK && !l->is_sharded && resp_client_queued(l->client) >= FLUSH_BYTES) rc = resp_client_pump(l->client);
  return rc;
}

static int on_record(void *arg, uint64_t line, const uint8_t *key, size_t klen, const uint8_t *val, size_t vlen) {
  struct load *l = arg;
  const struct load_options *o = &l->flags.options;
  char ttl[24] = "";
  if (o->ttl_ms) snprintf(ttl, sizeof ttl, "%llu", (unsigned long long)o->ttl_ms);
  int rc = DW_OK;
  if (o->prefix.n) {
    rc = buf_splice(&l->key, 0, l->key.len, (const struct slice[]){o->prefix, {key, klen}}, 2);
    key = l->key.data, klen = l->key.len;
  }
  l->command.len = 0;
  if (rc == DW_OK)
    rc = resp_command_append(&l->command, o->ttl_ms ? 5 : 3, (const void *const[]){"SET", key, val, "PX", ttl},
                             (const size_t[]){3, klen, vlen, 2, strlen(ttl)});
  l->parser.keys.len = 0;
  if (rc == DW_OK) rc = load_keys_add(&l->parser.keys, 0, (struct slice){key, klen});
  return rc ? rc : send_command(l, line, l->command.data, l->command.len);
}

/* A node of an older release has one database, and would take into that what is meant for the others. */
static int send_first_select(struct load *l, uint64_t line, const uint8_t *bytes, size_t n) {
  int rc = wait_until(l, 0, 0, 0);
  const uint64_t errors = l->errors;
  if (rc == DW_OK) rc = send_command(l, line, bytes, n);
  if (rc == DW_OK) rc = wait_until(l, 0, 0, 0);
  l->has_databases = l->errors == errors;
  return rc || l->has_databases
             ? rc
             : dw_fail(DW_UNSUPPORTED, "the input uses database %u, but the server rejected the SELECT command for it",
                       l->parser.database);
}

static int on_command(void *arg, uint64_t line, const uint8_t *bytes, size_t n) {
  struct load *l = arg;
  if (l->parser.database && l->is_sharded)
    return dw_fail(DW_UNSUPPORTED, "the input uses database %u, but a sharded deployment has only database 0",
                   l->parser.database);
  return l->parser.database && !l->has_databases ? send_first_select(l, line, bytes, n)
                                                 : send_command(l, line, bytes, n);
}

static void on_unsupported(void *arg, const char *kind, const char *what) {
  struct load *l = arg;
  l->refused++;
  count_kind(l, kind);
  load_progress_clear(&l->progress);
  cli_fail("load", 0, "%s: %s, which is not supported and was not loaded", l->name, what);
}

static int on_malformed(void *arg, uint64_t line, const char *why) {
  struct load *l = arg;
  complain(l, ++l->bad, line, why);
  return DW_OK;
}

static void on_odd(void *arg, uint64_t line, const char *what) {
  struct load *l = arg;
  load_progress_clear(&l->progress);
  cli_fail("load", 0, "%s: %s %llu %s", l->name, unit(l), (unsigned long long)line, what);
}

/* ---- the run ----------------------------------------------------------------------------------- */

/* "sync 2 applied" -> DW.MODE SYNC 2 APPLIED, and its answer awaited before anything else is sent. */
static int send_mode(struct load *l) {
  char words[200];
  const void *argv[10] = {"DW.MODE"};
  size_t argl[10] = {7}, argc = 1;
  snprintf(words, sizeof words, "%s", l->mode);
  for (char *save = NULL, *w = strtok_r(words, " ", &save); w && argc < 10; w = strtok_r(NULL, " ", &save), argc++) {
    argv[argc] = strcasecmp(w, "semi-sync") == 0 ? "SEMISYNC" : w;
    argl[argc] = strlen(argv[argc]);
  }
  l->command.len = 0;
  int rc = resp_command_append(&l->command, argc, argv, argl);
  if (rc == DW_OK) rc = send_command(l, 0, l->command.data, l->command.len);
  if (rc == DW_OK) rc = wait_until(l, 0, 0, 0);
  l->loaded = 0;
  return rc;
}

/* Sends and receives until there is more input. */
static int await_input(struct load *l) {
  const int fds[2] = {input_waits_for(l->input), l->stop};
  bool ready = fds[0] < 0 || poll(&(struct pollfd){.fd = fds[0], .events = POLLIN}, 1, 0) > 0;
  int rc = DW_OK;
  if (!ready && load_parser_looks_ahead(&l->parser)) {
    ready = poll(&(struct pollfd){.fd = fds[0], .events = POLLIN}, 1, PAUSE_MS) > 0;
    if (!ready) rc = load_parser_pause(&l->parser);
  }
  while (rc == DW_OK && !ready && !interrupt_signal())
    rc = resp_client_pump_or(l->client, fds, l->sent == l->answered, &ready);
  return rc == DW_OK && interrupt_signal() ? STOPPED : rc;
}

/* A dump or an export is never empty, so an empty one means that its writer failed, and a shell pipeline hides that
 * failure. Files of records and an append-only file may well be empty. */
static int report_empty_input(struct load *l) {
  const bool any_format = l->flags.format == LOAD_ANY || l->flags.format == LOAD_RESP;
  if (l->flags.is_dump || (l->piped && any_format))
    return dw_fail(DW_CORRUPT,
                   "%s: the input is empty, so the command that wrote it has probably failed; if empty input is "
                   "expected, use --allow-empty",
                   l->name);
  load_progress_clear(&l->progress);
  return cli_fail("load", DW_OK, "%s: the input is empty", l->name);
}

static int read_all(struct load *l) {
  int rc = DW_OK;
  for (bool end = false; rc == DW_OK && !end;) {
    const uint8_t *bytes;
    size_t n;
    rc = await_input(l);
    if (rc == DW_OK) rc = input_next(l->input, &bytes, &n, &end);
    l->has_input |= rc == DW_OK && n;
    if (rc == DW_OK && n) rc = load_parser_feed(&l->parser, bytes, n);
    load_progress_show(&l->progress, l->loaded, read_bytes(l), l->input_bytes, false);
  }
  if (rc == DW_OK) rc = load_parser_finish(&l->parser);
  l->whole = rc == DW_OK;
  if (l->whole && !l->has_input && !l->allow_empty) return report_empty_input(l);
  return rc == DW_CORRUPT ? load_export_abandon(&l->parser, rc) : rc;
}

static int await_redis(struct load *l) {
  int rc = wait_until(l, 0, 0, 0);
  if (rc) return rc;
  if (!l->caught_up) {
    load_progress_clear(&l->progress);
    cli_fail("load", 0,
             "%s: caught up with Redis and following new writes; press Ctrl-C to load the remaining writes and exit",
             l->name);
  }
  l->caught_up = true;
  (void)poll(&(struct pollfd){.fd = l->stop, .events = POLLIN}, 1, FOLLOW_MS);
  return DW_OK;
}

static int read_directory(struct load *l) {
  int rc = DW_OK;
  l->parser.aof = true;
  while (rc == DW_OK) {
    const bool ends = !l->follow || interrupt_signal(); /* before the read */
    const uint8_t *bytes;
    size_t n;
    enum aof_read what;
    rc = aof_dir_next(l->aof, &bytes, &n, &what);
    if (rc || (what == AOF_END && ends)) break;
    switch (what) {
    case AOF_BYTES: rc = load_parser_feed(&l->parser, bytes, n); break;
    case AOF_FILE_END: rc = load_resp_end(&l->parser, false); break;
    case AOF_END: rc = await_redis(l); break;
    }
  }
  if (rc == DW_OK) rc = load_parser_finish(&l->parser);
  l->whole = rc == DW_OK;
  return rc;
}

/* Also after a failure: what was loaded is not to live for ever. */
static bool restore_deadlines(const struct load *l, const char *address) {
  uint64_t count;
  if (load_restore_deadlines(address, (unsigned)l->timeout_ms, l->parser.postponed_field, &count))
    return cli_wrong(
        "load",
        "could not set all expiry times, so some loaded keys may never expire; empty the node and load again: %s",
        dw_last_error());
  printf("set the expiry times of %llu keys\n", (unsigned long long)count);
  return true;
}

static int run(struct load *l, const char *address) {
  l->ring = calloc(l->window, sizeof *l->ring);
  int rc = l->ring ? DW_OK : dw_fail_nomem(l->window * sizeof *l->ring);
  if (rc == DW_OK) rc = resp_client_open_bulk(address, (unsigned)l->timeout_ms, 300, on_reply, l, &l->client);
  if (rc == DW_OK) rc = routing_attach(l->client, address, (unsigned)l->timeout_ms, &l->is_sharded);
  l->connected = rc == DW_OK;
  if (rc == DW_OK && l->mode) rc = send_mode(l);
  l->progress.started_ns = monotonic_ns();
  if (rc == DW_OK) rc = l->aof ? read_directory(l) : read_all(l);
  /* What was sent before the input went wrong, or ended, is still answered and counted. */
  if (l->client && (rc == DW_OK || rc == STOPPED || rc == DW_CORRUPT || rc == DW_UNSUPPORTED)) {
    char why[400];
    dw_error_copy(why, sizeof why);
    int last = wait_until(l, 0, 0, 0);
    rc = last ? last : rc > 0 ? dw_fail(rc, "%s", why) : rc;
  }
  resp_client_close(l->client);
  free(l->ring);
  buf_free(&l->keys);
  buf_free(&l->command);
  buf_free(&l->key);
  return rc;
}

static void summary(struct load *l) {
  double s = (double)(monotonic_ns() - l->progress.started_ns) / 1e9;
  char bytes[32], rate[32];
  if (s < 1e-6) s = 1e-6;
  const double read = (double)read_bytes(l);
  text_bytes(bytes, sizeof bytes, read);
  text_bytes(rate, sizeof rate, read / s);
  printf("loaded %llu %s, %s in %.2f s: %.0f records/s, %s/s", (unsigned long long)l->loaded,
         l->parser.format == LOAD_RESP ? "commands" : "records", bytes, s, (double)l->loaded / s, rate);
  uint64_t lost = l->sent - l->answered;
  if (l->refused) printf("; %llu refused", (unsigned long long)l->refused);
  if (l->in_doubt) printf("; %llu in doubt", (unsigned long long)l->in_doubt);
  if (l->bad) printf("; %llu malformed", (unsigned long long)l->bad);
  if (lost) printf("; %llu unanswered", (unsigned long long)lost);
  if (!l->whole && l->last_line) printf("; the last reply was for %s %llu", unit(l), (unsigned long long)l->last_line);
  printf("\n");
  for (const struct kind *k = l->kinds; k < l->kinds + KINDS_MAX && k->count; k++)
    cli_fail("load", 0, "not supported: %s (%llu)", k->name, (unsigned long long)k->count);
}

static int open_input(struct load *l) {
  struct stat st;
  int rc = strcmp(l->name, "-") == 0 ? DW_NOT_FOUND : aof_dir_open(l->name, &l->aof);
  if (rc != DW_NOT_FOUND) return rc ? cli_fail("load", EXIT_RUNTIME, "%s", dw_last_error()) : EXIT_OK;
  if (l->follow) return cli_fail("load", EXIT_CONFIG, "--follow: %s is not Redis's appendonlydir", l->name);
  int fd = strcmp(l->name, "-") == 0 ? dup(STDIN_FILENO) : open(l->name, O_RDONLY | O_CLOEXEC);
  if (fd < 0) return cli_fail("load", EXIT_RUNTIME, "can't open %s: %s", l->name, strerror(errno));
  if (fstat(fd, &st) == 0 && S_ISDIR(st.st_mode)) {
    close(fd);
    return cli_fail("load", EXIT_RUNTIME, "%s is a directory, but not a Redis appendonlydir: it has no manifest",
                    l->name);
  }
  l->piped = strcmp(l->name, "-") == 0 || S_ISFIFO(st.st_mode);
  l->input_bytes = S_ISREG(st.st_mode) ? (uint64_t)st.st_size : 0;
  if (input_open(fd, l->name, &l->input)) return cli_fail("load", EXIT_RUNTIME, "%s", dw_last_error());
  input_set_encoding(l->input, l->flags.charset);
  return EXIT_OK;
}

static int load(struct load *l, const char *address) {
  const struct load_sink sink = {.record = on_record,
                                 .command = on_command,
                                 .malformed = on_malformed,
                                 .odd = on_odd,
                                 .unsupported = on_unsupported,
                                 .arg = l};
  int code = open_input(l);
  if (code) return code;
  l->guessed = l->flags.format == LOAD_ANY;
  l->stop = interrupt_install();
  load_parser_init(&l->parser, l->aof ? LOAD_RESP : l->flags.format, &sink);
  l->parser.options = l->flags.options;
  l->parser.suggested = l->flags.suggested;
  load_progress_init(&l->progress);
  int rc = run(l, address);
  load_progress_show(&l->progress, l->loaded, read_bytes(l), l->input_bytes, true);
  if (rc > 0) code = cli_fail("load", EXIT_RUNTIME, "%s", dw_last_error());
  if (l->connected) summary(l);
  if (l->refused || l->errors || l->bad) code = EXIT_RUNTIME;
  if (l->parser.postponed && rc != DW_READ_ONLY && !restore_deadlines(l, address)) code = EXIT_RUNTIME;
  if (broken_off(l)) code = 128 + interrupt_signal(); /* as shells say it */
  load_parser_free(&l->parser);
  input_close(l->input);
  aof_dir_close(l->aof);
  return code;
}

static struct {
  const char *pipeline, *mode, *timeout;
  bool follow, allow_empty, reload;
  struct load_flag_texts input;
} flag;

static bool is_for_redis(const char *option) {
  return strncmp(option, "--redis-", 8) == 0 || strcmp(option, "--reload") == 0;
}

static bool options_fit_source(const struct cli_call *c, bool from_redis) {
  for (const struct cli_flag *f = c->command->flags; f->name; f++)
    if ((f->given ? *f->given : *f->value != NULL) && f->given != &flag.follow && is_for_redis(f->name) != from_redis)
      return cli_wrong("load", "%s is %s for a load from redis://", f->name, from_redis ? "not" : "only");
  return true;
}

static int run_load(struct cli_call *c) {
  const bool from_redis = c->count == 2 && redis_is_url(c->word[1]);
  c->valid &= options_fit_source(c, from_redis);
  if (from_redis) return c->valid ? live_load(c->word[0], c->word[1], flag.follow, flag.reload) : EXIT_CONFIG;
  struct load l = {.window = WINDOW, .timeout_ms = TIMEOUT_MS, .mode = flag.mode, .follow = flag.follow};
  l.allow_empty = flag.allow_empty;
  l.name = c->count == 2 ? c->word[1] : "";
  bool good = load_flags_parse(&flag.input, l.name, &l.flags) && c->valid;
  if (flag.pipeline && !parse_number(flag.pipeline, 1, 65536, &l.window))
    good = cli_wrong("load", "--pipeline: '%.100s' is not a number from 1 to 65536", flag.pipeline);
  if (flag.timeout && (!parse_duration_ms(flag.timeout, &l.timeout_ms) || !l.timeout_ms || l.timeout_ms > 86400000))
    good = cli_wrong("load", "--timeout: '%.100s' is not a duration from 1ms to 24h", flag.timeout);
  if (good) cli_doubt("load", "--timeout", flag.timeout, 10 * TIMEOUT_MS);
  if (c->count && !cli_address(c, c->word[0])) good = false;
  return good ? load(&l, c->address) : EXIT_CONFIG;
}

/* clang-format off */
cli_table cli_load = {
  {"load", NULL, "HOST:PORT FILE|DIR|-\nNODE[,NODE...] redis://HOST:PORT", 2, 2, run_load, CLI_ACTS | CLI_DIALS | CLI_LISTS_MISTAKES,
   "import records from a file or from Redis data",
   "Imports records through the --resp port of a primary. Malformed and rejected records are reported, counted and "
   "skipped; if there were any, the exit code is 1. Ctrl-C stops the import and reports its progress.\n"
   "If HOST:PORT is any node of a sharded deployment, each key goes to its shard, also while slots move.\n"
   "The csv format is a table, and the jsonl format has one JSON object on each line. Each row becomes one key: choose "
   "the columns with --key and --value, or store the whole row with --hash. The delimiter and the header are detected; "
   "an ambiguous file causes an error that names the option to use.\n"
   "Files written by dabbawal export need no options. Their types, TTLs and databases are restored, and a truncated "
   "export is an error.\n"
   "The deb822 format is a Debian package index. Each paragraph becomes a value, with Package/Version/Architecture as "
   "its key.\n"
   "The tsv format has a key, a tab and a value on each line. The escapes \\t, \\n, \\r and \\\\ stand for tab, line "
   "feed, carriage return and backslash.\n"
   "The resp format is either Redis commands, as for redis-cli --pipe, or data saved by Redis: dump.rdb, an "
   "append-only file, or an appendonlydir given as DIR.\n"
   "Compression (gzip, xz or zstd), UTF-16, byte-order marks and CR LF line endings are detected and converted "
   "automatically. Use - to read standard input; records are sent as they arrive.\n"
   "With redis:// or rediss://, it copies a running Redis or Valkey server into an empty cluster, which refuses other "
   "writes meanwhile. With --follow, it then follows the server's writes until `dabbawal cutover`, and continues after "
   "a restart or a failover. See docs/guides/from-redis.md.",
   FLAGS(OPTION("--format", "csv|jsonl|tsv|resp|deb822", flag.input.format,
                "input format; by default detected from the file name and the first lines"),
         OPTION("--key", "COLUMN,...", flag.input.key, "CSV column (name or number) or JSON member that holds the key; "
                "several are joined with colons [the one named key, or else the first CSV column]"),
         OPTION("--value", "COLUMN", flag.input.value,
                "CSV column or JSON member that holds the value; '.' stores the whole line of JSON"),
         SWITCH("--hash", flag.input.hash, "store each row as a hash, with one field for each column or member"),
         OPTION("--key-prefix", "TEXT", flag.input.prefix, "put this text in front of each key"),
         OPTION("--ttl", "TIME", flag.input.ttl,
                "expire each key this long after it is written; needs a unit, as in 90s or 12h"),
         SWITCH("--header", flag.input.header,
                "the first row of the CSV or TSV table has column names and is not stored"),
         SWITCH("--no-header", flag.input.no_header, "the first row of the CSV or TSV table is data"),
         OPTION("--delimiter", "CHAR", flag.input.delimiter, "character between CSV cells, or 'tab'; by default a "
                "comma, semicolon, tab or vertical bar is detected"),
         OPTION("--skip-lines", "N", flag.input.skip_lines, "ignore the first N lines, such as a title"),
         OPTION("--encoding", "NAME", flag.input.encoding, "convert the input from this encoding, such as "
                "windows-1251, or store its bytes unchanged with 'binary'"),
         SWITCH("--allow-duplicates", flag.input.allow_duplicates,
                "if CSV or JSON rows have the same key, keep the last one instead of reporting an error"),
         SWITCH("--allow-empty", flag.allow_empty, "accept an empty dump, or empty input from a pipe; otherwise these "
                "are errors, unless --format names a format other than resp"),
         OPTION("--pipeline", "N", flag.pipeline,
                "maximum number of records awaiting a reply; they are also limited to 8 MiB in total [1024]"),
         OPTION("--mode", "MODE", flag.mode, "acknowledgement mode for the writes, as for DW.MODE: for example "
                "'async', 'semisync 1' or 'sync 2 applied'"),
         OPTION("--timeout", "TIME", flag.timeout, "give up if the node sends no reply for this long [60s]"),
         SWITCH("--follow", flag.follow, "keep importing new writes from Redis, or from its appendonlydir DIR until Ctrl-C"),
         SWITCH("--reload", flag.reload, "copy Redis again, in place of the current migration's data or into an emptied cluster"),
         REDIS_FLAGS)},
  {0}};
