/* An idempotency token can be ahead of the clock of the primary that gets its retry. If its write is lost, the retry
 * then seems newer than the loss (retries.c). So the links pass on the latest time of any token, and a cluster records
 * that it has a client with a fast clock. */
#include "engine/collections/records.h"
#include "engine/commit/batch_v2.h"
#include "engine/merge/recovery/recovery.h"
#include "engine/txn/token_internal.h"

#define HOUR_MS 3600000u
#define DAY_MS (24 * HOUR_MS)

/* In NS_PEER_MARKS: the two fields of struct token_times. */
static const uint8_t record_key = 'f';

int token_times_read(const struct keyspace *k, struct token_times *f) {
  struct value_head head;
  struct buf value = {0};
  const int rc = keyspace_get(k, NS_PEER_MARKS, (struct slice){&record_key, 1}, &head, &value);
  *f = value.len < sizeof *f ? (struct token_times){0}
                             : (struct token_times){get_u64(value.data), get_u64(value.data + 8)};
  buf_free(&value);
  return rc == DW_NOT_FOUND ? DW_OK : rc;
}

static int store(struct merge *m, uint64_t fast_client_ms, dw_batch *out) {
  const struct token_times *stored = &m->state.token_times;
  const uint64_t latest_ms = merge_latest_token_ms(m->engine);
  uint8_t value[sizeof *stored];
  if (latest_ms == stored->latest_ms && fast_client_ms == stored->fast_client_ms) return DW_OK;
  put_u64(value, latest_ms);
  put_u64(value + 8, fast_client_ms);
  m->trigger->loaded = false;
  return batch_put_in(out, NS_PEER_MARKS, &record_key, 1, value, sizeof value);
}

int token_times_store(struct merge *m, dw_batch *out) {
  return store(m, m->state.token_times.fast_client_ms, out);
}

/* A later time comes from a clock that has been corrected since, and would block all tokens for too long. */
static bool is_plausible(uint64_t ms, uint64_t now_ms) {
  return ms <= now_ms + TOKEN_AHEAD_MS + LINKED_CLOCK_MAX_OFFSET_MS;
}

uint64_t merge_latest_token_ms(dw_engine *e) {
  return atomic_load(&merge_of(e)->latest_token_ms);
}

void merge_note_token_time(dw_engine *e, uint64_t ms) {
  uint_fast64_t known = merge_latest_token_ms(e);
  if (!ms || ms == known) return;
  const uint64_t now_ms = merge_time(e, merge_own_ms(e)).ms;
  while (is_plausible(ms, now_ms) && (known < ms || !is_plausible(known, now_ms)))
    if (atomic_compare_exchange_weak(&merge_of(e)->latest_token_ms, &known, ms)) return;
}

/* The next primary must know of a fast client, so no failover may lose the first such write. Later ones renew the
 * record once an hour. A token's time is rounded up, so that it is stored only once a second. */
int token_times_note(struct write_view *v, const dw_token *t, dw_batch *out) {
  struct merge *m = merge_of(write_view_engine(v));
  const struct token_times *stored = &m->state.token_times;
  const uint64_t made_ms = token_ms(t->bytes), now_ms = write_view_now_ms(v);
  const bool renews = made_ms > now_ms + LINKED_CLOCK_MAX_OFFSET_MS && stored->fast_client_ms + HOUR_MS < now_ms;
  if (!renews && made_ms <= stored->latest_ms && is_plausible(stored->latest_ms, now_ms)) return DW_OK;
  const int rc = renews && stored->fast_client_ms + DAY_MS < now_ms ? write_view_require_failover_safety(v) : DW_OK;
  if (rc) return dw_fail_prefix(rc, "the token is dated in the future");
  merge_note_token_time(m->engine, made_ms - made_ms % 1000 + 1000);
  return store(m, renews ? now_ms : stored->fast_client_ms, out);
}

/* A follower that is promoted may lack the last renewals. */
uint64_t token_times_lead_ms(const struct merge *m) {
  const uint64_t known_ms = m->state.token_times.fast_client_ms;
  return known_ms && known_ms + DW_MAX_ABSENCE_MS > m->epoch_began_ms ? TOKEN_AHEAD_MS : LINKED_CLOCK_MAX_OFFSET_MS;
}

uint64_t token_times_latest_ms(dw_engine *e, uint64_t now_ms) {
  const uint64_t known_ms = merge_latest_token_ms(e);
  return is_plausible(known_ms, now_ms) ? greatest(known_ms, now_ms) : now_ms;
}
