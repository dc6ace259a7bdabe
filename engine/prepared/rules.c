/* See rules.h. */
#include "engine/prepared/rules.h"

#include "engine/clock/commit_clock.h"
#include "engine/prepared/id_mark.h"
#include "engine/txn/token_internal.h"
#include "wal/base/status.h"

/* The outcome of an old id may have been deleted, so the lack of a record proves nothing. */
static bool is_old(uint64_t now_ms, const dw_token *id) {
  return now_ms > token_ms(id->bytes) + DW_PREPARED_ID_MS;
}

bool rules_outcome_expired(uint64_t now_ms, const dw_token *id, const struct prepared_record *r) {
  return is_old(now_ms, id) && now_ms > r->finished_ms + DW_PREPARED_ID_MS;
}

static bool is_this_cluster(const struct prepared_context *c, const struct hash128 *id) {
  return memcmp(&c->cluster, id, sizeof *id) == 0;
}

static bool is_decider(const struct prepared_record *r) {
  return r->participants && !r->participant;
}

static bool is_from_backup(const struct prepared_context *c, const struct prepared_record *r) {
  return prepared_kind_of(r) != KIND_OUTCOME && !is_this_cluster(c, &r->cluster);
}

static bool is_prepared_before_gap(const struct prepared_context *c, const struct prepared_record *r) {
  return r->state == DW_TXN_PREPARED && r->prepared_ms <= c->gap_ms;
}

/* After a gap, another participant can still ask the decider. */
bool rules_is_restored(const struct prepared_context *c, const struct prepared_record *r) {
  return is_from_backup(c, r) || (is_decider(r) && is_prepared_before_gap(c, r));
}

/* A gap whose time is still in the future was recorded by a wrong clock, and must not refuse every new id. */
static bool is_made_before_gap(const struct prepared_context *c, const dw_token *id) {
  return token_ms(id->bytes) <= c->gap_ms && c->gap_ms <= c->now_ms + COMMIT_CLOCK_MAX_SKEW_NS / 1000000;
}

static bool lacks_decision(const struct prepared_record *r) {
  return r->state == DW_TXN_UNKNOWN || r->state == DW_TXN_FORGOTTEN;
}

/* Returns true if the decision may be in the lost part of the history. */
static bool may_be_lost(const struct prepared_context *c, const dw_token *id, const struct prepared_record *r) {
  return lacks_decision(r) && (!id_is_marked(id, c->gap_epoch) || is_made_before_gap(c, id));
}

bool rules_predates_gap(const struct prepared_context *c, const dw_token *id, const struct prepared_record *r) {
  return is_from_backup(c, r) || is_prepared_before_gap(c, r) ||
         (r->state == DW_TXN_PREPARED && is_made_before_gap(c, id));
}

static int check_id(const dw_token *id) {
  if (token_valid(id)) return DW_OK;
  return dw_fail(DW_INVALID, "invalid transaction id: it must be a version 7 (time-ordered) UUID");
}

static int refuse_finished(const dw_token *id, const struct prepared_record *r) {
  return dw_fail(DW_CONFLICT, "nothing was done: the transaction %s was already %s%s", prepared_id_text(id).text,
                 dw_txn_state_name(r->state), r->flags & DW_PREPARED_FORCE ? " by an operator" : "");
}

const char *dw_txn_state_name(dw_txn_state state) {
  static const char *const names[] = {"unknown", "prepared", "committed", "aborted", "forgotten"};
  return names[(unsigned)state <= DW_TXN_FORGOTTEN ? state : DW_TXN_UNKNOWN];
}

/* ---- preparing ------------------------------------------------------------------------------------- */

static struct slice text_slice(const char *text) {
  return (struct slice){(const uint8_t *)text, text ? strlen(text) : 0};
}

/* A name is also used as the name of a directory. */
static bool is_name(const char *text) {
  static const char allowed[] = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789_-";
  return !text || (strlen(text) < DW_LINK_NAME_BYTES && !text[strspn(text, allowed)]);
}

static bool is_word(const char *text, size_t cap) {
  const struct slice s = text_slice(text);
  for (size_t i = 0; i < s.n; i++)
    if (s.data[i] <= ' ' || s.data[i] > '~') return false;
  return s.n < cap;
}

