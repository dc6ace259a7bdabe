/* The public functions for the cluster's name, the rules and the status (dabbawal_merge.h). */
#include <stdio.h>
#include <stdlib.h>

#include "engine/core/cancel_guard.h"
#include "engine/format/features.h"
#include "engine/merge/recovery/recovery.h"
#include "engine/role/history.h"

#define MAX_SCANS 4u

static int write_settings(dw_engine *e, write_decide_fn decide, void *arg) {
  const unsigned call = engine_call_begin(e);
  int rc = engine_format_ahead(e, true);
  if (rc == DW_OK) rc = conditional_write(e, NULL, NULL, &(struct conditional_write){decide, arg}, NULL);
  engine_call_end(e, call);
  return rc;
}

static int replace_row(struct merge *m, struct write_view *v, dw_batch *out, struct merge_row *old,
                       const struct merge_row *row) {
  const int rc = old ? DW_OK : merge_rows_add(&m->state.settings, row);
  if (old) *old = *row;
  return rc ? rc : merge_save_settings(m, v, out);
}

static int invalid_name(void) {
  return dw_fail(DW_INVALID, "invalid cluster name: use 1 to 63 letters, digits, '-', '_' or '.'");
}

int merge_decide_name(void *name, struct write_view *v, dw_batch *out) {
  struct merge_row row = {.kind = ROW_NAME};
  struct merge *m;
  if (!merge_name_valid(name)) return invalid_name();
  const int rc = merge_begin(v, &m);
  if (rc || strcmp(name, m->state.name) == 0) return rc;
  if (m->state.any_linked)
    return dw_fail(DW_INVALID,
                   "cannot rename the cluster %s: it is linked, and the other clusters know it by this name",
                   m->state.name);
  snprintf(row.name, sizeof row.name, "%s", (const char *)name);
  return replace_row(m, v, out, merge_rows_match(&m->state.settings, ROW_NAME, (struct slice){0}), &row);
}

int dw_merge_set_name(dw_engine *e, const char *name) {
  CANCEL_GUARD;
  char copy[DW_CLUSTER_NAME_BYTES + 1];
  if (!e || !name) return dw_fail_null("dw_merge_set_name", e ? "the name" : "the engine");
  snprintf(copy, sizeof copy, "%s", name);
  return write_settings(e, merge_decide_name, copy);
}

int dw_merge_forget(dw_engine *e, const char *name, unsigned flags) {
  CANCEL_GUARD;
  if (!e || !name) return dw_fail_null("dw_merge_forget", e ? "the name" : "the engine");
  if (flags & ~(unsigned)DW_MERGE_FORCE) return dw_fail(DW_INVALID, "dw_merge_forget: unknown flags");
  return merge_name_valid(name) ? write_settings(e, merge_decide_forget, &(struct merge_forget){name, flags})
                                : invalid_name();
}

int dw_merge_stop_waiting(dw_engine *e, const char *name) {
  CANCEL_GUARD;
  char copy[DW_LINK_NAME_BYTES + 1];
  if (!e || !name) return dw_fail_null("dw_merge_stop_waiting", e ? "the name" : "the engine");
  snprintf(copy, sizeof copy, "%s", name);
  return write_settings(e, merge_decide_stop_waiting, copy);
}

int dw_merge_confirm_starts(dw_engine *e, int on) {
  CANCEL_GUARD;
  if (!e) return dw_fail_null("dw_merge_confirm_starts", "the engine");
  struct merge_rows pullers = {0};
  int rc = on ? merge_list_direct_pullers(e, &pullers) : DW_OK;
  if (rc == DW_OK)
    rc = write_settings(e, merge_decide_confirm_starts, &(struct merge_start_setting){on != 0, &pullers});
  merge_rows_free(&pullers);
  return rc;
}

int dw_merge_replace(dw_engine *e, const char *name, uint64_t incarnation) {
  CANCEL_GUARD;
  if (!e || !name) return dw_fail_null("dw_merge_replace", e ? "the name" : "the engine");
  if (!incarnation) return dw_fail(DW_INVALID, "an incarnation is never 0");
  if (!merge_name_valid(name)) return invalid_name();
  return write_settings(e, merge_decide_replace, &(struct merge_replacement){name, incarnation});
}

