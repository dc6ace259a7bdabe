/* Following: drives the receiver (receiver.h) of the connection to the primary.
 *
 * Appending and syncing run here, in the loop thread: after each poll everything that has arrived is appended, then
 * synced once, then acknowledged; what arrives meanwhile forms the next group. A hand-over to another thread would cost
 * a lone commit more than it brings. What takes longer (keeping a tail in DIR/diverged and cutting it, looking through
 * DIR/incoming, hashing a received file, opening a received store) runs as a job; heartbeats go on meanwhile.
 *
 * Installing replaces the log and truncating cuts it: before either, the connections of cascaded followers are ended
 * and their cursors closed. What they hold beyond the cut must not meet a commit_lsn that is about what comes in its
 * place.
 */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "engine/encryption/encryption.h"
#include "engine/erasure/lost.h"
#include "engine/role/history.h"
#include "engine/role/withhold.h"
#include "engine/shard/rejoin.h"
#include "replication/checkpoint/checkpoint_reuse.h"
#include "replication/node/bootstrap/archive_catch_up.h"
#include "replication/node/departed.h"
#include "replication/node/node.h"
#include "replication/node/role/role_watch.h"
#include "replication/stream/follower_reasons.h"
#include "replication/stream/position_on_reconnect.h"
#include "wal/base/status.h"

#define RELAYS_MAX 4096u
#define OUT_IOVECS 16
#define CAUGHT_ON_NS 2000000000ull

/* A cascaded follower's probe on its way up. Like strong reads (strong.c): all that wait share the next probe of
 * ours, take the answer to any later one as well, and wait again if the link breaks: somebody below may be waiting. */
struct relay {
  uint64_t id; /* of our probe; 0: waits for one */
  struct peer *peer;
  struct msg_probe probe;
};

enum follow_task { TASK_NONE, TASK_CUT, TASK_PART, TASK_BEGIN, TASK_FILE_END, TASK_INSTALL };
struct follow_job {
  struct node *n;
  enum follow_task task;
  const struct ckpt_manifest *begin; /* the receiver's, valid until its answer */
  uint64_t *offsets, reused;
  struct engine_parting parting;
  struct wal_pos asked; /* where histories part was answered to this */
  bool older;           /* parting: it is no boundary of ours, `pos` is one to ask about */
  uint32_t file;
  struct hash128 hash, cluster_id;
  struct wal_pos pos;
  int rc;
  char why[MSG_TEXT_BYTES];
};

struct follow {
  struct receiver *r;
  struct node_link *conn;          /* NULL: none */
  char upstream[DW_ADDRESS_BYTES]; /* the primary, or the source of a fetch */
  bool fetch;                      /* see follow_create_fetch */
  bool connected, dirty;
  atomic_bool stopped; /* workers look at it */
  struct ckpt_in *in;
  struct catch_up *catch_up; /* NULL: the archive is not being read */
  struct follow_job job;
  unsigned jobs;
  bool job_waits;                     /* for cursors to be closed */
  uint64_t install_ns, moved, reused; /* bytes of the checkpoint under way: over the network, from our store */
  struct relay *relays;
  size_t relay_count, relay_cap;
  bool relays_wait;
  dw_peer_state state;
  uint64_t up_ns;                /* when its state became what it is */
  char last_end[MSG_TEXT_BYTES]; /* why the connection ended last time, until another one has lasted: said once in the
                                    log, not at every attempt, and told as the reason why this node is behind */
};

/* ---- life ------------------------------------------------------------------------------------ */

static int create(struct node *n, const char *upstream, bool fetch) {
  struct engine_identity id;
  struct receiver_config cfg = {
      .heartbeat_ms = n->opt->heartbeat_ms, .peer_timeout_ms = n->opt->peer_timeout_ms, .primary = upstream};
  char incoming[4000];
  struct follow *f = calloc(1, sizeof *f);
  if (!f) return dw_fail_nomem(sizeof *f);
  n->follow = f;
  snprintf(f->upstream, sizeof f->upstream, "%s", upstream);
  cfg.fetch = f->fetch = fetch;
  engine_identity(n->e, &id);
  cfg.node_id = id.node_id;
  cfg.incarnation = id.incarnation;
  struct engine_promise promise;
  engine_promised(n->e, &promise);
  cfg.min_epoch = promise.epoch;
  cfg.min_node = promise.node_id;
  cfg.rejoin = n->opt->auto_rejoin;
  cfg.rejoin_once = n->rejoin;
  cfg.archive_ns = n->opt->archive && !fetch ? n->opt->archive_ms * 1000000ull : 0;
  memcpy(cfg.region, id.region, sizeof cfg.region);
  cfg.self = n->members.self;
  cfg.formats = n->members.self.formats;
  int rc = n->env->ops->random(n->env, &cfg.seed, sizeof cfg.seed);
  if (rc == DW_OK) rc = engine_incoming(n->e, incoming, sizeof incoming);
  if (rc == DW_OK) rc = ckpt_in_open(n->env, incoming, &f->in);
  if (rc == DW_OK) ckpt_in_stop_by(f->in, &f->stopped);
  if (rc == DW_OK) rc = receiver_create(&cfg, node_now(n), &f->r);
  f->dirty = true;
  engine_fresh_as_of(n->e, UINT64_MAX);
  atomic_store(&n->following, rc == DW_OK);
  return rc;
}

