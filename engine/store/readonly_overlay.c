/* See readonly_overlay.h. A get searches the runs, newest first, and then the store. over.c provides the iterators. */
#include "engine/store/readonly_overlay.h"

#include <stdlib.h>

#include "engine/store/over.h"
#include "wal/base/status.h"

struct view {
  struct store base;
  struct store *under;
  struct wal_pos end;
  unsigned count;
  struct run *runs[];
};

static const struct store_ops view_ops;

static struct view *view_of(struct store *s) {
  return (struct view *)s;
}

static void release_layers(struct store *under, struct run *const *runs, unsigned n) {
  for (unsigned i = 0; i < n; i++) run_unref(runs[i]);
  under->ops->close(under);
}

static int view_look(struct store *s, const void *key, size_t klen, store_see_fn see, void *arg) {
  struct view *v = view_of(s);
  struct wal_op op;
  if (runs_find(v->runs, v->count, key, klen, &op))
    return op.type == OP_PUT ? see(arg, (const char *)op.val, op.vlen) : DW_NOT_FOUND;
  return v->under->ops->look(v->under, key, klen, see, arg);
}

static int view_marker(struct store *s, bool persisted, struct wal_pos *pos) {
  struct view *v = view_of(s);
  if (persisted) return v->under->ops->marker(v->under, true, pos);
  *pos = v->end;
  return DW_OK;
}

static void view_health(struct store *s, struct store_health *h) {
  struct view *v = view_of(s);
  v->under->ops->health(v->under, h);
  for (unsigned i = 0; i < v->count; i++) h->approximate_keys += v->runs[i]->count;
}

static int view_iter_range(struct store *s, uint8_t ns, const dw_range *range, struct store_iter **out) {
  struct view *v = view_of(s);
  struct store_iter *under;
  int rc = v->under->ops->iter_range(v->under, ns, range, &under);
  if (rc == DW_OK && v->count) return store_over_create(under, ns, range, v->runs, v->count, out);
  if (rc == DW_OK) *out = under;
  return rc;
}

static int view_iter_create(struct store *s, uint8_t ns, struct store_iter **out) {
  return view_iter_range(s, ns, NULL, out);
}

static int view_snap_create(struct store *s, struct store_snap **out) {
  struct view *v = view_of(s);
  struct store_snap *under;
  int rc = v->under->ops->snap_create(v->under, &under);
  return rc ? rc : store_over_snap(under, &v->end, v->runs, v->count, out);
}

static void view_close(struct store *s) {
  if (!s) return;
  release_layers(view_of(s)->under, view_of(s)->runs, view_of(s)->count);
  free(s);
}

int readonly_overlay_create(struct store *under, struct run *const *runs, unsigned n, const struct wal_pos *end,
                            struct store **out) {
  struct view *v = malloc(sizeof *v + n * sizeof(struct run *));
  if (!v) {
    release_layers(under, runs, n);
    return dw_fail_nomem(sizeof *v);
  }
  *v = (struct view){.base = {.ops = &view_ops, .features = under->features}, .under = under, .end = *end, .count = n};
  atomic_init(&v->base.value_tag, store_value_tag(under));
  for (unsigned i = 0; i < n; i++) v->runs[i] = runs[i];
  *out = &v->base;
  return DW_OK;
}

static const struct store_ops view_ops = {
    .name = "view",
    .close = view_close,
    .look = view_look,
    .marker = view_marker,
    .health = view_health,
    .iter_create = view_iter_create,
    .iter_range = view_iter_range,
    .snap_create = view_snap_create,
};