int prepare_check(const dw_token *id, const dw_prepare_options *o) {
  struct hash128 decider;
  if (check_id(id)) return DW_INVALID;
  if (!o) return DW_OK;
  if (o->flags & ~DW_PREPARED_ACCEPT_RISK) return dw_fail(DW_INVALID, "a prepare cannot have the flags 0x%x", o->flags);
  if (o->reserved[0] || o->reserved[1] || o->reserved[2] || o->reserved[3])
    return dw_fail(DW_INVALID, "a reserved field of dw_prepare_options is not 0");
  if (!o->decider) {
    if (!o->participant && !o->participants && !o->remotes && !o->user && !o->credentials) return DW_OK;
    return dw_fail(DW_INVALID, "a prepare that has participants or remotes must also name the decider's cluster id");
  }
  if (o->participant >= o->participants || o->participants > DW_MAX_PARTICIPANTS)
    return dw_fail(DW_INVALID, "a transaction has 1 to %u participants, numbered from 0, but this is number %u of %u",
                   DW_MAX_PARTICIPANTS, o->participant, o->participants);
  if (!is_word(o->remotes, DW_LINK_REMOTES_BYTES) || !is_word(o->user, DW_LINK_NAME_BYTES))
    return dw_fail(DW_INVALID,
                   "the decider's remotes and user must be at most %u and %u ASCII characters, without spaces",
                   DW_LINK_REMOTES_BYTES - 1, DW_LINK_NAME_BYTES - 1);
  if (!is_name(o->credentials))
    return dw_fail(DW_INVALID, "the name of the credentials must be at most %u letters, digits, _ and -",
                   DW_LINK_NAME_BYTES - 1);
  return cluster_id_parse(o->decider, &decider);
}

int rules_prepare(const struct prepared_context *c, const dw_token *id, const dw_prepare_options *o,
                  struct prepared_record *r) {
  if (prepare_check(id, o)) return DW_INVALID;
  if (r->state == DW_TXN_ABORTED) return refuse_finished(id, r);
  if (r->state == DW_TXN_PREPARED || r->state == DW_TXN_COMMITTED)
    return dw_fail(DW_INVALID, "nothing was done: the transaction %s is already %s; use each id once in a cluster",
                   prepared_id_text(id).text, dw_txn_state_name(r->state));
  /* The decider's clock may be ahead for days, because cluster time never goes back. So the others follow it. */
  const bool follows = o && o->participant;
  if (is_old(c->now_ms, id) || (!follows && token_ms(id->bytes) > c->now_ms + TOKEN_AHEAD_MS))
    return token_fail_stale(
        "nothing was done: the time in the transaction's id differs from the cluster's clock by more than "
        "an hour; use a new id, and check the client's clock%s",
        follows ? ". If this cluster's clock is ahead of the decider's, make it the decider" : "");
  if (r->state == DW_TXN_FORGOTTEN) return refuse_finished(id, &(struct prepared_record){.state = DW_TXN_ABORTED});
  if (o && o->decider && !o->participant && is_made_before_gap(c, id) && !id_is_marked(id, c->gap_epoch))
    return token_fail_stale("nothing was done: the transaction's id is from before a gap in this cluster's history, so "
                            "it may already have a decision; use a new id, and check the client's clock");
  *r = (struct prepared_record){.state = DW_TXN_PREPARED, .prepared_ms = c->now_ms, .cluster = c->cluster};
  if (o) r->flags = o->flags;
  if (!o || !o->decider) return DW_OK;
  r->participant = (uint8_t)o->participant;
  r->participants = (uint8_t)o->participants;
  r->remotes = text_slice(o->remotes);
  r->user = text_slice(o->user);
  r->credentials = text_slice(o->credentials);
  (void)cluster_id_parse(o->decider, &r->decider);
  if (is_decider(r) == is_this_cluster(c, &r->decider)) return DW_OK;
  return dw_fail(
      DW_INVALID, "nothing was done: participant 0 must be the decider, but this is participant %u and %s %s",
      o->participant, is_decider(r) ? "its cluster id is not" : "it has the decider's cluster id", o->decider);
}

/* ---- the later steps ------------------------------------------------------------------------------- */

/* A restored cluster neither sends nor gets confirmations for what it has inherited, because the original may still
 * run. */
static uint64_t confirmations_needed(const struct prepared_context *c, const struct prepared_record *r) {
  if (is_from_backup(c, r)) return 0;
  if (is_decider(r)) return UINT64_MAX >> (64 - r->participants) & ~1ull;
  return r->remotes.n ? 1ull << r->participant : 0;
}

static void finish(const struct prepared_context *c, const struct prepared_step *s, dw_txn_state state,
                   struct prepared_record *r) {
  r->unconfirmed = state == DW_TXN_COMMITTED ? confirmations_needed(c, r) : 0;
  r->state = state;
  r->flags |= s->flags;
  r->finished_ms = c->now_ms;
  r->locks.n = 0;
}

