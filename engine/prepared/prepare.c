/* Turns a decided write into the records of a prepared transaction (leader.h). It looks only at what the write reads
 * through its view and at what it would log, so it covers every API and every command. */
#include "engine/commit/batch_v2.h"
#include "engine/core/access.h"
#include "engine/feed/filter.h"
#include "engine/merge/merge.h"
#include "engine/prepared/gap_time.h"
#include "engine/prepared/leader.h"
#include "wal/base/status.h"

#define MAX_TABLE_BYTES (256u << 20)
#define MAX_TABLE_RANGES 1024u /* each written key is compared with each range */

/* ---- protection ------------------------------------------------------------------------------------ */

static bool is_async(dw_engine *e) {
  return live_commit_defaults(engine_live_options(e)).mode == DW_ASYNC;
}

int prepared_protect(struct write_view *v, unsigned flags) {
  const bool accepts_risk = flags & (DW_PREPARED_ACCEPT_RISK | DW_PREPARED_FORCE);
  dw_engine *e = write_view_engine(v);
  const char *weakness = engine_weakness(e);
  if (weakness && accepts_risk) return write_view_require_copies(v, 0);
  if (weakness && write_view_locking(v)->takes)
    return dw_fail(DW_NOT_ENOUGH_FOLLOWERS,
                   "nothing was prepared: the cluster %s, so the loss of its primary could lose the transaction; use "
                   "sync mode with enough followers, or accept the risk",
                   weakness);
  /* A promoted node may know no follower yet, but the cluster's mode says that it has some. */
  const int rc =
      is_async(e) ? write_view_require_failover_safety(v) : write_view_require_copies(v, engine_default_acks(e));
  return rc == DW_NOT_ENOUGH_FOLLOWERS && accepts_risk ? write_view_require_copies(v, 0) : rc;
}

/* ---- collecting the locks -------------------------------------------------------------------------- */

int write_view_prepare(struct write_view *v, const dw_token *id, const dw_prepare_options *o) {
  struct prepared_context c;
  if (!write_view_tag(v)) return write_view_require_format_2(v);
  int rc = prepared_record_load(v, id, &c);
  if (rc == DW_OK) rc = rules_prepare(&c, id, o, &state_of(v)->record);
  state_of(v)->used.len = 0;
  state_of(v)->id = *id;
  write_view_locking(v)->takes = true;
  return rc;
}

static int too_large(const char *what, unsigned limit) {
  return dw_fail(DW_INVALID, "nothing was prepared: a prepared transaction is limited to %u %s", limit, what);
}

/* A key may be noted several times until the locks are merged. */
int prepare_note_read(struct write_view *v, const struct key_lock *l) {
  struct buf *used = &state_of(v)->used;
  struct key_lock noted = *l;
  bool linked = false;
  if (used->len > (size_t)8 * DW_MAX_PREPARED_BYTES) return too_large("bytes of locked keys", DW_MAX_PREPARED_BYTES);
  const int rc = merge_check_lock(v, l, &linked);
  if (linked) noted.flags |= LOCK_LINKED;
  return rc ? rc : key_lock_encode(&noted, used);
}

bool prepare_reads_only(struct write_view *v, bool (*allows)(const void *arg, const dw_lock *), const void *arg) {
  struct key_lock l;
  for (struct slice rest = buf_slice(&state_of(v)->used); key_lock_next(&rest, &l);)
    if (!allows(arg, &(dw_lock){.database = database_of_ns(l.ns),
                                .is_range = (l.flags & LOCK_RANGE) != 0,
                                .key = {l.key.data, l.key.n},
                                .end = {l.end.data, l.end.n}}))
      return false;
  return true;
}

static bool key_begins(const struct wal_op *op, const char *text) {
  return op->klen > strlen(text) && memcmp(op->key + 1, text, strlen(text)) == 0;
}

/* Returns true for records that belong to a locked key, or whose value never changes. */
static bool needs_no_lock(const struct wal_op *op) {
  if (op->key[0] == NS_CLUSTER) return key_begins(op, CLUSTER_FORMAT_KEY) || key_begins(op, CLUSTER_FEATURE_KEY);
  return op->key[0] == NS_ELEMENTS || op->key[0] == NS_OWNERS || op->key[0] == NS_DEADLINES;
}

static int note_writes(struct write_view *v, struct slice operations) {
  struct wal_op op;
  int rc = DW_OK;
  for (size_t at = 0; rc == DW_OK && at < operations.n;) {
    if ((rc = body_next_op(operations.data, operations.n, &at, &op)) || needs_no_lock(&op)) continue;
    if (!ns_is_database(op.key[0]))
      return dw_fail(DW_INVALID, "nothing was prepared: a prepared transaction can only change keys; it cannot have "
                                 "an idempotency token or a reservation, or change a function library");
    const struct key_lock written = key_lock_of_op(&op);
    rc = prepare_note_read(v, &written);
  }
  return rc;
}

