/* See retry.h. */
#include "replication/router/retry.h"

#include "replication/util/error_reply.h"

void retry_attempt_ended(struct attempts *a, const uint8_t *refusal, size_t n) {
  const bool not_done = refusal && !error_reply_parse(refusal, n).in_doubt;
  a->maybe_done |= a->changes && a->in_flight && !not_done;
  a->in_flight = false;
}

enum retry_verdict retry_decide(const struct attempts *a, bool past_deadline) {
  if (a->maybe_done && (past_deadline || !a->has_token)) return RETRY_FAIL_IN_DOUBT;
  return past_deadline ? RETRY_FAIL_NOT_DONE : RETRY_SEND;
}

uint64_t retry_pause_ms(unsigned failures) {
  return failures < 5 ? 5u << failures : 160;
}

void mark_acknowledged(struct session_mark *m, uint64_t lsn) {
  m->acks++;
  if (lsn > m->lsn) m->lsn = lsn;
}

void mark_primary_seen(struct session_mark *m, uint64_t epoch, uint64_t log_end, uint64_t acks) {
  /* The whole log of a new primary counts, because a restarted router does not know what it acknowledged earlier. */
  if (epoch != m->epoch && log_end > m->lsn) m->lsn = log_end;
  if (acks == m->acks && log_end < m->lsn) m->lsn = log_end;
  m->epoch = epoch;
}
