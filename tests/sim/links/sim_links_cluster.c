/* One cluster of the linked worlds: its primary, its follower, and what can happen to them. */
#include <stdio.h>
#include <stdlib.h>

#include "engine/admission/admission_run.h"
#include "engine/format/features.h"
#include "tests/sim/links/sim_links.h"

/* ---- machines -------------------------------------------------------------------------------------- */

static uint64_t mono_ns(void *arg) {
  const struct machine *m = arg;
  return m->mono_base + m->cluster->w->now;
}

static uint64_t wall_ns(void *arg) {
  const struct cluster *c = ((const struct machine *)arg)->cluster;
  return (uint64_t)((int64_t)(FIRST_WALL_NS + c->w->now) + c->clock_offset_ns);
}

uint64_t cluster_mono_ns(const struct cluster *c) {
  return mono_ns(c->primary);
}

static void ignore_write(void *arg, struct inode *file, uint64_t offset, const struct iovec *parts, int n) {
  (void)arg, (void)file, (void)offset, (void)parts, (void)n;
}

static void ignore_file(void *arg, struct inode *file) {
  (void)arg, (void)file;
}

static void ignore_sync(void *arg) {
  (void)arg;
}

static void ignore_step(void *arg, enum disk_step step, const char *path) {
  (void)arg, (void)step, (void)path;
}

static void log_line(void *arg, dw_log_level level, const char *line) {
  const struct machine *m = arg;
  if (level >= DW_LOG_WARN) links_trace(m->cluster->w, m->cluster, "log: %s", line);
}

static void open_engine(struct machine *m, dw_role role) {
  struct cluster *c = m->cluster;
  dw_options o = c->w->options;
  o.role = role;
  o.node_id = m->id;
  o.log = log_line;
  o.log_arg = m;
  MUST(c, engine_open(SIM_DIR, &o,
                      &(struct engine_config){.env = disk_boot(m->disk), .store = store_mem(), .gap = m->gap}, &m->e));
  m->gap = DW_GAP_NONE;
  m->mesh = (struct link_mesh){.mu = PTHREAD_MUTEX_INITIALIZER};
  MUST(c, dw_merge_set_resolver(m->e, clients_resolve, c->w));
}

static void close_engine(struct machine *m, enum stop how) {
  if (!m->e) return;
  if (how != CLEAN_STOP) disk_kill(m->disk);
  (void)engine_close(m->e);
  m->e = NULL;
  disk_release(m->disk);
  if (how == POWER_CUT) disk_power_cut(m->disk);
}

/* One cluster's machines may come back with a slow clock. */
static void maybe_slow_down(struct cluster *c) {
  struct linked_world *w = c->w;
  if (links_retry(w) && c->index == w->seed / 3 % CLUSTERS && rng_percent(&w->r_fault, 50))
    c->clock_offset_ns -= 20 * (int64_t)SEC;
}

static void discard(struct machine *m) {
  close_engine(m, CRASH);
  if (m->disk) disk_destroy(m->disk);
  m->disk = NULL;
}

static void replace(struct machine *m, dw_role role) {
  struct linked_world *w = m->cluster->w;
  discard(m);
  m->id = ++w->machines;
  m->mono_base = rng_between(&w->r_fault, 1, 1000) * SEC;
  m->disk = disk_create(w->seed * 1000 + m->id, &(struct disk_watch){.ctx = m,
                                                                     .mono_ns = mono_ns,
                                                                     .wall_ns = wall_ns,
                                                                     .attempt = ignore_write,
                                                                     .wrote = ignore_write,
                                                                     .synced = ignore_file,
                                                                     .syncing = ignore_sync,
                                                                     .step = ignore_step});
  open_engine(m, role);
}

/* ---- checkpoints ----------------------------------------------------------------------------------- */

static int note_file(void *arg, const char *name, bool is_dir) {
  struct backup *b = arg;
  if (is_dir || b->n == BACKUP_FILES) return dw_fail(DW_INVALID, "the checkpoint has an unexpected entry: %s", name);
  snprintf(b->files[b->n++].name, sizeof b->files->name, "%s", name);
  return DW_OK;
}

static void free_backup(struct backup *b) {
  while (b->n) free(b->files[--b->n].bytes);
}

static void take_checkpoint(struct cluster *c, struct backup *b) {
  struct env *env = engine_env(cluster_engine(c));
  struct engine_checkpoint checkpoint;
  char path[sizeof checkpoint.path + sizeof b->files->name];
  MUST(c, engine_checkpoint_create(cluster_engine(c), "copy", &checkpoint));
  MUST(c, env->ops->list(env, checkpoint.path, note_file, b));
  for (size_t i = 0; i < b->n; i++) {
    snprintf(path, sizeof path, "%s/%s", checkpoint.path, b->files[i].name);
    MUST(c, env_read_file(env, path, 1u << 30, &b->files[i].bytes, &b->files[i].size));
  }
  b->pos = checkpoint.pos;
  b->commit = model_commit_at(c, b->pos.lsn);
  engine_checkpoint_drop(cluster_engine(c), "copy");
}

