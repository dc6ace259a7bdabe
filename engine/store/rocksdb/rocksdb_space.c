/* Applies the rule of rewrite_space.h to compactions.
 *
 * A rewrite for encryption or erasure is checked before it starts. Every compaction is also checked while it writes,
 * and is stopped before it takes the space that writes need. A job then keeps RocksDB from repeating it in vain. */
#include <stdio.h>
#include <sys/stat.h>

#include "engine/store/rewrite_space.h"
#include "engine/store/rocksdb/bulk.h"
#include "engine/store/rocksdb/rocksdb_internal.h"
#include "engine/store/rocksdb/rocksdb_process.h"
#include "engine/store/rocksdb/store_env.h"
#include "wal/base/minmax.h"
#include "wal/base/status.h"

#define CHECK_NS 1000000000ull  /* between checks while a stopped compaction waits */
#define RETRY_NS 60000000000ull /* it may need less than the estimate, so it is retried this often anyway */

/* ---- before a rewrite ---- */

struct compaction compaction_of_file(const rocksdb_livefiles_t *files, int i) {
  struct compaction c = {0};
  c.first = rocksdb_livefiles_smallestkey(files, i, &c.first_n);
  c.last = rocksdb_livefiles_largestkey(files, i, &c.last_n);
  return c;
}

static bool overlap(const struct compaction *a, const struct compaction *b) {
  return key_cmp(a->first, a->first_n, b->last, b->last_n) <= 0 &&
         key_cmp(b->first, b->first_n, a->last, a->last_n) <= 0;
}

static void widen(struct compaction *c, const struct compaction *by) {
  if (key_cmp(by->first, by->first_n, c->first, c->first_n) < 0) c->first = by->first, c->first_n = by->first_n;
  if (key_cmp(by->last, by->last_n, c->last, c->last_n) > 0) c->last = by->last, c->last_n = by->last_n;
}

/* Checkpoints and replaced stores hold hard links. */
static bool has_other_link(const struct rocks *r, const char *name) {
  char path[PATH_MAX + 64];
  struct stat st;
  snprintf(path, sizeof path, "%s/%s", r->dir, name);
  return stat(path, &st) == 0 && st.st_nlink > 1;
}

/* Each file is compacted as a whole, so the range grows from level to level. Files of level 0 also overlap each other,
 * so a first pass over them only widens the range. */
static void add_input(struct rocks *r, struct compaction range, struct rewrite_size *size) {
  const rocksdb_livefiles_t *files = rocksdb_livefiles(r->db);
  for (int pass = -1; pass < ROCKS_LEVELS; pass++) {
    struct compaction wider = range;
    for (int i = 0; i < rocksdb_livefiles_count(files); i++) {
      const struct compaction file = compaction_of_file(files, i);
      if (rocksdb_livefiles_level(files, i) != (pass < 0 ? 0 : pass) || !overlap(&file, &range)) continue;
      widen(&wider, &file);
      if (pass < 0) continue;
      size->input_bytes += rocksdb_livefiles_size(files, i);
      size->input_stays = size->input_stays || has_other_link(r, rocksdb_livefiles_name(files, i));
    }
    range = wider;
  }
  rocksdb_livefiles_destroy(files);
}

static void space_release(struct rocks *r, uint64_t claimed) {
  r->space.claimed -= claimed;
}

/* Claims nothing if it returns DW_NO_SPACE. */
static int space_claim(struct rocks *r, const struct compaction *c, uint64_t *claimed) {
  struct rewrite_size size = {.memtable_bytes = r->space.memtable_bytes};
  /* Files that are no longer live exist only while an iterator holds them, and it would hold the input too. */
  size.input_stays =
      rocks_property(r->db, "rocksdb.total-sst-files-size") > rocks_property(r->db, "rocksdb.live-sst-files-size");
  add_input(r, *c, &size);
  const struct env_space disk = rewrite_space_measure(r->space.env, r->dir);
  const uint64_t own = rewrite_space_needed(&size, disk.total_bytes);
  const uint64_t needed = own + atomic_fetch_add(&r->space.claimed, own);
  const int rc = rewrite_space_check(needed, disk.free_bytes);
  r->space.needed[c->purpose] = rc ? needed : 0;
  if (rc) space_release(r, own);
  *claimed = rc ? 0 : own;
  return rc;
}

int space_rewrite_range(struct rocks *r, const struct compaction *c) {
  uint64_t claimed = 0;
  if (c->urgent) r->space.needed[c->purpose] = 0;
  if (!c->urgent && space_claim(r, c, &claimed)) return DW_NO_SPACE;
  const uint64_t stops = r->space.stops;
  const bool ok = reclaim_range(r, c->first, c->first_n, c->last, c->last_n);
  space_release(r, claimed);
  if (!ok && r->space.stops != stops)
    return dw_fail(DW_NO_SPACE, "%s: a rewrite was stopped for lack of space", r->dir);
  return ok ? DW_OK : dw_fail(DW_IO, "%s: a compaction failed or was cancelled", r->dir);
}

