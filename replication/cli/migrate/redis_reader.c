/* See redis_reader.h. README.md describes Redis's side of the protocol. */
#include "replication/cli/migrate/redis_reader.h"

#include <poll.h>
#include <stdlib.h>

#include "replication/cli/migrate/scan_copy.h"
#include "replication/cli/request.h"
#include "replication/util/error_reply.h"
#include "replication/util/text.h"
#include "replication/util/values.h"
#include "wal/base/env.h"
#include "wal/base/minmax.h"
#include "wal/base/service/clock.h"
#include "wal/base/thread.h"

#define POLL_MS 10
#define ACK_MS 1000u
#define SILENCE_MS 60000u /* Redis's own repl-timeout; it sends a PING every 10 seconds */
#define RETRY_MS 250u
#define MARK_BYTES 40u
#define LINE_BYTES 300u
#define VALKEY_VERSION "9.1.0" /* Valkey sends its own dump format, with field TTLs, only to a replica of version 9 */

static int fatal(struct redis_reader *r, int rc) {
  r->is_fatal |= rc != DW_OK;
  return rc;
}

static struct buf *input(struct redis_reader *r) {
  return &resp_client_connection(r->client)->in;
}

/* Only committed writes are acknowledged, so that WAIT on Redis stays truthful. */
static int acknowledge(struct redis_reader *r) {
  char number[24];
  const uint64_t offset =
      atomic_load(&r->committed_step) >= r->first_stream_step ? atomic_load(&r->committed_offset) : 0;
  if (offset == r->acked_offset && monotonic_ms() < r->acked_ms + ACK_MS) return DW_OK;
  r->acked_offset = offset;
  r->acked_ms = monotonic_ms();
  snprintf(number, sizeof number, "%llu", (unsigned long long)offset);
  return resp_client_send(r->client, WORDS("REPLCONF", "ACK", number));
}

/* Waits until the input has grown. */
static int receive(struct redis_reader *r) {
  struct connection *io = resp_client_connection(r->client);
  const size_t before = io->in.len;
  const uint64_t until_ms = monotonic_ms() + SILENCE_MS;
  int rc = DW_OK;
  for (int wait_ms = 0; rc == DW_OK && io->in.len == before; wait_ms = POLL_MS) {
    struct connection_events events;
    if (atomic_load(&r->stop)) return fatal(r, dw_fail(DW_CLOSED, "the load was stopped"));
    if (monotonic_ms() > until_ms) return dw_fail(DW_TIMEOUT, "%s has sent nothing for a minute", io->name);
    if (r->is_streaming && wait_ms) rc = fatal(r, batcher_flush(&r->batcher));
    if (r->is_streaming && rc == DW_OK) rc = acknowledge(r);
    if (rc == DW_OK) rc = connection_wait(io, true, (const int[]){-1, -1}, wait_ms, &events);
    if (rc == DW_OK && events.writable) rc = connection_send(io);
  }
  return rc;
}

/* Skips the empty lines that Redis sends while it prepares a snapshot. */
static int read_line(struct redis_reader *r, char line[LINE_BYTES]) {
  struct buf *in = input(r);
  for (line[0] = 0; !line[0];) {
    const uint8_t *end = in->len ? memchr(in->data, '\n', least(in->len, (size_t)LINE_BYTES)) : NULL;
    if (!end && in->len >= LINE_BYTES) return fatal(r, dw_fail(DW_CORRUPT, "Redis has sent a line that is too long"));
    const int rc = end ? DW_OK : receive(r);
    if (rc) return rc;
    if (!end) continue;
    snprintf(line, LINE_BYTES, "%.*s", (int)(end - in->data), (const char *)in->data);
    line[strcspn(line, "\r")] = 0;
    text_printable(line);
    buf_consume(in, (size_t)(end - in->data) + 1);
  }
  return DW_OK;
}

static int feed(struct redis_reader *r, size_t n) {
  struct buf *in = input(r);
  const int rc = fatal(r, batcher_feed(&r->batcher, in->data, n));
  if (n) buf_consume(in, n);
  return rc;
}

/* ---- the snapshot and the stream ------------------------------------------------------------------- */

