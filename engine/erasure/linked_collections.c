/* Deleting a linked hash, set or sorted set takes a merge record for each element, and a commit has room for only so
 * many. An erasure therefore removes the elements of a large one in parts. */
#include "engine/collections/zset.h"
#include "engine/conditional/write_trigger.h"
#include "engine/erasure/internal.h"
#include "engine/format/features.h"

#define RECORD_BYTES 128u       /* an estimate, without the key and the field */
#define COMMIT_BYTES (1u << 20) /* far below the limit, because records grow with the number of clusters */

struct part {
  uint8_t ns;
  struct slice key;
  uint64_t removed;
};

static uint64_t cost_of_delete(const struct collection *c) {
  return c->type == VALUE_HASH || c->type == VALUE_SET || c->type == VALUE_ZSET
             ? c->bytes + c->count * (c->key.n + RECORD_BYTES)
             : 0;
}

static int decide_part(void *arg, struct write_view *v, dw_batch *out) {
  struct part *p = arg;
  struct collection c;
  struct map_entry last;
  p->removed = 0;
  if (!write_view_has_element_trigger(v, p->key.data, p->key.n)) return DW_OK;
  int rc = collection_open(&c, &(struct keyspace){.log = v, .out = out}, p->ns, p->key, VALUE_BYTES);
  for (const uint64_t before = cost_of_delete(&c);
       rc == DW_OK && cost_of_delete(&c) > COMMIT_BYTES && c.count > 1 && before - cost_of_delete(&c) < COMMIT_BYTES &&
       p->removed < TRIGGER_SHORT_RECORDS / 2;
       p->removed++)
    if ((rc = map_at(&c, c.count - 1, &last)) == DW_OK) rc = (c.type == VALUE_ZSET ? zset_erase : map_erase)(&c, &last);
  if (rc == DW_OK && p->removed)
    rc = collection_save(&c, c.type == VALUE_HASH ? DID_HDEL : c.type == VALUE_ZSET ? DID_ZREM : DID_SREM);
  collection_close(&c);
  return rc == DW_WRONG_TYPE ? DW_OK : rc;
}

/* It ends after `count` elements, even if a client keeps adding more. */
static int remove_in_parts(struct cleanup *c, struct slice key, uint64_t count) {
  struct part p = {c->ns, key, .removed = 1};
  int rc = DW_OK;
  for (uint64_t done = 0; rc == DW_OK && p.removed && done < count; done += p.removed) {
    rc = conditional_write(c->e, c->options, NULL, &(struct conditional_write){decide_part, &p}, NULL);
    c->may_have_written |= p.removed && (rc == DW_OK || dw_error()->in_doubt);
  }
  return rc;
}

int linked_make_room(struct cleanup *c, struct slice key) {
  struct collection found;
  if (!(engine_features(c->e) & BLOCK_FEATURE_MULTI_PRIMARY)) return DW_OK;
  const bool is_collection =
      collection_open(&found, &(struct keyspace){.snapshot = c->snapshot}, c->ns, key, VALUE_BYTES) == DW_OK;
  const uint64_t cost = is_collection ? cost_of_delete(&found) : 0, count = found.count;
  collection_close(&found);
  const int rc = c->queued_cost + cost > COMMIT_BYTES ? cleanup_flush(c) : DW_OK;
  c->queued_cost += cost;
  return rc || cost <= COMMIT_BYTES ? rc : remove_in_parts(c, key, count);
}
