/* See mover.h. It carries out the actions of the move machine, and asks the source with DW.SLOTS. */
#include "replication/shards/mover.h"

#include <inttypes.h>
#include <stdio.h>
#include <sys/eventfd.h>
#include <unistd.h>

#include "engine/clock/cluster_time.h"
#include "engine/clock/commit_clock.h"
#include "engine/core/access.h"
#include "engine/shard/move/garbage.h"
#include "engine/shard/move/import.h"
#include "engine/shard/move/move_machine.h"
#include "engine/shard/move/move_terms.h"
#include "replication/shards/peers.h"
#include "replication/shards/shard_remote.h"
#include "replication/util/node_services.h"
#include "wal/base/service/clock.h"
#include "wal/base/service/service.h"
#include "wal/base/status.h"

#define IDLE_NS 200000000u /* between looks at the role and at the applied map, which wake nobody */
#define FETCH_MS 60000u    /* a batch may hold a commit of 128 MiB */
#define ANSWER_MS 10000u
#define SMALLEST_BATCH_BYTES 4096u
#define LOG_EVERY_MS 60000u

struct shard_mover {
  dw_engine *e;
  struct service thread;
  struct shard_listener listener;
  atomic_bool stopping;
  atomic_int wake_fd;

  pthread_mutex_t mu; /* guards `progress` */
  struct move_progress progress;
};

/* The state of the thread while this node is the primary of one epoch. */
struct run {
  struct shard_mover *mover;
  dw_engine *e;
  uint64_t epoch;
  struct shard_map map, answer;
  struct move_machine machine;
  struct shard_remote source;
  struct slot_import import;
  struct garbage garbage;
  struct move_progress progress;
  uint64_t paid_ns; /* when the rate allows the next batch */
  uint64_t frozen_ns, quiet_until_ms;
  struct buf arguments[3];
};

static void publish(const struct run *r) {
  pthread_mutex_lock(&r->mover->mu);
  r->mover->progress = r->progress;
  pthread_mutex_unlock(&r->mover->mu);
}

/* ---- asking the source ------------------------------------------------------------------------------- */

static dw_bytes bytes_in(const struct buf *b) {
  return (dw_bytes){b->len ? (const void *)b->data : "", b->len};
}

/* An export belongs to its connection, so only the requests that need none may connect. */
static int connect_to_source(struct run *r) {
  shard_remote_aim(&r->source, r->e, &r->map, r->machine.source, r->mover->wake_fd, &r->mover->stopping);
  if (!r->machine.has_export) return remote_connect(&r->source.remote, monotonic_ms() + ANSWER_MS);
  return r->source.remote.connected ? DW_OK : dw_fail(DW_IO, "the connection to the source has ended");
}

/* Expiry times are copied as they are, so a target whose clock is ahead would delete keys that are still valid. */
static int check_clocks(struct run *r) {
  struct remote *remote = &r->source.remote;
  int rc = connect_to_source(r);
  if (rc == DW_OK) rc = remote_send_info(remote);
  if (rc || (rc = remote_receive_gap(remote, monotonic_ms() + ANSWER_MS))) return rc;
  const uint64_t theirs = remote->time_offset_ms + monotonic_ms(), ours = cluster_time_for_id_ms(r->e);
  const uint64_t difference = greatest(theirs, ours) - least(theirs, ours);
  if (difference <= COMMIT_CLOCK_MAX_SKEW_NS / NS_PER_MS) return DW_OK;
  return dw_fail(DW_CONFLICT,
                 "the time of this shard is %" PRIu64 " s %s that of the shard %s, so keys would expire at the wrong "
                 "time; correct the clock, or run `dabbawal go-on` on a restored shard",
                 difference / 1000, ours > theirs ? "ahead of" : "behind", r->machine.step.name);
}

static int ask(struct run *r, const char *subcommand, const dw_bytes *arguments, size_t n, dw_bytes *reply) {
  struct remote *remote = &r->source.remote;
  const uint64_t deadline_ms = monotonic_ms() + (r->machine.next == MOVE_FETCH ? FETCH_MS : ANSWER_MS);
  struct words words = {0};
  words_add(&words, "DW.SLOTS");
  words_add(&words, subcommand);
  for (size_t i = 0; i < n; i++) words.at[words.count++] = arguments[i];
  int rc = connect_to_source(r);
  if (rc == DW_OK) rc = remote_send(remote, &words);
  if (rc == DW_OK) rc = remote_receive(remote, deadline_ms, reply);
  return rc;
}