/* Redis sends nothing after the mark until it gets an acknowledgement. */
static int read_until_mark(struct redis_reader *r, const char *mark) {
  struct buf *in = input(r);
  int rc = DW_OK;
  while (rc == DW_OK) {
    rc = feed(r, in->len > MARK_BYTES ? in->len - MARK_BYTES : 0);
    if (in->len == MARK_BYTES && memcmp(in->data, mark, MARK_BYTES) == 0) break;
    if (rc == DW_OK) rc = receive(r);
  }
  in->len = 0;
  return rc;
}

static int read_bytes(struct redis_reader *r, uint64_t left) {
  int rc = DW_OK;
  while (rc == DW_OK && left) {
    const size_t n = (size_t)least((uint64_t)input(r)->len, left);
    left -= n;
    rc = n ? feed(r, n) : receive(r);
  }
  return rc;
}

static int read_snapshot(struct redis_reader *r, const struct migration_state *from) {
  char line[LINE_BYTES];
  uint64_t bytes = 0;
  int rc = read_line(r, line);
  if (rc) return rc;
  const bool has_mark = strncmp(line, "$EOF:", 5) == 0 && strlen(line) == 5 + MARK_BYTES;
  if (!has_mark && (line[0] != '$' || !parse_number(line + 1, 1, UINT64_MAX, &bytes)))
    return dw_fail(DW_IO, "Redis has sent no snapshot, but: %.150s", line);
  r->options.reloads = false;
  rc = fatal(r, batcher_begin_snapshot(&r->batcher, from));
  if (rc == DW_OK) rc = has_mark ? read_until_mark(r, line + 5) : read_bytes(r, bytes);
  if (rc == DW_OK) rc = fatal(r, batcher_end_snapshot(&r->batcher));
  r->first_stream_step = r->batcher.last.step;
  return rc;
}

static int read_stream(struct redis_reader *r) {
  int rc = DW_OK;
  r->is_streaming = true;
  r->acked_ms = 0;
  while (rc == DW_OK) {
    rc = feed(r, input(r)->len);
    atomic_store(&r->received_offset, r->batcher.next.offset);
    if (rc == DW_OK) rc = receive(r);
  }
  r->is_streaming = false;
  /* The writes before an error are still worth having. */
  const struct dw_message why = dw_error_keep();
  return fatal(r, batcher_flush(&r->batcher)) ? DW_IO : dw_fail_again(rc, &why);
}

static int copy_with_scan(struct redis_reader *r, const struct redis_info *info, const char *refusal) {
  const struct migration_state from = {.run_id = "-", .replication_id = "scan"};
  if (r->batcher.last.phase == PHASE_STREAM && !r->options.reloads)
    return fatal(r, dw_fail(DW_UNSUPPORTED, "Redis no longer allows PSYNC: %.150s", refusal));
  cli_wrong("load",
            "warning: Redis does not allow PSYNC (%.100s), so the keys are copied with SCAN and DUMP. This is "
            "not live: writes during and after the copy may be missing",
            refusal);
  r->has_scanned = true;
  int rc = batcher_begin_snapshot(&r->batcher, &from);
  if (rc == DW_OK) rc = scan_copy(r->client, info->databases, &r->batcher, &r->stop);
  return fatal(r, rc ? rc : batcher_end_snapshot(&r->batcher));
}

/* ---- connecting ------------------------------------------------------------------------------------ */

/* An older server, or a user without this permission, refuses an option, and PSYNC may still work. */
static int offer(struct redis_reader *r, const char *const *words) {
  const int rc = resp_client_ask(r->client, words, NULL);
  return rc == DW_INVALID ? DW_OK : rc;
}

static int request_sync(struct redis_reader *r, char answer[LINE_BYTES]) {
  const struct migration_state *last = &r->batcher.last;
  const bool resumes = last->phase == PHASE_STREAM && !r->options.reloads && r->options.follows;
  char offset[24];
  snprintf(offset, sizeof offset, "%llu", (unsigned long long)last->offset + 1);
  int rc = offer(r, WORDS("REPLCONF", "capa", "eof", "capa", "psync2"));
  if (rc == DW_OK) rc = offer(r, WORDS("REPLCONF", "version", VALKEY_VERSION));
  if (rc == DW_OK)
    rc =
        resp_client_send(r->client, resumes ? WORDS("PSYNC", last->replication_id, offset) : WORDS("PSYNC", "?", "-1"));
  return rc ? rc : read_line(r, answer);
}