int follow_create(struct node *n) {
  return create(n, n->primary, false);
}

int follow_create_fetch(struct node *n, const char *source) {
  return create(n, source, true);
}

void follow_destroy(struct node *n) {
  struct follow *f = n->follow;
  if (!f) return;
  atomic_store(&n->following, false);
  receiver_destroy(f->r);
  catch_up_destroy(f->catch_up);
  ckpt_in_close(f->in);
  free(f->job.offsets);
  free(f->relays);
  free(f);
  n->follow = NULL;
}

void follow_stop(struct node *n) {
  struct follow *f = n->follow;
  f->stopped = true;
  if (f->catch_up) catch_up_stop(f->catch_up);
  engine_replica_commit(n->e, 0); /* what was to wake the applier later */
  link_close(f->conn);
  f->conn = NULL;
  f->connected = false;
  strong_lost(n);
  f->relay_count = 0; /* unanswered: the staleness of those below grows, which is true */
}

void follow_anchors(struct node *n, const uint8_t *encoded, uint32_t count) {
  receiver_anchors(n->follow->r, encoded, count, node_now(n));
  n->follow->dirty = true;
  transport_pump_again(n->t);
}

void follow_priority(struct node *n) {
  receiver_priority(n->follow->r, n->members.self.priority);
}

void follow_formats(struct node *n) {
  receiver_formats(n->follow->r, &n->members.self.formats, node_now(n));
  n->follow->dirty = true;
}

bool follow_stopped(const struct node *n) {
  return n->follow->stopped;
}

bool follow_fetches_from(const struct node *n, const char *source) {
  const struct follow *f = n->follow;
  return f && f->fetch && !f->stopped && strcmp(f->upstream, source) == 0;
}

bool follow_is_of(const struct node *n, const char *primary) {
  return n->follow && !n->follow->fetch && strcmp(n->primary, primary) == 0;
}

const char *follow_error(const struct node *n) {
  return n->follow->last_end;
}

bool follow_idle(const struct node *n) {
  const struct follow *f = n->follow;
  return !f->conn && !f->jobs && !(f->catch_up && catch_up_busy(f->catch_up));
}

void follow_fence(struct node *n, uint64_t epoch, uint64_t node_id) {
  struct receiver_upstream upstream;
  receiver_upstream(n->follow->r, &upstream);
  if (n->follow->catch_up && upstream.epoch < epoch)
    catch_up_stop(n->follow->catch_up); /* the log stays as it is promised */
  receiver_fence(n->follow->r, epoch, node_id, node_now(n));
  n->follow->dirty = true;
}

static void fill_position(struct node *n, struct receiver_position *out) {
  struct engine_identity id;
  struct engine_positions pos;
  engine_identity(n->e, &id);
  engine_positions(n->e, &pos);
  *out = (struct receiver_position){.has_cluster = id.has_cluster,
                                    .cluster_id = id.cluster_id,
                                    .tail = pos.tail,
                                    .applied = pos.touched,
                                    .unshown = pos.touched.lsn - pos.applied.lsn,
                                    .durable_lsn = pos.durable_lsn,
                                    .commit_lsn = pos.commit_lsn,
                                    .resume = ckpt_in_id(n->follow->in)};
  out->erased_ms = erasures_evidence_ms(n->e, &out->erasure_id);
  out->erasure_age_ms = out->erased_ms ? erasure_age_ms(n->e, out->erased_ms) : 0;
  struct epoch_record last[MSG_HELLO_EPOCHS];
  out->epoch_count = (uint32_t)engine_last_epochs(n->e, last, MSG_HELLO_EPOCHS);
  for (uint32_t i = 0; i < out->epoch_count; i++)
    out->epochs[i] = (struct msg_epoch){last[i].epoch, last[i].node_id, epoch_record_hash(&last[i])};
}

