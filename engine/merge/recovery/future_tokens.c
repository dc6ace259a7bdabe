/* An idempotency token may be dated up to an hour in the future. If its write is lost, the retry then seems newer than
 * the loss (retries.c). So a cluster records that it has taken such tokens, and its links pass on their latest time. */
#include "engine/collections/records.h"
#include "engine/commit/batch_v2.h"
#include "engine/merge/recovery/recovery.h"
#include "engine/txn/token_internal.h"

#define TOKEN_SKEW_MS 1000u /* any token may be this far ahead, so all comparisons allow for it */
#define DAY_MS 86400000u

/* In NS_PEER_MARKS: the two fields of struct future_tokens. */
static const uint8_t record_key = 'f';

int future_tokens_read(const struct keyspace *k, struct future_tokens *f) {
  struct value_head head;
  struct buf value = {0};
  const int rc = keyspace_get(k, NS_PEER_MARKS, (struct slice){&record_key, 1}, &head, &value);
  *f = value.len < sizeof *f ? (struct future_tokens){0}
                             : (struct future_tokens){get_u64(value.data), get_u64(value.data + 8)};
  buf_free(&value);
  return rc == DW_NOT_FOUND ? DW_OK : rc;
}

static int store(struct merge *m, uint64_t fast_client_ms, dw_batch *out) {
  const struct future_tokens *stored = &m->state.future_tokens;
  const uint64_t latest_ms = merge_future_token_ms(m->engine);
  uint8_t value[sizeof *stored];
  if (latest_ms == stored->latest_ms && fast_client_ms == stored->fast_client_ms) return DW_OK;
  put_u64(value, latest_ms);
  put_u64(value + 8, fast_client_ms);
  m->trigger->loaded = false;
  return batch_put_in(out, NS_PEER_MARKS, &record_key, 1, value, sizeof value);
}

int future_tokens_store(struct merge *m, dw_batch *out) {
  return store(m, m->state.future_tokens.fast_client_ms, out);
}

/* A later time comes from a clock that has been corrected since. Such a token is refused anyway. */
static bool is_plausible(uint64_t ms, uint64_t now_ms) {
  return ms <= now_ms + TOKEN_AHEAD_MS + LINKED_CLOCK_MAX_OFFSET_MS;
}

uint64_t merge_future_token_ms(dw_engine *e) {
  return atomic_load(&merge_of(e)->future_token_ms);
}

void merge_note_future_token(dw_engine *e, uint64_t ms) {
  uint_fast64_t known = merge_future_token_ms(e);
  if (!ms || ms == known) return;
  const uint64_t now_ms = merge_time(e, merge_own_ms(e)).ms;
  while (is_plausible(ms, now_ms) && (known < ms || !is_plausible(known, now_ms)))
    if (atomic_compare_exchange_weak(&merge_of(e)->future_token_ms, &known, ms)) return;
}

/* The next primary must know of a fast client, so no failover may lose the first such write. Later ones renew the
 * record once an hour. A token's time is rounded up, so that it is stored only once a second. */
int future_tokens_note(struct write_view *v, const dw_token *t, dw_batch *out) {
  dw_engine *e = write_view_engine(v);
  struct merge *m = merge_of(e);
  const uint64_t made_ms = token_ms(t->bytes), now_ms = write_view_now_ms(v), slowest_ms = merge_slowest_ms(e, now_ms);
  if (made_ms <= (slowest_ms ? slowest_ms : now_ms) + TOKEN_SKEW_MS) return DW_OK;
  const uint64_t known_ms = m->state.future_tokens.fast_client_ms;
  const bool renews = made_ms > now_ms + TOKEN_SKEW_MS && known_ms + TOKEN_AHEAD_MS < now_ms;
  const int rc = renews && known_ms + DAY_MS < now_ms ? write_view_require_failover_safety(v) : DW_OK;
  if (rc) return dw_fail_prefix(rc, "the token is dated in the future");
  merge_note_future_token(e, made_ms - made_ms % TOKEN_SKEW_MS + TOKEN_SKEW_MS);
  return store(m, renews ? now_ms : known_ms, out);
}

/* A follower that is promoted may lack the last renewals. */
uint64_t future_tokens_lead_ms(const struct merge *m) {
  const uint64_t known_ms = m->state.future_tokens.fast_client_ms;
  return known_ms && known_ms + DW_MAX_ABSENCE_MS > m->epoch_began_ms ? TOKEN_AHEAD_MS : TOKEN_SKEW_MS;
}

uint64_t future_tokens_latest_ms(dw_engine *e, uint64_t now_ms) {
  const uint64_t known_ms = merge_future_token_ms(e);
  return greatest(now_ms + TOKEN_SKEW_MS, is_plausible(known_ms, now_ms) ? known_ms : 0);
}
