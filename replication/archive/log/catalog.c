/* Queries on a catalog, and the computation of its runs and gaps. catalog_load.c fills it. */
#include "replication/archive/log/catalog.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "replication/archive/log/unreadable.h"

void catalogue_free(struct catalogue *c) {
  free(c->objects);
  free(c->runs);
  free(c->gaps);
  free(c->removed);
  free(c->days);
  free(c->faults);
  *c = (struct catalogue){0};
}

void catalogue_add_fault(struct catalogue *c, enum catalogue_fault_kind kind, const char *name, const char *why) {
  struct catalogue_fault *grown =
      c->fault_count < CATALOGUE_FAULTS_NAMED ? realloc(c->faults, (c->fault_count + 1) * sizeof *grown) : NULL;
  if (!grown) {
    c->faults_unnamed++;
    return;
  }
  c->faults = grown;
  struct catalogue_fault *fault = &grown[c->fault_count++];
  fault->kind = kind;
  fault->unreadable = false;
  snprintf(fault->name, sizeof fault->name, "%.159s", name);
  snprintf(fault->why, sizeof fault->why, "%.199s", why);
  for (char *at = fault->name; *at; at++)
    if (*at < ' ' || *at > '~') *at = '?';
}

void catalogue_add_unreadable(struct catalogue *c, const char *name) {
  const size_t at = c->fault_count;
  catalogue_add_fault(c, CATALOGUE_FOREIGN, name, dw_error_keep().text);
  if (c->fault_count > at) c->faults[at].unreadable = true;
}

const char *catalogue_fault_word(const struct catalogue_fault *f) {
  static const char *const words[] = {
      [CATALOGUE_DAMAGED] = "damaged", [CATALOGUE_MISSING] = "missing", [CATALOGUE_FOREIGN] = "foreign"};
  return f->unreadable ? "unreadable" : words[f->kind];
}

struct archive_name catalogue_removed_name(const struct hash128 *cluster, const struct catalogue_mark *mark) {
  char rest[80];
  snprintf(rest, sizeof rest, "removed/%020" PRIu64 "-%020" PRIu64 "-%016" PRIx64, mark->first, mark->last,
           mark->epoch);
  return archive_name(cluster, rest);
}

bool catalogue_removed_in(const struct catalogue *c, uint64_t epoch, dw_lsn first, dw_lsn last) {
  for (size_t i = 0; i < c->removed_count && c->removed[i].first <= first; i++) {
    if (c->removed[i].epoch < epoch) continue;
    if (c->removed[i].last >= last) return true;
    if (c->removed[i].last >= first) first = c->removed[i].last + 1;
  }
  return false;
}

bool catalogue_removed(const struct catalogue *c, dw_lsn first, dw_lsn last) {
  return catalogue_removed_in(c, 0, first, last);
}

size_t catalogue_run_of(const struct catalogue *c, uint64_t epoch, dw_lsn lsn) {
  size_t low = 0, high = c->run_count;
  while (low < high) {
    const size_t middle = low + (high - low) / 2;
    const struct catalogue_run *run = &c->runs[middle];
    if (run->to.epoch < epoch || (run->to.epoch == epoch && run->to.lsn < lsn))
      low = middle + 1;
    else
      high = middle;
  }
  return low < c->run_count && c->runs[low].to.epoch == epoch && c->runs[low].from.lsn < lsn ? low : CATALOGUE_NONE;
}

size_t catalogue_find(const struct catalogue *c, uint64_t epoch, dw_lsn lsn) {
  const size_t of = catalogue_run_of(c, epoch, lsn);
  if (of == CATALOGUE_NONE) return CATALOGUE_NONE;
  size_t low = c->runs[of].first, high = c->runs[of].end, best = CATALOGUE_NONE;
  while (low < high) {
    const size_t middle = low + (high - low) / 2;
    if (c->objects[middle].h.from.lsn < lsn)
      low = middle + 1;
    else
      high = middle;
  }
  for (size_t i = low; i-- > c->runs[of].first && c->objects[i].max_lsn >= lsn;) {
    const struct catalogue_object *o = &c->objects[i];
    if (o->usable && o->h.to.lsn >= lsn && (best == CATALOGUE_NONE || o->h.to.lsn >= c->objects[best].h.to.lsn))
      best = i;
  }
  return best;
}

