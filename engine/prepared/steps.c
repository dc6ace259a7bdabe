/* Logs the steps that follow a prepare, as rules.h decides them, and deletes expired outcomes along the way. */
#include <stdlib.h>

#include "engine/admission/admission_run.h"
#include "engine/clock/cluster_time.h"
#include "engine/commit/batch_v2.h"
#include "engine/core/access.h"
#include "engine/core/cancel_guard.h"
#include "engine/core/store_ref.h"
#include "engine/membership/membership.h"
#include "engine/policy/policies.h"
#include "engine/prepared/id_mark.h"
#include "engine/prepared/leader.h"
#include "engine/role/history.h"
#include "engine/txn/batch_plan.h"
#include "engine/txn/token_internal.h"
#include "engine/txn/token_mark.h"
#include "wal/base/minmax.h"
#include "wal/base/status.h"

#define EXPIRE_EVERY_MS 10000u
#define EXPIRE_RECORDS 512u
#define EXPIRE_MARGIN_MS 60000u /* most transactions finish this soon, so the scan finds their outcomes expired */

/* ---- expired outcomes ------------------------------------------------------------------------------ */

/* The scan moves forward in the order of the ids, so that it does not step over its own deletes. It goes back only for
 * outcomes that it had to leave behind. */
static void revisit(struct prepared_state *p, const dw_token *id, uint64_t now_ms) {
  if (!p->revisit_ms || memcmp(id, &p->revisit_from, sizeof *id) < 0) p->revisit_from = *id;
  if (!p->revisit_ms) p->revisit_ms = now_ms + DW_PREPARED_ID_MS + EXPIRE_MARGIN_MS;
}

static int delete_expired_from(struct prepared_state *p, struct store_iter *it, uint64_t now_ms, dw_batch *out) {
  int rc = DW_OK;
  it->ops->iter_first(it);
  for (unsigned seen = 0; rc == DW_OK && it->ops->iter_valid(it); it->ops->iter_next(it)) {
    struct prepared_record r;
    size_t klen, n;
    const char *key = it->ops->iter_key(it, &klen), *value = it->ops->iter_value(it, &n);
    if (klen != sizeof(struct prepared_key) || prepared_record_decode((struct slice){(const uint8_t *)value, n}, &r))
      continue;
    if (token_ms((const uint8_t *)key + 1) + DW_PREPARED_ID_MS + EXPIRE_MARGIN_MS > now_ms) break;
    memcpy(&p->expire_from, key + 1, sizeof p->expire_from);
    if (++seen > EXPIRE_RECORDS) return DW_OK; /* the next step continues */
    if (rules_outcome_expired(now_ms, &p->expire_from, &r))
      rc = batch_delete_in(out, NS_PREPARED, key, klen);
    else
      revisit(p, &p->expire_from, now_ms);
  }
  p->expire_ms = now_ms + EXPIRE_EVERY_MS;
  return rc;
}

/* An outcome never changes, so the store is recent enough. An error in reading it must not fail the step. */
static int delete_expired(dw_engine *e, struct prepared_step *s, uint64_t now_ms, dw_batch *out) {
  static const uint8_t end = KIND_OUTCOME + 1;
  struct prepared_state *p = prepared_of(e);
  struct store_iter *it;
  int rc = DW_OK;
  if (s->has_scanned) { /* the step is decided again, so its earlier deletes were not logged */
    if (memcmp(&s->expired_from, &p->expire_from, sizeof p->expire_from) < 0) p->expire_from = s->expired_from;
  } else if (now_ms < p->expire_ms) {
    return DW_OK;
  }
  if (p->revisit_ms && now_ms >= p->revisit_ms) p->expire_from = p->revisit_from, p->revisit_ms = 0;
  s->has_scanned = true;
  s->expired_from = p->expire_from;
  const struct prepared_key from = prepared_key(KIND_OUTCOME, &p->expire_from);
  struct store_ref *ref = store_ref_get(e);
  if (ref->store->ops->iter_range(ref->store, NS_PREPARED, &(dw_range){&from, sizeof from, &end, 1}, &it) == DW_OK) {
    rc = delete_expired_from(p, it, now_ms, out);
    it->ops->iter_destroy(it);
  }
  store_ref_put(ref);
  return rc;
}

