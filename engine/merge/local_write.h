/* What local_write.c and local_elements.c share. Private to engine/merge/. */
#ifndef DW_ENGINE_MERGE_LOCAL_WRITE_H
#define DW_ENGINE_MERGE_LOCAL_WRITE_H

#include "engine/collections/changes.h"
#include "engine/merge/state.h"

/* A client's write, while the trigger runs. */
struct local {
  struct merge *m;
  struct write_view *view;
  dw_batch *out;
  const struct operation_note *note, *notes_end;
  struct slice ops; /* those of the current change */
};

int local_show_change(struct local *); /* makes the view show the current change */
int local_check_size(uint64_t record_bytes);
int local_check_increment(const struct merge_state *, struct slice key, bool is_fraction);
/* merge_key_load, merge_key_update, and both, within the limits of one write. */
int local_load(struct local *, const struct merge_key *);
int local_update_loaded(struct local *, const struct merge_key *, const struct merge_update *);
int local_update(struct local *, const struct merge_key *, const struct merge_update *);

/* ---- local_elements.c: for the rules `hash`, `set` and `zset` -------------------------------------- */

int local_change_elements(struct local *, const struct merge_key *, const struct change *);
int local_delete_elements(struct local *, const struct merge_key *, bool has_expired);
/* The trigger's check_expiry. It queues a large collection, for a task that calls the second function. That one removes
 * some of the elements, and leaves the last to the sweep. */
int local_check_expiry(struct write_view *, uint8_t ns, const void *key, size_t klen);
int local_shrink_expired(struct merge *, struct write_view *, dw_batch *out, const struct merge_key *);

#endif
