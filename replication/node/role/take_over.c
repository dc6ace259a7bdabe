/* See take_over.h. */
#include "replication/node/role/take_over.h"

#include <stdlib.h>
#include <string.h>

#include "replication/node/node.h"
#include "replication/node/role/asker.h"
#include "replication/util/audit.h"
#include "wal/base/status.h"

#define MS 1000000ull

enum call_step {
  CALL_PING,    /* does the follower respond? */
  CALL_REQUEST, /* it answers when its promotion has ended */
  CALL_CHECK    /* it has closed the connection, as a node does when its role changes: is it the primary now? */
};

struct take_over {
  /* The primary's call. The loop thread owns these while `calling` is set, and the caller otherwise. */
  atomic_bool calling;
  atomic_bool has_caller; /* a thread is in take_over_ask */
  pthread_cond_t ended;   /* with node.role_mu */
  uint64_t node_id, ping_until_ns, until_ns;
  enum call_step step;
  struct asker asker;
  int rc;
  struct dw_message why;

  /* The follower's switchover. */
  bool promoting;
  struct role_request promotion;
};

int take_over_create(struct node *n) {
  n->take_over = calloc(1, sizeof *n->take_over);
  if (!n->take_over) return dw_fail_nomem(sizeof *n->take_over);
  pthread_cond_init(&n->take_over->ended, NULL);
  return DW_OK;
}

void take_over_destroy(struct node *n) {
  if (n->take_over) pthread_cond_destroy(&n->take_over->ended);
  free(n->take_over);
}

/* ---- the primary ---- */

static int time_out(void) {
  return dw_fail(DW_TIMEOUT, "the follower has not answered in time");
}

static int call(struct node *n, uint64_t node_id, uint32_t timeout_ms) {
  struct take_over *t = n->take_over;
  const uint64_t now_ns = node_now(n), until_ns = now_ns + timeout_ms * MS;
  if (t->calling) return time_out();
  t->node_id = node_id;
  t->until_ns = until_ns;
  t->ping_until_ns = timeout_ms < TAKE_OVER_PING_MS ? until_ns : now_ns + TAKE_OVER_PING_MS * MS;
  t->step = CALL_PING;
  t->calling = true;
  node_wake(n, WAKE_ROLE);
  pthread_mutex_lock(&n->role_mu);
  while (t->calling && env_cond_wait(n->env, &t->ended, &n->role_mu, until_ns)) { /* the loop may wait for the disk */
  }
  pthread_mutex_unlock(&n->role_mu);
  return t->calling ? time_out() : dw_fail_again(t->rc, &t->why);
}

int take_over_ask(dw_engine *e, uint64_t node_id, uint32_t timeout_ms) {
  struct node *n = engine_replication(e);
  if (atomic_exchange(&n->take_over->has_caller, true))
    return dw_fail(DW_LOCKED, "a switchover is already in progress");
  const int rc = call(n, node_id, timeout_ms);
  n->take_over->has_caller = false;
  return rc;
}

static int dial(struct node *n, struct take_over *t) {
  for (size_t i = 0; i < n->ids.count; i++) {
    if (!n->ids.at[i].known || n->ids.at[i].node_id != t->node_id) continue;
    t->asker = (struct asker){.n = n};
    memcpy(t->asker.address, n->ids.at[i].address, DW_ADDRESS_BYTES);
    asker_dial(&t->asker);
    return DW_OK;
  }
  return dw_fail(DW_NOT_FOUND, "the follower was not found at the address of any peer");
}

static void send_question(struct node *n, struct take_over *t, uint64_t now_ns) {
  struct engine_positions pos;
  engine_positions(n->e, &pos);
  struct msg_fence ask = {.what = FENCE_ASK, .durable = pos.tail};
  /* A switchover can take twice its timeout. */
  if (t->step == CALL_REQUEST) ask.take_over_ms = (uint32_t)((t->until_ns - now_ns) / MS / 2 + 1);
  asker_ask(&t->asker, &ask);
}

