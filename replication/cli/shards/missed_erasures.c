/* Finds the erasures that a deployment has made without a cluster that is about to be confirmed. */
#include <stdlib.h>

#include "engine/erasure/interface/parts.h"
#include "engine/erasure/record.h"
#include "replication/archive/log/object.h"
#include "replication/cli/shards/shard_command.h"
#include "replication/server/status/status_fields.h"

/* Appends a struct part_record for each erasure that names keys. */
static int read_parts(const struct deployed_shard *s, bool inherited, struct buf *parts) {
  cJSON *list;
  const cJSON *one;
  int rc = shard_list_erasures(s->primary, inherited, &list);
  cJSON_ArrayForEach(one, list) {
    const char *id = field_text(one, "id");
    const double ms = field_number(one, "requested_ms");
    struct part_record p = {.lsn = strtoull(field_id(one, "lsn"), NULL, 10),
                            .requested_ms = ms > 0 && ms < 1e15 ? (uint64_t)ms : 0,
                            .prefix_len = field_true(one, "prefix")};
    (void)archive_name_hash(&id, '\0', &p.id);
    if (rc == DW_OK && !erasure_id_is_purge(&p.id)) rc = buf_append(parts, &p, sizeof p);
  }
  cJSON_Delete(list);
  return rc;
}

/* Moves have told the cluster of the erasures from before it was added. An older release refuses to list those. */
static int read_own_parts(const struct deployed_shard *s, struct buf *parts) {
  const int rc = read_parts(s, true, parts);
  return rc && rc != DW_INVALID ? rc : read_parts(s, false, parts);
}

/* After a restore of all shards, none is confirmed, but one may have archived an erasure that another has not. */
static bool is_witness(const struct deployment *d, const struct deployed_shard *s) {
  bool has_confirmed = false;
  for (size_t i = 0; i < d->count; i++) has_confirmed |= d->shards[i].is_confirmed;
  return s->map && s->is_confirmed == has_confirmed;
}

static int count_missed(const struct deployment *d, const struct deployed_shard *s, unsigned *count,
                        const struct deployed_shard **witness) {
  struct buf own = {0}, theirs = {0};
  int rc = read_own_parts(s, &own);
  for (size_t i = 0; rc == DW_OK && !*count && i < d->count; i++) {
    *witness = &d->shards[i];
    if (*witness == s || !is_witness(d, *witness)) continue;
    theirs.len = 0;
    rc = read_parts(*witness, false, &theirs);
    parts_match(&theirs, &own);
    for (size_t k = 0; k < parts_count(&theirs); k++) *count += !parts_at(&theirs, k)->is_covered;
  }
  buf_free(&own);
  buf_free(&theirs);
  return rc;
}

int shard_check_erasures(const struct cli_call *c, const struct deployment *d, const struct deployed_shard *s) {
  const struct deployed_shard *witness = NULL;
  unsigned count = 0;
  if (!shard_map_slots(s->map, SLOT_OWNED, NULL)) return EXIT_OK;
  if (count_missed(d, s, &count, &witness))
    return cli_fail(c->name, EXIT_RUNTIME,
                    "cannot check whether %s has missed an erasure: %s. To go on anyway, give --ignore-erasures",
                    s->primary, dw_last_error());
  if (!count) return EXIT_OK;
  return cli_fail(c->name, EXIT_RUNTIME,
                  "the cluster at %s has missed %u erasure%s, so it could bring erased keys back; nothing was changed. "
                  "If it is a restore, restore it again. Otherwise, or if that does not help, give --ignore-erasures, "
                  "and then repeat the latest erasures. To see their times, run dabbawal erasure list %s",
                  s->primary, count, count == 1 ? "" : "s", witness->primary);
}
