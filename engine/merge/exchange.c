/* See exchange.h. */
#include <stdio.h>
#include <stdlib.h>

#include "engine/collections/records.h"
#include "engine/core/access.h"
#include "engine/merge/recovery/recovery.h"
#include "engine/merge/rules/stock.h"
#include "engine/merge/tasks.h"

#define ORIGIN_BYTES sizeof(struct merge_origin_bytes)

/* ---- summaries ------------------------------------------------------------------------------------- */

static struct merge_row name_row(const struct merge_state *s) {
  struct merge_row r = {.kind = ROW_NAME, .holder = s->cluster, .number = 1};
  memcpy(r.name, s->name, sizeof r.name);
  return r;
}

static int encode_within(const struct merge_row *r, struct slice prefix, struct buf *out) {
  if (slice_begins(row_prefix(r), prefix)) return merge_row_encode(r, out);
  if (!slice_begins(prefix, row_prefix(r))) return DW_OK;
  struct merge_row narrowed = *r;
  if (r->kind == ROW_RULE) narrowed.holder = 0, narrowed.origin.id = RULE_IS_NARROWED;
  narrowed.prefix_n = (uint8_t)prefix.n;
  memcpy(narrowed.prefix, prefix.data, prefix.n);
  return merge_row_encode(&narrowed, out);
}

/* A home that moves travels with the progress, so the new home has all of the old one's writes when it learns of it. */
static int summarize_prefix(const struct merge_state *s, struct slice prefix, struct merge_summary *out) {
  const struct merge_row *outer = merge_rows_match(&s->settings, ROW_RULE, prefix);
  struct merge_row member =
      merge_row_of(ROW_SEEN, prefix); /* tombstones must wait for a cluster that has nothing yet */
  member.holder = member.origin.cluster = s->cluster;
  int rc = merge_row_encode(&member, &out->progress);
  EACH_ROW(r, &s->settings, ROW_RULE) {
    const bool inside = slice_begins(row_prefix(r), prefix);
    if (rc || !(inside || r == outer)) continue;
    struct merge_row rule = *r;
    const bool is_withheld = inside && r->holder && !r->origin.cluster && home_withholds_move(s, r);
    if (is_withheld) rule.origin.cluster = s->cluster;
    rc = encode_within(&rule, prefix, &out->rules);
    if (rc == DW_OK && inside && r->holder && !is_withheld) rc = merge_row_encode(r, &out->progress);
  }
  static const uint8_t sent[] = {ROW_SEEN, ROW_FORGOTTEN, ROW_INCARNATION, ROW_RECEIVED};
  for (size_t i = 0; i < sizeof sent; i++) {
    EACH_ROW(r, &s->progress, sent[i])
    if (rc == DW_OK) rc = encode_within(r, prefix, &out->progress);
  }
  EACH_ROW(r, &s->progress, ROW_SKIPPED)
  if (rc == DW_OK) rc = encode_within(r, prefix, &out->skipped);
  EACH_ROW(r, &s->progress, ROW_PULLER) {
    if (rc == DW_OK) rc = encode_within(r, prefix, &out->progress);
    if (rc == DW_OK && !merge_is_upgraded(s, r->holder)) rc = encode_within(r, prefix, &out->support);
  }
  EACH_ROW(r, &s->progress, ROW_PULLED) {
    const uint64_t row[] = {r->holder, hash64(r->prefix, r->prefix_n)};
    if (r->origin.cluster == s->cluster && prefixes_overlap(prefix, row_prefix(r)))
      out->relations += hash64(row, sizeof row);
    if (rc == DW_OK && !merge_links_back(&s->progress, r->holder, row_prefix(r)))
      rc = encode_within(r, prefix, &out->progress);
  }
  return rc;
}

