/* See archive_catch_up.h. */
#include "replication/node/bootstrap/archive_catch_up.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "replication/archive/log/backlog.h"
#include "replication/node/node.h"
#include "replication/stream/fetcher.h"
#include "wal/base/service/clock.h"

/* A checkpoint is faster if the log to read exceeds both WORTH_BYTES and WORTH_STORES times the size of the store. */
#define WORTH_BYTES ((uint64_t)1 << 30)
#define WORTH_STORES 4
/* If the archive's newest commit is at most this many archive intervals old, the missing log may still arrive. */
#define ALIVE_INTERVALS 6
/* Unapplied log cannot be trimmed. After reading this many bytes, the reader waits until the previous batch has been
 * applied, unless apply makes no progress. */
#define LEAD_BYTES ((uint64_t)128 << 20)
#define APPLY_STALL_NS 1000000000ull
#define OUT_IOVECS 4

enum step { OPENING, ASKING, READING, PAUSING, OVER };

struct catch_up {
  struct node *n;
  enum step step;
  enum recv_archive outcome;
  bool job;
  uint64_t primary_epoch, until_ns;
  struct hash128 cluster;
  struct wal_pos from;
  dw_lsn reached, goal;

  /* Owned by the job while one is running. */
  struct bucket *bucket;
  struct backlog backlog;
  int rc;
  struct dw_message why;

  struct node_link *conn;
  struct fetcher *fetcher;
  bool connected;

  uint64_t lead_bytes;
  dw_lsn awaited, next_awaited, applied;
};

static void end(struct catch_up *c, enum recv_archive outcome) {
  link_close(c->conn);
  c->conn = NULL;
  c->step = OVER;
  c->outcome = outcome;
  transport_pump_again(c->n->t);
}

static void give_up(struct catch_up *c, enum recv_archive outcome, const char *why) {
  engine_log(c->n->e, outcome == RECV_ARCHIVE_CANNOT ? DW_LOG_WARN : DW_LOG_INFO,
             "cannot catch up from the archive after LSN %" PRIu64 " (%s): %s", c->reached,
             outcome == RECV_ARCHIVE_CANNOT ? "will copy a checkpoint, unless the primary has the rest of the log"
                                            : "will ask the primary for the log again",
             why);
  end(c, outcome);
}

static enum recv_archive later_if_alive(const struct catch_up *c) {
  const uint64_t wall_ns = env_wall_ns(c->n->env), newest_ns = c->backlog.newest_ns;
  const uint64_t alive_ns = ALIVE_INTERVALS * c->n->opt->archive_ms * 1000000ull;
  return newest_ns && (newest_ns > wall_ns || wall_ns - newest_ns < alive_ns) ? RECV_ARCHIVE_LATER
                                                                              : RECV_ARCHIVE_CANNOT;
}

static void start_job(struct catch_up *c, enum step step, void (*run)(void *), void (*done)(void *)) {
  c->step = step;
  c->job = transport_work(c->n->t, run, done, c) == DW_OK;
  if (!c->job) give_up(c, RECV_ARCHIVE_LATER, "out of memory");
}

/* ---- reading --------------------------------------------------------------------------------- */

static void read_run(void *arg) { /* worker */
  struct catch_up *c = arg;
  c->rc = backlog_read(&c->backlog);
  c->why = dw_error_keep();
}

static int append(struct catch_up *c) {
  const struct backlog *b = &c->backlog;
  for (size_t i = 0; i < b->count; i++) {
    const struct block_header *h = &b->blocks[i]->h;
    const struct msg_formats *own = &c->n->members.self.formats;
    if (!msg_can_read(own, h->version, h->flags))
      return dw_fail(DW_UNSUPPORTED, "LSN %" PRIu64 " %s, which this release cannot read", h->first_lsn,
                     msg_format_gap(own, h->version, h->flags).needs);
    c->lead_bytes += block_total_bytes(h);
  }
  int rc = engine_replica_append(c->n->e, b->blocks, b->count);
  if (rc == DW_OK) c->reached = block_last_lsn(&b->blocks[b->count - 1]->h);
  return rc ? rc : engine_replica_sync(c->n->e, NULL);
}

