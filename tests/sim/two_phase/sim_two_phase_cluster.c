/* One cluster of the two-phase worlds: its primary, its follower, and what can happen to them. */
#include "engine/admission/admission_run.h"
#include "engine/core/access.h"
#include "engine/format/features.h"
#include "engine/role/history.h"
#include "tests/sim/two_phase/sim_two_phase.h"
#include "wal/base/minmax.h"

/* ---- nodes ----------------------------------------------------------------------------------------- */

uint64_t bank_wall_ns(const struct bank *b) {
  return (uint64_t)((int64_t)(1700000000 * SEC + b->w->now) + b->clock_offset_ns + b->clock_error_ns);
}

static uint64_t mono_ns(void *arg) {
  const struct bank_node *n = arg;
  return n->mono_base + n->bank->w->now;
}

static uint64_t wall_ns(void *arg) {
  return bank_wall_ns(((const struct bank_node *)arg)->bank);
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
  if (level >= DW_LOG_WARN) bank_trace(((const struct bank_node *)arg)->bank, "log: %s", line);
}

/* The defaults are weak, so that each step must raise its own protection. */
static void open_engine(struct bank_node *n, dw_role role, dw_history_gap gap) {
  dw_options o;
  dw_options_init(&o);
  o.mode = n->bank->mode;
  o.durability = DW_DURABILITY_OS;
  o.ack_timeout_ms = 1000;
  o.sync_interval_ms = 10000;
  o.segment_bytes = 65536;
  o.memtable_bytes = greatest(o.segment_bytes, n->bank->w->memtable_bytes);
  o.retain_bytes = 1u << 30; /* a new follower copies the whole log */
  o.retain_ms = UINT64_MAX;
  o.listen = "node"; /* without it, a node retains no log for followers */
  o.zstd_level = 0;
  o.scrub_bytes_per_s = 0;
  o.role = role;
  o.node_id = n->id;
  o.log = log_line;
  o.log_arg = n;
  const struct engine_config config = {.env = disk_boot(n->disk), .store = store_mem(), .gap = (uint16_t)gap};
  BANK_MUST(n->bank, engine_open(SIM_DIR, &o, &config, &n->e));
}

static void kill_engine(struct bank_node *n) {
  if (!n->e) return;
  if (n->bank->w->before_close) n->bank->w->before_close(n);
  disk_kill(n->disk);
  (void)engine_close(n->e);
  n->e = NULL;
  disk_release(n->disk);
}

static void discard(struct bank_node *n) {
  kill_engine(n);
  if (n->disk) disk_destroy(n->disk);
  n->disk = NULL;
}

static void create_disk(struct bank_node *n) {
  struct bank_world *w = n->bank->w;
  discard(n);
  n->id = ++w->nodes;
  n->mono_base = rng_between(&w->r_fault, 1, 1000) * SEC;
  n->disk = disk_create(w->seed * 1000 + n->id, &(struct disk_watch){.ctx = n,
                                                                     .mono_ns = mono_ns,
                                                                     .wall_ns = wall_ns,
                                                                     .attempt = ignore_write,
                                                                     .wrote = ignore_write,
                                                                     .synced = ignore_file,
                                                                     .syncing = ignore_sync,
                                                                     .step = ignore_step});
}

static void replace(struct bank_node *n, dw_role role) {
  create_disk(n);
  open_engine(n, role, DW_GAP_NONE);
}

static void ignore_copy(struct inode *from, struct inode *to) {
  (void)from, (void)to;
}

static void copy_node(struct bank_node *to, const struct bank_node *from) {
  create_disk(to);
  disk_copy(to->disk, from->disk, ignore_copy);
  to->id = from->id;
}

/* ---- the follower ---------------------------------------------------------------------------------- */

/* Returns false if the primary's log does not continue the follower's. */
static bool copy_log(struct bank *b) {
  struct engine_positions at;
  struct wal_cursor *cursor;
  engine_positions(b->follower->e, &at);
  if (wal_cursor_open(engine_wal(b->primary->e), &at.tail, &cursor)) return false;
  for (struct wal_block *block; wal_cursor_next(cursor, UINT64_MAX, &block) == DW_OK; wal_block_unref(block))
    BANK_MUST(b, engine_replica_append(b->follower->e, &block, 1));
  wal_cursor_close(cursor);
  return true;
}

static void add_follower(struct bank *b) {
  struct engine_identity id;
  engine_identity(b->primary->e, &id);
  (void)engine_known_forget(b->primary->e, b->follower->id);
  replace(b->follower, DW_FOLLOWER);
  BANK_MUST(b, engine_adopt_cluster(b->follower->e, &id.cluster_id));
  if (!copy_log(b)) bank_violation(b, "no unexpected error", "a new follower cannot continue: %s", dw_last_error());
}

/* The follower often applies late, so that a promotion finds prepared transactions only in its log. */
void bank_replicate(struct bank *b) {
  dw_engine *e = b->primary->e;
  struct ack_marks marks = {.connected = 1, .known = 1};
  struct engine_positions at;
  struct engine_identity id;
  if (!copy_log(b)) add_follower(b);
  engine_identity(b->follower->e, &id);
  engine_known_follower(e, id.node_id, &id.incarnation, "follower");
  engine_known_reads(e, id.node_id, ENGINE_READS, ENGINE_READS);
  engine_known_features(e, id.node_id, engine_supported_features(e), engine_supported_features(e));
  BANK_MUST(b, engine_replica_sync(b->follower->e, &marks.mark[LEVEL_DURABLE][0]));
  marks.mark[LEVEL_RECEIVED][0] = marks.mark[LEVEL_DURABLE][0];
  if (b->second_site_upto) {
    marks.regions = (struct region_marks){.others = 1, .connected = b->second_site_upto == UINT64_MAX};
    marks.regions.durable[0] = least(marks.mark[LEVEL_DURABLE][0], b->second_site_upto);
  }
  engine_acks(e, &marks);
  if (!rng_percent(&b->w->r_schedule, 10)) return;
  engine_positions(e, &at);
  engine_replica_commit(b->follower->e, at.commit_lsn);
  while (engine_step(b->follower->e)) continue;
}

