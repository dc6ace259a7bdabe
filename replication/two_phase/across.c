/* dw_commit_across, which drives coordinator.h, and dw_recover_across. In each round, the remote participants get their
 * requests first, so that they work at the same time as the embedded ones. */
#include "engine/core/access.h"
#include "engine/core/engine.h"
#include "engine/prepared/id_mark.h"
#include "engine/prepared/record.h"
#include "engine/role/history.h"
#include "engine/txn/token_internal.h"
#include "replication/two_phase/coordinator.h"
#include "replication/two_phase/credentials.h"
#include "replication/two_phase/remote_list.h"
#include "replication/two_phase/remote_part.h"
#include "wal/base/minmax.h"
#include "wal/base/service/clock.h"
#include "wal/base/status.h"
#include "wal/base/thread.h"

#define TIME_FRESH_MS 60000u /* the decider's time may run slower than the caller's clock, or jump */

struct across {
  const dw_participant *parts;
  uint32_t count;
  dw_across_options options;
  dw_token id;
  char decider[DW_CLUSTER_ID_BYTES];
  uint64_t gap_epoch;                  /* of the decider, before any prepare was sent */
  char remotes[DW_LINK_REMOTES_BYTES]; /* for the options, if the caller has given none */
  struct coordinator machine;
  struct dw_message why;
};

static void cluster_id_text(dw_engine *e, char out[DW_CLUSTER_ID_BYTES]) {
  const struct hash128 id = engine_cluster_id(e);
  hash128_hex(&id, out);
}

static void cluster_of(const dw_participant *p, char out[DW_CLUSTER_ID_BYTES]) {
  if (p->remote)
    memcpy(out, p->remote->connection.cluster, DW_CLUSTER_ID_BYTES);
  else
    cluster_id_text(p->engine, out);
}

static uint64_t gap_epoch_of(const dw_participant *p) {
  return p->remote ? p->remote->connection.gap_epoch : history_get(p->engine).gap_epoch;
}

/* Returns the number of an earlier participant in the same cluster as participant i, or else i. */
static uint32_t first_in_cluster(const dw_participant *parts, uint32_t i) {
  char own[DW_CLUSTER_ID_BYTES], other[DW_CLUSTER_ID_BYTES];
  cluster_of(&parts[i], own);
  for (uint32_t k = 0;; k++) {
    cluster_of(&parts[k], other);
    if (k == i || strcmp(own, other) == 0) return k;
  }
}

/* ---- one request ----------------------------------------------------------------------------------- */

static dw_prepare_options prepare_options(const struct across *a, uint32_t i) {
  const dw_across_options *o = &a->options;
  dw_prepare_options p = {.decider = a->decider, .participant = i, .participants = a->count, .flags = o->flags};
  if (i) {
    p.remotes = o->remotes;
    p.user = o->user;
    p.credentials = o->credentials;
  }
  return p;
}

static int run_embedded(const struct across *a, uint32_t i) {
  const uint64_t now = monotonic_ms();
  const dw_write_options wo = {.timeout_ms = (uint32_t)(greatest(a->machine.deadline_ms, now + 1) - now)};
  const dw_prepare_options prepare = prepare_options(a, i);
  const unsigned flags = a->options.flags;
  dw_txn_state state;
  dw_lsn lsn;
  switch (a->machine.phase) {
  case COORDINATOR_PREPARE: return dw_txn_prepare(a->parts[i].txn, &wo, &a->id, &prepare, &lsn);
  case COORDINATOR_ABORT: return dw_prepared_abort(a->parts[i].engine, &wo, &a->id, flags, &lsn);
  case COORDINATOR_CONFIRM: return dw_prepared_confirm(a->parts[0].engine, &wo, &a->id, a->decider, i, flags, &state);
  default: return dw_prepared_commit(a->parts[i].engine, &wo, &a->id, flags, &lsn);
  }
}

static struct prepared_step step_of(const struct across *a) {
  return (struct prepared_step){.action = a->machine.phase == COORDINATOR_ABORT ? PREPARED_ABORT : PREPARED_COMMIT,
                                .id = a->id,
                                .flags = a->options.flags};
}