/* ---- the connection -------------------------------------------------------------------------- */

static void on_connected(void *owner, const char *why) {
  struct node *n = owner;
  struct follow *f = n->follow;
  f->dirty = true;
  if (why) {
    link_close(f->conn);
    f->conn = NULL;
    receiver_connect_failed(f->r, why, node_now(n));
    return;
  }
  struct receiver_position pos;
  fill_position(n, &pos);
  f->connected = true;
  receiver_connected(f->r, &pos, node_now(n));
}

static void on_input(void *owner, const void *bytes, size_t count) {
  struct node *n = owner;
  struct follow *f = n->follow;
  const uint64_t now_ns = node_now(n);
  receiver_input(f->r, bytes, count, now_ns);
  role_watch_input(n, f->r, now_ns);
  link_read(f->conn, receiver_wants_input(f->r));
  f->dirty = true;
}

static void on_drained(void *owner, size_t count) {
  struct node *n = owner;
  receiver_drained(n->follow->r, count, node_now(n));
  n->follow->dirty = true;
}

static void on_eof(void *owner, const char *why) {
  struct node *n = owner;
  receiver_eof(n->follow->r, why, node_now(n));
  n->follow->dirty = true;
}

static const struct conn_events follow_events = {
    .connected = on_connected, .input = on_input, .drained = on_drained, .eof = on_eof};

static void on_connect(struct node *n) {
  struct follow *f = n->follow;
  if (encryption_check_reconnect(n->e)) {
    receiver_connect_failed(f->r, dw_last_error(), node_now(n));
    return;
  }
  f->conn = link_connect(n, f->upstream, &follow_events, n);
  if (!f->conn) receiver_connect_failed(f->r, "out of memory", node_now(n));
}

/* The promotion or change_role_resume takes it from here. */
static void end_fetch(struct node *n) {
  follow_stop(n);
  n->report_urgent = true;
  transport_pump_again(n->t);
}

static void on_close(struct node *n, int code, const char *why, uint64_t retry_ns) {
  struct follow *f = n->follow;
  link_close(f->conn);
  f->conn = NULL;
  f->connected = false;
  uint64_t sender;
  const struct msg_removal *removal = receiver_removal(f->r, &sender);
  if (removal_reported(n, sender, removal)) return;
  if (receiver_lacks_erasure(f->r)) withhold_note_upstream(n->e, CAUSE_MISSING_ERASURE);
  bool refused = receiver_state(f->r) == DW_PEER_REFUSED, again = strcmp(f->last_end, why) == 0;
  snprintf(f->last_end, sizeof f->last_end, "%s", why);
  if (f->fetch && !receiver_seeking(f->r)) {
    engine_log(n->e, DW_LOG_WARN, "cannot fetch the missing commits from %s: %s", f->upstream, why);
    end_fetch(n);
    return;
  }
  if (retry_ns == UINT64_MAX) {
    engine_log(n->e, DW_LOG_ERROR, "primary %s: %s", n->primary, why);
    engine_log(n->e, DW_LOG_ERROR, FOLLOWER_GAVE_UP_ADVICE);
    return;
  }
  if (code == DW_STALE || code == DW_FENCED) { /* expected during a role change */
    engine_log(n->e, again ? DW_LOG_DEBUG : DW_LOG_INFO, "primary %s: reconnecting in %llu ms: %s", f->upstream,
               (unsigned long long)(retry_ns / 1000000), why);
    return;
  }
  engine_log(n->e,
             again     ? DW_LOG_DEBUG
             : refused ? DW_LOG_ERROR
                       : DW_LOG_WARN,
             "primary %s: disconnected (%s): %s; next attempt in %llu ms", n->primary, dw_rc_name(code), why,
             (unsigned long long)(retry_ns / 1000000));
}

static void on_close_for_archive(struct node *n) {
  struct follow *f = n->follow;
  struct receiver_upstream upstream;
  link_close(f->conn);
  f->conn = NULL;
  f->connected = false;
  receiver_upstream(f->r, &upstream);
  f->catch_up = catch_up_start(n, upstream.epoch);
  if (!f->catch_up) receiver_archive_read(f->r, RECV_ARCHIVE_LATER, node_now(n));
}