int merge_check_unlinking(const char *function, const dw_engine *e, const struct merge_unlinking *x) {
  if (!e || (x->prefix.size && !x->prefix.data)) return dw_fail_null(function, e ? "the prefix" : "the engine");
  if (x->flags & ~(unsigned)DW_MERGE_FORCE) return dw_fail(DW_INVALID, "%s: unknown flags", function);
  if (x->prefix.size <= DW_MAX_PREFIX_BYTES) return DW_OK;
  return dw_fail(DW_INVALID, "a prefix is limited to %u bytes", DW_MAX_PREFIX_BYTES);
}

int dw_merge_relink(dw_engine *e, const void *prefix, size_t prefix_len, unsigned flags) {
  CANCEL_GUARD;
  struct merge_unlinking x = {{prefix, prefix_len}, flags};
  int rc = merge_check_unlinking("dw_merge_relink", e, &x);
  if (rc || (rc = write_settings(e, merge_decide_relink, &x)) != DW_STALE) return rc;
  rc = engine_begin_without_gap(e);
  return rc ? rc : write_settings(e, merge_decide_relink, &x);
}

/* ---- rules ----------------------------------------------------------------------------------------- */

static bool removes(const char *rule) {
  return strcmp(rule, "none") == 0;
}

static int remove_rule(struct merge *m, struct write_view *v, dw_batch *out, struct merge_rule_change *change,
                       struct merge_row *old) {
  const struct slice prefix = slice_of_bytes(change->prefix);
  struct merge_rows *rows = &m->state.settings;
  if (!old)
    return dw_fail(DW_NOT_FOUND, "the prefix \"%s\" has no merge rule of its own", merge_printable(prefix).text);
  int rc = merge_check_since_scan(m, v, change);
  if (rc == DW_OK) rc = home_check_reservations(m, v, prefix, merge_outer_rule(&m->state, prefix));
  if (rc == DW_OK) rc = home_change_rule(m, v, out, change, NULL);
  if (rc || change->flags & DW_MERGE_DRY_RUN) return rc;
  *old = rows->at[--rows->count];
  return merge_save_settings(m, v, out);
}

/* An older release cannot decode the rule. */
static int allow_zset(struct merge *m, struct write_view *v, dw_batch *out, const struct merge_rule_change *change) {
  const int rc = merge_check_support(&m->state, slice_of_bytes(change->prefix), false, "the rule zset");
  if (rc || change->flags & DW_MERGE_DRY_RUN) return rc ? rc : features_check(m->engine, BLOCK_FEATURE_EXTENDED_MERGE);
  return write_view_require_feature(v, out, BLOCK_FEATURE_EXTENDED_MERGE);
}

int merge_decide_rule(void *arg, struct write_view *v, dw_batch *out) {
  struct merge_rule_change *change = arg;
  struct merge_row row = merge_row_of(ROW_RULE, slice_of_bytes(change->prefix));
  struct merge *m;
  size_t rules = 0;
  int rc = removes(change->rule) ? DW_OK : merge_rule_parse(change->rule, &row);
  if (rc || (rc = merge_check_not_shard(write_view_engine(v))) || (rc = merge_begin(v, &m))) return rc;
  struct merge_row *old = merge_rows_match(&m->state.settings, ROW_RULE, row_prefix(&row));
  if (old && old->prefix_n != row.prefix_n) old = NULL;
  if (removes(change->rule)) return remove_rule(m, v, out, change, old);
  const bool is_same = old && old->rule.kind == row.rule.kind && old->rule.cluster == row.rule.cluster;
  if (is_same && !(change->flags & DW_MERGE_FORCE && home_is_worth_forcing(&m->state, old))) return DW_OK;
  EACH_ROW(r, &m->state.settings, ROW_RULE) rules++;
  if (!old && rules >= DW_MAX_MERGE_RULES)
    return dw_fail(DW_INVALID, "a cluster can have at most %u merge rules", DW_MAX_MERGE_RULES);
  rc = old && old->rule.kind == MERGE_HOME && row.rule.kind == MERGE_HOME
           ? home_move(&m->state, old, &row, change->flags)
           : merge_check_since_scan(m, v, change);
  if (rc == DW_OK && !(change->flags & DW_MERGE_FORCE)) rc = home_check_known(&m->state, &row);
  if (rc == DW_OK && !(change->flags & DW_MERGE_FORCE)) rc = home_check_reservations(m, v, row_prefix(&row), row.rule);
  if (rc == DW_OK && row.rule.kind == MERGE_ZSET) rc = allow_zset(m, v, out, change);
  if (rc == DW_OK) rc = home_change_rule(m, v, out, change, &row);
  row.number = old ? old->number + !is_same : 1;
  return rc || change->flags & DW_MERGE_DRY_RUN ? rc : replace_row(m, v, out, old, &row);
}