static int send_request(const struct across *a, uint32_t i) {
  dw_remote *r = a->parts[i].remote;
  const dw_prepare_options prepare = prepare_options(a, i);
  const struct prepared_step step = step_of(a);
  int rc;
  if (a->machine.phase == COORDINATOR_PREPARE)
    rc = remote_part_send_prepare(r, &a->id, &prepare);
  else if (remote_connect(&r->connection, a->machine.deadline_ms) == DW_OK)
    rc = remote_send_step(&r->connection, &step);
  else
    return DW_IO; /* another code could pass for the participant's answer */
  return rc ? rc : remote_flush(&r->connection, a->machine.deadline_ms);
}

/* A step waits for half of its time at most, so that a new primary can still be found if this one is silent. */
static int receive_answer(const struct across *a, uint32_t i) {
  dw_remote *r = a->parts[i].remote;
  struct prepared_step step = step_of(a);
  const uint64_t deadline_ms = a->machine.deadline_ms;
  if (a->machine.phase == COORDINATOR_PREPARE) return remote_part_receive_prepare(r, i == 0, deadline_ms);
  return remote_receive_step(&r->connection, least(deadline_ms, monotonic_ms() + a->options.timeout_ms / 2), &step);
}

/* ---- the transaction ------------------------------------------------------------------------------- */

static void answer(struct across *a, uint32_t i, int rc) {
  if (rc == DW_OK && i == 0 && a->machine.phase == COORDINATOR_PREPARE)
    rc = coordinator_check_decider(a->gap_epoch, gap_epoch_of(a->parts));
  if (!coordinator_answer(&a->machine, monotonic_ms(), i, rc)) return;
  dw_fail_prefix(rc, "participant %u", i);
  a->why = dw_error_keep();
}

static void run_round(struct across *a) {
  uint32_t embedded[DW_MAX_PARTICIPANTS], remote[DW_MAX_PARTICIPANTS], embedded_n = 0, remote_n = 0;
  bool sent[DW_MAX_PARTICIPANTS];
  remote_sleep_until(a->machine.retry_ms);
  for (uint32_t i; coordinator_next(&a->machine, monotonic_ms(), &i);)
    *(a->parts[i].remote ? &remote[remote_n++] : &embedded[embedded_n++]) = i;
  for (uint32_t k = 0; k < remote_n; k++) {
    const int rc = send_request(a, remote[k]);
    sent[k] = rc == DW_OK;
    if (rc) answer(a, remote[k], rc);
  }
  for (uint32_t k = 0; k < embedded_n; k++) answer(a, embedded[k], run_embedded(a, embedded[k]));
  for (uint32_t k = 0; k < remote_n; k++)
    if (sent[k]) answer(a, remote[k], receive_answer(a, remote[k]));
}

static int check_part(const struct across *a, uint32_t i) {
  const dw_participant *p = &a->parts[i];
  if (p->remote ? p->engine || p->txn : !p->engine || !p->txn)
    return dw_fail(DW_INVALID, "set either its engine and transaction, or its remote");
  if (p->engine && engine_ours(p->engine)) return DW_INVALID;
  const uint32_t first = first_in_cluster(a->parts, i);
  if (first != i)
    return dw_fail(DW_INVALID, "it has the same cluster id as participant %u; a cluster can have only one part", first);
  if (p->engine) return i ? two_phase_check_credentials(p->engine, a->options.credentials, a->options.remotes) : DW_OK;
  if (p->remote->incomplete) return dw_fail(DW_INVALID, "one of its commands could not be queued");
  if (!a->options.remotes)
    return dw_fail(DW_INVALID, "it could not ask the embedded first participant for the decision. Make a remote "
                               "participant the first, or set `remotes` to the first one's Redis ports");
  return remote_part_connect(p->remote, monotonic_ms() + a->options.timeout_ms);
}

static int refresh_decider(const struct across *a) {
  dw_remote *first = a->parts[0].remote;
  const uint64_t now = monotonic_ms();
  int rc = remote_refresh(&first->connection, now + a->options.timeout_ms / 2);
  if (rc) rc = remote_part_connect(first, now + a->options.timeout_ms);
  return rc ? dw_fail_prefix(rc, "participant 0") : DW_OK;
}

