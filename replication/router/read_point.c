/* See read_point.h. */
#include "replication/router/read_point.h"

static bool answers(const struct read_point *p, uint64_t now_ms) {
  return p->available && (!p->waiting_since_ms || now_ms - p->waiting_since_ms < p->wait_ms);
}

bool read_point_is_strong(const struct read_point *p, uint64_t now_ms) {
  return p->level == DEFAULT_READ_STRONG || answers(p, now_ms);
}

enum point_verdict read_point_decide(struct read_point *p, uint64_t ticket, uint64_t now_ms) {
  if (p->answered >= ticket) return POINT_FOLLOWER;
  if (!answers(p, now_ms)) return p->level == DEFAULT_READ_STRONG ? POINT_PRIMARY : POINT_FOLLOWER;
  if (!p->waiting_since_ms) p->waiting_since_ms = now_ms;
  p->wanted |= !p->in_flight || p->asked < ticket;
  return POINT_WAIT;
}

/* The followers may never get the last writes of a primary that is gone, so session reads must not wait for them. */
uint64_t read_point_lsn(const struct read_point *p, uint64_t now_ms) {
  return read_point_is_strong(p, now_ms) ? p->lsn : 0;
}

bool read_point_ask(struct read_point *p) {
  if (!p->wanted || p->in_flight || !p->available) return false;
  p->wanted = false;
  p->in_flight = true;
  p->asked++;
  return true;
}

void read_point_answered(struct read_point *p, uint64_t lsn) {
  p->in_flight = false;
  p->answered = p->asked;
  p->lsn = lsn;
  p->waiting_since_ms = 0;
}

void read_point_failed(struct read_point *p) {
  p->in_flight = false;
}

/* Reads with an earlier answer stay correct, because the session mark covers the whole log of a new primary. */
void read_point_primary_found(struct read_point *p, bool same_epoch) {
  p->in_flight = false;
  p->waiting_since_ms = 0;
  if (!same_epoch) p->lsn = 0;
}