/* A dry run must not upgrade the data format. A cluster in the first format has no rules and no links. */
static int write_rule(dw_engine *e, struct merge_rule_change *change) {
  return change->flags & DW_MERGE_DRY_RUN && engine_format(e) == 1 ? DW_OK
                                                                   : write_settings(e, merge_decide_rule, change);
}

int dw_merge_set_rule(dw_engine *e, const void *prefix, size_t prefix_len, const char *rule, unsigned flags) {
  CANCEL_GUARD;
  struct merge_row row;
  if (!e || !rule || (prefix_len && !prefix))
    return dw_fail_null("dw_merge_set_rule", !e ? "the engine" : rule ? "the prefix" : "the rule");
  if (prefix_len > DW_MAX_PREFIX_BYTES)
    return dw_fail(DW_INVALID, "a prefix is limited to %u bytes", DW_MAX_PREFIX_BYTES);
  if (flags & ~(unsigned)(DW_MERGE_FORCE | DW_MERGE_DRY_RUN))
    return dw_fail(DW_INVALID, "dw_merge_set_rule: unknown flags");
  struct merge_rule_change change = {.prefix = {prefix, prefix_len}, .rule = rule, .flags = flags};
  int rc = removes(rule) ? DW_OK : merge_rule_parse(rule, &row);
  if (rc == DW_OK) rc = write_rule(e, &change);
  for (unsigned scans = 0; change.needs_scan && scans < MAX_SCANS; scans++)
    if ((rc = merge_scan_for_rule(e, &change)) == DW_OK) rc = write_rule(e, &change);
  return rc;
}

static int by_prefix(const void *x, const void *y) {
  const struct merge_row *a = x, *b = y;
  return key_cmp(a->prefix, a->prefix_n, b->prefix, b->prefix_n);
}

int dw_merge_rules(dw_engine *e, int (*fn)(void *arg, const dw_merge_rule *), void *arg) {
  CANCEL_GUARD;
  struct merge_state s = {0};
  if (!e || !fn) return dw_fail_null("dw_merge_rules", e ? "the callback" : "the engine");
  int rc = merge_state_read_applied(e, &s);
  if (s.settings.count) qsort(s.settings.at, s.settings.count, sizeof *s.settings.at, by_prefix);
  EACH_ROW(r, &s.settings, ROW_RULE) {
    const struct merge_text rule = merge_rule_text(r);
    if (rc == DW_OK) rc = dw_fail_callback(fn(arg, &(dw_merge_rule){{r->prefix, r->prefix_n}, rule.text, r->number}));
  }
  merge_state_free(&s);
  return rc;
}

int dw_merge_get_status(dw_engine *e, dw_merge_status *out) {
  CANCEL_GUARD;
  struct keyspace k = {0};
  struct merge_state s = {0};
  struct conflict_totals t = {0};
  if (!e || !out) return dw_fail_null("dw_merge_get_status", e ? "the status" : "the engine");
  int rc = dw_snapshot_create(e, NULL, &k.snapshot);
  if (rc == DW_OK) rc = merge_state_read(e, &k, &s);
  if (rc == DW_OK) rc = merge_conflict_totals(&k, &t);
  *out = (dw_merge_status){.conflicts = t.last - t.dropped, .conflict_bytes = t.bytes, .conflicts_total = t.last};
  out->recovering = (s.any_linked && recovery_is_unfinished(&s)) || s.recovery.lacks_link || starts_awaits_any(&s);
  out->incarnation = s.recovery.incarnation;
  out->replaced = s.recovery.is_replaced;
  out->restored_rights = merge_has_restored_rights(&s) || lost_links_bring_keys(&s);
  out->confirms_starts = s.confirms_starts;
  out->older_clusters = merge_count_older(&s);
  out->puller_clock_offset_ms = merge_puller_offset_ms(e, &s);
  memcpy(out->name, s.name, sizeof out->name);
  EACH_ROW(r, &s.settings, ROW_UNLINKED) out->unlinked_prefixes++;
  EACH_ROW(r, &s.settings, ROW_RULE) out->rules++;
  EACH_ROW(r, &s.settings, ROW_LINKED) out->linked_prefixes++, out->pending_prefixes += !r->number;
  EACH_ROW(r, &s.progress, ROW_NAME) out->clusters += !merge_is_forgotten(&s, r->holder);
  merge_state_free(&s);
  dw_snapshot_destroy(k.snapshot);
  return rc;
}
