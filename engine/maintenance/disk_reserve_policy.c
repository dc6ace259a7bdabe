/* See disk_reserve_policy.h. */
#include "engine/maintenance/disk_reserve_policy.h"

#include "wal/base/minmax.h"

#define MIB (1ull << 20)
#define SECOND 1000000000ull
#define BASE_BYTES (2 * MIB)       /* for state files, a few small log segments and opening the store */
#define MAX_BYTES (2048 * MIB)     /* RocksDB limits one compaction to 1,600 MiB of input */
#define PLENTY_BYTES (16384 * MIB) /* with this much free, there is time to enlarge the reserve later */
#define PLENTY_MAX_BYTES (64 * MIB)
#define FILLS_SOON_BYTES (1024 * MIB) /* writers can use this much between two steps */
#define GROW_STEP_BYTES (64 * MIB)    /* some file systems write the zeros, and the maintenance job has other duties */
#define RETRY_NS (60 * SECOND)        /* after an attempt, if nothing has changed since */
#define RETRY_SOON_NS (2 * SECOND)
#define IDLE_NS (4 * SECOND) /* a node is idle if its log grows by less than IDLE_BYTES in this time */
#define IDLE_BYTES MIB

static uint64_t minus(uint64_t a, uint64_t b) {
  return a > b ? a - b : 0;
}

/* A compaction writes at most as much as there is data. */
static uint64_t wanted_bytes(const struct reserve_in *in) {
  const uint64_t data = in->store->sst_bytes + in->store->memtable_bytes;
  if (data < MIB && !in->daemon && in->disk->free >= FILLS_SOON_BYTES) return 0;
  const uint64_t for_data = in->disk->free >= PLENTY_BYTES ? least(data / 16, PLENTY_MAX_BYTES) : data;
  return least(BASE_BYTES + for_data, least(in->disk->total / 8, MAX_BYTES));
}

uint64_t reserve_plan_size_at_open(uint64_t free_bytes) {
  return free_bytes < FILLS_SOON_BYTES && free_bytes >= 4 * BASE_BYTES ? BASE_BYTES : 0;
}

/* Could a compaction fail for lack of space? */
static bool disk_is_short(const struct space_in *disk) {
  return disk->free < disk->memtable_bytes + 2 * least(disk->store_bytes, MAX_BYTES);
}

static void lend(struct reserve_plan *p, uint64_t held) {
  if (!p->lent) p->owed_to = held;
  p->lent = true;
}

/* A follower must take the primary's puts to get to the deletes after them, so puts may use half of its reserve. */
bool reserve_plan_lend(struct reserve_plan *p, uint64_t held, uint64_t bytes, bool adds_data, bool promised) {
  if (!held && !p->lent) return false;
  if (adds_data && (!promised || p->lent_to_log + bytes > (p->lent ? p->owed_to : held) / 2)) return false;
  lend(p, held);
  if (adds_data) p->lent_to_log += bytes;
  return true;
}

/* Without deletes an attempt is made only to get the store writing again, because deletes need that. To spend the
 * reserve on ordinary compactions would let the data grow until the reserve is too small for it. */
static bool attempt_due(const struct reserve_plan *p, const struct reserve_in *in) {
  const bool stuck = in->disk->store_refused;
  const bool useful = !in->store->reclaiming && (in->store->has_garbage || in->store->compactions_paused);
  const bool changed = in->store->deleting_writes != p->deleting_writes ||
                       in->disk->free + in->held > p->attempt_space + in->disk->memtable_bytes;
  if (!stuck && !useful) return false;
  return !p->attempt_ns || in->now_ns - p->attempt_ns >= (changed || stuck ? RETRY_SOON_NS : RETRY_NS);
}

static void start_compaction(struct reserve_plan *p, const struct reserve_in *in, struct reserve_out *out) {
  p->phase = RESERVE_COMPACT;
  p->deleting_writes = in->store->deleting_writes;
  out->reclaim = true;
  out->how = STORE_RECLAIM_URGENT;
}

/* Releases no more than the attempt needs, because another program may take the space. A compaction gets all but an
 * eighth, which stays for the log. A reopened store can keep a small amount of replayed data in memory. */
static uint64_t size_during_attempt(const struct reserve_plan *p, const struct reserve_in *in) {
  const uint64_t buffered = in->store->memtable_bytes, for_files = BASE_BYTES / 4;
  const uint64_t for_reopen = for_files + (buffered < in->disk->memtable_bytes / 2 ? 0 : buffered);
  const uint64_t size = in->disk->store_refused ? minus(in->held, minus(for_reopen, in->disk->free)) : in->held;
  return in->store->has_garbage ? least(size, p->owed_to / 8 + for_files) : size;
}