static int not_ready(dw_engine *e, const struct merge_state *s, struct slice prefix) {
  char why[sizeof merge_of(e)->blocked];
  pthread_mutex_lock(&merge_of(e)->blocked_mu);
  memcpy(why, merge_of(e)->blocked, sizeof why);
  pthread_mutex_unlock(&merge_of(e)->blocked_mu);
  return dw_fail(DW_NOT_FOUND, "the cluster %s is still preparing the existing keys of the prefix \"%s\"%s%s", s->name,
                 merge_printable(prefix).text, *why ? ", and cannot continue: " : "", why);
}

static uint64_t hash_rules(const struct merge_state *s, struct merge_prefixes p) {
  uint64_t sum = 0;
  EACH_ROW(r, &s->settings, ROW_RULE) {
    const uint64_t row[] = {hash64(r->prefix, r->prefix_n), merge_rule_family(r->rule.kind),
                            r->rule.kind == MERGE_HOME ? r->rule.cluster : 0};
    for (size_t i = 0; i < p.count; i++)
      if (prefixes_overlap(slice_of_bytes(p.at[i]), row_prefix(r))) sum += hash64(row, sizeof row);
  }
  return sum;
}

int merge_check_rules_hash(struct write_view *v, struct merge_prefixes p, uint64_t rules_hash) {
  struct merge *m;
  const int rc = merge_begin(v, &m);
  if (rc || hash_rules(&m->state, p) == rules_hash) return rc;
  return dw_fail(DW_STALE, "this cluster's merge rules have changed");
}

static bool concerns_all_links(const struct merge_row *r) {
  return r->kind == ROW_NAME || r->kind == ROW_DROPPED || r->kind == ROW_DROPPED_TIME || r->kind == ROW_UPGRADED ||
         r->kind == ROW_LEFT;
}

static int summarize(dw_engine *e, const struct merge_state *s, struct merge_prefixes p, struct merge_summary *out) {
  const struct merge_origin origin = merge_origin_of(e, s->cluster, 0);
  const struct merge_row own = name_row(s);
  uint8_t bytes[ORIGIN_BYTES];
  put_u64(bytes, origin.cluster);
  put_u64(bytes + 8, origin.id);
  memcpy(out->name, s->name, sizeof out->name);
  out->rules_hash = hash_rules(s, p);
  out->origin.len = out->rules.len = out->progress.len = out->skipped.len = out->support.len = 0;
  out->relations = merge_replacements_hash(s);
  out->awaits_others = false;
  for (size_t i = 0; i < p.count; i++) out->awaits_others |= recovery_awaits_others(e, s, slice_of_bytes(p.at[i]));
  out->incarnation = s->recovery.incarnation;
  out->has_rights = merge_has_rights(s, s->cluster);
  out->has_keys_of_lost_link = lost_links_bring_keys(s);
  out->has_restored_rights = merge_has_restored_rights(s);
  int rc = buf_append(&out->origin, bytes, sizeof bytes);
  if (rc == DW_OK) rc = merge_row_encode(&own, &out->progress);
  for (size_t i = 0; rc == DW_OK && i < s->progress.count; i++)
    if (concerns_all_links(&s->progress.at[i])) rc = merge_row_encode(&s->progress.at[i], &out->progress);
  const struct merge_row moves = {.kind = ROW_MOST_MOVES, .number = home_most_moves(s)};
  if (rc == DW_OK && moves.number) rc = merge_row_encode(&moves, &out->progress);
  if (rc == DW_OK) rc = buf_append(&out->support, &(uint8_t){merge_is_upgraded(s, s->cluster)}, 1);
  EACH_ROW(r, &s->progress, ROW_ERASED_STOCK)
  if (rc == DW_OK && s->recovery.is_needed) rc = merge_row_encode(r, &out->progress);
  EACH_ROW(r, &s->progress, ROW_FORGOTTEN)
  if (rc == DW_OK && r->holder == s->cluster) rc = merge_row_encode(r, &out->rules);
  for (size_t i = 0; rc == DW_OK && i < p.count; i++) rc = summarize_prefix(s, slice_of_bytes(p.at[i]), out);
  for (size_t i = 0; rc == DW_OK && i < p.count; i++)
    if (!merge_rows_ready(&s->settings, slice_of_bytes(p.at[i]))) rc = not_ready(e, s, slice_of_bytes(p.at[i]));
  return rc;
}