static void pump_catch_up(struct follow *f, uint64_t now_ns) {
  enum recv_archive outcome;
  if (!catch_up_pump(f->catch_up, now_ns, &outcome)) return;
  catch_up_destroy(f->catch_up);
  f->catch_up = NULL;
  receiver_archive_read(f->r, outcome, now_ns);
  f->dirty = true;
}

static void flush(struct node *n) {
  struct follow *f = n->follow;
  struct iovec iov[OUT_IOVECS];
  while (f->connected && receiver_output_bytes(f->r) && !link_writing(f->conn)) {
    const char *why = NULL;
    ssize_t sent = link_send(f->conn, iov, receiver_output(f->r, iov, OUT_IOVECS), &why);
    if (sent < 0) receiver_eof(f->r, why, node_now(n));
    if (sent <= 0) return;
    receiver_drained(f->r, (size_t)sent, node_now(n));
  }
}

/* ---- the log --------------------------------------------------------------------------------- */

/* The log is another one, or shorter: cascaded followers' shippers hear of it. */
static void log_replaced(struct node *n) {
  atomic_fetch_or(&n->wake, WAKE_GREW | WAKE_COMMIT | WAKE_APPLIED | WAKE_NOW);
  transport_wake(n->t);
}

static void on_adopt(struct node *n, const struct hash128 *cluster_id) {
  char why[MSG_TEXT_BYTES] = "";
  struct receiver_position pos;
  int rc = engine_adopt_cluster(n->e, cluster_id);
  if (rc) dw_error_copy(why, sizeof why);
  fill_position(n, &pos);
  log_replaced(n);
  receiver_adopted(n->follow->r, rc, &pos, why, node_now(n));
}

static void on_append(struct node *n, struct wal_block **blocks, size_t count) {
  char why[MSG_TEXT_BYTES] = "";
  int rc = engine_replica_append(n->e, blocks, count);
  if (rc) dw_error_copy(why, sizeof why);
  const struct block_header *last = &blocks[count - 1]->h;
  struct wal_pos tail = {block_last_lsn(last), last->epoch, last->chain};
  receiver_appended(n->follow->r, rc, &tail, why, node_now(n));
}

static void on_sync(struct node *n) {
  char why[MSG_TEXT_BYTES] = "";
  dw_lsn durable = 0;
  int rc = engine_replica_sync(n->e, &durable);
  if (rc) dw_error_copy(why, sizeof why);
  receiver_synced(n->follow->r, rc, durable, why, node_now(n));
}

/* The job that has been prepared cuts or replaces the log: it starts when nobody reads it any more. */
static void job_on_log(struct node *n, const char *why) {
  n->follow->job_waits = true;
  serve_block(n, why);
  transport_pump_again(n->t);
}

static void on_truncate(struct node *n, const struct recv_action *a) {
  struct follow *f = n->follow;
  f->job = (struct follow_job){.n = n,
                               .task = TASK_CUT,
                               .parting = {.at = a->truncate.pos,
                                           .peer_id = a->truncate.peer_id,
                                           .peer = f->upstream,
                                           .incomplete_will_do = a->truncate.incomplete_will_do}};
  job_on_log(n, "the upstream node is truncating its log; reconnect shortly");
}

/* Only an operator's rejoin may discard what a replay cannot restore. */
static int check_discard(const struct follow_job *j) {
  return j->parting.incomplete_will_do ? DW_OK : shard_check_rejoin(j->n->e, j->parting.at.lsn);
}

static int cut(struct follow_job *j) {
  int rc = check_discard(j);
  if (rc == DW_OK) rc = engine_replica_truncate(j->n->e, &j->parting);
  if (rc == DW_NOT_FOUND) j->older = position_older_wal(engine_wal(j->n->e), &j->parting.at, NULL, &j->pos) == DW_OK;
  return rc;
}

static void cut_done(struct node *n, const struct follow_job *j) {
  struct receiver_position pos;
  fill_position(n, &pos);
  serve_unblock(n);
  log_replaced(n);
  receiver_truncated(n->follow->r, j->rc, &pos, j->older ? &j->pos : NULL, j->why, node_now(n));
}

/* ---- bootstrap ------------------------------------------------------------------------------- */

static int install(struct node *n, const struct follow_job *j) {
  struct ckpt_in *in = n->follow->in;
  int rc = ckpt_in_finish(in);
  if (rc == DW_OK) rc = engine_install(n->e, &j->cluster_id, &j->pos);
  const struct dw_message why = dw_error_keep();
  (void)ckpt_in_discard(in); /* used up, or not fit to be used */
  return dw_fail_again(rc, &why);
}

