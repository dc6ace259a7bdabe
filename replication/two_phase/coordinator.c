/* See coordinator.h. */
#include "replication/two_phase/coordinator.h"

#include "wal/base/status.h"

static void begin(struct coordinator *c, enum coordinator_phase phase, uint64_t participants, uint64_t now_ms) {
  c->phase = participants ? phase : COORDINATOR_DONE;
  c->unsent = participants;
  c->failed = 0;
  c->retry_ms = now_ms;
  c->deadline_ms = now_ms + c->timeout_ms;
}

void coordinator_init(struct coordinator *c, uint32_t participants, bool confirms, uint32_t timeout_ms,
                      uint64_t now_ms) {
  *c = (struct coordinator){.state = DW_TXN_UNKNOWN,
                            .all = UINT64_MAX >> (DW_MAX_PARTICIPANTS - participants),
                            .timeout_ms = timeout_ms,
                            .confirms = confirms};
  begin(c, COORDINATOR_PREPARE, c->all, now_ms);
}

bool coordinator_next(struct coordinator *c, uint64_t now_ms, uint32_t *participant) {
  if (!c->unsent || now_ms < c->retry_ms) return false;
  *participant = (uint32_t)__builtin_ctzll(c->unsent);
  c->in_flight |= UINT64_C(1) << *participant;
  c->unsent &= c->unsent - 1;
  return true;
}

/* Another participant may have asked before this prepare arrived, and the abort that it was told may be lost. */
int coordinator_check_decider(uint64_t gap_before, uint64_t gap_after) {
  if (gap_before == gap_after) return DW_OK;
  return dw_fail(DW_CONFLICT, "the decider may have lost history during the prepare; try again");
}

static bool may_have_happened(int rc) {
  return rc == DW_OK || rc == DW_TIMEOUT || rc == DW_IO || rc == DW_CLOSED || rc == DW_FENCED;
}

/* The participant has the opposite outcome, or no longer knows the transaction. */
static bool is_final(int rc) {
  return rc == DW_CONFLICT || rc == DW_NOT_FOUND || rc == DW_STALE || rc == DW_DIVERGED;
}

static void end_phase(struct coordinator *c, uint64_t now_ms) {
  const uint64_t others = c->all & ~UINT64_C(1);
  if (c->failed && !c->rc && c->phase != COORDINATOR_CONFIRM) c->rc = DW_TIMEOUT;
  if (c->state == DW_TXN_ABORTED && c->phase != COORDINATOR_ABORT)
    begin(c, COORDINATOR_ABORT, c->all, now_ms);
  else if (c->rc)
    c->phase = COORDINATOR_DONE;
  else if (c->phase == COORDINATOR_PREPARE)
    begin(c, COORDINATOR_DECIDE, 1, now_ms);
  else if (c->phase == COORDINATOR_DECIDE)
    begin(c, COORDINATOR_COMMIT, others, now_ms);
  else
    begin(c, COORDINATOR_CONFIRM, c->phase == COORDINATOR_COMMIT && c->confirms ? others : 0, now_ms);
}

static void take_answer(struct coordinator *c, uint64_t bit, int rc) {
  const bool commits = c->phase == COORDINATOR_DECIDE || c->phase == COORDINATOR_COMMIT;
  if (c->phase == COORDINATOR_PREPARE && may_have_happened(rc)) c->may_be_prepared |= bit;
  if (rc == DW_OK) {
    if (c->phase == COORDINATOR_DECIDE) c->state = DW_TXN_COMMITTED;
  } else if (c->phase == COORDINATOR_PREPARE || (c->phase == COORDINATOR_DECIDE && rc == DW_CONFLICT)) {
    c->state = DW_TXN_ABORTED;
    if (!c->rc) c->rc = rc;
  } else if (commits && is_final(rc)) {
    c->rc = DW_DIVERGED;
  } else if (!is_final(rc)) {
    c->failed |= bit & c->may_be_prepared;
  }
}

bool coordinator_answer(struct coordinator *c, uint64_t now_ms, uint32_t participant, int rc) {
  const uint64_t bit = UINT64_C(1) << participant;
  const bool explains = rc && !c->rc;
  c->in_flight &= ~bit;
  take_answer(c, bit, rc);
  if (c->in_flight || c->unsent) return explains;
  if (c->failed && now_ms + COORDINATOR_RETRY_MS < c->deadline_ms) {
    c->unsent = c->failed;
    c->failed = 0;
    c->retry_ms = now_ms + COORDINATOR_RETRY_MS;
  } else {
    end_phase(c, now_ms);
  }
  return explains;
}