/* The caller may have opened a single node, or a router that dies with it, so this adds the decider's own addresses.
 * With credentials, the others use the addresses that their operators have listed instead. */
static int add_nodes_of_decider(struct across *a) {
  const dw_remote *first = a->parts[0].remote;
  const int rc = refresh_decider(a);
  if (rc) return rc;
  remote_list_add(a->remotes, first->connection.addresses);
  remote_list_add(a->remotes, first->connection.nodes);
  a->options.remotes = a->remotes;
  return DW_OK;
}

/* The id has the decider's time, so that the caller's clock does not matter. */
static int make_id(struct across *a) {
  const dw_remote *first = a->parts[0].remote;
  if (!first) return dw_prepared_make_id(a->parts[0].engine, &a->id);
  const int rc = dw_token_make(&a->id);
  if (first->connection.time_offset_ms) token_set_ms(&a->id, monotonic_ms() + first->connection.time_offset_ms);
  id_mark(&a->id, a->gap_epoch);
  return rc;
}

static int begin(struct across *a) {
  dw_across_options *o = &a->options;
  const dw_remote *first = a->parts[0].remote;
  if (o->flags & ~DW_PREPARED_ACCEPT_RISK || o->reserved[0] || o->reserved[1] || o->reserved[2] || o->reserved[3])
    return dw_fail(DW_INVALID, "dw_across_options has an unknown flag, or a reserved field that is not 0");
  if (!o->timeout_ms) o->timeout_ms = REMOTE_DEFAULT_TIMEOUT_MS;
  const bool chooses_remotes = !o->remotes && first;
  if (chooses_remotes) {
    if (first->connection.login.credentials[0] && !o->credentials && a->count > 1)
      return dw_fail(DW_INVALID,
                     "the first participant was opened with credentials, but the others have none with which "
                     "to ask it for the decision. Set `credentials`, or set `remotes` if they need none");
    o->remotes = first->connection.addresses;
  }
  for (uint32_t i = 0; i < a->count; i++) {
    const int rc = check_part(a, i);
    if (rc) return dw_fail_prefix(rc, "participant %u", i);
  }
  cluster_of(&a->parts[0], a->decider);
  int rc = chooses_remotes && !o->credentials && a->count > 1 ? add_nodes_of_decider(a) : DW_OK;
  if (rc == DW_OK && first && monotonic_ms() > first->connection.nodes_ms + TIME_FRESH_MS) rc = refresh_decider(a);
  a->gap_epoch = gap_epoch_of(&a->parts[0]);
  if (rc == DW_OK) rc = make_id(a);
  const dw_prepare_options last = prepare_options(a, a->count - 1);
  return rc ? rc : prepare_check(&a->id, &last);
}

static int run(struct across *a) {
  struct coordinator *m = &a->machine;
  coordinator_init(m, a->count, !a->options.remotes, a->options.timeout_ms, monotonic_ms());
  while (m->phase != COORDINATOR_DONE) run_round(a);
  if (m->rc == DW_OK) return DW_OK;
  return dw_fail(m->rc, "transaction %s %s: %s", prepared_id_text(&a->id).text,
                 m->state == DW_TXN_ABORTED     ? "was aborted"
                 : m->state == DW_TXN_COMMITTED ? "is committed, but not on every participant"
                                                : "has an unknown outcome, which participant 0 can tell",
                 a->why.text);
}

int dw_commit_across(const dw_participant *parts, size_t count, const dw_across_options *options,
                     dw_across_result *result) {
  CANCEL_GUARD;
  struct across a = {.parts = parts, .count = (uint32_t)count, .machine.state = DW_TXN_ABORTED};
  if (options) a.options = *options;
  int rc = parts && count && count <= DW_MAX_PARTICIPANTS
               ? begin(&a)
               : dw_fail(DW_INVALID, "a transaction needs 1 to %u participants", DW_MAX_PARTICIPANTS);
  if (rc == DW_OK) rc = run(&a);
  a.why = dw_error_keep();
  a.why.in_doubt = a.machine.state != DW_TXN_ABORTED; /* the transaction's outcome, not that of its last step */
  a.why.lsn = 0;
  for (size_t i = 0; parts && i < count; i++) dw_remote_discard(parts[i].remote);
  if (result) *result = (dw_across_result){.id = a.id, .state = a.machine.state};
  if (result) memcpy(result->decider, a.decider, sizeof a.decider);
  return dw_fail_again(rc, &a.why);
}

