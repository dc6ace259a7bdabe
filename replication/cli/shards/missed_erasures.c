/* Finds the erasures that a deployment has made without a cluster that is about to be confirmed. */
#include <stdlib.h>

#include "engine/erasure/interface/parts.h"
#include "replication/archive/log/object.h"
#include "replication/cli/shards/shard_command.h"
#include "replication/server/status/status_fields.h"
#include "wal/base/rfc3339.h"
#include "wal/base/service/clock.h"

#define LISTED_MAX 10u

static uint64_t number_of(const cJSON *o, const char *field) {
  return strtoull(field_id(o, field), NULL, 10);
}

/* Appends a struct part_record for each erasure that names keys. An older release has only its ordinary list. */
static int read_parts(const struct deployed_shard *s, struct buf *parts) {
  cJSON *list;
  const cJSON *one;
  int rc = shard_list_erasures(s->primary, true, &list);
  if (rc == DW_INVALID) rc = shard_list_erasures(s->primary, false, &list);
  cJSON_ArrayForEach(one, list) {
    const char *id = field_text(one, "id");
    const double ms = field_number(one, "requested_ms");
    struct part_record p = {.lsn = number_of(one, "lsn"),
                            .requested_ms = ms > 0 && ms < 1e13 ? (uint64_t)ms : 0,
                            .name = number_of(one, "name"),
                            .maker = (uint32_t)number_of(one, "maker"),
                            .prefix_len = field_true(one, "prefix"),
                            .is_own = field_true(one, "own")};
    (void)archive_name_hash(&id, '\0', &p.id);
    if (rc == DW_OK && !erasure_id_is_purge(&p.id)) rc = buf_append(parts, &p, sizeof p);
  }
  cJSON_Delete(list);
  return rc;
}

/* Compares the cluster with each other shard, and keeps the longest list of missed parts. An unconfirmed shard counts
 * too, because after a restore of several shards, it may be the only one that has an erasure. */
static int find_missed(const struct deployment *d, const struct deployed_shard *s, struct buf *missed) {
  struct buf own = {0}, theirs = {0};
  int rc = read_parts(s, &own);
  for (const struct deployed_shard *other = d->shards; rc == DW_OK && other < d->shards + d->count; other++) {
    size_t count = 0;
    if (other == s || !other->map) continue;
    theirs.len = 0;
    rc = read_parts(other, &theirs);
    parts_match(&theirs, &own);
    for (size_t i = 0; i < parts_count(&theirs); i++)
      if (!parts_at(&theirs, i)->is_covered) *parts_at(&theirs, count++) = *parts_at(&theirs, i);
    if (rc || count <= parts_count(missed)) continue;
    missed->len = 0;
    rc = buf_append(missed, theirs.data, count * sizeof(struct part_record));
  }
  buf_free(&own);
  buf_free(&theirs);
  return rc;
}

static void print_missed(const struct buf *missed) {
  char id[2 * sizeof(struct hash128) + 1];
  for (size_t i = 0; i < parts_count(missed) && i < LISTED_MAX; i++) {
    const struct part_record *p = parts_at(missed, i);
    hash128_hex(&p->id, id);
    fprintf(stderr, "  %s, of a %s, requested %s\n", id, p->prefix_len ? "prefix" : "key",
            rfc3339_format(p->requested_ms * NS_PER_MS).text);
  }
  if (parts_count(missed) > LISTED_MAX) fprintf(stderr, "  and %zu more\n", parts_count(missed) - LISTED_MAX);
}

int shard_check_erasures(const struct cli_call *c, const struct deployment *d, const struct deployed_shard *s) {
  struct buf missed = {0};
  const int rc = shard_map_slots(s->map, SLOT_OWNED, NULL) ? find_missed(d, s, &missed) : DW_OK;
  const size_t count = parts_count(&missed);
  const bool refuses = !shard_flag.ignore_erasures;
  if (rc)
    cli_wrong(c->name, "%scannot check whether %s has missed an erasure: %s%s", refuses ? "" : "warning: ", s->primary,
              dw_last_error(), refuses ? ". To go on anyway, give --ignore-erasures" : "");
  else if (count && refuses)
    cli_wrong(
        c->name,
        "the cluster at %s has missed %zu erasure%s, so it could bring erased keys back; nothing was changed. If "
        "it is a restore, restore it again. Otherwise, or if that does not help, give --ignore-erasures, and then "
        "repeat these with dabbawal erase:",
        s->primary, count, count == 1 ? "" : "s");
  else if (count)
    cli_wrong(
        c->name,
        "warning: the cluster at %s may bring erased keys back. When all shards serve, repeat these erasures with "
        "dabbawal erase:",
        s->primary);
  if (rc == DW_OK) print_missed(&missed);
  buf_free(&missed);
  return refuses && (rc || count) ? EXIT_RUNTIME : EXIT_OK;
}