static void read_done(void *arg) {
  struct catch_up *c = arg;
  c->job = false;
  c->n->report_changed = true;
  if (c->step == OVER) {
    transport_pump_again(c->n->t);
  } else if (c->rc) {
    give_up(c, RECV_ARCHIVE_CANNOT, c->why.text);
  } else if ((c->rc = append(c))) {
    give_up(c, c->rc == DW_UNSUPPORTED ? RECV_ARCHIVE_CANNOT : RECV_ARCHIVE_LATER, dw_error_keep().text);
  } else if (c->reached == c->goal) {
    engine_log(c->n->e, DW_LOG_INFO, "finished reading LSN %" PRIu64 " to %" PRIu64 " from the archive",
               c->from.lsn + 1, c->goal);
    end(c, RECV_ARCHIVE_READ);
  } else if (c->lead_bytes >= LEAD_BYTES) {
    c->awaited = c->next_awaited, c->next_awaited = c->reached, c->lead_bytes = 0;
    c->until_ns = node_now(c->n) + APPLY_STALL_NS;
    c->step = PAUSING;
  } else {
    start_job(c, READING, read_run, read_done);
  }
}

static void pause_for_the_store(struct catch_up *c, uint64_t now_ns) {
  struct engine_positions pos;
  engine_positions(c->n->e, &pos);
  if (pos.applied.lsn != c->applied) c->until_ns = now_ns + APPLY_STALL_NS;
  c->applied = pos.applied.lsn;
  if (c->applied >= c->awaited || c->n->opt->apply_delay_ms || now_ns >= c->until_ns)
    start_job(c, READING, read_run, read_done);
}

/* ---- asking the primary ---------------------------------------------------------------------- */

static void on_eof(void *owner, const char *why) {
  struct catch_up *c = owner;
  fetcher_eof(c->fetcher, why);
  transport_pump_again(c->n->t);
}

static void on_connected(void *owner, const char *why) {
  struct catch_up *c = owner;
  c->connected = !why;
  if (why)
    fetcher_eof(c->fetcher, why);
  else
    link_read(c->conn, true);
  transport_pump_again(c->n->t);
}

static void on_input(void *owner, const void *bytes, size_t count) {
  struct catch_up *c = owner;
  fetcher_input(c->fetcher, bytes, count);
  transport_pump_again(c->n->t);
}

static void on_drained(void *owner, size_t count) {
  fetcher_drained(((struct catch_up *)owner)->fetcher, count);
}

static void ask(struct catch_up *c) {
  static const struct conn_events events = {
      .connected = on_connected, .input = on_input, .drained = on_drained, .eof = on_eof};
  const struct fetcher_config config = {.node_id = c->n->members.self.node_id, .cluster_id = c->cluster};
  if (fetcher_create(&config, &c->fetcher) || !(c->conn = link_connect(c->n, c->n->primary, &events, c))) {
    give_up(c, RECV_ARCHIVE_LATER, "out of memory");
    return;
  }
  fetcher_ask(c->fetcher, &c->backlog.end, c->backlog.end.lsn);
  c->until_ns = node_now(c->n) + c->n->opt->peer_timeout_ms * 1000000ull;
  c->step = ASKING;
}

static void send_question(struct catch_up *c) {
  struct iovec iov[OUT_IOVECS];
  for (int count; c->connected && !link_writing(c->conn) && (count = fetcher_output(c->fetcher, iov, OUT_IOVECS));) {
    const char *why = NULL;
    const ssize_t sent = link_send(c->conn, iov, count, &why);
    if (sent < 0) fetcher_eof(c->fetcher, why);
    if (sent <= 0) return;
    fetcher_drained(c->fetcher, (size_t)sent);
  }
}

static void await_answer(struct catch_up *c, uint64_t now_ns) {
  send_question(c);
  if (now_ns >= c->until_ns && fetcher_state(c->fetcher) == PEER_REQUEST_ASKED)
    fetcher_eof(c->fetcher, "the primary did not answer");
  if (fetcher_state(c->fetcher) == PEER_REQUEST_ASKED) return;
  link_close(c->conn);
  c->conn = NULL;
  if (fetcher_state(c->fetcher) == PEER_REQUEST_ANSWERED) {
    engine_log(c->n->e, DW_LOG_INFO,
               "reading LSN %" PRIu64 " to %" PRIu64 " from the archive %s; the primary has the log after that",
               c->from.lsn + 1, c->goal, c->bucket->url);
    start_job(c, READING, read_run, read_done);
    return;
  }
  const char *text;
  const int code = fetcher_error(c->fetcher, &text);
  dw_fail(code,
          "the archive ends at LSN %" PRIu64 ", and the primary did not confirm that its log continues from there: %s",
          c->goal, text);
  give_up(c, code == DW_NOT_FOUND || code == DW_DIVERGED ? later_if_alive(c) : RECV_ARCHIVE_LATER,
          dw_error_keep().text);
}