static int begin(struct ckpt_in *in, struct follow_job *j) {
  char store[4096];
  int rc = engine_takes_checkpoint(j->n->e);
  if (rc == DW_OK) rc = encryption_check_download(j->n->e, j->begin->features);
  if (rc == DW_OK) rc = ckpt_in_begin(in, j->begin, j->offsets);
  if (rc == DW_OK) rc = engine_store_dir(j->n->e, store, sizeof store);
  return rc ? rc : ckpt_in_reuse(in, j->begin, store, j->offsets, &j->reused);
}

static int part(struct follow_job *j) {
  int rc = check_discard(j);
  if (rc == DW_OK) rc = engine_part(j->n->e, &j->parting, NULL);
  if (rc != DW_NOT_FOUND) return rc;
  j->older = position_older_wal(engine_wal(j->n->e), &j->parting.at, &j->asked, &j->pos) == DW_OK;
  return j->older ? rc
                  : dw_fail(DW_IO,
                            "cannot find where the logs diverge: the follower's log does not match the primary's at "
                            "LSN %llu, and its earlier part is trimmed or unreadable",
                            (unsigned long long)j->parting.at.lsn);
}

static void job_run(void *arg) { /* worker */
  struct follow_job *j = arg;
  struct ckpt_in *in = j->n->follow->in;
  switch (j->task) {
  case TASK_NONE: break;
  case TASK_CUT: j->rc = cut(j); break;
  case TASK_PART: j->rc = part(j); break;
  case TASK_BEGIN: j->rc = begin(in, j); break;
  case TASK_FILE_END: j->rc = ckpt_in_file_end(in, j->file, &j->hash); break;
  case TASK_INSTALL: j->rc = install(j->n, j); break;
  }
  if (j->rc) dw_error_copy(j->why, sizeof j->why);
}

static void install_done(struct node *n, const struct follow_job *j) {
  struct receiver_position pos;
  fill_position(n, &pos);
  serve_unblock(n);
  log_replaced(n);
  if (j->rc == DW_OK) {
    n->bootstraps++;
    n->bootstrap_bytes = n->follow->moved;
    n->bootstrap_reused = n->follow->reused;
    engine_log(n->e, DW_LOG_INFO,
               "bootstrap finished: installed the checkpoint at LSN %llu in %.0f ms; %llu bytes were transferred and "
               "%llu were reused",
               (unsigned long long)j->pos.lsn, (double)(node_now(n) - n->follow->install_ns) / 1e6,
               (unsigned long long)n->bootstrap_bytes, (unsigned long long)n->bootstrap_reused);
  } else {
    engine_log(n->e, DW_LOG_ERROR, "cannot install the received checkpoint: %s", j->why);
  }
  receiver_installed(n->follow->r, j->rc, &pos, j->why, node_now(n));
}

static void job_done(void *arg) {
  struct follow_job *j = arg;
  struct node *n = j->n;
  struct follow *f = n->follow;
  f->jobs--;
  f->dirty = true;
  n->report_urgent = true;
  if (f->stopped) return;
  switch (j->task) {
  case TASK_NONE: break;
  case TASK_CUT: cut_done(n, j); break;
  case TASK_PART: receiver_parted(f->r, j->rc, j->older ? &j->pos : NULL, j->why, node_now(n)); break;
  case TASK_BEGIN:
    f->moved = 0;
    f->reused = j->reused;
    if (j->rc == DW_OK && j->reused)
      engine_log(n->e, DW_LOG_INFO, "reusing %llu bytes from this node's store for the checkpoint",
                 (unsigned long long)j->reused);
    if (j->rc == DW_OK && ckpt_in_held(f->in))
      engine_log(n->e, DW_LOG_INFO, "resuming the checkpoint transfer: %llu bytes were already received",
                 (unsigned long long)ckpt_in_held(f->in));
    receiver_ckpt_begun(f->r, j->rc, j->offsets, j->why, node_now(n));
    free(j->offsets);
    j->offsets = NULL;
    break;
  case TASK_FILE_END: receiver_ckpt_file_done(f->r, j->rc, j->why, node_now(n)); break;
  case TASK_INSTALL: install_done(n, j); break;
  }
}

static void job_start(struct node *n) {
  struct follow *f = n->follow;
  struct follow_job *j = &f->job;
  f->jobs++;
  int rc = j->rc ? j->rc : transport_work(n->t, job_run, job_done, j);
  if (rc == DW_OK) return;
  j->rc = rc;
  snprintf(j->why, sizeof j->why, "out of memory");
  job_done(j);
}