static void install(struct machine *m, const struct backup *b, const struct hash128 *cluster_id) {
  struct cluster *c = m->cluster;
  char incoming[100], store[110];
  replace(m, DW_FOLLOWER);
  struct env *env = engine_env(m->e);
  MUST(c, engine_incoming(m->e, incoming, sizeof incoming));
  snprintf(store, sizeof store, "%s/store", incoming);
  MUST(c, env->ops->mkdir(env, store));
  for (size_t i = 0; i < b->n; i++)
    MUST(c, env_write_file_atomic(env, store, b->files[i].name, b->files[i].bytes, b->files[i].size));
  MUST(c, engine_install(m->e, cluster_id, &b->pos));
}

/* ---- the follower ---------------------------------------------------------------------------------- */

static void announce_follower(struct cluster *c) {
  dw_engine *e = cluster_engine(c);
  struct engine_identity id;
  engine_identity(c->follower->e, &id);
  engine_known_follower(e, id.node_id, &id.incarnation, "follower");
  engine_known_reads(e, id.node_id, ENGINE_READS, ENGINE_READS);
  engine_known_features(e, id.node_id, engine_supported_features(e), engine_supported_features(e));
}

/* Returns false if the primary's log does not continue the follower's. */
static bool copy_log(struct cluster *c) {
  dw_engine *primary = cluster_engine(c), *follower = c->follower->e;
  struct engine_positions at;
  struct wal_cursor *cursor;
  struct ack_marks marks = {.connected = 1, .known = 1};
  engine_positions(follower, &at);
  if (wal_cursor_open(engine_wal(primary), &at.tail, &cursor)) return false;
  for (struct wal_block *b; wal_cursor_next(cursor, UINT64_MAX, &b) == DW_OK; wal_block_unref(b))
    MUST(c, engine_replica_append(follower, &b, 1));
  wal_cursor_close(cursor);
  MUST(c, engine_replica_sync(follower, &marks.mark[LEVEL_DURABLE][0]));
  marks.mark[LEVEL_RECEIVED][0] = marks.mark[LEVEL_DURABLE][0];
  announce_follower(c);
  engine_acks(primary, &marks);
  engine_positions(primary, &at);
  engine_replica_commit(follower, at.commit_lsn);
  while (engine_step(follower)) continue;
  return true;
}

void cluster_add_follower(struct cluster *c) {
  struct backup copy = {0};
  struct engine_identity id;
  if (!c->has_follower) return;
  engine_identity(cluster_engine(c), &id);
  (void)engine_known_forget(cluster_engine(c), c->follower->id);
  take_checkpoint(c, &copy);
  install(c->follower, &copy, &id.cluster_id);
  free_backup(&copy);
  if (!copy_log(c))
    links_violation(c->w, c, "no unexpected error", "a new follower cannot continue: %s", dw_last_error());
}

void cluster_replicate(struct cluster *c) {
  if (c->has_follower && cluster_engine(c) && c->follower_stalled_until <= c->w->now && !copy_log(c))
    cluster_add_follower(c);
}

/* ---- the primary ----------------------------------------------------------------------------------- */

bool cluster_step(struct cluster *c) {
  if (!cluster_engine(c)) return false;
  const bool more = engine_step(cluster_engine(c));
  model_read_log(c);
  check_cluster(c);
  return more;
}

static void note_result(void *result, int rc, dw_lsn lsn) {
  (void)lsn;
  *(int *)result = rc;
}

static void await_result(struct cluster *c, const int *result) {
  for (unsigned i = 0; *result < 0 && i < 100; i++) cluster_step(c);
  for (unsigned i = 0; *result < 0 && i < 100; i++) cluster_secure(c); /* an earlier write waits for the follower */
  MUST(c, *result);
}

void cluster_write_now(struct cluster *c, write_decide_fn decide, void *arg) {
  const dw_write_options durable = {.durability = DW_DURABILITY_DISK};
  int result = -1;
  write_source_of_thread.stream = &(struct write_stream){0}; /* so it does not wait behind a sale */
  MUST(c, conditional_write_async(cluster_engine(c), &durable, NULL, &(struct conditional_write){decide, arg}, true,
                                  note_result, &result));
  write_source_of_thread.stream = NULL;
  await_result(c, &result);
}

void cluster_secure(struct cluster *c) {
  if (!cluster_engine(c)) cluster_start(c);
  c->follower_stalled_until = 0;
  for (unsigned round = 0; round < 3; round++, c->w->now += MS) {
    for (unsigned i = 0; i < 100 && cluster_step(c); i++) continue;
    MUST(c, wal_sync(engine_wal(cluster_engine(c)), NULL));
    cluster_replicate(c);
  }
}