static int read_answer(struct take_over *t, const struct msg_fenced *m) {
  if (m->node_id != t->node_id) return dw_fail(DW_NOT_FOUND, "another node has answered at the follower's address");
  if (m->role == DW_PRIMARY && !m->fenced) return DW_OK;
  if (t->step == CALL_PING) {
    t->step = CALL_REQUEST;
    return DW_WOULD_BLOCK;
  }
  if (m->verdict == FENCE_REFUSED) return dw_fail(DW_STALE, "%s", m->text);
  if (t->step == CALL_REQUEST && m->verdict == FENCE_TOLD)
    return dw_fail(DW_UNSUPPORTED, "the follower runs an older release, which cannot be asked on its replication port");
  return dw_fail(DW_IO, "the follower has ended the switchover without becoming the primary");
}

/* Returns DW_WOULD_BLOCK until the call has a result. */
static int advance_call(struct node *n, struct take_over *t, uint64_t now_ns) {
  const enum asker_state state = asker_pump(&t->asker);
  if (state != ASKER_BUSY) transport_pump_again(n->t);
  if (state == ASKER_ANSWERED) return read_answer(t, asker_take(&t->asker));
  if (n->stopping || now_ns >= (t->step == CALL_PING ? t->ping_until_ns : t->until_ns)) return time_out();
  if (state == ASKER_NONE && dial(n, t)) return DW_NOT_FOUND;
  if (state == ASKER_IDLE) send_question(n, t, now_ns);
  if (state != ASKER_FAILED) return DW_WOULD_BLOCK;
  if (t->step != CALL_REQUEST) return dw_fail(DW_IO, "%s", asker_why(&t->asker));
  asker_drop(&t->asker);
  t->step = CALL_CHECK;
  return DW_WOULD_BLOCK;
}

static uint64_t pump_call(struct node *n, struct take_over *t, uint64_t now_ns) {
  t->rc = advance_call(n, t, now_ns);
  if (t->rc == DW_WOULD_BLOCK) return t->step == CALL_PING ? t->ping_until_ns : t->until_ns;
  t->why = dw_error_keep();
  asker_drop(&t->asker);
  pthread_mutex_lock(&n->role_mu);
  t->calling = false;
  pthread_cond_signal(&t->ended);
  pthread_mutex_unlock(&n->role_mu);
  return UINT64_MAX;
}

/* ---- the follower ---- */

static int start_switchover(struct peer *p, const struct msg_fence *ask) {
  struct node *n = p->n;
  struct take_over *t = n->take_over;
  struct engine_positions pos;
  engine_positions(n->e, &pos);
  if (p->guest || ask->durable.epoch < pos.tail.epoch)
    return dw_fail(DW_FENCED, "only the current primary may ask a follower to take over");
  if (t->promoting) return dw_fail(DW_LOCKED, "the follower is already taking over");
  t->promotion = (struct role_request){.promote = true, .opt = {.handover = 1, .timeout_ms = ask->take_over_ms}};
  const int rc = change_role_begin(n, &t->promotion);
  if (rc) return rc;
  t->promoting = p->asked_take_over = true;
  engine_log(n->e, DW_LOG_INFO, "node %s has asked this node to take over as primary",
             node_label(n, ask->node_id).text);
  audit_record(atomic_load(&n->membership.audit),
               &(struct audit_event){.event = "command", .via = "node", .address = p->address, .what = "take over"});
  return DW_OK;
}

bool take_over_answer(struct peer *p, const struct msg_fence *ask, struct msg_fenced *m) {
  struct take_over *t = p->n->take_over;
  int rc = p->asked_take_over ? DW_OK : start_switchover(p, ask);
  if (rc == DW_OK && t->promoting) return false;
  if (rc == DW_OK && t->promotion.rc) rc = dw_fail(t->promotion.rc, "%s", t->promotion.why);
  p->asked_take_over = false;
  m->verdict = rc ? FENCE_REFUSED : FENCE_PROMISED;
  if (rc) dw_error_copy(m->text, MSG_TEXT_BYTES);
  return true;
}

uint64_t take_over_pump(struct node *n, uint64_t now_ns) {
  struct take_over *t = n->take_over;
  int rc;
  if (t->promoting && change_role_poll(n, &t->promotion, &rc)) {
    change_role_end(n, &t->promotion);
    t->promoting = false;
    transport_pump_again(n->t);
  }
  return t->calling ? pump_call(n, t, now_ns) : UINT64_MAX;
}