/* ---- opening --------------------------------------------------------------------------------- */

struct sizing {
  struct env *env;
  char dir[4096];
  uint64_t bytes;
};

/* The result is an estimate, because files are created and deleted during the listing. */
static int add_size(void *arg, const char *name, bool is_dir) {
  struct sizing *s = arg;
  struct env_file *file;
  char path[sizeof s->dir + 260];
  uint64_t bytes = 0;
  snprintf(path, sizeof path, "%s/%s", s->dir, name);
  if (is_dir || s->env->ops->open(s->env, path, ENV_READ, &file)) return 0;
  if (s->env->ops->size(file, &bytes) == DW_OK) s->bytes += bytes;
  s->env->ops->close(file);
  return 0;
}

/* A delayed follower always uses the archive, because a checkpoint would cancel its delay. */
static int check_worth(struct catch_up *c) {
  struct sizing store = {.env = c->n->env};
  if (c->backlog.bytes <= WORTH_BYTES || c->n->opt->apply_delay_ms) return DW_OK;
  if (engine_store_dir(c->n->e, store.dir, sizeof store.dir) == DW_OK)
    (void)store.env->ops->list(store.env, store.dir, add_size, &store);
  if (c->backlog.bytes / WORTH_STORES <= store.bytes) return DW_OK;
  return dw_fail(DW_UNSUPPORTED,
                 "copying a checkpoint from the primary is faster than reading %" PRIu64
                 " MB of log for a store of %" PRIu64 " MB",
                 c->backlog.bytes / 1000000, store.bytes / 1000000);
}

static void open_run(void *arg) { /* worker */
  struct catch_up *c = arg;
  c->rc = backlog_open(&c->backlog, c->bucket, &c->cluster, &c->from, c->primary_epoch);
  if (c->rc == DW_OK) c->rc = check_worth(c);
  c->why = dw_error_keep();
}

static void open_done(void *arg) {
  struct catch_up *c = arg;
  c->job = false;
  c->goal = c->backlog.end.lsn;
  if (c->step == OVER)
    transport_pump_again(c->n->t);
  else if (c->rc == DW_STALE)
    give_up(c, RECV_ARCHIVE_LATER, c->why.text);
  else if (c->rc)
    give_up(c, c->rc == DW_NOT_FOUND ? later_if_alive(c) : RECV_ARCHIVE_CANNOT, c->why.text);
  else
    ask(c);
}

/* ---- lifecycle ------------------------------------------------------------------------------- */

struct catch_up *catch_up_start(struct node *n, uint64_t primary_epoch) {
  struct engine_identity id;
  struct engine_positions pos;
  struct catch_up *c = malloc(sizeof *c);
  if (!c) return NULL;
  engine_identity(n->e, &id);
  engine_positions(n->e, &pos);
  *c = (struct catch_up){
      .n = n, .primary_epoch = primary_epoch, .cluster = id.cluster_id, .from = pos.tail, .reached = pos.tail.lsn};
  if (bucket_open(n->env, n->opt->archive, &c->bucket))
    give_up(c, RECV_ARCHIVE_CANNOT, dw_error_keep().text);
  else
    start_job(c, OPENING, open_run, open_done);
  return c;
}

bool catch_up_pump(struct catch_up *c, uint64_t now_ns, enum recv_archive *outcome) {
  if (c->step == ASKING) await_answer(c, now_ns);
  if (c->step == PAUSING) pause_for_the_store(c, now_ns);
  *outcome = c->outcome;
  return c->step == OVER && !c->job;
}

void catch_up_stop(struct catch_up *c) {
  if (c->bucket) bucket_cancel(c->bucket);
  if (c->step != OVER) end(c, RECV_ARCHIVE_LATER);
}

bool catch_up_busy(const struct catch_up *c) {
  return c->job;
}

void catch_up_destroy(struct catch_up *c) {
  if (!c) return;
  fetcher_destroy(c->fetcher);
  backlog_close(&c->backlog);
  bucket_close(c->bucket);
  free(c);
}

void catch_up_describe(const struct catch_up *c, char *text, size_t cap) {
  if (c->goal)
    snprintf(text, cap, "catching up from the archive: at LSN %" PRIu64 " of %" PRIu64, c->reached, c->goal);
  else
    snprintf(text, cap, "searching the archive for the log after LSN %" PRIu64, c->reached);
}