/* A prepare waits only for earlier ids. So transactions cannot wait for each other in a cycle, even across clusters. */
int prepare_may_await(struct write_view *v, const dw_token *holder) {
  if (memcmp(holder, &state_of(v)->id, sizeof *holder) <= 0) return DW_OK;
  return dw_fail(DW_CONFLICT,
                 "nothing was prepared: a key is locked by the prepared transaction %s, which began later; abort, "
                 "and try again with a new id",
                 prepared_id_text(holder).text);
}

static int check_locks(struct write_view *v, struct slice locks) {
  const struct lock_table *t = &state_of(v)->locks->table;
  const dw_token *awaited = NULL;
  size_t ranges = 0;
  if (locks.n > DW_MAX_PREPARED_BYTES) return too_large("bytes of locked keys", DW_MAX_PREPARED_BYTES);
  for (struct key_lock l; key_lock_next(&locks, &l);) {
    if (l.flags & LOCK_RANGE && ++ranges > DW_MAX_PREPARED_RANGES) return too_large("ranges", DW_MAX_PREPARED_RANGES);
    int rc = write_view_await_long_write(v, &l);
    if (rc) return rc;
    const dw_token *holder = lock_table_conflict(t, &l);
    if (holder && (rc = prepare_may_await(v, holder))) return rc;
    if (holder) awaited = holder;
  }
  if (t->holder_count >= DW_MAX_PREPARED || t->bytes >= MAX_TABLE_BYTES || t->range_count + ranges > MAX_TABLE_RANGES)
    return dw_fail(
        DW_OVERLOADED,
        "retry-after-ms=1000 nothing was prepared: %zu transactions with %zu locks are prepared already; see "
        "'dabbawal prepared list'",
        t->holder_count, t->key_count - t->holder_count + t->range_count);
  return write_view_await_holder(v, awaited);
}

static bool exceeds_share(struct lock_usage own, struct lock_usage added, struct lock_usage all) {
  return own.holders + added.holders + all.holders > DW_MAX_PREPARED ||
         own.bytes + added.bytes + all.bytes > MAX_TABLE_BYTES ||
         (added.ranges && own.ranges + added.ranges + all.ranges > MAX_TABLE_RANGES);
}

/* A user may hold as much of each limit as is still free. So one user gets half of it, and the next half of the rest.
 */
static int check_share(const struct lock_table *t, uint32_t user, struct slice locks) {
  const struct lock_usage all = {t->holder_count, t->range_count, t->bytes};
  struct lock_usage added = {.holders = 1, .bytes = locks.n};
  if (!user) return DW_OK;
  for (struct key_lock l; key_lock_next(&locks, &l);) added.ranges += (l.flags & LOCK_RANGE) != 0;
  if (!exceeds_share(all, added, all)) return DW_OK; /* the usual case needs no count of the user's transactions */
  const struct lock_usage own = lock_table_usage_of(t, user);
  if (!exceeds_share(own, added, all)) return DW_OK;
  return dw_fail(DW_OVERLOADED,
                 "retry-after-ms=1000 nothing was prepared: this user's %zu prepared transactions have used up its "
                 "share of the cluster's limits; see 'dabbawal prepared list'",
                 own.holders);
}

int prepare_take(struct write_view *v, struct slice own, const dw_batch *out) {
  struct prepared_state *p = state_of(v);
  const struct slice extension = {out->body.data, out->ext_bytes};
  const struct slice decided = {out->ops ? out->body.data + out->ext_bytes : NULL, out->body.len - out->ext_bytes};
  if (own.n + decided.n > DW_MAX_PREPARED_BYTES) return too_large("bytes of writes", DW_MAX_PREPARED_BYTES);
  p->stored.len = p->writes.len = 0;
  int rc = note_writes(v, own);
  if (rc == DW_OK) rc = note_writes(v, decided);
  if (rc == DW_OK) rc = key_locks_merge(buf_slice(&p->used), &p->stored);
  p->record.locks = buf_slice(&p->stored);
  if (rc == DW_OK) rc = check_locks(v, p->record.locks);
  return rc ? rc : prepared_writes_encode(extension, own, decided, &p->writes);
}

/* A feature that the writes need is enabled now, so that no older node can join and hold up the commit. */
int prepare_store(struct write_view *v, uint32_t user, struct write_policy policy, dw_batch *out) {
  struct prepared_state *p = state_of(v);
  const dw_token *id = &p->id;
  const struct prepared_key key = prepared_key(KIND_WRITES, id);
  const uint32_t features = out->features;
  dw_batch_clear(out);
  out->tag = write_view_tag(v);
  p->record.writer = user;
  p->record.policy = policy;
  int rc = check_share(&p->locks->table, user, p->record.locks);
  if (rc == DW_OK) rc = prepared_protect(v, p->record.flags);
  p->record.copies = write_view_chosen_copies(v);
  if (rc == DW_OK) rc = write_view_require_feature(v, out, BLOCK_FEATURE_TWO_PHASE_COMMIT);
  if (rc == DW_OK && features) rc = write_view_require_feature(v, out, features);
  if (rc == DW_OK) rc = batch_put_in(out, NS_PREPARED, &key, sizeof key, p->writes.data, p->writes.len);
  if (rc == DW_OK) rc = prepared_gap_time_update(v, out);
  return rc ? rc : prepared_record_put(out, id, &p->record);
}