/* ---- recovery -------------------------------------------------------------------------------------- */

struct engines {
  dw_engine *const *at;
  size_t count;
};

static const dw_read_options settled = {.consistency = DW_SETTLED, .wait_ms = REMOTE_DEFAULT_TIMEOUT_MS};

static int collect(void *list, const dw_prepared *p) {
  return p->restored || p->remotes[0] ? DW_OK : buf_append(list, p, sizeof *p);
}

static int finish_prepared(struct engines all, dw_engine *e, const dw_prepared *p) {
  const unsigned flags = p->flags & DW_PREPARED_ACCEPT_RISK;
  dw_txn_state state = DW_TXN_UNKNOWN;
  char cluster[DW_CLUSTER_ID_BYTES];
  dw_lsn lsn;
  int rc = DW_OK;
  for (size_t i = 0; rc == DW_OK && i < all.count; i++) {
    cluster_id_text(all.at[i], cluster);
    if (strcmp(cluster, p->decider) == 0) rc = dw_prepared_decision(all.at[i], NULL, &p->id, cluster, flags, &state);
  }
  if (rc || state == DW_TXN_UNKNOWN || !p->participant || (p->predates_gap && state == DW_TXN_FORGOTTEN)) return rc;
  return (state == DW_TXN_COMMITTED ? dw_prepared_commit : dw_prepared_abort)(e, NULL, &p->id, flags, &lsn);
}

/* A participant does not remember its number, so a decision is dropped only if all of them have committed. */
static int drop_decision(struct engines all, dw_engine *e, const dw_prepared *p) {
  uint32_t committed = 0;
  dw_txn_state state;
  dw_prepared other;
  int rc = DW_OK;
  for (size_t i = 0; i < all.count; i++)
    committed += dw_prepared_get(all.at[i], &settled, &p->id, &other) == DW_OK && other.state == DW_TXN_COMMITTED;
  for (uint32_t i = 1; rc == DW_OK && committed == p->participants && i < p->participants; i++)
    rc = dw_prepared_confirm(e, NULL, &p->id, p->decider, i, p->flags & DW_PREPARED_ACCEPT_RISK, &state);
  return rc;
}

static int recover_entries(struct engines all, dw_txn_state state) {
  struct buf list = {0};
  int rc = DW_OK;
  for (size_t i = 0; rc == DW_OK && i < all.count; i++) {
    list.len = 0;
    rc = prepared_each(all.at[i], &settled, collect, &list);
    for (size_t at = 0; rc == DW_OK && at < list.len; at += sizeof(dw_prepared)) {
      dw_prepared p;
      memcpy(&p, list.data + at, sizeof p);
      if (p.state == state) rc = (state == DW_TXN_PREPARED ? finish_prepared : drop_decision)(all, all.at[i], &p);
    }
  }
  buf_free(&list);
  return rc;
}

int dw_recover_across(dw_engine *const *engines, size_t count) {
  CANCEL_GUARD;
  const struct engines all = {engines, count};
  for (size_t i = 0; i < count; i++) {
    if (!engines || !engines[i]) return dw_fail_null("dw_recover_across", "an engine");
    const int rc = engine_ours(engines[i]);
    if (rc) return rc;
    const struct hash128 own = engine_cluster_id(engines[i]);
    for (size_t k = 0; k < i; k++) { /* drop_decision would count that cluster's commit twice */
      const struct hash128 other = engine_cluster_id(engines[k]);
      if (memcmp(&own, &other, sizeof own) == 0)
        return dw_fail(DW_INVALID, "engines %zu and %zu have the same cluster id; give each cluster's primary once", k,
                       i);
    }
  }
  const int rc = recover_entries(all, DW_TXN_PREPARED);
  return rc ? rc : recover_entries(all, DW_TXN_COMMITTED);
}