int rocks_check_rewrite(struct store *s) {
  static const struct compaction all = {.purpose = FOR_REWRITE, .first = "", .last = "\xff", .last_n = 1};
  uint64_t claimed;
  if (!process_enter()) return DW_CLOSED;
  const int rc = space_claim(rocks_of(s), &all, &claimed);
  space_release(rocks_of(s), claimed);
  process_leave();
  return rc;
}

/* ---- while a compaction runs ---- */

/* For store_env_limit_compactions. */
static bool may_write(void *arg, size_t bytes) {
  struct rocks *r = arg;
  struct compaction_space *s = &r->space;
  const struct env_space disk = rewrite_space_measure(s->env, r->dir);
  const bool refused = *s->writes_refused;
  const uint64_t written = atomic_fetch_add(&s->written, bytes) + bytes;
  if (disk.free_bytes >= bytes + rewrite_space_margin(s->memtable_bytes, disk.total_bytes, written, refused))
    return true;
  s->stopped_while_refused = refused;
  s->stops++;
  (void)reclaim_schedule(r, &s->job);
  return false;
}

static bool compaction_runs(struct rocks *r) {
  return rocks_property(r->db, "rocksdb.num-running-compactions") != 0;
}

static bool has_caught_up(struct rocks *r) {
  return !rocks_property(r->db, "rocksdb.compaction-pending") && !compaction_runs(r);
}

/* Automatic compactions are paused after any stop, because the file does not tell whose it was. With them off, RocksDB
 * does not stall writes either; the engine refuses them instead when too many files wait. */
static void retry_when_useful(void *arg) {
  struct rocks *r = arg;
  struct compaction_space *s = &r->space;
  if (!process_enter()) return;
  const uint64_t now_ns = env_posix()->ops->mono_ns(env_posix()), stops = s->stops;
  const uint64_t store_bytes = rocks_property(r->db, "rocksdb.live-sst-files-size");
  const struct env_space disk = rewrite_space_measure(s->env, r->dir);
  const struct rewrite_size all = {.input_bytes = store_bytes, .memtable_bytes = s->memtable_bytes};
  const uint64_t enough = rewrite_space_needed(&all, disk.total_bytes); /* for any one compaction */
  if (stops != s->seen_stops) {
    s->seen_stops = stops, s->stop_ns = now_ns, s->store_bytes = store_bytes;
    s->held = true;
    (void)reclaim_set_automatic(r, false); /* an error only means that the option was not saved */
    s->paused = true;
  } else if (now_ns - s->stop_ns >= CHECK_NS) {
    const bool fits = disk.free_bytes >= enough, margin_shrank = *s->writes_refused && !s->stopped_while_refused;
    const bool due = fits || margin_shrank || now_ns - s->stop_ns >= RETRY_NS;
    if (!s->paused && (fits || has_caught_up(r))) s->held = false;
    if (s->paused && (due || store_bytes != s->store_bytes))
      s->paused = !r->reclaim.paused && !reclaim_set_automatic(r, true);
    if (due && s->reclaim_stopped) reclaim_again(r);
  }
  const bool waits = s->held || s->reclaim_stopped;
  const uint64_t lacks = waits ? enough - least(enough, disk.free_bytes) : 0;
  /* The output of a running attempt takes space that will come back. */
  if (!s->stopped_lacks || lacks < s->stopped_lacks || !compaction_runs(r)) s->stopped_lacks = lacks;
  if (waits) thread_pool_schedule_at(&s->job, env_posix(), now_ns + CHECK_NS);
  process_leave();
}

void space_open(struct rocks *r, const struct store_options *opt) {
  struct compaction_space *s = &r->space;
  s->env = opt->env;
  s->memtable_bytes = opt->memtable_bytes ? opt->memtable_bytes : DEFAULT_MEMTABLE_BYTES;
  s->writes_refused = opt->writes_refused;
  s->job = (struct thread_pool_job){.run = retry_when_useful, .arg = r};
  if (s->writes_refused) store_env_limit_compactions(r->env, may_write, r);
}

void space_close(struct rocks *r) {
  if (r->space.writes_refused) store_env_limit_compactions(r->env, NULL, NULL);
}

/* ---- reporting ---- */

/* A stop is counted before its error, so reading in this order never mistakes it for another error. */
uint64_t space_other_errors(struct rocks *r) {
  const uint64_t errors = rocks_property(r->db, "rocksdb.background-errors"), stops = r->space.stops;
  return errors - least(errors, stops);
}

void space_health(struct rocks *r, struct store_health *h) {
  struct compaction_space *s = &r->space;
  if (s->written && !compaction_runs(r)) s->written = 0;
  uint64_t needed = 0;
  for (int purpose = 0; purpose < COMPACTION_PURPOSES; purpose++) needed = greatest(needed, s->needed[purpose]);
  const uint64_t lacks = needed ? needed - least(needed, rewrite_space_measure(s->env, r->dir).free_bytes) : 0;
  h->rewrite_lacks_bytes = greatest(lacks, s->stopped_lacks);
  h->compactions_held = s->held;
}