static void on_part(struct node *n, const struct recv_action *a) {
  n->follow->job = (struct follow_job){.n = n,
                                       .task = TASK_PART,
                                       .asked = a->part.asked,
                                       .parting = {.at = a->part.pos,
                                                   .peer_id = a->part.peer_id,
                                                   .peer = n->follow->upstream,
                                                   .rejoin = a->part.rejoin,
                                                   .incomplete_will_do = a->part.incomplete_will_do}};
  job_start(n);
}

static void on_ckpt_begin(struct node *n, const struct ckpt_manifest *m) {
  struct follow_job *j = &n->follow->job;
  *j = (struct follow_job){.n = n, .task = TASK_BEGIN, .begin = m};
  j->offsets = calloc(m->count + 1, sizeof *j->offsets);
  if (!j->offsets) j->rc = DW_NO_MEMORY;
  job_start(n);
}

static void on_ckpt_write(struct node *n, const struct recv_action *a) {
  char why[MSG_TEXT_BYTES] = "";
  int rc = ckpt_in_write(n->follow->in, a->write.file, a->write.offset, a->write.data, a->write.bytes);
  n->follow->moved += a->write.bytes;
  if (rc) dw_error_copy(why, sizeof why);
  receiver_ckpt_written(n->follow->r, rc, why, node_now(n));
}

static void on_ckpt_file_end(struct node *n, const struct recv_action *a) {
  n->follow->job =
      (struct follow_job){.n = n, .task = TASK_FILE_END, .file = a->file_end.file, .hash = a->file_end.hash};
  job_start(n);
}

static void on_ckpt_install(struct node *n, const struct recv_action *a) {
  struct follow *f = n->follow;
  f->job =
      (struct follow_job){.n = n, .task = TASK_INSTALL, .cluster_id = a->install.cluster_id, .pos = a->install.pos};
  f->install_ns = node_now(n);
  job_on_log(n, "the upstream node is installing a checkpoint; reconnect shortly");
}

/* ---- probes ---------------------------------------------------------------------------------- */

uint64_t follow_probe(struct node *n) {
  if (n->follow->stopped) return 0; /* the next one counts its probes from 1 again */
  n->follow->dirty = true;
  return receiver_probe(n->follow->r, 0, node_now(n));
}

void follow_relay(struct node *n, struct peer *p, const struct msg_probe *probe) {
  struct follow *f = n->follow;
  if (f->relay_count == f->relay_cap) {
    size_t cap = f->relay_cap ? 2 * f->relay_cap : 16;
    struct relay *grown = cap <= RELAYS_MAX ? realloc(f->relays, cap * sizeof *grown) : NULL;
    if (!grown) return; /* somebody floods us: unanswered, his staleness grows */
    f->relays = grown;
    f->relay_cap = cap;
  }
  f->relays[f->relay_count++] = (struct relay){0, p, *probe};
  f->relays_wait = f->dirty = true;
}

static void relays_send(struct node *n) {
  struct follow *f = n->follow;
  uint8_t hops = 0;
  for (size_t i = 0; i < f->relay_count; i++)
    if (f->relays[i].id == 0 && f->relays[i].probe.hops > hops) hops = f->relays[i].probe.hops;
  uint64_t id = receiver_probe(f->r, (uint8_t)(hops + 1), node_now(n));
  if (!id) return; /* not now: at the next tick */
  f->relays_wait = false;
  for (size_t i = 0; i < f->relay_count; i++)
    if (f->relays[i].id == 0) f->relays[i].id = id;
}

void follow_relays_gone(struct node *n, struct peer *p) {
  struct follow *f = n->follow;
  size_t kept = 0;
  for (size_t i = 0; i < f->relay_count; i++)
    if (f->relays[i].peer != p) f->relays[kept++] = f->relays[i];
  f->relay_count = kept;
}

static void relays_answer(struct node *n, uint64_t id, dw_lsn commit_lsn, const struct msg_clock *clock) {
  struct follow *f = n->follow;
  size_t kept = 0;
  for (size_t i = 0; i < f->relay_count; i++) {
    struct relay *r = &f->relays[i];
    if (r->id && r->id <= id) {
      shipper_probe_answer(r->peer->ship, &r->probe, commit_lsn, clock, node_now(n));
      r->peer->dirty = true;
    } else {
      f->relays[kept++] = *r;
    }
  }
  f->relay_count = kept;
}

