/* The operations on hashes, sets, lists and sorted sets. See execute.h. */
#include "engine/collections/execute/execute.h"
#include "engine/collections/list.h"
#include "engine/collections/records.h"
#include "engine/collections/zset.h"
#include "engine/conditional/write_trigger.h"
#include "wal/base/minmax.h"

struct span {
  uint64_t first, count;
};

static uint64_t clamp_index(int64_t index, uint64_t size) {
  return index < 0 ? size - least(0 - (uint64_t)index, size) : least((uint64_t)index, size);
}

/* Returns the part of `size` elements that `start` and `stop` select. */
static struct span span_of(const dw_operation *op, uint64_t size) {
  const uint64_t start = clamp_index(op->start, size), stop = clamp_index(op->stop, size);
  return stop > start ? (struct span){start, stop - start} : (struct span){0};
}

/* ---- hashes and sets ------------------------------------------------------------------------------- */

static int emit_entry(struct execution *x, const struct collection *c, const struct map_entry *e) {
  if (!e->found) return DW_OK;
  if (c->type != VALUE_ZSET) return execution_emit(x, (dw_element){bytes_of(e->field), .value = bytes_of(e->value)});
  return execution_emit(x, (dw_element){bytes_of(e->field), .score = zset_score_of(e->value)});
}

int run_map_get(struct execution *x, struct collection *c) {
  struct map_entry e;
  int rc = DW_OK;
  for (size_t i = 0; rc == DW_OK && i < x->op->element_count; i++)
    if ((rc = map_find(c, slice_of(x->op->elements[i].name), &e)) == DW_OK) rc = emit_entry(x, c, &e);
  return rc;
}

int run_map_range(struct execution *x, struct collection *c) {
  const struct span span = span_of(x->op, c->count);
  struct map_entry e;
  int rc = DW_OK;
  for (uint64_t i = 0; rc == DW_OK && i < span.count; i++)
    if ((rc = map_at(c, span.first + i, &e)) == DW_OK) rc = emit_entry(x, c, &e);
  return rc;
}

int run_hash_put(struct execution *x, struct collection *c) {
  int rc = DW_OK;
  x->changed = x->op->element_count;
  for (size_t i = 0; rc == DW_OK && i < x->op->element_count; i++)
    rc = map_put(c, slice_of(x->op->elements[i].name), slice_of(x->op->elements[i].value), &x->count);
  return rc;
}

int run_set_add(struct execution *x, struct collection *c) {
  int rc = DW_OK;
  for (size_t i = 0; rc == DW_OK && i < x->op->element_count; i++)
    rc = map_add_member(c, slice_of(x->op->elements[i].name), &x->count, &x->changed);
  return rc;
}

int run_map_remove(struct execution *x, struct collection *c) {
  int rc = DW_OK;
  for (size_t i = 0; rc == DW_OK && i < x->op->element_count; i++)
    rc = map_remove(c, slice_of(x->op->elements[i].name), &x->count);
  x->changed = rc || x->count;
  return rc;
}

/* ---- lists ----------------------------------------------------------------------------------------- */

int run_list_range(struct execution *x, struct collection *c) {
  const struct span span = span_of(x->op, c->count);
  struct slice value;
  int rc = DW_OK;
  for (uint64_t i = 0; rc == DW_OK && i < span.count; i++)
    if ((rc = list_get(c, span.first + i, &value)) == DW_OK)
      rc = execution_emit(x, (dw_element){.value = bytes_of(value)});
  return rc;
}

int run_list_push(struct execution *x, struct collection *c) {
  int rc = DW_OK;
  x->changed = x->op->element_count;
  for (size_t i = 0; rc == DW_OK && i < x->op->element_count; i++)
    rc = list_push(c, x->op->reverse ? LIST_LEFT : LIST_RIGHT, slice_of(x->op->elements[i].value));
  x->count = c->count;
  return rc;
}

int run_list_pop(struct execution *x, struct collection *c) {
  struct slice value;
  x->count = least(x->op->limit, c->count);
  x->changed = x->count;
  int rc = collection_expect_changes(c, x->count, 0);
  for (uint64_t i = 0; rc == DW_OK && i < x->count; i++)
    if ((rc = list_pop(c, x->op->reverse ? LIST_RIGHT : LIST_LEFT, &value)) == DW_OK)
      rc = execution_emit(x, (dw_element){.value = bytes_of(value)});
  return rc;
}