static int open_export(struct run *r) {
  struct buf *slots = &r->arguments[0], *map = &r->arguments[1], *terms = &r->arguments[2];
  uint8_t tag[8];
  dw_bytes reply;
  put_u64(tag, engine_value_tag(r->e));
  int rc = move_terms_describe(r->e, terms);
  if (rc == DW_OK) rc = check_clocks(r);
  if (rc == DW_OK) rc = slot_set_format(&r->machine.slots, slots);
  if (rc == DW_OK) rc = shard_map_encode(&r->map, map);
  if (rc == DW_OK)
    rc = ask(r, "OPEN", (dw_bytes[]){bytes_in(slots), bytes_in(map), {tag, sizeof tag}, bytes_in(terms)}, 4, &reply);
  return rc ? rc : slot_set_parse(reply.data, reply.size, &r->machine.slots);
}

/* The rate applies only to the snapshot. A limit on the later commits could keep the copy from ever catching up. */
static int fetch(struct run *r) {
  const uint64_t rate = r->machine.stage == MOVE_IN_SNAPSHOT ? r->map.rate : 0;
  const uint64_t bytes = rate ? greatest(least(rate / 10, MOVE_BATCH_BYTES), SMALLEST_BATCH_BYTES) : MOVE_BATCH_BYTES;
  char attempt[24], size[24];
  struct move_batch batch;
  dw_bytes reply;
  const dw_bytes arguments[] = {{attempt, (size_t)snprintf(attempt, sizeof attempt, "%" PRIu64, r->machine.attempt)},
                                {size, (size_t)snprintf(size, sizeof size, "%" PRIu64, bytes)}};
  const uint64_t began_ns = engine_mono_ns(r->e);
  int rc = ask(r, "READ", arguments, 2, &reply);
  if (rc == DW_OK) rc = move_batch_decode((struct slice){reply.data, reply.size}, &batch);
  if (rc || (rc = import_load(&r->import, &batch))) return rc;
  r->machine.stage = batch.stage;
  r->paid_ns = rate ? began_ns + batch.operations.n * NS_PER_S / rate : 0;
  r->progress.source_keys = batch.scanned_keys;
  r->progress.source_keys_total = batch.total_keys;
  r->progress.lag = batch.lag;
  return DW_OK;
}

static int ask_for_map(struct run *r, const char *subcommand, dw_bytes argument) {
  dw_bytes reply;
  const int rc = ask(r, subcommand, &argument, 1, &reply);
  return rc ? rc : shard_map_decode(reply.data, reply.size, &r->answer);
}

static int freeze(struct run *r) {
  const int rc = check_clocks(r);
  r->frozen_ns = engine_mono_ns(r->e);
  return rc ? rc : ask(r, "FREEZE", NULL, 0, &(dw_bytes){0});
}

static int release(struct run *r) {
  const int rc = move_terms_describe(r->e, &r->arguments[0]);
  return rc ? DW_IO : ask_for_map(r, "RELEASE", bytes_in(&r->arguments[0]));
}

/* ---- local actions ----------------------------------------------------------------------------------- */

/* The steps of the hand-over sync the log. */
static int commit(struct run *r, const dw_batch *batch, write_decide_fn decide, void *arg) {
  const dw_write_options options = {.durability = DW_DURABILITY_OS};
  return conditional_write(r->e, &options, batch, &(struct conditional_write){decide, arg}, NULL);
}

static int store(struct run *r) {
  const struct slot_import *i = &r->import;
  const int rc = i->data.ops || i->records.ops ? commit(r, &i->data, import_decide, &r->import) : DW_OK;
  if (rc) return rc;
  const uint64_t keys = r->machine.stage == MOVE_IN_SNAPSHOT ? i->keys : 0,
                 bytes = i->data.body.len + i->records.body.len;
  r->progress.keys += keys, r->progress.total_keys += keys;
  r->progress.bytes += bytes, r->progress.total_bytes += bytes;
  return DW_OK;
}

static void begin_import(struct run *r, dw_lsn attempt) {
  import_free(&r->import);
  r->import = (struct slot_import){
      .slots = r->machine.slots, .attempt = attempt, .epoch = r->epoch, .tag = engine_value_tag(r->e)};
  r->machine.attempt = attempt;
  r->machine.stage = MOVE_IN_SNAPSHOT;
  r->progress.keys = r->progress.bytes = r->progress.source_keys = r->frozen_ns = 0;
  engine_log(r->e, DW_LOG_INFO, "began to copy %u slots from the shard %s", slot_set_count(&r->machine.slots),
             r->machine.step.name);
}

