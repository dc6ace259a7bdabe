/* Implementations of store_ops for a wrapping store whose iterators and snapshots are created by other stores. Each
 * function forwards the call to the object's own operations. */
#ifndef DW_STORE_PASS_H
#define DW_STORE_PASS_H

#include "engine/store/store.h"

void pass_snap_destroy(struct store_snap *);
int pass_snap_marker(struct store_snap *, struct wal_pos *pos);
int pass_snap_look(struct store_snap *, const void *key, size_t klen, store_see_fn see, void *arg);
int pass_snap_iter(struct store_snap *, uint8_t ns, const dw_range *range, struct store_iter **out);
void pass_iter_destroy(struct store_iter *);
void pass_iter_seek(struct store_iter *, const void *key, size_t klen);
void pass_iter_first(struct store_iter *);
void pass_iter_last(struct store_iter *);
void pass_iter_next(struct store_iter *);
void pass_iter_prev(struct store_iter *);
bool pass_iter_valid(const struct store_iter *);
const char *pass_iter_key(const struct store_iter *, size_t *n);
const char *pass_iter_value(const struct store_iter *, size_t *n);
int pass_iter_status(const struct store_iter *);
struct store_iter *pass_iter_settled(struct store_iter *, int64_t *added);
uint64_t pass_iter_space(const struct store_iter *, const void *from, size_t from_n, const void *to, size_t to_n);

#endif