static void relays_lost(struct node *n) {
  struct follow *f = n->follow;
  for (size_t i = 0; i < f->relay_count; i++) f->relays[i].id = 0;
  f->relays_wait = f->relay_count > 0;
}

/* ---- driving --------------------------------------------------------------------------------- */

/* Only a primary answers a probe. The log counts, and not what is applied, so a delayed follower catches up too. */
static void verify_history(struct node *n, dw_lsn primary_commit, uint64_t round_trip_ns) {
  struct engine_positions pos;
  if (receiver_state(n->follow->r) != DW_PEER_STREAMING) return;
  history_note_primary(n->e);
  withhold_note_primary(n->e, primary_commit, node_now(n) - round_trip_ns);
  if (!history_unverified(n->e)) return;
  engine_positions(n->e, &pos);
  if (pos.tail.lsn >= primary_commit) history_caught_up(n->e, node_now(n) - round_trip_ns);
}

static enum suspension_cause suspension_of(const struct msg_member *m) {
  if (!m || !(m->formats.features & NODE_KEYS_SUSPENDED)) return CAUSE_NONE;
  return m->formats.shared_features & SHARED_ARCHIVE_UNREAD ? CAUSE_UNREAD_ARCHIVE : CAUSE_MISSING_ERASURE;
}

/* Data that comes from an unverified node is no better here. */
static void on_members(struct node *n, const struct recv_action *a) {
  struct receiver_upstream upstream;
  members_heard(n, a->members, a->epoch, n->follow->upstream);
  departed_heard(n, a->departed);
  receiver_upstream(n->follow->r, &upstream);
  const struct msg_member *m = members_find(a->members, upstream.node_id);
  withhold_note_upstream(n->e, suspension_of(m));
  if (m && m->formats.features & NODE_MAY_LACK_WRITES && !history_unverified(n->e) && history_suspect(n->e))
    engine_log(n->e, DW_LOG_WARN, "cannot record that this node has copied data: %s", dw_last_error());
}

static void follow_do(struct node *n, const struct recv_action *a) {
  switch (a->type) {
  case RECV_CONNECT: on_connect(n); break;
  case RECV_ADOPT: on_adopt(n, &a->adopt); break;
  case RECV_APPEND: on_append(n, a->append.blocks, a->append.n); break;
  case RECV_SYNC: on_sync(n); break;
  case RECV_TRUNCATE: on_truncate(n, a); break;
  case RECV_PART: on_part(n, a); break;
  case RECV_CKPT_BEGIN: on_ckpt_begin(n, a->begin); break;
  case RECV_CKPT_WRITE: on_ckpt_write(n, a); break;
  case RECV_CKPT_FILE_END: on_ckpt_file_end(n, a); break;
  case RECV_CKPT_INSTALL: on_ckpt_install(n, a); break;
  case RECV_COMMIT: engine_replica_commit(n->e, a->commit_lsn); break;
  case RECV_FRESH: engine_fresh_as_of(n->e, receiver_fresh_as_of(n->follow->r)); break;
  case RECV_PROBE_DONE:
    if (a->probe.clock.wall_ns)
      engine_clock_heard(n->e, a->probe.clock.node_id, a->probe.clock.wall_ns, a->probe.round_trip_ns);
    if (a->probe.clock.log_ns) engine_log_time_heard(n->e, a->probe.clock.log_ns, a->probe.round_trip_ns);
    engine_primary_answered(n->e, a->probe.clock.log_ns ? 0 : a->probe.clock.wall_ns, a->probe.round_trip_ns);
    verify_history(n, a->probe.commit_lsn, a->probe.round_trip_ns);
    strong_answered(n, a->probe.id, a->probe.commit_lsn);
    relays_answer(n, a->probe.id, a->probe.commit_lsn, &a->probe.clock);
    break;
  case RECV_PROBES_LOST:
    strong_lost(n);
    relays_lost(n);
    break;
  case RECV_MEMBERS: on_members(n, a); break;
  case RECV_NEWS: pubsub_relay_received(n, &a->news); break;
  case RECV_LOG: engine_log(n->e, a->log.level, "%s", a->log.text); break;
  case RECV_CLOSE:
    if (a->close.to_archive)
      on_close_for_archive(n);
    else
      on_close(n, a->close.code, a->close.text, a->close.retry_ns);
    break;
  }
}