int merge_summary_read(dw_engine *e, dw_snapshot *snapshot, struct merge_prefixes p, struct merge_summary *out) {
  struct merge_state s = {0};
  int rc =
      snapshot ? merge_state_read(e, &(struct keyspace){.snapshot = snapshot}, &s) : merge_state_read_applied(e, &s);
  if (rc == DW_OK) rc = summarize(e, &s, p, out);
  merge_state_free(&s);
  return rc;
}

void merge_summary_free(struct merge_summary *s) {
  buf_free(&s->origin);
  buf_free(&s->rules);
  buf_free(&s->progress);
  buf_free(&s->skipped);
  buf_free(&s->support);
}

/* ---- what a cluster has ---------------------------------------------------------------------------- */

struct holdings {
  const struct merge_rows *rows;
  struct merge_origin current; /* the cluster has all of this origin's writes */
  struct slice key;
};

static dw_lsn held(void *arg, struct merge_origin origin) {
  const struct holdings *h = arg;
  return merge_origin_compare(origin, h->current) ? merge_rows_seen(h->rows, h->current.cluster, h->key, origin)
                                                  : UINT64_MAX;
}

static bool source_had(const struct merge_row *r, uint64_t source) {
  return r->holder == source || (r->holder == EVERY_CLUSTER && r->origin.cluster == source);
}

bool merge_progress_shows_loss(dw_bytes of_source, uint64_t incarnation, dw_bytes of_puller) {
  struct merge_rows present = {0}, told = {0};
  bool found = false;
  const bool is_valid = merge_rows_decode(&present, slice_of_bytes(of_source)) == DW_OK &&
                        merge_rows_decode(&told, slice_of_bytes(of_puller)) == DW_OK;
  const uint64_t source = merge_rows_sender(&present);
  for (size_t i = 0; is_valid && i < told.count && !found; i++) {
    const struct merge_row *r = &told.at[i];
    if ((r->kind != ROW_SEEN && r->kind != ROW_RECEIVED) || !source_had(r, source)) continue;
    if (r->rule.cluster && r->rule.cluster == incarnation) continue;
    const dw_lsn seen = r->kind == ROW_RECEIVED ? merge_rows_seen_anywhere(&present, source, r->origin)
                                                : merge_rows_seen(&present, source, row_prefix(r), r->origin);
    /* The source's position in another cluster's log can be beyond that cluster's last write. */
    const dw_lsn written = r->kind == ROW_RECEIVED
                               ? r->number
                               : least(r->number, merge_rows_seen(&told, r->origin.cluster, row_prefix(r), r->origin));
    found = written > seen && (seen || !merge_has_ever_left(&present, source, row_prefix(r)));
  }
  merge_rows_free(&present);
  merge_rows_free(&told);
  return found;
}

bool merge_progress_lists_puller(dw_bytes progress, uint64_t cluster) {
  struct merge_rows rows = {0};
  bool found = false;
  (void)merge_rows_decode(&rows, slice_of_bytes(progress)); /* merging reports any damage */
  const uint64_t sender = merge_rows_sender(&rows);
  EACH_ROW(r, &rows, ROW_PULLED) found |= r->holder == cluster && r->origin.cluster == sender;
  merge_rows_free(&rows);
  return found;
}

int merge_filter_create(dw_bytes origin, dw_bytes progress, struct merge_filter **out) {
  struct merge_filter *f = calloc(1, sizeof *f);
  *out = NULL;
  if (!f) return dw_fail_nomem(sizeof *f);
  const int rc = merge_rows_decode(&f->rows, slice_of_bytes(progress));
  f->origin.cluster = merge_rows_sender(&f->rows);
  if (origin.size == ORIGIN_BYTES)
    f->origin = (struct merge_origin){get_u64(origin.data), get_u64((const uint8_t *)origin.data + 8)};
  if (rc)
    merge_filter_destroy(f);
  else
    *out = f;
  return rc;
}

