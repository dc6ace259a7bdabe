/* Implementations of store_ops for a wrapping store whose iterators and snapshots are created by other stores. Each
 * function forwards the call to the object's own operations. */
#ifndef DW_ENGINE_STORE_DELEGATE_H
#define DW_ENGINE_STORE_DELEGATE_H

#include "engine/store/store.h"

void delegate_snap_destroy(struct store_snap *);
int delegate_snap_marker(struct store_snap *, struct wal_pos *pos);
int delegate_snap_look(struct store_snap *, const void *key, size_t klen, store_see_fn see, void *arg);
int delegate_snap_iter(struct store_snap *, uint8_t ns, const dw_range *range, struct store_iter **out);
void delegate_iter_destroy(struct store_iter *);
void delegate_iter_seek(struct store_iter *, const void *key, size_t klen);
void delegate_iter_first(struct store_iter *);
void delegate_iter_last(struct store_iter *);
void delegate_iter_next(struct store_iter *);
void delegate_iter_prev(struct store_iter *);
bool delegate_iter_valid(const struct store_iter *);
const char *delegate_iter_key(const struct store_iter *, size_t *n);
const char *delegate_iter_value(const struct store_iter *, size_t *n);
int delegate_iter_status(const struct store_iter *);
struct store_iter *delegate_iter_settled(struct store_iter *, int64_t *added);
uint64_t delegate_iter_space(const struct store_iter *, const void *from, size_t from_n, const void *to, size_t to_n);

#endif
