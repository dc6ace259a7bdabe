/* Fuzzes the stored records of prepared transactions. An accepted record round-trips, its locks conflict with
 * themselves in the lock table, and no step turns one outcome into the other. */
#include "engine/conditional/lock_table.h"
#include "engine/prepared/rules.h"
#include "fuzz/support/fuzz.h"

static const dw_token id = {.bytes = {[6] = 0x70, [8] = 0x80}};

static void check_locks(struct slice locks) {
  struct lock_table table = {0};
  struct buf merged = {0};
  CHECK(key_locks_merge(locks, &merged) == DW_OK && merged.len <= locks.n);
  CHECK(lock_table_add(&table, &id, 0, buf_slice(&merged)) == DW_OK);
  for (struct key_lock l; key_lock_next(&locks, &l);) {
    const bool is_range = l.flags & LOCK_RANGE;
    l.flags |= LOCK_WRITTEN;
    CHECK(lock_table_conflict(&table, &l) || (is_range && l.end.n)); /* a range may be empty */
    CHECK(is_range || key_lock_meets_prefix(&l, (struct slice){l.key.data, l.key.n / 2}));
  }
  lock_table_remove(&table, &id);
  CHECK(!table.locks.buckets);
  buf_free(&merged);
}

static void check_steps(const struct prepared_record *stored) {
  const struct prepared_context c = {.cluster = stored->cluster, .now_ms = 1, .gap_ms = stored->finished_ms};
  for (enum prepared_action action = PREPARED_COMMIT; action <= PREPARED_FORGET; action++) {
    struct prepared_step step = {.action = action, .id = id, .participant = 1};
    struct prepared_record r = *stored;
    bool changed;
    hash128_hex(&c.cluster, step.decider);
    (void)rules_step(&c, &step, &r, &changed);
    CHECK(r.state == stored->state || stored->state == DW_TXN_PREPARED || stored->state == DW_TXN_FORGOTTEN);
  }
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size) {
  struct prepared_record r, again;
  struct wal_commit writes;
  struct buf first = {0}, second = {0};
  if (prepared_writes_decode((struct slice){data, size}, &writes) == DW_OK)
    CHECK(writes.body == writes.ext + writes.ext_bytes && writes.body + writes.body_bytes == data + size);
  if (prepared_record_decode((struct slice){data, size}, &r) != DW_OK) return 0;
  CHECK(prepared_record_encode(&r, &first) == DW_OK && prepared_record_decode(buf_slice(&first), &again) == DW_OK);
  CHECK(prepared_record_encode(&again, &second) == DW_OK && slice_equal(buf_slice(&first), buf_slice(&second)));
  check_locks(r.locks);
  check_steps(&r);
  buf_free(&first);
  buf_free(&second);
  return 0;
}
