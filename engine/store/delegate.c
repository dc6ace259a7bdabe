/* See delegate.h. */
#include "engine/store/delegate.h"

void delegate_snap_destroy(struct store_snap *s) {
  if (s) s->ops->snap_destroy(s);
}
int delegate_snap_marker(struct store_snap *s, struct wal_pos *pos) {
  return s->ops->snap_marker(s, pos);
}
int delegate_snap_look(struct store_snap *s, const void *key, size_t klen, store_see_fn see, void *arg) {
  return s->ops->snap_look(s, key, klen, see, arg);
}
int delegate_snap_iter(struct store_snap *s, uint8_t ns, const dw_range *range, struct store_iter **out) {
  return s->ops->snap_iter(s, ns, range, out);
}

void delegate_iter_destroy(struct store_iter *it) {
  if (it) it->ops->iter_destroy(it);
}
void delegate_iter_seek(struct store_iter *it, const void *key, size_t klen) {
  it->ops->iter_seek(it, key, klen);
}
void delegate_iter_first(struct store_iter *it) {
  it->ops->iter_first(it);
}
void delegate_iter_last(struct store_iter *it) {
  it->ops->iter_last(it);
}
void delegate_iter_next(struct store_iter *it) {
  it->ops->iter_next(it);
}
void delegate_iter_prev(struct store_iter *it) {
  it->ops->iter_prev(it);
}
bool delegate_iter_valid(const struct store_iter *it) {
  return it->ops->iter_valid(it);
}
const char *delegate_iter_key(const struct store_iter *it, size_t *n) {
  return it->ops->iter_key(it, n);
}
const char *delegate_iter_value(const struct store_iter *it, size_t *n) {
  return it->ops->iter_value(it, n);
}
int delegate_iter_status(const struct store_iter *it) {
  return it->ops->iter_status(it);
}
struct store_iter *delegate_iter_settled(struct store_iter *it, int64_t *added) {
  return it->ops->iter_settled(it, added);
}
uint64_t delegate_iter_space(const struct store_iter *it, const void *from, size_t from_n, const void *to,
                             size_t to_n) {
  return it->ops->iter_space(it, from, from_n, to, to_n);
}