void merge_filter_destroy(struct merge_filter *f) {
  if (!f) return;
  merge_rows_free(&f->rows);
  merge_record_free(&f->record);
  free(f);
}

bool merge_filter_knows(const struct merge_filter *f, const char *cluster) {
  return merge_knew(&f->rows, merge_cluster_id(cluster, strlen(cluster)), UINT64_MAX);
}

bool merge_filter_needs(struct merge_filter *f, struct slice key, dw_bytes record) {
  return merge_record_decode(&f->record, record.data, record.size) != DW_OK ||
         !merge_record_covered(&f->record, held, &(struct holdings){&f->rows, f->origin, key});
}

static bool is_held_or_accepted(struct holdings *h, struct merge_origin origin, dw_lsn lsn, merge_write_fn accept,
                                void *arg) {
  struct merge_origin_bytes bytes;
  put_u64(bytes.cluster, origin.cluster);
  put_u64(bytes.id, origin.id);
  return lsn <= held(h, origin) || accept(arg, bytes, lsn);
}

bool merge_filter_all_lacking(struct merge_filter *f, struct slice key, dw_bytes record, merge_write_fn accept,
                              void *arg) {
  const struct merge_record *r = &f->record;
  struct holdings h = {&f->rows, f->origin, key};
  bool all = merge_record_decode(&f->record, record.data, record.size) == DW_OK;
  for (uint32_t i = 0; all && i < r->entries_n; i++)
    all = is_held_or_accepted(&h, r->entries[i].origin, r->entries[i].lsn, accept, arg);
  for (uint32_t i = 0; all && i < r->sums_n; i++)
    all = is_held_or_accepted(&h, r->sums[i].origin, r->sums[i].lsn, accept, arg);
  return all;
}

int merge_filter_needs_snapshot(const struct merge_filter *f, dw_bytes skipped, bool *needed) {
  struct merge_rows rows = {0};
  const int rc = merge_rows_decode(&rows, slice_of_bytes(skipped));
  *needed = false;
  EACH_ROW(r, &rows, ROW_SKIPPED)
  *needed |= r->number > held(&(struct holdings){&f->rows, f->origin, row_prefix(r)}, r->origin);
  merge_rows_free(&rows);
  return rc;
}

int merge_skipped_after(dw_engine *e, dw_bytes skipped, dw_lsn lsn, bool *found) {
  struct merge_rows rows = {0};
  const int rc = merge_rows_decode(&rows, slice_of_bytes(skipped));
  *found = false;
  EACH_ROW(r, &rows, ROW_SKIPPED) *found |= r->number > lsn && r->number <= engine_epoch_end(e, r->origin.id);
  merge_rows_free(&rows);
  return rc;
}

bool merge_is_lost_write(dw_engine *e, const struct merge_state *s, struct merge_origin origin, dw_lsn lsn) {
  return origin.cluster == s->cluster && lsn > engine_epoch_end(e, origin.id);
}

/* The progress alone is not enough, because a puller's row can reach beyond the last write of an origin. The epochs are
 * not enough either, because a link in the other direction brings lost writes back. */
int merge_filter_has_lost_writes(dw_engine *e, const struct merge_filter *f, bool *found) {
  struct merge_state s = {0};
  const int rc = merge_state_read_applied(e, &s);
  *found = false;
  EACH_ROW(r, &f->rows, ROW_SEEN) {
    if (r->holder != f->origin.cluster && r->holder != EVERY_CLUSTER) continue;
    *found = *found || (merge_is_lost_write(e, &s, r->origin, r->number) && merge_lacks(&s, r));
  }
  merge_state_free(&s);
  return rc;
}

/* ---- merging --------------------------------------------------------------------------------------- */

