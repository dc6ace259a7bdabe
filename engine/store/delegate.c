/* See delegate.h. */
#include "engine/store/delegate.h"

void pass_snap_destroy(struct store_snap *s) {
  if (s) s->ops->snap_destroy(s);
}
int pass_snap_marker(struct store_snap *s, struct wal_pos *pos) {
  return s->ops->snap_marker(s, pos);
}
int pass_snap_look(struct store_snap *s, const void *key, size_t klen, store_see_fn see, void *arg) {
  return s->ops->snap_look(s, key, klen, see, arg);
}
int pass_snap_iter(struct store_snap *s, uint8_t ns, const dw_range *range, struct store_iter **out) {
  return s->ops->snap_iter(s, ns, range, out);
}

void pass_iter_destroy(struct store_iter *it) {
  if (it) it->ops->iter_destroy(it);
}
void pass_iter_seek(struct store_iter *it, const void *key, size_t klen) {
  it->ops->iter_seek(it, key, klen);
}
void pass_iter_first(struct store_iter *it) {
  it->ops->iter_first(it);
}
void pass_iter_last(struct store_iter *it) {
  it->ops->iter_last(it);
}
void pass_iter_next(struct store_iter *it) {
  it->ops->iter_next(it);
}
void pass_iter_prev(struct store_iter *it) {
  it->ops->iter_prev(it);
}
bool pass_iter_valid(const struct store_iter *it) {
  return it->ops->iter_valid(it);
}
const char *pass_iter_key(const struct store_iter *it, size_t *n) {
  return it->ops->iter_key(it, n);
}
const char *pass_iter_value(const struct store_iter *it, size_t *n) {
  return it->ops->iter_value(it, n);
}
int pass_iter_status(const struct store_iter *it) {
  return it->ops->iter_status(it);
}
struct store_iter *pass_iter_settled(struct store_iter *it, int64_t *added) {
  return it->ops->iter_settled(it, added);
}
uint64_t pass_iter_space(const struct store_iter *it, const void *from, size_t from_n, const void *to, size_t to_n) {
  return it->ops->iter_space(it, from, from_n, to, to_n);
}
