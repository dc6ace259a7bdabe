/* A snapshot of the store combined with the runs of operations (run.h) that were not yet written to it at that time.
 *
 * A get searches the runs, newest first, and then the underlying snapshot. An iterator overlays the same runs on an
 * iterator of that snapshot (over.c). */
#include <stdlib.h>

#include "engine/store/over.h"
#include "wal/base/status.h"

struct over_snap {
  struct store_snap base;
  struct store_snap *under;
  struct wal_pos pos;
  unsigned count;
  struct run *run[]; /* the oldest first */
};

static const struct store_ops over_snap_ops;

static struct over_snap *snap_of(struct store_snap *s) {
  return (struct over_snap *)s;
}

static int over_snap_marker(struct store_snap *base, struct wal_pos *pos) {
  *pos = snap_of(base)->pos;
  return DW_OK;
}

static int over_snap_look(struct store_snap *base, const void *key, size_t klen, store_see_fn see, void *arg) {
  const struct over_snap *s = snap_of(base);
  struct wal_op op;
  if (runs_find(s->run, s->count, key, klen, &op))
    return op.type == OP_PUT ? see(arg, (const char *)op.val, op.vlen) : DW_NOT_FOUND;
  return s->under->ops->snap_look(s->under, key, klen, see, arg);
}

static int over_snap_iter(struct store_snap *base, uint8_t ns, const dw_range *range, struct store_iter **out) {
  const struct over_snap *s = snap_of(base);
  struct store_iter *under;
  int rc = s->under->ops->snap_iter(s->under, ns, range, &under);
  return rc ? rc : store_over_create(under, ns, range, s->run, s->count, out);
}

static void over_snap_destroy(struct store_snap *base) {
  if (!base) return;
  struct over_snap *s = snap_of(base);
  for (unsigned i = 0; i < s->count; i++) run_unref(s->run[i]);
  s->under->ops->snap_destroy(s->under);
  free(s);
}

int store_over_snap(struct store_snap *under, const struct wal_pos *pos, struct run *const *runs, unsigned n,
                    struct store_snap **out) {
  struct over_snap *s = malloc(sizeof *s + n * sizeof(struct run *));
  if (!s) {
    under->ops->snap_destroy(under);
    return dw_fail_nomem(sizeof *s);
  }
  *s = (struct over_snap){.base.ops = &over_snap_ops, .under = under, .pos = *pos, .count = n};
  for (unsigned i = 0; i < n; i++) s->run[i] = run_ref(runs[i]);
  *out = &s->base;
  return DW_OK;
}

static const struct store_ops over_snap_ops = {.name = "overlay",
                                               .snap_destroy = over_snap_destroy,
                                               .snap_marker = over_snap_marker,
                                               .snap_look = over_snap_look,
                                               .snap_iter = over_snap_iter};
