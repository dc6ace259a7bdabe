/* Reads and writes the settings and the progress (state.h). */
#include "engine/merge/state.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "engine/clock/cluster_time.h"
#include "engine/collections/records.h"
#include "engine/commit/batch_v2.h"
#include "engine/conditional/key_guard.h"
#include "engine/conditional/key_locks.h"
#include "engine/conditional/key_waits.h"
#include "engine/conditional/long_write.h"
#include "engine/core/access.h"
#include "engine/merge/recovery/recovery.h"
#include "engine/merge/tasks.h"
#include "wal/base/minmax.h"
#include "wal/base/service/clock.h"

static const uint8_t SETTINGS_KEY = 's', PROGRESS_KEY = 'p', MARK_KEY = 'o', ABSENCE_KEY = 'a', CLOCK_KEY = 'c';
#define MARK_BYTES 16u /* the origin's id, and the LSN */

static int init(dw_engine *e) {
  struct merge *m = merge_of(e);
  pthread_mutex_init(&m->blocked_mu, NULL);
  pthread_mutex_init(&m->clock_mu, NULL);
  m->engine = e;
  m->trigger = engine_write_trigger(e);
  m->trigger->ops = &merge_trigger;
  const int rc = merge_tasks_create(m);
  return rc ? rc : merge_upkeep_create(m);
}

void merge_free_buffers(struct merge *m) {
  merge_state_free(&m->state);
  merge_record_free(&m->record);
  merge_record_free(&m->incoming);
  merge_record_free(&m->joined);
  merge_record_free(&m->scratch);
  buf_free(&m->record_key);
  buf_free(&m->stored);
  buf_free(&m->encoded);
  buf_free(&m->fields);
}

static void destroy(dw_engine *e) {
  struct merge *m = merge_of(e);
  merge_upkeep_destroy(m);
  merge_tasks_destroy(m);
  merge_free_buffers(m);
  pthread_mutex_destroy(&m->blocked_mu);
  pthread_mutex_destroy(&m->clock_mu);
}

static uint64_t sweep(dw_engine *e, uint64_t epoch) {
  const uint64_t upkeep_ns = merge_upkeep_step(e, epoch);
  return least(upkeep_ns, merge_tasks_step(e, epoch));
}

const struct engine_module merge_module = {.state_bytes = sizeof(struct merge),
                                           .init = init,
                                           .destroy = destroy,
                                           .sweep = sweep,
                                           .pins_key = merge_upkeep_is_linked,
                                           .holds_expiry = merge_upkeep_holds_expiry};

void merge_state_free(struct merge_state *s) {
  merge_rows_free(&s->settings);
  merge_rows_free(&s->progress);
}

/* ---- reading --------------------------------------------------------------------------------------- */

/* A missing key gives an empty value. */
static int get(const struct keyspace *k, uint8_t ns, const uint8_t *key, struct buf *value) {
  struct value_head head;
  value->len = 0;
  const int rc = keyspace_get(k, ns, (struct slice){key, 1}, &head, value);
  return rc == DW_NOT_FOUND ? DW_OK : rc;
}

static int get_rows(const struct keyspace *k, uint8_t ns, const uint8_t *key, struct merge_rows *rows) {
  struct buf value = {0};
  int rc = get(k, ns, key, &value);
  if (rc == DW_OK) rc = merge_rows_decode(rows, buf_slice(&value));
  buf_free(&value);
  return rc;
}

int merge_absence_read(const struct keyspace *k, struct merge_rows *rows) {
  return get_rows(k, NS_PEER_MARKS, &ABSENCE_KEY, rows);
}

static void find_name(dw_engine *e, struct merge_state *s) {
  const struct merge_row *named = merge_rows_match(&s->settings, ROW_NAME, (struct slice){0});
  char id[33];
  if (!named) {
    const struct hash128 cluster_id = engine_cluster_id(e);
    hash128_hex(&cluster_id, id);
    id[16] = '\0';
  }
  snprintf(s->name, sizeof s->name, "%s", named ? named->name : id);
  s->cluster = merge_cluster_id(s->name, strlen(s->name));
}

static int note_mark(struct merge_state *s, struct merge_origin origin, dw_lsn lsn) {
  const struct merge_row seen = {.kind = ROW_SEEN, .holder = s->cluster, .origin = origin, .number = lsn};
  bool changed;
  s->marked = origin;
  return merge_rows_raise(&s->progress, &seen, &changed);
}

struct reading {
  struct merge_state *state;
  struct merge_rows *absence; /* may be NULL */
  struct buf mark;
};

