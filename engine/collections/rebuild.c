/* Keeps a command that changes much of a large collection from logging one large commit. The collection is copied to a
 * new id in staged parts instead, with the changes. See records.h. */
#include "engine/collections/record_changes.h"
#include "engine/conditional/long_write.h"
#include "engine/core/access.h"
#include "engine/format/features.h"
#include "engine/store/rewrite_space.h"

#define MAX_COPY_FACTOR 8u /* a copy may cost this many times as much as the change */
/* From this cost on, a copy of any size begins at once, because a commit could not hold much more. */
#define MAX_COST (DW_MAX_BATCH_BYTES / 2)

/* A map has two records for each element, and a tree repeats the keys. */
static uint64_t cost_of_copy(const struct collection *c) {
  return (c->type == VALUE_LIST ? 1 : 2) * (c->bytes + c->count * RECORD_COST);
}

/* The copy is written to the log and to the store. A removal must also work on a disk that has no room for that. */
bool collection_may_rebuild(const struct collection *c, uint64_t copied_bytes) {
  struct write_view *v = c->keyspace.log;
  if (!v || !write_view_on_worker(v) || !write_view_may_stage(v, c->key.data, c->key.n)) return false;
  dw_engine *e = write_view_engine(v);
  if (features_check(e, BLOCK_FEATURE_REBUILT_COLLECTIONS)) return false;
  const struct env_space disk = rewrite_space_measure(engine_env(e), engine_dir(e));
  const struct rewrite_size size = {2 * copied_bytes, engine_options(e)->memtable_bytes, .input_stays = true};
  return rewrite_space_needed(&size, disk.total_bytes) <= disk.free_bytes;
}

bool collection_stages_kept(const struct collection *c, uint64_t kept) {
  const uint64_t cost = kept * (c->bytes / c->count + RECORD_COST);
  return cost >= REBUILD_COST / 2 && collection_may_rebuild(c, cost);
}

struct copying {
  struct collection *to;
  const struct record_changes *changes;
};

static int copy_unchanged(void *arg, struct slice key, struct slice value) {
  const struct copying *x = arg;
  return record_changes_find(x->changes, key) ? DW_OK : records_put_copy(x->to, key, value);
}

/* The parts after the mark hold what one commit would have held, so that `diverged replay` can repeat the command. */
static int repeat_changes(struct collection *c, const struct record_changes *t) {
  const struct record_change *entries = t->index.entries;
  int rc = records_delete(c, (struct slice){&(uint8_t){RECORD_COPY_END}, 1});
  if (rc == DW_OK) rc = collection_stage_part(c);
  for (size_t i = 0; rc == DW_OK && i < t->index.count; i++) {
    const struct record_change *e = &entries[i];
    const uint8_t *bytes = t->bytes.data + e->at;
    rc = records_change(c, e->does, (struct slice){bytes, e->klen}, &(struct slice){bytes + e->klen, e->vlen}, 1);
  }
  return rc;
}

int collection_rebuild(struct collection *c) {
  records_end_read_ahead(c);
  struct collection old = *c;
  c->changes = (struct record_changes){0};
  c->id_n = 0;
  c->may_stage = c->is_copy = true;
  int rc = collection_stage_part(c);
  if (rc == DW_OK) rc = records_scan(&old, 0, UINT8_MAX - 1, copy_unchanged, &(struct copying){c, &old.changes});
  if (rc == DW_OK) rc = repeat_changes(c, &old.changes);
  record_changes_free(&old.changes);
  return rc;
}

/* Readers of the log must see the elements that a client has sent. The one of LINSERT is no different from those that
 * it moves. */
static bool stores_new_elements(const struct collection *c, enum collection_operation saving) {
  if (c->type != VALUE_LIST && c->type != VALUE_STREAM) return collection_stored_count(c) >= c->saved_count;
  return c->count > c->saved_count && saving != DID_LINSERT;
}

int collection_consider_rebuild(struct collection *c, enum collection_operation saving) {
  const uint64_t cost = records_cost(c), copy = cost_of_copy(c);
  const uint64_t read_bytes = c->saved_bytes > c->bytes ? c->saved_bytes - c->bytes : 0;
  if (!c->id_n || c->may_stage || c->stays_in_place || stores_new_elements(c, saving) || c->changes.index.count < 2 ||
      !c->keyspace.log || (saving ? copy > MAX_COPY_FACTOR * (cost + read_bytes) : cost < MAX_COST))
    return DW_OK;
  const int rc = write_view_expect_long(c->keyspace.log);
  c->stays_in_place = !collection_may_rebuild(c, copy);
  return rc || c->stays_in_place ? rc : collection_rebuild(c);
}