int merge_link_prefixes(struct write_view *v, dw_batch *out, struct merge_prefixes p, dw_lsn first_lost_lsn) {
  struct merge *m;
  int rc = merge_begin(v, &m);
  struct merge_rows *settings = &m->state.settings;
  const size_t before = settings->count;
  for (size_t i = 0; rc == DW_OK && i < p.count; i++) {
    if (merge_rows_match(settings, ROW_LINKED, slice_of_bytes(p.at[i]))) continue;
    struct merge_row linked = merge_row_of(ROW_LINKED, slice_of_bytes(p.at[i]));
    if ((rc = merge_check_not_unlinked(&m->state, row_prefix(&linked)))) return rc;
    linked.holder = first_lost_lsn ? write_view_lsn(v) : 0;
    linked.origin.id = first_lost_lsn;
    m->trigger->loaded = false;
    rc = lost_links_note_link(m, out, row_prefix(&linked));
    if (rc == DW_OK) rc = merge_rows_add(settings, &linked);
  }
  if (rc || settings->count == before) return rc;
  const struct merge_row name = name_row(&m->state); /* a restore may change the id from which the default comes */
  if (!merge_rows_match(settings, ROW_NAME, (struct slice){0})) rc = merge_rows_add(settings, &name);
  return rc ? rc : merge_save_settings(m, v, out);
}

static int load_incoming(struct write_view *v, dw_bytes record_key, struct merge **m, struct merge_key *k) {
  const int rc = merge_begin(v, m);
  if (rc) return rc;
  if (!merge_key_parse(slice_of_bytes(record_key), k))
    return dw_fail(DW_CORRUPT, "the key of a merge record is damaged");
  if (!merge_rows_ready(&(*m)->state.settings, k->key))
    return dw_fail(DW_STALE, "cannot merge the key %s yet: its prefix is not ready",
                   merge_key_label(write_view_engine(v), k->key).text);
  return merge_key_load(*m, v, k);
}

static bool is_ttl_record(const struct merge_key *k, struct merge_rule rule) {
  return !k->has_field && merge_rule_has_elements(rule.kind);
}

/* A worker logs the changes of one collection together. */
static int show_element(struct merge *m, struct write_view *v, dw_batch *out, const struct merge_key *k,
                        struct merge_rule rule, const struct merge_visible *shown) {
  const struct keyspace space = merge_keyspace(v, out);
  int rc = k->has_field ? merge_change_field(&m->unsaved, &space, k, rule, shown)
                        : merge_change_deadline(&m->unsaved, &space, k, rule, m->joined.deadline_ms);
  if (rc) m->unsaved.did = 0;
  const int saved = rc || !m->pending_lsn ? merge_save_fields(&m->unsaved) : DW_OK;
  return rc ? rc : saved;
}

/* Replaces the loaded record with `joined`. */
static int store_joined(struct merge *m, struct write_view *v, dw_batch *out, const struct merge_key *k,
                        struct merge_rule rule) {
  const struct merge_entry *loser;
  struct merge_visible before, after;
  merge_visible(&m->record, &rule, &before);
  merge_visible(&m->joined, &rule, &after);
  if (rule.kind == MERGE_BOUNDED) shares_note_arrival(m, v);
  int rc = recovery_note_returned_write(m, v, out, k);
  if (rc == DW_OK) rc = merge_key_apply_rule(m, v, out, k);
  if (rc == DW_OK && (is_ttl_record(k, rule) ? m->joined.extended : !merge_visible_equal(&before, &after)))
    rc = merge_rule_has_elements(rule.kind)      ? show_element(m, v, out, k, rule, &after)
         : after.type && rule.kind == MERGE_HOME ? merge_home_show(m, v, out, k, rule)
                                                 : merge_key_show(v, out, k, rule, &after);
  const int64_t lost = merge_new_lost_steps(&m->record, &m->incoming, &m->joined, &rule);
  if (rc == DW_OK && lost) rc = merge_log_lost_steps(m, v, out, rule, (uint64_t)lost);
  for (uint32_t at = 0; rc == DW_OK && (loser = merge_next_new_loser(&m->record, &m->joined, &rule, &at));)
    rc = merge_log_conflict(m, v, out, loser, merge_winner(&m->joined, &rule));
  return rc ? rc : merge_key_store(m, out, &m->joined);
}