/* A full disk lets it connect, and breaks with the first block: to get something means something only after a while. */
static void note_state(struct node *n) {
  struct follow *f = n->follow;
  dw_peer_state state = receiver_state(f->r);
  bool up = state == DW_PEER_STREAMING || state == DW_PEER_CATCHING_UP, same = state == f->state;
  bool gets = up || state == DW_PEER_BOOTSTRAPPING;
  if (!same) f->up_ns = node_now(n);
  if (gets && (state == DW_PEER_STREAMING || node_now(n) - f->up_ns >= CAUGHT_ON_NS)) f->last_end[0] = '\0';
  if (same) return;
  if (up) n->rejoin = false; /* it was asked for this */
  f->state = state;
  n->report_urgent = true;
}

/* A removed node may have promoted itself, and would then tell this node to truncate committed blocks. */
static void reject_removed_upstream(struct node *n, uint64_t now_ns) {
  struct receiver_upstream upstream;
  receiver_upstream(n->follow->r, &upstream);
  if (removal_committed(n, upstream.node_id, &upstream.incarnation))
    receiver_shut(n->follow->r, DW_STALE, UPSTREAM_REMOVED, now_ns);
}

uint64_t follow_pump(struct node *n, unsigned wake, bool tick, uint64_t now_ns) {
  struct follow *f = n->follow;
  struct recv_action a;
  if (f->stopped) return UINT64_MAX;
  if (wake & WAKE_APPLIED) {
    struct engine_positions pos;
    engine_positions(n->e, &pos);
    receiver_applied(f->r, pos.applied.lsn, now_ns);
    f->dirty = true;
  }
  struct applier_progress applier;
  if (tick && engine_applier_progress(n->e, &applier))
    receiver_applier(f->r, applier.commit_lsn, applier.applied_lsn, applier.store_waits, now_ns);
  if (f->catch_up) pump_catch_up(f, now_ns);
  if (f->job_waits && n->locates == 0) {
    f->job_waits = false;
    job_start(n);
  }
  if (f->dirty || tick || receiver_next_tick(f->r) <= now_ns) {
    f->dirty = false;
    if (f->relays_wait) relays_send(n);
    receiver_wall(f->r, n->env->ops->wall_ns(n->env), now_ns);
    receiver_tick(f->r, now_ns);
    if (n->membership.record) reject_removed_upstream(n, now_ns);
    for (int step = 0;; step++) {
      flush(n);
      if (step == NODE_STEPS) { /* cascaded followers first */
        f->dirty = true;
        transport_pump_again(n->t);
        break;
      }
      if (f->stopped || !receiver_next(f->r, &a)) break;
      follow_do(n, &a);
    }
    if (f->connected) link_read(f->conn, receiver_wants_input(f->r));
    note_state(n);
    if (f->fetch && !f->dirty && receiver_has_all(f->r)) end_fetch(n);
  }
  return receiver_next_tick(f->r);
}

uint64_t follow_fresh_as_of(const struct node *n) {
  return n->opt->apply_delay_ms ? engine_primary_heard(n->e) : receiver_fresh_as_of(n->follow->r);
}

bool follow_cutting(const struct node *n) {
  const struct follow *f = n->follow;
  return f && f->job.task == TASK_CUT && (f->jobs || f->job_waits);
}

bool follow_bootstrapping(const struct node *n) {
  return receiver_state(n->follow->r) == DW_PEER_BOOTSTRAPPING || n->follow->jobs;
}

bool follow_relayed(const struct node *n) {
  const dw_peer_state state = receiver_state(n->follow->r);
  struct receiver_upstream upstream;
  receiver_upstream(n->follow->r, &upstream);
  return (state == DW_PEER_STREAMING || state == DW_PEER_CATCHING_UP) && upstream.role == DW_FOLLOWER;
}

void follow_report(struct node *n, struct node_report *r) {
  if (n->follow->fetch) { /* the source is not a primary, and the failover machine must not take it for one */
    r->primary_state = DW_PEER_DISCONNECTED;
    snprintf(r->error, sizeof r->error, "this node is fetching missing commits from %s for its promotion",
             n->follow->upstream);
    return;
  }
  r->primary_state = receiver_state(n->follow->r);
  r->link_end = receiver_link_end(n->follow->r);
  const char *why = r->primary_state == DW_PEER_REFUSED ? receiver_refusal(n->follow->r) : n->follow->last_end;
  snprintf(r->error, sizeof r->error, "%.255s", why);
  if (n->follow->catch_up) catch_up_describe(n->follow->catch_up, r->error, sizeof r->error);
}