static void end_import(struct run *r, dw_lsn lsn) {
  import_free(&r->import);
  if (shard_map_read(r->e, &r->map) || r->map.last_gain != lsn) {
    r->progress.failed_attempts++;
    return;
  }
  r->progress.moves++;
  r->progress.error[0] = '\0';
  if (r->frozen_ns) r->progress.last_hold_us = (engine_mono_ns(r->e) - r->frozen_ns) / 1000;
  r->frozen_ns = 0;
  engine_log(r->e, DW_LOG_INFO, "took over slots from the shard %s, and now serves %u",
             r->map.shards[r->machine.source].name, shard_map_slots(&r->map, SLOT_OWNED, NULL));
  shard_peers_poll_now(r->e);
}

static int take_step(struct run *r) {
  struct shard_step step = r->machine.step;
  dw_lsn lsn;
  step.others = (const struct shard_map *const[]){&r->answer};
  step.others_n = r->machine.has_answer;
  const int rc = shard_change(r->e, &step, &lsn);
  if (rc == DW_OK && step.kind == SHARD_BEGIN) begin_import(r, lsn);
  if (rc == DW_OK && (step.kind == SHARD_RESOLVE || step.kind == SHARD_ABANDON)) end_import(r, lsn);
  return rc;
}

static int clean(struct run *r) {
  struct garbage *g = &r->garbage;
  int rc = garbage_begin(g, r->e, &r->map, r->epoch);
  while (rc == DW_OK && !g->is_done) {
    rc = r->mover->stopping ? dw_fail(DW_CLOSED, "the engine is closing") : garbage_scan(g, r->e);
    if (rc == DW_OK && g->deletes.ops) rc = commit(r, &g->deletes, garbage_decide, g);
    r->progress.deleted_keys += rc ? 0 : g->keys;
    publish(r);
  }
  const struct shard_step cleaned = {SHARD_CLEANED, .slots = &g->slots, .attempt = g->failed_attempt,
                                     .epoch = r->epoch};
  if (rc == DW_OK) rc = shard_change(r->e, &cleaned, NULL);
  garbage_free(g);
  return rc;
}

/* ---- the loop ---------------------------------------------------------------------------------------- */

static int carry_out(struct run *r, enum move_action action) {
  const char *name = r->map.shards[r->map.self].name;
  for (size_t i = 0; i < sizeof r->arguments / sizeof *r->arguments; i++) r->arguments[i].len = 0;
  switch (action) {
  case MOVE_OPEN: return open_export(r);
  case MOVE_FETCH: return fetch(r);
  case MOVE_FREEZE: return freeze(r);
  case MOVE_RELEASE: return release(r);
  case MOVE_ASK: return ask_for_map(r, "SETTLE", (dw_bytes){name, strlen(name)});
  case MOVE_STORE: return store(r);
  case MOVE_SECURE: return shard_await_safety(r->e);
  case MOVE_STEP: return take_step(r);
  case MOVE_CLEAN: return clean(r);
  case MOVE_WAIT: break;
  }
  return DW_OK;
}

static const char *stage_name(const struct run *r, enum move_action action) {
  if (action == MOVE_CLEAN) return "cleaning";
  if (r->map.import.phase == IMPORT_READY) return "hand-over";
  if (!r->map.import.phase) return "idle";
  return r->machine.stage == MOVE_IN_SNAPSHOT ? "snapshot" : "catching-up";
}

static void note_result(struct run *r, enum move_action action, int rc) {
  if (action == MOVE_WAIT || (action == MOVE_STORE && !rc && r->machine.stage == MOVE_IN_SNAPSHOT && r->progress.bytes))
    r->progress.error[0] = '\0';
  if (!rc || r->mover->stopping) return;
  dw_error_copy(r->progress.error, sizeof r->progress.error);
  if (monotonic_ms() < r->quiet_until_ms) return;
  engine_log(r->e, DW_LOG_WARN, "a move of slots is delayed: %s", r->progress.error);
  r->quiet_until_ms = monotonic_ms() + LOG_EVERY_MS;
}

/* A new map ends the pause, because it may have cancelled the move or changed its rate. The thread's own steps wake it
 * too, so a pause after an error ignores that. */
static bool pause_after(struct run *r, enum move_action action) {
  struct service *thread = &r->mover->thread;
  if (action == MOVE_WAIT) return service_sleep(thread, IDLE_NS);
  const uint64_t until_ns = engine_mono_ns(r->e) + r->machine.pause_ms * NS_PER_MS;
  while (r->machine.pause_ms && engine_mono_ns(r->e) < until_ns)
    if (!service_wait(thread, until_ns)) return false;
  return action != MOVE_STORE || !r->paid_ns ? !r->mover->stopping : service_wait(thread, r->paid_ns);
}