static bool is_erased_stock(const struct merge *m, const struct holdings *h) {
  return recovery_has_erased_stock(h->rows, h->key) && merge_rule_of(&m->state, h->key).kind == MERGE_BOUNDED;
}

static bool remove_dropped(struct merge *m, struct holdings *own) {
  if (m->incoming.sums_n && is_erased_stock(m, own) && !merge_record_covered(&m->incoming, held, own)) {
    stock_remove_erased(&m->incoming, &m->record, held, own);
    return false;
  }
  return !stock_builds_on_dropped(&m->incoming, &m->record, held, own) &&
         merge_record_remove_dropped(&m->incoming, &m->record, held, own);
}

static bool cancel_dropped(struct merge *m, const struct merge_key *k, const struct merge_filter *source) {
  struct holdings seen = {&source->rows, {source->origin.cluster, 0}, k->key};
  return !is_erased_stock(m, &seen) && !stock_builds_on_dropped(&m->joined, &m->incoming, held, &seen) &&
         merge_record_cancel_dropped(&m->joined, &m->incoming, held, &seen);
}

/* A cluster that pulls from this one may have a version that the source has dropped and that never arrived here. */
static int name_dropped(struct merge *m, const struct merge_key *k, const struct merge_filter *source) {
  int rc = DW_OK;
  EACH_ROW(r, &source->rows, ROW_DROPPED) {
    const struct merge_entry *e = merge_record_find(&m->joined, r->origin);
    const dw_lsn seen = merge_rows_seen(&source->rows, source->origin.cluster, k->key, r->origin);
    if (rc == DW_OK && (!e || e->kind == MERGE_NO_VERSION))
      rc = merge_record_cover(&m->joined, r->origin, least(r->number, seen));
  }
  return rc;
}

/* What either side has dropped no longer exists as a record, so this cluster passes it on as a write of its own. */
static int pass_on(struct merge *m, struct write_view *v) {
  const struct merge_writer writer = merge_writer_of(m, v);
  return merge_touch(&m->joined, &writer);
}

struct retirements {
  const struct holdings *own;
  const struct merge_filter *source; /* or NULL */
};

/* A snapshot can bring a fold before the progress that says its origins are retired. */
static bool is_retired(void *arg, struct merge_origin origin) {
  const struct retirements *r = arg;
  return merge_rows_seen(r->own->rows, EVERY_CLUSTER, r->own->key, origin) ||
         (r->source && merge_rows_seen(&r->source->rows, EVERY_CLUSTER, r->own->key, origin));
}

/* Later writes to the key must still overwrite what the other clusters have. */
static int discard_joined(struct merge *m, dw_batch *out) {
  bool changed = false;
  const int rc = merge_note_dropped(m, &m->joined, &changed);
  return rc || !changed ? rc : merge_save_progress(m, out);
}

/* Returns true if the loaded record holds a collection's TTL, which the source has had and dropped. */
static bool has_dropped_ttl(struct merge *m, const struct merge_key *k, const struct merge_filter *source) {
  struct holdings seen = {&source->rows, {source->origin.cluster, 0}, k->key};
  return is_ttl_record(k, merge_rule_of(&m->state, k->key)) && m->record.deadline_ms &&
         !merge_record_has_expired(&m->record) && merge_record_covered(&m->record, held, &seen);
}

/* Returns true if a snapshot gives a TTL to a collection that this cluster has created without knowing it. Another
 * cluster may have dropped that TTL with the emptied collection, and no link would send it there again. */
static bool adopts_ttl(struct merge *m, struct write_view *v, const struct merge_key *k, struct merge_rule rule) {
  struct value_head head;
  struct buf value = {0};
  if (!is_ttl_record(k, rule) || m->stored.len || !m->joined.deadline_ms || merge_record_has_expired(&m->joined))
    return false;
  const int rc = keyspace_get(&(struct keyspace){.log = v}, database_ns(k->database), k->key, &head, &value);
  buf_free(&value);
  return rc != DW_NOT_FOUND; /* after an error, sending the record again does no harm */
}