/* ---- deciding a step ------------------------------------------------------------------------------- */

static int see_writes(void *arg, const struct value_head *head, const char *val, size_t n) {
  dw_batch *out = arg;
  struct wal_commit c;
  (void)head;
  int rc = prepared_writes_decode((struct slice){(const uint8_t *)val, n}, &c);
  if (rc || !c.op_count) return rc;
  rc = buf_append(&out->body, c.ext, c.ext_bytes + c.body_bytes);
  out->ext_bytes = c.ext_bytes;
  out->ops = c.op_count;
  return rc;
}

/* The writes come first in the commit, because its extension refers to them by their numbers. */
static int add_writes(struct write_view *v, const dw_token *id, uint32_t writer, dw_batch *out) {
  const struct prepared_key key = prepared_key(KIND_WRITES, id);
  const int rc = write_view_get(v, NS_PREPARED, &key, sizeof key, see_writes, out);
  if (rc == DW_OK) write_view_set_user(v, writer);
  if (rc != DW_NOT_FOUND) return rc;
  return dw_fail(DW_CORRUPT, "the writes of the prepared transaction %s are missing", prepared_id_text(id).text);
}

static int delete_record(dw_batch *out, enum prepared_kind kind, const dw_token *id) {
  const struct prepared_key key = prepared_key(kind, id);
  return batch_delete_in(out, NS_PREPARED, &key, sizeof key);
}

/* Lowers what a policy asked of the prepare to what the policies ask of the same writes now. */
static int follow_policies(struct write_view *v, const dw_token *id, const struct prepared_record *r,
                           struct chosen_copies *copies) {
  struct policy_lookup now;
  dw_batch writes = {0};
  const struct prepared_key key = prepared_key(KIND_WRITES, id);
  int rc = write_view_get(v, NS_PREPARED, &key, sizeof key, see_writes, &writes);
  if (rc == DW_OK) rc = policy_lookup_begin(write_view_engine(v), r->writer, &now);
  if (rc == DW_OK) {
    if (writes.ops) policy_lookup_body(&now, writes.body.data + writes.ext_bytes, writes.body.len - writes.ext_bytes);
    policy_lookup_end(&now);
    const struct write_policy *asked = &now.write.minimum;
    if (copies->regions <= r->policy.regions && copies->regions > asked->regions) copies->regions = asked->regions;
    if (copies->acks <= r->policy.acks && copies->acks > asked->acks) copies->acks = asked->acks;
  }
  buf_free(&writes.body);
  return rc;
}

/* Lowers the copies to those that the cluster's voters can give. */
static void follow_members(dw_engine *e, struct chosen_copies *copies) {
  struct member_summary members;
  if (!engine_membership_summary(e, &members)) return;
  copies->acks = (uint8_t)least(copies->acks, members.voters - 1);
  copies->regions = (uint8_t)least(copies->regions, greatest(members.regions, 1u) - 1);
}

/* A step is as durable as its prepare, unless the risk is accepted, or an operator has since relaxed the policy or
 * removed members. The loss of a confirmation changes no outcome, so it takes the copies only if they are available. */
static int protect(struct write_view *v, const struct prepared_step *s, const struct prepared_record *r,
                   bool was_prepared) {
  const unsigned flags = r->flags | s->flags;
  struct chosen_copies copies = r->copies;
  int rc = prepared_protect(v, flags);
  if (rc || (!copies.acks && !copies.regions)) return rc;
  if (was_prepared && (r->policy.acks || r->policy.regions)) rc = follow_policies(v, &s->id, r, &copies);
  if (rc == DW_OK) rc = write_view_require_chosen(v, copies);
  if (rc != DW_NOT_ENOUGH_FOLLOWERS) return rc;
  if (!was_prepared || flags & (DW_PREPARED_ACCEPT_RISK | DW_PREPARED_FORCE)) return DW_OK;
  follow_members(write_view_engine(v), &copies);
  return write_view_require_chosen(v, copies);
}

