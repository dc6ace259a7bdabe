/* See erasure_records.h. */
#include "replication/server/resp/shards/erasure_records.h"

#include <stdlib.h>

#include "engine/core/access.h"
#include "engine/core/engine.h"
#include "engine/erasure/erasure.h"
#include "engine/erasure/interface/inherited.h"
#include "engine/erasure/interface/parts.h"
#include "engine/shard/shard.h"
#include "replication/archive/log/removed_shards.h"
#include "replication/util/json.h"

static bool add_part(cJSON *list, const struct part_record *p) {
  char id[DW_ERASURE_ID_BYTES];
  cJSON *o = json_append_object(list);
  hash128_hex(&p->id, id);
  return json_text(o, "id", id) && json_bool(o, "prefix", p->prefix_len != 0) &&
         json_u64(o, "requested_ms", p->requested_ms) && json_id(o, "lsn", p->lsn) && json_id(o, "name", p->name) &&
         json_id(o, "maker", p->maker);
}

/* Frees the parts. */
static int reply_parts(struct admin_call *call, struct buf *parts, int rc) {
  cJSON *out = cJSON_CreateArray();
  for (size_t i = 0; rc == DW_OK && i < parts_count(parts); i++)
    if (!add_part(out, parts_at(parts, i))) rc = dw_fail_nomem(sizeof *out);
  buf_free(parts);
  return admin_reply_json(call, out, rc);
}

int erasure_records_list_parts(struct admin_call *call) {
  struct buf parts = {};
  const int rc = erasures_parts(call->e, &parts);
  return reply_parts(call, &parts, rc);
}

struct archive_search {
  struct bucket *bucket;
  struct buf *names;
};

static int list_erasures_of(void *arg, const struct hash128 *cluster) {
  const struct archive_search *search = arg;
  return archive_erasures_list(search->bucket, cluster, search->names);
}

/* Lists the erasures of the original cluster, and of those that have taken over from it. Until DW.SHARD REPLACE, the
 * map of a restored cluster names the original. */
static int list_archive(dw_engine *e, struct buf *names) {
  const char *url = engine_options(e)->archive;
  struct bucket *bucket = NULL;
  struct shard_map *map = shard_map_create();
  int rc = map ? shard_map_read(e, map) : DW_NO_MEMORY;
  if (rc == DW_OK && url && map->count) rc = bucket_open(engine_env(e), url, &bucket);
  if (rc == DW_OK && bucket) {
    const struct hash128 *original = &map->shards[map->self].history.cluster_id;
    rc = archive_erasures_list(bucket, original, names);
    if (rc == DW_OK)
      rc = removed_shard_each_successor(bucket, original, list_erasures_of, &(struct archive_search){bucket, names});
  }
  bucket_close(bucket);
  free(map);
  return rc;
}

int erasure_records_list_archived(struct admin_call *call) {
  struct erasure_set own = {0};
  struct buf names = {0}, parts = {0};
  int rc = list_archive(call->e, &names);
  if (rc == DW_OK) rc = erasures_changed(call->e, NULL, &(dw_lsn){0}, &own);
  erasure_set_sort_by_id(&own);
  const struct erasure_name *name = (const struct erasure_name *)(const void *)names.data;
  for (size_t left = names.len / sizeof *name; rc == DW_OK && left; left--, name++)
    if (part_id_concerns_shards(&name->id) && !erasure_set_find(&own, &name->id))
      rc = buf_append(&parts, &(struct part_record){.id = name->id}, sizeof(struct part_record));
  buf_free(&own.bytes);
  buf_free(&names);
  parts_drop_duplicates(&parts);
  return reply_parts(call, &parts, rc);
}

int erasure_records_export(struct admin_call *call) {
  return inherited_export_all(call->e, &call->text);
}

int erasure_records_adopt(struct admin_call *call) {
  const dw_bytes records = admin_arg(call, 2);
  return inherited_adopt_all(call->e, (struct slice){records.data, records.size});
}