int catalogue_get(struct catalogue *c, size_t i, struct buf *out) {
  struct catalogue_object *o = &c->objects[i];
  const struct archive_name name = object_name(&o->h);
  struct object_header h;
  int rc = bucket_get(c->bucket, name.text, (size_t)o->h.bytes, out);
  if (unreadable_explain(c->bucket, rc)) {
    o->usable = false;
    catalogue_add_unreadable(c, name.text);
    return dw_fail_prefix(DW_CORRUPT, "%s/%s is unreadable", c->bucket->url, name.text);
  }
  if (rc == DW_OK)
    rc = object_check(out->data, out->len, &h);
  else if (rc != DW_CORRUPT)
    return rc;
  if (rc == DW_OK && memcmp(&h, &o->h, sizeof h) != 0)
    rc = dw_fail(DW_CORRUPT, "the object's header does not match its name");
  if (rc == DW_OK) return DW_OK;
  o->usable = false;
  catalogue_add_fault(c, rc == DW_CORRUPT ? CATALOGUE_DAMAGED : CATALOGUE_FOREIGN, name.text, dw_error_keep().text);
  return dw_fail_prefix(rc, "%s/%s %s", c->bucket->url, name.text, rc == DW_CORRUPT ? "is damaged" : "cannot be read");
}

int catalogue_probe(struct catalogue *c, size_t i, size_t *probes) {
  struct catalogue_object *o = &c->objects[i];
  if (!o->cold || !o->usable || !*probes) return DW_OK;
  --*probes;
  const struct archive_name name = object_name(&o->h);
  const int rc = unreadable_probe(c->bucket, name.text);
  if (rc && rc != DW_CORRUPT) return rc;
  o->cold = false;
  o->usable = rc == DW_OK;
  if (rc) catalogue_add_unreadable(c, name.text);
  return DW_OK;
}

/* ---- runs and gaps --------------------------------------------------------------------------- */

static void join_objects(struct catalogue *c) {
  struct catalogue_run *run = NULL;
  for (size_t i = 0; i < c->object_count; i++) {
    const struct object_header *h = &c->objects[i].h;
    if (!run || run->to.epoch != h->to.epoch || run->to.lsn < h->from.lsn) {
      run = &c->runs[c->run_count++];
      *run = (struct catalogue_run){.from = h->from, .to = h->to, .first_ns = h->first_ns, .first = i};
    }
    if (h->to.lsn > run->to.lsn) run->to = h->to;
    if (h->last_ns > run->last_ns) run->last_ns = h->last_ns;
    run->end = i + 1;
    c->objects[i].max_lsn = run->to.lsn;
  }
}

/* Run i > 0 has no parent. The gap starts at the nearest earlier run whose epoch can have led to it. */
static struct catalogue_gap gap_before(const struct catalogue *c, size_t i) {
  const struct catalogue_run *run = &c->runs[i], *before = run - 1;
  while (before > c->runs && before->to.epoch > run->from.epoch) before--;
  struct catalogue_gap gap = {.after = before->to.lsn < run->from.lsn ? before->to.lsn : run->from.lsn - 1,
                              .last = run->from.lsn,
                              .after_ns = before->last_ns,
                              .before_ns = run->first_ns};
  gap.removed =
      catalogue_removed(c, gap.after + 1, gap.last) && catalogue_removed_in(c, run->from.epoch, gap.last, gap.last);
  return gap;
}

int catalogue_make_runs(struct catalogue *c) {
  size_t most = 1;
  for (size_t i = 1; i < c->object_count; i++) {
    const struct object_header *h = &c->objects[i].h, *before = &c->objects[i - 1].h;
    most += h->to.epoch != before->to.epoch || h->from.lsn > before->to.lsn;
  }
  c->runs = calloc(most, sizeof *c->runs);
  c->gaps = calloc(most, sizeof *c->gaps);
  if (!c->runs || !c->gaps) return dw_fail_nomem(most * sizeof *c->runs);
  join_objects(c);
  for (size_t i = 0; i < c->run_count; i++) {
    struct catalogue_run *run = &c->runs[i];
    run->parent = catalogue_run_of(c, run->from.epoch, run->from.lsn);
    if (run->parent == CATALOGUE_NONE && i > 0 && run->from.lsn > 0 && c->runs[0].from.lsn < run->from.lsn)
      c->gaps[c->gap_count++] = gap_before(c, i);
  }
  return DW_OK;
}
