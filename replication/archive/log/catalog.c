/* Queries on a catalog, and the computation of its runs and gaps. catalog_load.c fills it. */
#include "replication/archive/log/catalog.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "replication/archive/log/unreadable.h"

void catalog_free(struct catalog *c) {
  free(c->objects);
  free(c->runs);
  free(c->gaps);
  free(c->removed);
  free(c->days);
  free(c->faults);
  *c = (struct catalog){0};
}

void catalog_add_fault(struct catalog *c, enum catalog_fault_kind kind, const char *name, const char *why) {
  struct catalog_fault *grown =
      c->fault_count < CATALOG_FAULTS_NAMED ? realloc(c->faults, (c->fault_count + 1) * sizeof *grown) : NULL;
  if (!grown) {
    c->faults_unnamed++;
    return;
  }
  c->faults = grown;
  struct catalog_fault *fault = &grown[c->fault_count++];
  fault->kind = kind;
  fault->unreadable = false;
  snprintf(fault->name, sizeof fault->name, "%.159s", name);
  snprintf(fault->why, sizeof fault->why, "%.199s", why);
  for (char *at = fault->name; *at; at++)
    if (*at < ' ' || *at > '~') *at = '?';
}

void catalog_add_unreadable(struct catalog *c, const char *name) {
  const size_t at = c->fault_count;
  catalog_add_fault(c, CATALOG_FOREIGN, name, dw_error_keep().text);
  if (c->fault_count > at) c->faults[at].unreadable = true;
}

const char *catalog_fault_word(const struct catalog_fault *f) {
  static const char *const words[] = {
      [CATALOG_DAMAGED] = "damaged", [CATALOG_MISSING] = "missing", [CATALOG_FOREIGN] = "foreign"};
  return f->unreadable ? "unreadable" : words[f->kind];
}

struct archive_name catalog_removed_name(const struct hash128 *cluster, const struct catalog_removal *mark) {
  char rest[80];
  snprintf(rest, sizeof rest, "removed/%020" PRIu64 "-%020" PRIu64 "-%016" PRIx64, mark->first, mark->last,
           mark->epoch);
  return archive_name(cluster, rest);
}

bool catalog_removed_in(const struct catalog *c, uint64_t epoch, dw_lsn first, dw_lsn last) {
  for (size_t i = 0; i < c->removed_count && c->removed[i].first <= first; i++) {
    if (c->removed[i].epoch < epoch) continue;
    if (c->removed[i].last >= last) return true;
    if (c->removed[i].last >= first) first = c->removed[i].last + 1;
  }
  return false;
}

bool catalog_removed(const struct catalog *c, dw_lsn first, dw_lsn last) {
  return catalog_removed_in(c, 0, first, last);
}

size_t catalog_run_of(const struct catalog *c, uint64_t epoch, dw_lsn lsn) {
  size_t low = 0, high = c->run_count;
  while (low < high) {
    const size_t middle = low + (high - low) / 2;
    const struct catalog_run *run = &c->runs[middle];
    if (run->to.epoch < epoch || (run->to.epoch == epoch && run->to.lsn < lsn))
      low = middle + 1;
    else
      high = middle;
  }
  return low < c->run_count && c->runs[low].to.epoch == epoch && c->runs[low].from.lsn < lsn ? low : CATALOG_NONE;
}

size_t catalog_find(const struct catalog *c, uint64_t epoch, dw_lsn lsn) {
  const size_t of = catalog_run_of(c, epoch, lsn);
  if (of == CATALOG_NONE) return CATALOG_NONE;
  size_t low = c->runs[of].first, high = c->runs[of].end, best = CATALOG_NONE;
  while (low < high) {
    const size_t middle = low + (high - low) / 2;
    if (c->objects[middle].h.from.lsn < lsn)
      low = middle + 1;
    else
      high = middle;
  }
  for (size_t i = low; i-- > c->runs[of].first && c->objects[i].max_lsn >= lsn;) {
    const struct catalog_object *o = &c->objects[i];
    if (o->usable && o->h.to.lsn >= lsn && (best == CATALOG_NONE || o->h.to.lsn >= c->objects[best].h.to.lsn)) best = i;
  }
  return best;
}

int catalog_get(struct catalog *c, size_t i, struct buf *out) {
  struct catalog_object *o = &c->objects[i];
  const struct archive_name name = object_name(&o->h);
  struct object_header h;
  int rc = bucket_get(c->bucket, name.text, (size_t)o->h.bytes, out);
  if (unreadable_explain(c->bucket, rc)) {
    o->usable = false;
    catalog_add_unreadable(c, name.text);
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
  catalog_add_fault(c, rc == DW_CORRUPT ? CATALOG_DAMAGED : CATALOG_FOREIGN, name.text, dw_error_keep().text);
  return dw_fail_prefix(rc, "%s/%s %s", c->bucket->url, name.text, rc == DW_CORRUPT ? "is damaged" : "cannot be read");
}

int catalog_probe(struct catalog *c, size_t i, size_t *probes) {
  struct catalog_object *o = &c->objects[i];
  if (!o->cold || !o->usable || !*probes) return DW_OK;
  --*probes;
  const struct archive_name name = object_name(&o->h);
  const int rc = unreadable_probe(c->bucket, name.text);
  if (rc && rc != DW_CORRUPT) return rc;
  o->cold = false;
  o->usable = rc == DW_OK;
  if (rc) catalog_add_unreadable(c, name.text);
  return DW_OK;
}

/* ---- runs and gaps --------------------------------------------------------------------------- */

static void join_objects(struct catalog *c) {
  struct catalog_run *run = NULL;
  for (size_t i = 0; i < c->object_count; i++) {
    const struct object_header *h = &c->objects[i].h;
    if (!run || run->to.epoch != h->to.epoch || run->to.lsn < h->from.lsn) {
      run = &c->runs[c->run_count++];
      *run = (struct catalog_run){.from = h->from, .to = h->to, .first_ns = h->first_ns, .first = i};
    }
    if (h->to.lsn > run->to.lsn) run->to = h->to;
    if (h->last_ns > run->last_ns) run->last_ns = h->last_ns;
    run->end = i + 1;
    c->objects[i].max_lsn = run->to.lsn;
  }
}

/* Run i > 0 has no parent. The gap starts at the nearest earlier run whose epoch can have led to it. */
static struct catalog_gap gap_before(const struct catalog *c, size_t i) {
  const struct catalog_run *run = &c->runs[i], *before = run - 1;
  while (before > c->runs && before->to.epoch > run->from.epoch) before--;
  struct catalog_gap gap = {.after = before->to.lsn < run->from.lsn ? before->to.lsn : run->from.lsn - 1,
                            .last = run->from.lsn,
                            .after_ns = before->last_ns,
                            .before_ns = run->first_ns};
  gap.removed =
      catalog_removed(c, gap.after + 1, gap.last) && catalog_removed_in(c, run->from.epoch, gap.last, gap.last);
  return gap;
}

int catalog_make_runs(struct catalog *c) {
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
    struct catalog_run *run = &c->runs[i];
    run->parent = catalog_run_of(c, run->from.epoch, run->from.lsn);
    if (run->parent == CATALOG_NONE && i > 0 && run->from.lsn > 0 && c->runs[0].from.lsn < run->from.lsn)
      c->gaps[c->gap_count++] = gap_before(c, i);
  }
  return DW_OK;
}
