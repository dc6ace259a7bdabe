/* See write_trigger.h. */
#include "engine/conditional/write_trigger.h"

#include <string.h>

#include "engine/conditional/conditional_write_state.h"

struct write_trigger *engine_write_trigger(const dw_engine *e) {
  return &e->conditional_writes->trigger;
}

static bool has_key(const dw_engine *e, const void *key, size_t klen) {
  const struct write_trigger *t = engine_write_trigger(e);
  return t->in_use && t->ops->has_key(e, key, klen);
}

bool write_view_has_trigger(struct write_view *v, const void *key, size_t klen) {
  if (!v->worker) return has_key(v->e, key, klen);
  const bool has = long_write_begin_reading(v) && has_key(v->e, key, klen);
  long_write_end_reading(v);
  return has;
}

int write_view_check_increment(struct write_view *v, const void *key, size_t klen, bool is_fraction) {
  const bool has = (!v->worker || long_write_begin_reading(v)) && has_key(v->e, key, klen);
  const int rc = has ? engine_write_trigger(v->e)->ops->check_increment(v, key, klen, is_fraction) : DW_OK;
  if (v->worker) long_write_end_reading(v);
  return rc;
}

int write_view_note_increment(struct write_view *v, uint32_t op, int64_t delta) {
  if (v->worker) return long_write_note_increment(v, op, delta);
  if (!v->e->conditional_writes->trigger.in_use) return DW_OK;
  return buf_append(&v->e->conditional_writes->increments, &(struct wal_added){op, delta}, sizeof(struct wal_added));
}

/* The sweep's extension counts its deletes from the end of the commit, so there the records go first. */
static int add_records(const struct trigger_ops *ops, dw_batch *to, const struct wal_commit *decided,
                       const struct buf *from) {
  const bool first = decided->op_count && (decided->ext_bytes && decided->ext[0] == EXT_SWEPT);
  struct wal_op op;
  int rc = buf_reserve(&to->body, from->len);
  if (rc) return rc;
  const size_t behind = first ? decided->body_bytes : 0;
  uint8_t *const begin = to->body.data + to->body.len - behind, *p = begin;
  memmove(begin + from->len, begin, behind);
  for (size_t at = 0, start = 0; at < from->len && body_next_op(from->data, from->len, &at, &op) == DW_OK; start = at) {
    if (!ops->owns_op(&op)) continue;
    p = (uint8_t *)memcpy(p, from->data + start, at - start) + (at - start);
    to->ops++;
    if (to->kind == BATCH_PLAIN) to->kind = BATCH_NEWER;
  }
  memmove(p, begin + from->len, behind);
  to->body.len += (size_t)(p - begin);
  return DW_OK;
}

/* While the trigger runs, the view shows the state before the write. */
int write_trigger_run(dw_engine *e, struct write_view *v, const struct write_request *r) {
  struct conditional_writes *x = e->conditional_writes;
  const struct trigger_ops *ops = x->trigger.ops;
  const dw_batch decided = x->out;
  struct triggering_write w = {.increments = (const struct wal_added *)(void *)x->increments.data,
                               .increments_n = x->increments.len / sizeof(struct wal_added)};
  size_t own_n = 0;
  int rc = v->drop || !r->ops ? DW_OK : request_own_body(e, r, &w.own.body, &own_n);
  w.own.body_bytes = (uint32_t)own_n;
  if (decided.ops)
    w.decided =
        (struct wal_commit){decided.ops, decided.body.data + decided.ext_bytes,
                            (uint32_t)decided.body.len - decided.ext_bytes, decided.body.data, decided.ext_bytes};
  if (rc || !(ops->touches(e, w.own.body, own_n) || ops->touches(e, w.decided.body, w.decided.body_bytes))) return rc;
  recent_writes_destroy(v->own_writes);
  v->own_writes = NULL;
  v->own_writes_bytes = x->records.len = 0;
  x->out = (dw_batch){.body = x->records, .tag = decided.tag};
  rc = ops->run(v, &w, &x->out);
  x->records = x->out.body;
  x->out = decided;
  return rc || !x->records.len ? rc : add_records(ops, &x->out, &w.decided, &x->records);
}
