/* See merge_plan.h. */
#include "replication/archive/log/merging/merge_plan.h"

static uint64_t bytes_of(const struct catalog *c, size_t i) {
  return c->objects[i].h.bytes;
}

/* Collects objects from s->lsn on, and advances s->lsn past them. Returns true if the group can never grow. */
static bool gather(const struct catalog *c, const struct merge_limits *limits, struct merge_search *s,
                   struct merge_job *job) {
  const struct catalog_run *run = &c->runs[s->run];
  uint64_t bytes = 0;
  job->count = 0;
  for (size_t i = catalog_find(c, run->to.epoch, s->lsn + 1); i != CATALOG_NONE;) {
    const struct object_header *h = &c->objects[i].h;
    if (job->count == MERGE_MOST || (job->count && bytes + h->bytes > limits->object_bytes)) return true;
    s->lsn = h->to.lsn;
    const size_t next = catalog_find(c, run->to.epoch, s->lsn + 1);
    if (next == CATALOG_NONE || object_day(&c->objects[next].h) != object_day(h))
      return next != CATALOG_NONE || s->run + 1 < c->run_count || object_day(h) < limits->today;
    job->objects[job->count++] = i;
    bytes += h->bytes;
    i = next;
  }
  /* The next object is not usable; skip it. */
  dw_lsn behind = run->to.lsn;
  for (size_t i = run->first; i < run->end; i++)
    if (c->objects[i].h.from.lsn > s->lsn && c->objects[i].h.from.lsn < behind) behind = c->objects[i].h.from.lsn;
  s->lsn = behind;
  return true;
}

static void drop_large_head(const struct catalog *c, struct merge_job *job) {
  uint64_t rest = 0;
  size_t head = 0;
  for (size_t i = 0; i < job->count; i++) rest += bytes_of(c, job->objects[i]);
  for (; head < job->count && 2 * bytes_of(c, job->objects[head]) > rest; head++)
    rest -= bytes_of(c, job->objects[head]);
  job->count -= head;
  memmove(job->objects, job->objects + head, job->count * sizeof *job->objects);
}

bool merge_next(const struct catalog *c, const struct merge_limits *limits, struct merge_search *s,
                struct merge_job *job) {
  for (; s->run < c->run_count; s->run++, s->lsn = 0) {
    if (s->lsn < c->runs[s->run].from.lsn) s->lsn = c->runs[s->run].from.lsn;
    while (s->lsn < c->runs[s->run].to.lsn) {
      const bool closed = gather(c, limits, s, job);
      if (!closed) drop_large_head(c, job);
      if (job->count >= (closed ? 2 : limits->many) && object_day(&c->objects[job->objects[0]].h) >= c->from_day)
        return true;
    }
  }
  return false;
}

size_t merge_holder(const struct catalog *c, size_t i) {
  const struct object_header *h = &c->objects[i].h;
  const size_t holder = catalog_find(c, h->to.epoch, h->from.lsn + 1);
  if (c->objects[i].gone || holder == CATALOG_NONE || holder == i) return CATALOG_NONE;
  const bool last = catalog_run_of(c, h->to.epoch, h->to.lsn + 1) == CATALOG_NONE;
  return !last && c->objects[holder].h.to.lsn >= h->to.lsn ? holder : CATALOG_NONE;
}

bool merge_indexes(const struct catalog *c, size_t i) {
  return c->objects[i].gone ? c->objects[i].missing : merge_holder(c, i) == CATALOG_NONE;
}
