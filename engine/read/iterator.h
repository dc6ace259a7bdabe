/* Creates public iterators from store iterators. */
#ifndef DW_ENGINE_READ_ITERATOR_H
#define DW_ENGINE_READ_ITERATOR_H

#include "engine/core/store_ref.h"
#include "engine/read/open_handles.h"

/* Validates a range and copies it to `out`. NULL means all keys. The end of `out` is never before its start. Returns
 * DW_INVALID for a malformed range. */
int range_check(const dw_range *, dw_range *out);
/* Takes ownership of the store reference and the store iterator, also on failure. */
int iter_adopt(struct handle_list *, struct store_ref *, struct store_iter *, const dw_point *, uint64_t now_ms,
               dw_iter **);
/* Returns true if an iterator that this thread creates now may meet a split string whose value it needs. Call the
 * second function then, before the first move, with the view that the iterator shows. */
bool iter_needs_pieces(const dw_engine *, uint8_t ns);
int iter_open_pieces(dw_iter *, struct store_snap *);
/* Makes the iterator show or skip the keys that hold collections, with their metadata as the value, from its next move
 * on. A new one skips them. */
void iter_show_collections(dw_iter *, bool show);

struct engine_point;
/* Like engine_iter, at a point whose engine_at_point was given SIZE_MAX keys. Destroy the iterator before the point
 * ends. */
int engine_point_iter(struct engine_point *, uint8_t ns, const dw_range *, bool stored, dw_iter **);
bool engine_point_is_long(const struct engine_point *); /* true if it has a snapshot, and may wait for the disk */
/* Makes the iterator skip the keys that the key guard hides, if there is one. Returns the guard's refusal. */
int iter_use_guard(dw_iter *, dw_engine *);
bool iter_has_hidden_keys(const dw_iter *); /* true once it has skipped such a key */

#endif