/* Returns true if the transaction began before the gap, so that the step could contradict a lost decision. */
static bool needs_force(const struct prepared_context *c, const struct prepared_step *s,
                        const struct prepared_record *r) {
  if (r->state == DW_TXN_UNKNOWN) return is_made_before_gap(c, &s->id);
  return is_decider(r) && rules_is_restored(c, r);
}

static int commit_or_abort(const struct prepared_context *c, const struct prepared_step *s, struct prepared_record *r) {
  const dw_txn_state wanted = s->action == PREPARED_COMMIT ? DW_TXN_COMMITTED : DW_TXN_ABORTED;
  if (r->state == wanted) return DW_OK;
  if (r->state == DW_TXN_COMMITTED || r->state == DW_TXN_ABORTED) return refuse_finished(&s->id, r);
  if (r->state != DW_TXN_PREPARED && is_old(c->now_ms, &s->id))
    return token_fail_stale(
        "nothing was done: the transaction %s is not prepared, and too old for its outcome to be known",
        prepared_id_text(&s->id).text);
  if (wanted == DW_TXN_COMMITTED && r->state != DW_TXN_PREPARED)
    return dw_fail(DW_NOT_FOUND, "nothing was done: the transaction %s is not prepared in this cluster",
                   prepared_id_text(&s->id).text);
  if (needs_force(c, s, r) && !(s->flags & DW_PREPARED_FORCE))
    return dw_fail(
        DW_DIVERGED,
        "nothing was done: this cluster was restored, copied or promoted by force, so the decision about the "
        "transaction %s is unknown; see 'dabbawal prepared resolve'",
        prepared_id_text(&s->id).text);
  /* A caller must be able to abort a refused prepare. If the id may be lost, that only stops a late prepare. */
  const bool is_unknown =
      s->discards ? rules_predates_gap(c, &s->id, r) : may_be_lost(c, &s->id, r) && !(s->flags & DW_PREPARED_FORCE);
  finish(c, s, is_unknown ? DW_TXN_FORGOTTEN : wanted, r);
  return DW_OK;
}

/* Without a record, even the answer about an old id is logged. That proves that this node is still the primary, and so
 * that no other one holds a decision. */
static int ask_decider(const struct prepared_context *c, struct prepared_step *s, struct prepared_record *r) {
  struct hash128 decider;
  if (cluster_id_parse(s->decider, &decider)) return DW_INVALID;
  if (s->participant >= DW_MAX_PARTICIPANTS)
    return dw_fail(DW_INVALID, "the number of a participant must be below %u", DW_MAX_PARTICIPANTS);
  if (!is_this_cluster(c, &decider) || rules_is_restored(c, r)) return DW_OK;
  if (prepared_kind_of(r) != KIND_OUTCOME && !is_decider(r))
    return dw_fail(DW_INVALID, "nothing was done: this cluster is not the decider of the transaction %s",
                   prepared_id_text(&s->id).text);
  if (may_be_lost(c, &s->id, r)) return DW_OK;
  if (r->state == DW_TXN_UNKNOWN)
    finish(c, s, is_old(c->now_ms, &s->id) ? DW_TXN_FORGOTTEN : DW_TXN_ABORTED, r);
  else if (s->action == PREPARED_CONFIRM)
    r->unconfirmed &= ~(1ull << s->participant);
  else if (r->state == DW_TXN_PREPARED)
    finish(c, s, DW_TXN_ABORTED, r);
  s->state = r->state;
  return DW_OK;
}

static int forget(const struct prepared_step *s, struct prepared_record *r) {
  if (r->state == DW_TXN_PREPARED || (is_decider(r) && !(s->flags & DW_PREPARED_FORCE)))
    return dw_fail(DW_CONFLICT, "nothing was done: the transaction %s is %s", prepared_id_text(&s->id).text,
                   r->state == DW_TXN_PREPARED ? "still prepared" : "not confirmed by all of its participants");
  r->unconfirmed = 0;
  return DW_OK;
}

int rules_step(const struct prepared_context *c, struct prepared_step *s, struct prepared_record *r, bool *changed) {
  const struct prepared_record before = *r;
  const bool asks = s->action == PREPARED_DECISION || s->action == PREPARED_CONFIRM;
  int rc = check_id(&s->id);
  if (s->flags & ~(DW_PREPARED_ACCEPT_RISK | DW_PREPARED_FORCE))
    rc = dw_fail(DW_INVALID, "unknown flags 0x%x", s->flags);
  s->state = DW_TXN_UNKNOWN;
  if (rc == DW_OK)
    rc = asks ? ask_decider(c, s, r) : s->action == PREPARED_FORGET ? forget(s, r) : commit_or_abort(c, s, r);
  if (!asks) s->state = r->state;
  *changed = r->state != before.state || r->unconfirmed != before.unconfirmed;
  return rc;
}