static int has_links(const struct keyspace *k, bool *any) {
  struct value_head head;
  struct buf count = {0};
  const struct slice key = {(const uint8_t *)MERGE_LINK_COUNT_KEY, strlen(MERGE_LINK_COUNT_KEY)};
  const int rc = keyspace_get(k, NS_CLUSTER, key, &head, &count);
  *any = rc == DW_OK && count.len && count.data[0];
  buf_free(&count);
  return rc == DW_NOT_FOUND ? DW_OK : rc;
}

static int read_stored(const struct keyspace *k, struct reading *r) {
  int rc = get_rows(k, NS_MERGE_RULES, &SETTINGS_KEY, &r->state->settings);
  if (rc == DW_OK) rc = get_rows(k, NS_PEER_MARKS, &PROGRESS_KEY, &r->state->progress);
  if (rc == DW_OK) rc = has_links(k, &r->state->pulls);
  if (rc == DW_OK) rc = recovery_read(k, &r->state->recovery);
  if (rc == DW_OK && r->state->settings.count) rc = token_times_read(k, &r->state->token_times);
  if (rc == DW_OK && r->absence) rc = merge_absence_read(k, r->absence);
  return rc ? rc : get(k, NS_PEER_MARKS, &MARK_KEY, &r->mark);
}

static int read_at_point(struct engine_point *point, void *reading) {
  return read_stored(&(struct keyspace){.point = point}, reading);
}

static void note_first_byte(struct merge_state *s, const struct merge_row *r) {
  memset(s->first_bytes + (r->prefix_n ? r->prefix[0] : 0), true, r->prefix_n ? 1 : sizeof s->first_bytes);
}

/* rc is the result of read_stored. */
static int finish_reading(dw_engine *e, struct reading *reading, int rc) {
  struct merge_state *s = reading->state;
  struct buf *mark = &reading->mark;
  find_name(e, s);
  s->marked = (struct merge_origin){0};
  if (rc == DW_OK && mark->len >= MARK_BYTES)
    rc = note_mark(s, (struct merge_origin){s->cluster, get_u64(mark->data)}, get_u64(mark->data + 8));
  buf_free(mark);
  recovery_judge(e, s);
  const struct merge_row *dropped = merge_rows_match(&s->progress, ROW_DROPPED_TIME, (struct slice){0});
  s->dropped_time = dropped ? dropped->number : 0;
  s->has_new_home = false;
  EACH_ROW(r, &s->progress, ROW_NEW_HOME) s->has_new_home = true;
  s->confirms_starts = merge_rows_match(&s->settings, ROW_CONFIRMS_STARTS, (struct slice){0});
  s->start_lsn = s->confirms_starts ? engine_newest_epochs(e, false).restart : 0;
  if (s->confirms_starts) s->start_origin = merge_origin_of(e, s->cluster, 0);
  merge_note_token_time(e, s->token_times.latest_ms);
  memset(s->first_bytes, 0, sizeof s->first_bytes);
  s->any_linked = false;
  EACH_ROW(r, &s->settings, ROW_LINKED) {
    note_first_byte(s, r);
    s->any_linked = true;
  }
  EACH_ROW(r, &s->settings, ROW_RULE) {
    if (s->recovery.lacks_link) note_first_byte(s, r);
  }
  return rc;
}

int merge_state_read(dw_engine *e, const struct keyspace *k, struct merge_state *s) {
  struct reading r = {.state = s};
  return finish_reading(e, &r, read_stored(k, &r));
}

int merge_state_and_absence_read(dw_engine *e, struct merge_state *s, struct merge_rows *absence) {
  struct reading r = {.state = s, .absence = absence};
  return finish_reading(e, &r, engine_at_point(e, NULL, 8, read_at_point, &r));
}

int merge_state_read_applied(dw_engine *e, struct merge_state *s) {
  return merge_state_and_absence_read(e, s, NULL);
}

struct merge_text merge_cluster_name(const struct merge_state *s, uint64_t cluster) {
  struct merge_text t;
  const char *name = cluster == s->cluster ? s->name : NULL;
  for (size_t i = 0; i < s->progress.count; i++) {
    const struct merge_row *r = &s->progress.at[i];
    if (r->holder == cluster && (r->kind == ROW_NAME || r->kind == ROW_PULLER || r->kind == ROW_PULLED)) name = r->name;
  }
  if (name)
    snprintf(t.text, sizeof t.text, "%s", name);
  else
    snprintf(t.text, sizeof t.text, "#%016" PRIx64, cluster);
  return t;
}