/* ---- the primary ----------------------------------------------------------------------------------- */

bool bank_restart(struct bank *b) {
  if (b->primary->e || b->down_until > b->w->now) return false;
  bank_trace(b, "the primary starts");
  open_engine(b->primary, DW_PRIMARY, DW_GAP_NONE);
  if (!copy_log(b)) add_follower(b);
  return true;
}

void bank_step(struct bank *b) {
  struct bank_world *w = b->w;
  if (b->deposed_until <= w->now) discard(b->deposed);
  while (b->deposed->e && engine_step(b->deposed->e)) continue;
  if (!b->primary->e && !bank_restart(b)) return;
  for (uint64_t n = rng_below(&w->r_schedule, 12); n && engine_step(b->primary->e); n--) continue;
  if (b->follower_stalled_until <= w->now && rng_percent(&w->r_schedule, 70)) bank_replicate(b);
}

static void note_result(void *result, int rc, dw_lsn lsn) {
  (void)lsn;
  *(int *)result = rc;
}

static void await_result(struct bank *b, const int *result) {
  for (unsigned i = 0; *result < 0 && i < 100; i++) bank_step(b);
  if (*result < 0) bank_violation(b, "no lock remains", "a write is still waiting");
  BANK_MUST(b, *result);
}

void bank_write_now(struct bank *b, write_decide_fn decide, void *arg) {
  const dw_write_options durable = {.mode = DW_SYNC, .durability = DW_DURABILITY_DISK};
  struct write_stream own = {0}; /* so that it does not queue behind a write that waits for a lock */
  int result = -1;
  write_source_of_thread.stream = &own;
  BANK_MUST(b, conditional_write_async(b->primary->e, &durable, NULL, &(struct conditional_write){decide, arg}, true,
                                       note_result, &result));
  write_source_of_thread.stream = NULL;
  await_result(b, &result);
}

void bank_create(struct bank *b) {
  int result = -1;
  for (size_t i = 0; i < 3; i++) b->nodes[i].bank = b;
  b->primary = &b->nodes[0], b->follower = &b->nodes[1], b->deposed = &b->nodes[2];
  replace(b->primary, DW_PRIMARY);
  add_follower(b);
  bank_replicate(b);
  BANK_MUST(b, engine_upgrade_async(b->primary->e, true, note_result, &result));
  await_result(b, &result);
  const struct hash128 id = engine_cluster_id(b->primary->e);
  hash128_hex(&id, b->cluster_id);
}

void bank_destroy(struct bank *b) {
  for (size_t i = 0; i < 3; i++) discard(&b->nodes[i]);
  discard(&b->copy);
  discard(&b->former);
}

void bank_crash(struct bank *b, bool power_cut) {
  bank_trace(b, power_cut ? "the primary loses power" : "the primary crashes");
  kill_engine(b->primary);
  if (power_cut) disk_power_cut(b->primary->disk);
  b->w->stats->crashes++;
}

static uint64_t promise_next_term(struct bank *b) {
  struct engine_positions at;
  engine_positions(b->primary->e, &at);
  const uint64_t epoch = epoch_next_term(at.epoch, (uint32_t)rng_next(&b->w->r_fault));
  BANK_MUST(b, engine_promise(b->primary->e, epoch, b->primary->id, ""));
  return epoch;
}

void bank_fail_over(struct bank *b) {
  struct bank_node *old = b->primary;
  bank_trace(b, "the follower is promoted");
  b->primary = b->follower, b->follower = b->deposed, b->deposed = old;
  BANK_MUST(b, engine_promote(b->primary->e, promise_next_term(b)));
  add_follower(b);
  b->w->stats->failovers++;
}

void bank_copy(struct bank *b, const struct bank_node *n) {
  bank_trace(b, "a node is copied");
  b->copy.bank = b;
  b->copied_at = b->w->now;
  b->copy_is_primary = n == b->primary;
  copy_node(&b->copy, n);
}

/* The simulated disk has no inode numbers, so the engine is told that it opens a copy of a primary. */
void bank_roll_back(struct bank *b, enum bank_return how) {
  struct bank_node *n = b->primary;
  const bool opens = b->copy_is_primary || how == RETURN_OPENED;
  bank_trace(b, "all nodes are lost, and the copy takes over");
  discard(b->deposed);
  copy_node(n, &b->copy);
  discard(&b->copy);
  open_engine(n, opens ? DW_PRIMARY : DW_FOLLOWER, b->copy_is_primary ? DW_GAP_COPY : DW_GAP_NONE);
  if (!opens && how == RETURN_FORCED) BANK_MUST(b, engine_promote_with_gap(n->e, promise_next_term(b), DW_GAP_FORCED));
  if (!opens && how == RETURN_DECLARED) {
    BANK_MUST(b, dw_declare_copy(n->e));
    BANK_MUST(b, engine_promote(n->e, promise_next_term(b)));
  }
  add_follower(b);
}

void bank_keep_former(struct bank *b) {
  b->former.bank = b;
  copy_node(&b->former, b->primary);
}

void bank_start_former(struct bank *b) {
  bank_trace(b, "the primary from before the roll-back starts");
  open_engine(&b->former, DW_PRIMARY, DW_GAP_NONE);
}