/* Reading the map takes a while, so an idle shard does that only if the log has a newer one. */
static int refresh_map(struct run *r, uint64_t *changes, dw_lsn *changed_lsn) {
  struct engine_positions now;
  const uint64_t seen = shard_changes(r->e);
  if (seen == *changes && !*changed_lsn) return DW_OK;
  engine_positions(r->e, &now);
  if (seen != *changes) *changed_lsn = now.tail.lsn;
  *changes = seen;
  const int rc = shard_map_read(r->e, &r->map);
  if (rc == DW_OK && now.applied.lsn >= *changed_lsn) *changed_lsn = 0;
  return rc;
}

static void serve_epoch(struct run *r) {
  uint64_t changes = 0;
  dw_lsn changed_lsn = 0;
  enum move_action action;
  do {
    int rc = refresh_map(r, &changes, &changed_lsn);
    action = rc ? MOVE_WAIT : move_next(&r->machine, &r->map, r->epoch);
    if (!r->machine.has_export) remote_disconnect(&r->source.remote); /* the map may have ended the attempt */
    r->progress.stage = stage_name(r, action);
    publish(r);
    if (rc == DW_OK) rc = carry_out(r, action);
    const bool in_doubt = rc && dw_error()->in_doubt;
    if (rc && !r->machine.has_export) r->source.remote.turn++; /* another node may be the source's primary by now */
    note_result(r, action, rc);
    move_done(&r->machine, action, rc, in_doubt);
    if (!r->machine.has_export) remote_disconnect(&r->source.remote); /* ends the source's freeze before the pause */
    publish(r);
  } while (pause_after(r, action) && shard_primary_epoch(r->e) == r->epoch);
}

static void run_epoch(struct shard_mover *mover, uint64_t epoch) {
  struct run *r = calloc(1, sizeof *r);
  if (!r) return;
  r->mover = mover;
  r->e = mover->e;
  r->epoch = epoch;
  shard_mover_progress(mover->e, &r->progress);
  serve_epoch(r);
  r->progress.stage = "idle";
  r->progress.error[0] = '\0';
  publish(r);
  remote_disconnect(&r->source.remote);
  import_free(&r->import);
  for (size_t i = 0; i < sizeof r->arguments / sizeof *r->arguments; i++) buf_free(&r->arguments[i]);
  free(r);
}

static void run_thread(void *arg) {
  struct shard_mover *mover = arg;
  do {
    if (mover->wake_fd < 0) mover->wake_fd = eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK);
    const uint64_t epoch = mover->wake_fd < 0 || mover->stopping ? 0 : shard_primary_epoch(mover->e);
    if (epoch) run_epoch(mover, epoch);
  } while (service_sleep(&mover->thread, IDLE_NS / 4));
}

/* ---- the service ------------------------------------------------------------------------------------- */

static struct shard_mover *mover_of(const dw_engine *e) {
  const struct node_services *services = engine_services(e);
  return services ? services->shard_mover : NULL;
}

static void map_changed(void *arg) {
  struct shard_mover *mover = arg;
  (void)service_start(&mover->thread, run_thread, mover, "dw-mover");
  service_wake(&mover->thread);
}

int shard_mover_create(dw_engine *e) {
  struct shard_mover *mover = calloc(1, sizeof *mover);
  if (!mover) return dw_fail_nomem(sizeof *mover);
  mover->e = e;
  mover->wake_fd = -1;
  mover->progress.stage = "idle";
  mover->listener = (struct shard_listener){.changed = map_changed, .arg = mover};
  pthread_mutex_init(&mover->mu, NULL);
  service_init(&mover->thread, engine_env(e));
  engine_services(e)->shard_mover = mover;
  shard_listen(e, &mover->listener);
  return DW_OK;
}

void shard_mover_stop(dw_engine *e) {
  struct shard_mover *mover = mover_of(e);
  if (!mover) return;
  shard_unlisten(e, &mover->listener);
  mover->stopping = true;
  if (mover->wake_fd >= 0) (void)eventfd_write(mover->wake_fd, 1);
  service_stop(&mover->thread);
}

void shard_mover_destroy(dw_engine *e) {
  struct shard_mover *mover = mover_of(e);
  if (!mover) return;
  engine_services(e)->shard_mover = NULL;
  service_destroy(&mover->thread);
  if (mover->wake_fd >= 0) close(mover->wake_fd);
  pthread_mutex_destroy(&mover->mu);
  free(mover);
}

void shard_mover_progress(dw_engine *e, struct move_progress *p) {
  struct shard_mover *mover = mover_of(e);
  *p = (struct move_progress){.stage = "idle"};
  if (!mover) return;
  pthread_mutex_lock(&mover->mu);
  *p = mover->progress;
  pthread_mutex_unlock(&mover->mu);
}