/* A server that has restarted without its data must not empty what may be the last copy. */
static int allow_reload(struct redis_reader *r, const struct redis_info *info) {
  const struct migration_state *last = &r->batcher.last;
  if (last->phase != PHASE_STREAM || r->options.reloads) return DW_OK;
  if (strcmp(last->run_id, info->run_id) != 0)
    return fatal(r, dw_fail(DW_UNSUPPORTED,
                            "Redis has restarted, or is another server, and cannot continue the migration. If it has "
                            "the right data, use --reload to replace the cluster's copy"));
  if (r->options.follows)
    cli_wrong("load",
              "warning: the backlog of Redis does not reach back far enough, so all keys are removed and loaded "
              "again; a larger repl-backlog-size avoids this");
  return DW_OK;
}

static int replicate(struct redis_reader *r) {
  struct migration_state from = r->batcher.last;
  struct redis_info info;
  char answer[LINE_BYTES], offset[24];
  int rc = redis_read_primary_info(r->client, &info);
  if (rc) return rc == DW_UNSUPPORTED ? fatal(r, rc) : rc;
  if ((rc = request_sync(r, answer))) return rc;
  snprintf(from.run_id, sizeof from.run_id, "%s", *info.run_id && !strchr(info.run_id, ' ') ? info.run_id : "-");
  if (answer[0] == '-' && error_reply_parse(answer + 1, strlen(answer + 1)).needs_operator)
    return copy_with_scan(r, &info, answer + 1);
  if (sscanf(answer, "+FULLRESYNC %40s %23s", from.replication_id, offset) == 2 &&
      parse_number(offset, 0, INT64_MAX, &from.offset)) {
    rc = allow_reload(r, &info);
    if (rc == DW_OK) rc = read_snapshot(r, &from);
  } else if (from.phase == PHASE_STREAM && sscanf(answer, "+CONTINUE %40s", from.replication_id) == 1) {
    rc = fatal(r, batcher_begin_stream(&r->batcher, &from));
  } else {
    rc = dw_fail(DW_IO, "%s answers PSYNC with: %.150s", r->options.redis->address, answer);
  }
  return rc || !r->options.follows ? rc : read_stream(r);
}

static void *run(void *arg) {
  struct redis_reader *r = arg;
  for (uint64_t reported_step = UINT64_MAX; !atomic_load(&r->stop); sleep_ms(RETRY_MS)) {
    r->rc = redis_connect(r->options.redis, &r->client);
    if (r->rc == DW_OK) r->rc = replicate(r);
    r->why = dw_error_keep();
    resp_client_close(r->client);
    r->client = NULL;
    if (r->rc == DW_OK || r->is_fatal || !r->options.follows) break;
    if (reported_step != r->batcher.last.step) cli_wrong("load", "%s; reconnecting to Redis", r->why.text);
    reported_step = r->batcher.last.step;
  }
  atomic_store(&r->done, true);
  spool_wake(&r->spool);
  return NULL;
}

static int append(void *spool, const struct spool_entry *entry, uint8_t *commands) {
  return spool_append(spool, entry, commands);
}

int redis_reader_start(const struct reader_options *options, struct redis_reader **out) {
  struct redis_reader *r = calloc(1, sizeof *r);
  if (!r) return dw_fail_nomem(sizeof *r);
  r->options = *options;
  r->first_stream_step = 1;
  int rc = spool_open(&r->spool);
  if (rc == DW_OK) rc = env_posix()->ops->random(env_posix(), &r->loader, sizeof r->loader);
  r->batcher = (struct batcher){.emit = append,
                                .arg = &r->spool,
                                .last = options->from,
                                .loader = r->loader,
                                .single_until = options->single_until};
  if (rc == DW_OK) rc = thread_start(&r->thread, run, r, "redis-reader");
  if (rc == DW_OK) *out = r;
  if (rc == DW_OK) return DW_OK;
  spool_close(&r->spool);
  free(r);
  return rc;
}

void redis_reader_stop(struct redis_reader *r) {
  if (!r) return;
  atomic_store(&r->stop, true);
  pthread_join(r->thread, NULL);
  batcher_free(&r->batcher);
  spool_close(&r->spool);
  free(r);
}
