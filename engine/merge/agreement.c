/* Compares the rules of two clusters (exchange.h). Pure. */
#include <inttypes.h>
#include <stdlib.h>

#include "engine/merge/state.h"

struct merge_disagreement {
  struct merge_rows rules, other_rules;
};

/* A cluster that still waits to become the home can pass the home on only to clusters that have its earlier rule.
 * A rule with RULE_HAS_NOT_MOVED passes it to none. */
static bool delivers_move(const struct merge_row *moved, const struct merge_row *other) {
  if (moved->origin.id == RULE_IS_NARROWED || other->origin.id == RULE_IS_NARROWED) return false;
  return moved->holder > other->holder && moved->prefix_n == other->prefix_n &&
         (!moved->origin.cluster || moved->origin.cluster == other->rule.cluster);
}

/* Two homes agree if the link delivers the move from one to the other. */
static bool rules_agree(const struct merge_row *a, const struct merge_row *b) {
  if (!a && !b) return true;
  if (!a || !b) return (a ? a : b)->rule.kind == MERGE_LWW;
  if (a->rule.kind != b->rule.kind) return false;
  return a->rule.cluster == b->rule.cluster ||
         (a->rule.kind == MERGE_HOME && (delivers_move(a, b) || delivers_move(b, a)));
}

static int compare_one_way(const char *name, const struct merge_rows *rules, const char *other_name,
                           const struct merge_rows *others) {
  EACH_ROW(r, rules, ROW_RULE) {
    const struct merge_row *other = merge_rows_match(others, ROW_RULE, row_prefix(r));
    if (!rules_agree(r, other))
      return dw_fail(DW_CONFLICT,
                     "the merge rules for the prefix \"%s\" differ: %s has %s (version %" PRIu64 "), but %s has %s "
                     "(version %" PRIu64 "). Set the same rule in both with `dabbawal merge set`",
                     merge_printable(row_prefix(r)).text, name, merge_rule_text(r).text, r->number, other_name,
                     merge_rule_text(other).text, other ? other->number : 0);
  }
  return DW_OK;
}

static int check_not_forgotten(const char *name, const struct merge_rows *rules, const char *other_name) {
  EACH_ROW(r, rules, ROW_FORGOTTEN) {
    if (r->origin.cluster == merge_cluster_id(other_name, strlen(other_name)))
      return merge_refuse_forgotten(name, other_name);
  }
  return DW_OK;
}

int merge_rules_compare(const char *name, dw_bytes rules, const char *other_name, dw_bytes other_rules,
                        struct merge_disagreement **disagreement) {
  if (strcmp(name, other_name) == 0)
    return dw_fail(DW_CONFLICT, "both clusters are named %s, but linked clusters need different names", name);
  struct merge_disagreement *d = calloc(1, sizeof *d);
  if (!d) return dw_fail_nomem(sizeof *d);
  int rc = merge_rows_decode(&d->rules, slice_of_bytes(rules));
  if (rc == DW_OK) rc = merge_rows_decode(&d->other_rules, slice_of_bytes(other_rules));
  if (rc == DW_OK) rc = check_not_forgotten(name, &d->rules, other_name);
  if (rc == DW_OK) rc = check_not_forgotten(other_name, &d->other_rules, name);
  const bool may_link = rc == DW_OK;
  if (rc == DW_OK) rc = compare_one_way(name, &d->rules, other_name, &d->other_rules);
  if (rc == DW_OK) rc = compare_one_way(other_name, &d->other_rules, name, &d->rules);
  if (rc && may_link && disagreement)
    *disagreement = d;
  else
    merge_disagreement_destroy(d);
  return rc;
}

bool merge_disagreement_covers(const struct merge_disagreement *d, struct slice key) {
  return !rules_agree(merge_rows_match(&d->rules, ROW_RULE, key), merge_rows_match(&d->other_rules, ROW_RULE, key));
}

void merge_disagreement_destroy(struct merge_disagreement *d) {
  if (!d) return;
  merge_rows_free(&d->rules);
  merge_rows_free(&d->other_rules);
  free(d);
}