static int remove_first(struct execution *x, struct collection *c, struct slice wanted) {
  struct slice value;
  for (uint64_t i = 0; i < c->count; i++) {
    const int rc = list_get(c, i, &value);
    if (rc) return rc;
    if (!slice_equal(value, wanted)) continue;
    x->changed = true;
    x->count++;
    return list_remove(c, &i, 1);
  }
  return DW_OK;
}

int run_list_remove(struct execution *x, struct collection *c) {
  int rc = DW_OK;
  for (size_t i = 0; rc == DW_OK && i < x->op->element_count; i++)
    rc = remove_first(x, c, slice_of(x->op->elements[i].value));
  return rc;
}

int run_list_trim(struct execution *x, struct collection *c) {
  const struct span kept = span_of(x->op, c->count);
  x->count = c->count - kept.count;
  x->changed = x->count;
  return x->changed ? list_trim(c, kept.first, kept.count) : DW_OK;
}

/* ---- sorted sets ----------------------------------------------------------------------------------- */

/* Adds the members with these ranks to the result, and removes them if `run` is not NULL. */
static int visit_ranks(struct execution *x, struct collection *c, struct span ranks, struct zset_run *run) {
  struct tree_cursor cursor = {0};
  struct slice member;
  double score;
  int rc = ranks.count ? tree_seek_rank(&cursor, c, ranks.first, x->op->reverse) : DW_OK;
  for (uint64_t i = 0; rc == DW_OK && i < ranks.count && (rc = zset_next(&cursor, &member, &score)) == DW_OK; i++) {
    rc = execution_emit(x, (dw_element){bytes_of(member), .score = score});
    if (rc == DW_OK && run) rc = zset_erase_in_run(c, run, member, score);
  }
  tree_cursor_free(&cursor);
  return rc == DW_NOT_FOUND ? collection_damaged(c) : rc;
}

int run_zset_range(struct execution *x, struct collection *c) {
  const dw_operation *op = x->op;
  uint64_t low = 0, high = c->count;
  if (op->kind == DW_OP_ZSET_RANGE_BY_SCORE && c->count) {
    int rc = zset_rank(c, op->min, (struct slice){0}, false, &low);
    if (rc == DW_OK) rc = zset_rank(c, op->max, (struct slice){0}, true, &high);
    if (rc || high <= low) return rc;
  }
  struct span ranks = span_of(op, high - low);
  ranks.first += op->reverse ? c->count - high : low;
  return visit_ranks(x, c, ranks, NULL);
}

/* On a linked key, an unchanged score is stored too, because it must win over a concurrent change elsewhere. */
int run_zset_add(struct execution *x, struct collection *c) {
  const bool linked = c->keyspace.log && write_view_has_element_trigger(c->keyspace.log, c->key.data, c->key.n);
  struct map_entry e;
  int rc = DW_OK;
  for (size_t i = 0; rc == DW_OK && i < x->op->element_count; i++) {
    const dw_element *member = &x->op->elements[i];
    rc = map_find(c, slice_of(member->name), &e);
    if (rc || (e.found && !linked && zset_score_of(e.value) == member->score)) continue;
    x->changed = true;
    x->count += !e.found;
    rc = zset_store(c, &e, member->score);
  }
  return rc;
}

int run_zset_remove(struct execution *x, struct collection *c) {
  struct map_entry e;
  int rc = DW_OK;
  for (size_t i = 0; rc == DW_OK && i < x->op->element_count; i++) {
    rc = map_find(c, slice_of(x->op->elements[i].name), &e);
    if (rc || !e.found) continue;
    x->changed = true;
    x->count++;
    rc = zset_erase(c, &e);
  }
  return rc;
}

int run_zset_pop(struct execution *x, struct collection *c) {
  struct zset_run run = {.reverse = x->op->reverse};
  x->count = least(x->op->limit, c->count);
  x->changed = x->count;
  const int rc = collection_expect_changes(c, x->count, 0);
  return rc || !x->count ? rc : zset_end_run(c, &run, visit_ranks(x, c, (struct span){0, x->count}, &run));
}