int merge_incoming(struct write_view *v, dw_batch *out, dw_bytes record_key, dw_bytes record,
                   const struct merge_filter *source, merge_check_fn check, void *arg) {
  struct merge *m;
  struct merge_key k;
  bool changed = false;
  int rc = load_incoming(v, record_key, &m, &k);
  if (rc == DW_OK) rc = merge_record_decode(&m->incoming, record.data, record.size);
  if (rc == DW_OK && merge_record_omits_value(&m->incoming)) rc = dw_fail(DW_CORRUPT, "a merge record lacks its value");
  if (rc == DW_OK && m->content) rc = merge_add_receipts(&m->content->receipts, &m->incoming);
  if (rc) return rc;
  const struct merge_rule rule = merge_rule_of(&m->state, k.key);
  /* Elements that were added here meanwhile keep that TTL, so the source must get it again. */
  if (!record.size && source && has_dropped_ttl(m, &k, source)) return merge_key_repeat(m, v, out);
  if (!record.size && merge_can_drop(&m->record, &rule)) return DW_OK; /* the key is deleted on both sides */
  hybrid_clock_observe(&m->clock, merge_record_time(&m->incoming));
  struct holdings own = {&m->state.progress, m->origin, k.key};
  /* The conflict log must not get a value that an erasure may cover. */
  struct ttl_witness theirs = {.shown.exists = false}, ours = theirs;
  if (!check && merge_has_unseen_ttl_change(&m->incoming, held, &own))
    ttl_witness_begin(&theirs, &m->incoming, rule, write_view_now_ms(v));
  bool cancelled = remove_dropped(m, &own);
  ttl_witness_end(&theirs, &m->incoming, rule);
  rc = merge_join(&m->joined, &m->record, &m->incoming, &changed);
  /* Such a record is from before a change of the rule, so both clusters have deleted its value. */
  if (!merge_rule_fits(rule, &k)) merge_cancel_all(&m->joined);
  if (rc == DW_OK) rc = ttl_undo_early_expiry(m, v, check ? NULL : out, &k, &cancelled);
  if (rc == DW_OK && changed && !check) rc = ttl_log_lost_change(m, v, out, &k);
  if (rc == DW_OK && source) {
    if (!check) ttl_witness_begin(&ours, &m->joined, rule, write_view_now_ms(v));
    cancelled |= cancel_dropped(m, &k, source);
    ttl_witness_end(&ours, &m->joined, rule);
    rc = ttl_witness_require_unconfirmed(&ours, m, v, &k, source->origin.cluster);
  }
  if (rc == DW_OK && merge_rule_fits(rule, &k)) rc = ttl_witness_log(ours.shown.exists ? &ours : &theirs, m, v, out);
  if (rc == DW_OK && check && (changed || cancelled) && (rc = check(arg, m, &k, &cancelled)) == DW_NOT_FOUND)
    return discard_joined(m, out);
  if (rc == DW_OK && (cancelled || (source && adopts_ttl(m, v, &k, rule)))) rc = pass_on(m, v);
  if (rc == DW_OK && cancelled && source) rc = name_dropped(m, &k, source);
  if (rc || !(changed || cancelled)) return rc;
  const struct merge_entry *fold =
      merge_new_lost_fold(&m->record, &m->incoming, &m->joined, &rule, is_retired, &(struct retirements){&own, source});
  if (fold) rc = merge_log_conflict(m, v, out, fold, merge_winner(&m->joined, &rule));
  return rc ? rc : store_joined(m, v, out, &k, rule);
}

int merge_offer_content(struct write_view *v, struct merge_content *content) {
  struct merge *m;
  const int rc = merge_begin(v, &m);
  if (rc == DW_OK) m->content = content;
  return rc;
}

int merge_incoming_end(struct write_view *v, dw_batch *out) {
  struct merge *m;
  const int rc = merge_begin(v, &m);
  return rc ? rc : m->pending_lsn ? merge_save_fields(&m->unsaved) : merge_save_mark(m, v, out);
}