int prepared_step_decide(void *step, struct write_view *v, dw_batch *out) {
  struct prepared_step *s = step;
  dw_engine *e = write_view_engine(v);
  struct prepared_record *r = &prepared_of(e)->record;
  struct prepared_context c;
  bool changed = false;
  int rc = s->check ? s->check(s, v, out) : DW_OK;
  if (rc) return rc;
  if (!out->tag) return write_view_require_format_2(v);
  rc = prepared_record_load(v, &s->id, &c);
  if (rc) return rc;
  const enum prepared_kind was = prepared_kind_of(r);
  if ((rc = rules_step(&c, s, r, &changed)) || !changed) return rc;
  write_view_locking(v)->releases = true;
  write_view_locking(v)->policy_limit = &r->policy;
  if (s->action != PREPARED_FORGET) rc = protect(v, s, r, was == KIND_PREPARED); /* a lost forget is repeated */
  if (rc == DW_OK && s->action == PREPARED_COMMIT) rc = add_writes(v, &s->id, r->writer, out);
  if (rc == DW_OK) rc = write_view_require_feature(v, out, BLOCK_FEATURE_TWO_PHASE_COMMIT);
  if (rc == DW_OK) rc = delete_expired(e, s, c.now_ms, out);
  if (rc == DW_OK && was == KIND_PREPARED) rc = delete_record(out, KIND_WRITES, &s->id);
  if (rc == DW_OK && was != KIND_OUTCOME && was != prepared_kind_of(r)) rc = delete_record(out, was, &s->id);
  if (memcmp(&s->id, &prepared_of(e)->expire_from, sizeof s->id) < 0) revisit(prepared_of(e), &s->id, c.now_ms);
  return rc ? rc : prepared_record_put(out, &s->id, r);
}

/* ---- the public calls ------------------------------------------------------------------------------ */

/* The primary judges an id by cluster time, which may differ from its wall clock. The marks leave fewer random bits, so
 * a counter in the first 12 of them keeps a busy node from repeating an id. A frozen clock repeats its times, so such
 * an id cannot spare the bits for the epoch's mark. */
int dw_prepared_make_id(dw_engine *e, dw_token *id) {
  static atomic_uint counter;
  CANCEL_GUARD;
  if (!e || !id) return dw_fail_null("dw_prepared_make_id", e ? "the output pointer" : "the engine");
  if (engine_ours(e)) return DW_INVALID;
  const uint64_t gap_epoch = history_get(e).gap_epoch;
  const int rc = dw_token_make(id);
  const bool is_primary = engine_is_primary(e);
  if (rc == DW_OK && is_primary) token_set_ms(id, cluster_time_for_id_ms(e));
  if (rc || (!gap_epoch && !is_primary)) return rc;
  const unsigned n = counter++;
  id->bytes[6] = (uint8_t)(0x70 | (n >> 8 & 0x0f));
  id->bytes[7] = (uint8_t)n;
  if (is_primary && !cluster_time_is_frozen(e)) token_mark_epoch(id, engine_epoch_hash_upto(e, 0));
  id_mark(id, gap_epoch);
  return DW_OK;
}

void prepared_on_prepare(dw_engine *e, void (*wake)(dw_engine *)) {
  prepared_of(e)->wake_resolver = wake;
}

static void wake_resolver(dw_engine *e) {
  void (*const wake)(dw_engine *) = prepared_of(e)->wake_resolver;
  if (wake) wake(e);
}

struct prepare_call {
  const dw_token *id;
  const dw_prepare_options *options;
};

static int begin_prepare(const void *arg, struct write_view *v) {
  const struct prepare_call *call = arg;
  return write_view_prepare(v, call->id, call->options);
}

