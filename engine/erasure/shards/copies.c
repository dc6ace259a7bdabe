/* What an erasure does differently on a shard. engine/shard/POLICY.md has the rules. */
#include <stdlib.h>

#include "engine/collections/encoding.h"
#include "engine/commit/batch_v2.h"
#include "engine/conditional/key_guard.h"
#include "engine/erasure/internal.h"
#include "engine/shard/shard.h"

bool erasure_key_is_copy(dw_engine *e, struct slice key) {
  const enum slot_service service = shard_in_use(e) ? shard_slot_service(e, key_slot(key.data, key.n)) : SLOT_SERVED;
  return service == SLOT_ELSEWHERE || service == SLOT_UNSERVED;
}

int erasure_get_shard(dw_engine *e, char name[SHARD_NAME_BYTES]) {
  name[0] = 0;
  if (!shard_in_use(e)) return DW_OK;
  struct shard_map *map = shard_map_create();
  if (!map) return DW_NO_MEMORY;
  shard_map_copy(e, map);
  if (map->count > 1) memcpy(name, map->shards[map->self].name, SHARD_NAME_BYTES);
  free(map);
  return DW_OK;
}

int erasure_check_only_shard(dw_engine *e) {
  char name[SHARD_NAME_BYTES];
  const int rc = erasure_get_shard(e, name);
  if (rc || !name[0]) return rc;
  return dw_fail(DW_INVALID, "other shards may have copies of the keys, so one shard cannot erase them. Use "
                             "'dabbawal erase', which covers all shards");
}

static int decide_copies(void *arg, struct write_view *v, dw_batch *out) {
  const struct cleanup *c = arg;
  struct slice key;
  int rc = DW_OK;
  write_view_skip_guard(v);
  for (struct slice rest = buf_slice(&c->queued); rc == DW_OK && take_bytes(&rest, &key);)
    if (erasure_key_is_copy(c->e, key)) rc = batch_delete_in(out, c->ns, key.data, key.n);
  if (rc || !out->ops) return rc;
  rc = shard_restart_moves(v);
  return rc ? rc : batch_extend(out, EXT_MOVED_OUT, NULL, 0);
}

int erasure_delete_copies(struct cleanup *c) {
  return conditional_write(c->e, c->options, NULL, &(struct conditional_write){decide_copies, c}, NULL);
}