static void start_attempt(struct reserve_plan *p, const struct reserve_in *in, struct reserve_out *out) {
  lend(p, in->held);
  out->size = size_during_attempt(p, in);
  out->reopen = in->store->background_errors != 0;
  if (out->reopen)
    p->phase = RESERVE_REOPEN;
  else
    start_compaction(p, in, out);
}

/* The file never takes the space that the next log segment needs. Small differences are ignored. */
static void resize(struct reserve_plan *p, const struct reserve_in *in, uint64_t wanted, struct reserve_out *out) {
  struct space space;
  disk_space_evaluate(in->disk, &space);
  const uint64_t segment = in->disk->segment_bytes, goal = p->lent ? least(p->owed_to, wanted) : wanted;
  const uint64_t spare = minus(space.for_log, p->lent ? segment : 2 * segment);
  if (wanted < in->held / 2 || (p->lent && wanted < in->held))
    out->size = wanted;
  else if (goal > in->held + (p->lent ? 0 : in->held / 8))
    out->size += least(goal - in->held, least(spare, GROW_STEP_BYTES));
  if (!p->lent || spare <= minus(goal, in->held)) return;
  p->lent = false;
  p->lent_to_log = 0;
}

static void reclaim_if_idle(struct reserve_plan *p, const struct reserve_in *in, struct reserve_out *out) {
  if (p->window_ns && in->now_ns - p->window_ns < IDLE_NS) return;
  out->reclaim = p->window_ns && in->log_end_bytes - p->window_bytes < IDLE_BYTES;
  out->how = STORE_RECLAIM_IDLE;
  p->window_ns = in->now_ns;
  p->window_bytes = in->log_end_bytes;
}

/* The more data arrives after compactions have stopped, the more must be deleted before one fits again. RocksDB counts
 * an error for each compaction that it refuses, once per second. On a small disk it is too late to wait for a failure,
 * because there one compaction rewrites most of the store. */
static bool compactions_blocked(const struct reserve_plan *p, const struct reserve_in *in) {
  const uint64_t files = in->store->sst_bytes;
  const bool may_not_fit = files > in->disk->total / 5 * 2 && in->disk->free + in->held < least(files, MAX_BYTES);
  return in->store->unmerged_files > STORE_MERGE_FILES + 1 &&
         (p->blocked || may_not_fit || in->store->compactions_paused || in->store->compactions_held ||
          in->store->background_errors > p->errors);
}

/* Deleted data justifies the reserve before a write is refused, if the next log segment would not fit anyway. */
static bool garbage_is_stuck(const struct reserve_in *in) {
  struct space space;
  disk_space_evaluate(in->disk, &space);
  const bool waits = in->store->rewrite_lacks_bytes && space.for_log < in->disk->segment_bytes;
  return in->store->has_garbage && (waits || in->store->background_errors);
}

void reserve_plan_step(struct reserve_plan *p, const struct reserve_in *in, struct reserve_out *out) {
  const struct store_health *store = in->store;
  const uint64_t wanted = wanted_bytes(in);
  *out = (struct reserve_out){.size = in->held};
  p->blocked = compactions_blocked(p, in);
  p->errors = store->background_errors;
  const bool is_short = disk_is_short(in->disk);
  const bool store_troubled = store->compactions_paused || garbage_is_stuck(in);
  const bool full =
      is_short && (reserve_deletes_only(p) || in->disk->log_refused || in->disk->store_refused || store_troubled);

  if (p->phase == RESERVE_COMPACT && (!store->reclaiming || in->disk->store_refused)) {
    p->phase = RESERVE_WATCH;
    p->attempt_ns = in->now_ns;
    p->attempt_space = in->disk->free + in->held;
  }
  if (p->phase == RESERVE_REOPEN) {
    if (!in->reopening) start_compaction(p, in, out);
  } else if (p->phase == RESERVE_COMPACT) {
    if (!is_short) resize(p, in, wanted, out); /* a long compaction must not hold up writes once there is space */
  } else if (full && attempt_due(p, in)) {
    start_attempt(p, in, out);
  } else if (!is_short && store->compactions_paused && attempt_due(p, in)) {
    start_compaction(p, in, out);
  } else {
    if (!is_short || !(p->blocked || in->disk->store_refused)) resize(p, in, wanted, out);
    if (full)
      out->reclaim = true, out->how = STORE_RECLAIM_COUNT;
    else
      reclaim_if_idle(p, in, out);
  }
  out->owed = p->lent ? minus(least(p->owed_to, wanted), out->size) : 0;
}