/* Every opening and promotion begins an epoch. Its record has a random number and the time, so a restored or copied
 * directory does not repeat an origin. */
struct merge_origin merge_origin_of(dw_engine *e, uint64_t cluster, uint64_t epoch) {
  return (struct merge_origin){cluster, engine_epoch_hash_upto(e, epoch)};
}

/* ---- the log leader's copy ------------------------------------------------------------------------- */

static int load_clock(struct merge *m, const struct keyspace *k) {
  struct buf time = {0};
  const int rc = m->state.settings.count ? get(k, NS_PEER_MARKS, &CLOCK_KEY, &time) : DW_OK;
  if (time.len >= sizeof m->clock.last) hybrid_clock_raise_floor(&m->clock, get_u64(time.data));
  buf_free(&time);
  return rc;
}

int merge_prepare(struct write_view *v) {
  struct merge *m = merge_of(write_view_engine(v));
  m->trigger->internal = m->wrote = false;
  m->record_bytes = m->expiring = 0;
  m->content = NULL;
  if (m->trigger->loaded) return DW_OK;
  const struct keyspace k = {.log = v};
  int rc = merge_state_read(m->engine, &k, &m->state);
  if (rc) return rc;
  const struct merge_origin origin = merge_origin_of(m->engine, m->state.cluster, write_view_epoch(v));
  if (merge_origin_compare(origin, m->origin)) {
    if ((rc = load_clock(m, &k))) return rc;
    const struct newest_epochs epochs = engine_newest_epochs(m->engine, false);
    m->epoch_began_ms = epochs.began_ms;
    m->epoch_start = START_WITHOUT_PROMOTION;
    if (epochs.promotion && epochs.promotion == epochs.restart)
      m->epoch_start = cluster_time_is_continued(m->engine) ? START_IN_SUCCESSION : START_BY_TAKEOVER;
    const bool may_be_replaced =
        m->epoch_start != START_IN_SUCCESSION && m->state.pulls && recovery_knows_other_cluster(&m->state);
    m->first_link_due_ns = may_be_replaced ? engine_mono_ns(m->engine) + CONTACT_NS : 0;
  }
  m->origin = origin;
  m->marked_lsn = 0;
  m->trigger->loaded = true;
  m->trigger->in_use = m->state.settings.count != 0;
  if (m->state.confirms_starts && m->state.pulls && starts_awaits_any(&m->state)) merge_tasks_request_mark(m->engine);
  return DW_OK;
}

int merge_begin(struct write_view *v, struct merge **out) {
  struct merge *m = *out = merge_of(write_view_engine(v));
  if (write_view_on_worker(v)) return merge_begin_on_worker(v, out);
  write_view_read_from_group(v);
  const int rc = m->trigger->in_use ? write_trigger_lock(v) : merge_prepare(v);
  m->trigger->internal = true;
  return rc;
}

/* The write may still fail, so the leader reads the rows again before the next one. */
static int save(struct merge *m, dw_batch *out, uint8_t ns, const uint8_t *key, const struct merge_rows *rows) {
  int rc = DW_OK;
  m->trigger->loaded = false;
  m->trigger->in_use = true;
  if (!m->pending_lsn) merge_tasks_note_state(m);
  m->encoded.len = 0;
  for (size_t i = 0; rc == DW_OK && i < rows->count; i++) rc = merge_row_encode(&rows->at[i], &m->encoded);
  return rc ? rc : batch_put_in(out, ns, key, 1, m->encoded.data, m->encoded.len);
}

/* Returns the linked prefix that the lock meets, or NULL. The settings may be newer than `first_bytes`. */
static const struct merge_row *linked_row(const struct merge_state *s, const struct key_lock *l) {
  if (!(l->flags & LOCK_RANGE)) return merge_rows_match(&s->settings, ROW_LINKED, l->key);
  EACH_ROW(r, &s->settings, ROW_LINKED)
  if (key_lock_meets_prefix(l, row_prefix(r))) return r;
  return NULL;
}

static bool is_at_home(const struct merge_state *s, const struct key_lock *l) {
  const struct merge_row *r = l->flags & LOCK_RANGE ? NULL : merge_rows_match(&s->settings, ROW_RULE, l->key);
  return r && r->rule.kind == MERGE_HOME && r->rule.cluster == s->cluster;
}