int dw_txn_prepare(dw_txn *t, const dw_write_options *wo, const dw_token *id, const dw_prepare_options *o,
                   dw_lsn *lsn) {
  CANCEL_GUARD;
  if (lsn) *lsn = 0;
  if (!t || !id) return dw_fail_null("dw_txn_prepare", t ? "the id" : "the transaction");
  if (prepare_check(id, o)) return DW_INVALID;
  const struct prepare_call call = {id, o};
  return txn_commit_locking(t, wo, &(struct plan_locking){begin_prepare, wake_resolver, &call}, lsn);
}

static int run(const char *name, dw_engine *e, const dw_write_options *wo, const dw_token *id, struct prepared_step *s,
               dw_lsn *lsn) {
  if (lsn) *lsn = 0;
  if (!e || !id) return dw_fail_null(name, e ? "the id" : "the engine");
  if (engine_ours(e)) return DW_INVALID;
  s->id = *id;
  const struct write_source source = write_source_of_thread;
  write_source_of_thread = (struct write_source){0}; /* exempt from admission control */
  const unsigned call = engine_call_begin(e);
  int rc = engine_format_ahead(e, true);
  if (rc == DW_OK) rc = conditional_write(e, wo, NULL, &(struct conditional_write){prepared_step_decide, s}, lsn);
  engine_call_end(e, call);
  write_source_of_thread = source;
  return rc;
}

int dw_prepared_commit(dw_engine *e, const dw_write_options *wo, const dw_token *id, unsigned flags, dw_lsn *lsn) {
  CANCEL_GUARD;
  return run("dw_prepared_commit", e, wo, id, &(struct prepared_step){.action = PREPARED_COMMIT, .flags = flags}, lsn);
}

int dw_prepared_abort(dw_engine *e, const dw_write_options *wo, const dw_token *id, unsigned flags, dw_lsn *lsn) {
  CANCEL_GUARD;
  return run("dw_prepared_abort", e, wo, id, &(struct prepared_step){.action = PREPARED_ABORT, .flags = flags}, lsn);
}

int prepared_discard(dw_engine *e, const dw_token *id) {
  struct prepared_step step = {.action = PREPARED_ABORT, .flags = DW_PREPARED_FORCE, .discards = true};
  return run("prepared_discard", e, NULL, id, &step, NULL);
}

int dw_prepared_forget(dw_engine *e, const dw_write_options *wo, const dw_token *id, unsigned flags) {
  CANCEL_GUARD;
  return run("dw_prepared_forget", e, wo, id, &(struct prepared_step){.action = PREPARED_FORGET, .flags = flags}, NULL);
}

static int ask(const char *name, dw_engine *e, const dw_write_options *wo, const dw_token *id, const char *decider,
               struct prepared_step *s, dw_txn_state *state) {
  struct hash128 cluster;
  if (!decider || !state) return dw_fail_null(name, decider ? "the output pointer" : "the decider");
  *state = DW_TXN_UNKNOWN;
  if (cluster_id_parse(decider, &cluster)) return DW_INVALID;
  hash128_hex(&cluster, s->decider);
  const int rc = run(name, e, wo, id, s, NULL);
  if (rc == DW_OK) *state = s->state;
  return rc;
}

int dw_prepared_decision(dw_engine *e, const dw_write_options *wo, const dw_token *id, const char *decider,
                         unsigned flags, dw_txn_state *state) {
  CANCEL_GUARD;
  struct prepared_step s = {.action = PREPARED_DECISION, .flags = flags};
  return ask("dw_prepared_decision", e, wo, id, decider, &s, state);
}

int dw_prepared_confirm(dw_engine *e, const dw_write_options *wo, const dw_token *id, const char *decider,
                        uint32_t participant, unsigned flags, dw_txn_state *state) {
  CANCEL_GUARD;
  struct prepared_step s = {.action = PREPARED_CONFIRM, .flags = flags, .participant = participant};
  return ask("dw_prepared_confirm", e, wo, id, decider, &s, state);
}