static void add_machines(struct cluster *c) {
  c->primary = calloc(1, sizeof *c->primary);
  c->follower = calloc(1, sizeof *c->follower);
  c->primary->cluster = c->follower->cluster = c;
}

static void start_empty(struct cluster *c) {
  int result = -1;
  c->head = calloc(1, sizeof *c->head);
  c->head->older = c->newest;
  c->newest = c->head;
  replace(c->primary, DW_PRIMARY);
  model_log_opened(c);
  MUST(c, engine_upgrade_async(cluster_engine(c), true, note_result, &result));
  await_result(c, &result);
}

void cluster_create(struct cluster *c) {
  add_machines(c);
  start_empty(c);
}

void cluster_destroy(struct cluster *c) {
  cluster_stop(c, CRASH);
  discard(c->primary);
  discard(c->follower);
  free(c->primary);
  free(c->follower);
  free_backup(&c->backup);
  for (struct commit *older; c->newest; c->newest = older) {
    older = c->newest->older;
    free(c->newest);
  }
}

void cluster_stop(struct cluster *c, enum stop how) {
  static const char *const words[] = {"stops", "crashes", "loses power"};
  if (!cluster_engine(c)) return;
  links_trace(c->w, c, "the primary %s", words[how]);
  /* A clean stop logs what is queued. The model must read those commits while it knows the links' snapshots. */
  for (unsigned i = 0; how == CLEAN_STOP && i < 100 && cluster_step(c); i++) continue;
  links_primary_stops(c);
  close_engine(c->primary, how);
  maybe_slow_down(c);
}

void cluster_start(struct cluster *c) {
  links_trace(c->w, c, "the primary starts");
  open_engine(c->primary, DW_PRIMARY);
  model_log_opened(c);
  if (c->has_follower && !copy_log(c)) cluster_add_follower(c);
}

void cluster_fail_over(struct cluster *c) {
  struct machine *old = c->primary;
  struct engine_positions at;
  cluster_stop(c, CRASH);
  c->primary = c->follower;
  c->follower = old;
  engine_positions(cluster_engine(c), &at);
  links_trace(c->w, c, "the follower is promoted");
  const uint64_t epoch = epoch_next_term(at.epoch, (uint32_t)rng_next(&c->w->r_fault));
  MUST(c, engine_promise(cluster_engine(c), epoch, c->primary->id, ""));
  MUST(c, engine_promote(cluster_engine(c), epoch));
  model_log_opened(c);
  cluster_add_follower(c);
  c->w->stats->linked_failovers++;
}

void cluster_back_up(struct cluster *c) {
  free_backup(&c->backup);
  take_checkpoint(c, &c->backup);
  links_trace(c->w, c, "a backup is taken at LSN %llu", (unsigned long long)c->backup.pos.lsn);
}

void cluster_forgive(struct cluster *c, const struct commit *kept) {
  for (unsigned item = 0; item < ITEMS; item++)
    EACH_WRITE(x, c->w, item, ~kept->has[item]) x->promised &= x->cluster != c->index;
}

/* Like restore_dir.c, which works only with RocksDB: the backup's store becomes the primary of a new cluster. */
static void start_from(struct cluster *c, const struct backup *b) {
  struct linked_world *w = c->w;
  struct hash128 id = {0};
  put_u64(id.b, rng_next(&w->r_fault));
  install(c->primary, b, &id);
  close_engine(c->primary, CLEAN_STOP);
  c->primary->gap = DW_GAP_RESTORE;
  open_engine(c->primary, DW_PRIMARY);
  c->head = b->commit;
  model_log_opened(c);
  cluster_add_follower(c);
  w->collected_early = true;
  w->sales_were_abandoned |= w->late_join;
}

void cluster_restore(struct cluster *c) {
  cluster_stop(c, CRASH);
  links_trace(c->w, c, "the backup is restored");
  cluster_forgive(c, c->backup.commit);
  start_from(c, &c->backup);
  c->was_replaced = true;
  c->w->stats->linked_restores++;
}

void cluster_copy(struct cluster *twin, struct cluster *original) {
  add_machines(twin);
  links_trace(twin->w, twin, "the backup is started as a twin");
  start_from(twin, &original->backup);
}

/* The model tells histories apart by their epochs. Every new cluster has the same one until it restarts. */
void cluster_rebuild(struct cluster *c) {
  cluster_stop(c, CRASH);
  links_trace(c->w, c, "it is rebuilt empty");
  start_empty(c);
  cluster_forgive(c, c->head);
  cluster_stop(c, CLEAN_STOP);
  open_engine(c->primary, DW_PRIMARY);
  model_log_opened(c);
  c->was_replaced = c->w->collected_early = true;
  c->w->sales_were_abandoned |= c->w->late_join;
  c->lacks_rights = BOTH_GROUPS;
  clients_set_up(c);
  EACH_LINK(l, c->w)
  if (l->to == c) link_add_now(l);
  cluster_add_follower(c);
  c->w->stats->linked_rebuilds++;
}