int merge_check_lock(struct write_view *v, const struct key_lock *l, bool *linked) {
  const struct merge *m = merge_of(write_view_engine(v));
  const struct merge_row *r = m->trigger->in_use ? linked_row(&m->state, l) : NULL;
  *linked = r != NULL;
  if (!r || is_at_home(&m->state, l)) return DW_OK;
  if (l->flags & LOCK_RANGE)
    return dw_fail(DW_NOT_HOME, "nothing was prepared: a range of keys that includes a linked prefix cannot be locked");
  return dw_fail(DW_NOT_HOME,
                 "nothing was prepared: the key \"%s\" is linked with the merge rule %s; it can be locked only in the "
                 "cluster that the rule home:CLUSTER names",
                 merge_printable(l->key).text,
                 merge_rule_text(merge_rows_match(&m->state.settings, ROW_RULE, l->key)).text);
}

/* Returns true if the new settings could refuse the commit of the lock's transaction, or let another cluster write. */
static bool breaks_lock(const void *state, const struct key_lock *l) {
  return linked_row(state, l) && !(l->flags & LOCK_LINKED && is_at_home(state, l));
}

int merge_check_not_shard(const dw_engine *e) {
  if (!key_guard_of(e)) return DW_OK;
  return dw_fail(DW_INVALID, "a shard cannot have links, merge rules or a cluster name. Use a cluster that is not a "
                             "shard, or see 'dabbawal shard leave'");
}

int merge_save_settings(struct merge *m, struct write_view *v, dw_batch *out) {
  m->trigger->loaded = false;
  int rc = merge_check_not_shard(m->engine);
  if (rc == DW_OK) rc = write_view_require_all_keys(v); /* more keys may be linked now */
  if (rc == DW_OK) rc = write_view_await_matching(v, breaks_lock, &m->state);
  if (rc == DW_OK) rc = write_view_require_feature(v, out, BLOCK_FEATURE_MULTI_PRIMARY);
  if (rc == DW_OK) rc = recovery_note_owner(m, out);
  if (rc == DW_OK) rc = lost_links_note_settings(m, out);
  if (rc) return rc;
  merge_upkeep_settings_changed(m, write_view_lsn(v));
  key_waits_wake_writes(m->engine); /* the home of their keys may have changed */
  return save(m, out, NS_MERGE_RULES, &SETTINGS_KEY, &m->state.settings);
}

int merge_store_number(struct merge *m, uint8_t kind, uint64_t number) {
  m->trigger->loaded = false;
  (void)merge_rows_remove(&m->state.progress, kind, 0, (struct slice){0});
  return merge_rows_add(&m->state.progress, &(struct merge_row){.kind = kind, .number = number});
}

int merge_save_progress(struct merge *m, dw_batch *out) {
  return save(m, out, NS_PEER_MARKS, &PROGRESS_KEY, &m->state.progress);
}

int merge_save_absence(struct merge *m, dw_batch *out, const struct merge_rows *rows) {
  return save(m, out, NS_PEER_MARKS, &ABSENCE_KEY, rows);
}

int merge_advance_clock(struct merge *m, struct write_view *v, dw_batch *out, uint64_t to_ms) {
  uint8_t time[sizeof m->clock.last];
  hybrid_clock_raise_floor(&m->clock, hybrid_time_of(to_ms));
  put_u64(time, m->clock.floor);
  return to_ms <= write_view_now_ms(v) ? DW_OK : batch_put_in(out, NS_PEER_MARKS, &CLOCK_KEY, 1, time, sizeof time);
}

/* The mark of the previous origin moves into the progress before it is overwritten. */
int merge_save_mark(struct merge *m, struct write_view *v, dw_batch *out) {
  uint8_t mark[MARK_BYTES];
  if (!m->wrote || m->pending_lsn) return DW_OK;
  const int rc = merge_origin_compare(m->state.marked, m->origin) ? merge_save_progress(m, out) : DW_OK;
  put_u64(mark, m->origin.id);
  put_u64(mark + 8, m->marked_lsn = write_view_lsn(v));
  return rc ? rc : batch_put_in(out, NS_PEER_MARKS, &MARK_KEY, 1, mark, sizeof mark);
}

int merge_forget_mark(struct merge *m, dw_batch *out) {
  m->trigger->loaded = false;
  return batch_delete_in(out, NS_PEER_MARKS, &MARK_KEY, 1);
}

bool merge_commit_has_own_write(const struct wal_commit *c) {
  struct wal_op op;
  for (size_t at = 0; body_next_op(c->body, c->body_bytes, &at, &op) == DW_OK;)
    if (op.key[0] == NS_PEER_MARKS && op.klen == 2 && op.key[1] == MARK_KEY) return true;
  return false;
}
