/* Finds the erasures that a deployment has made without a cluster that is about to be confirmed. */
#include <stdlib.h>

#include "engine/erasure/record.h"
#include "replication/cli/shards/shard_command.h"
#include "replication/server/status/status_fields.h"

#define ASK_MS 30000u
#define PARTS_MS 60000.0 /* within which the shards record their parts of one erasure */

static int compare_times(const void *left, const void *right) {
  const double a = *(const double *)left, b = *(const double *)right;
  return (a > b) - (a < b);
}

/* Fills the list with a sorted double for each erasure after this LSN that names keys. */
static int read_times(const struct deployed_shard *s, dw_lsn after, struct buf *times) {
  cJSON *list = NULL;
  const cJSON *one;
  struct buf text = {0};
  int rc = cli_request(s->primary, ASK_MS, "DW.ERASE LIST", &text);
  if (rc == DW_OK && !cJSON_IsArray(list = cJSON_ParseWithLength((const char *)text.data, text.len)))
    rc = dw_fail(DW_CORRUPT, "the reply of %s is not a JSON list", s->primary);
  times->len = 0;
  cJSON_ArrayForEach(one, list) {
    if (rc == DW_OK && strtoull(field_id(one, "lsn"), NULL, 10) > after &&
        !erasure_id_text_ends(field_text(one, "id"), PURGE_ID_SUFFIX))
      rc = buf_append(times, &(double){field_number(one, "requested_ms")}, sizeof(double));
  }
  if (times->len) qsort(times->data, times->len / sizeof(double), sizeof(double), compare_times);
  cJSON_Delete(list);
  buf_free(&text);
  return rc;
}

/* Each shard has its own id and secret for an erasure, so only the times show which parts belong together. The cluster
 * cannot have missed one that is older than its latest. */
static unsigned count_unpaired(const struct buf *theirs, const struct buf *own) {
  const double *a = (const double *)(const void *)theirs->data, *b = (const double *)(const void *)own->data;
  const size_t own_count = own->len / sizeof *b;
  unsigned count = 0;
  for (size_t i = 0, k = 0; i < theirs->len / sizeof *a; i++) {
    while (k < own_count && b[k] < a[i] - PARTS_MS) k++;
    if (k < own_count && b[k] <= a[i] + PARTS_MS)
      k++;
    else
      count += k == own_count;
  }
  return count;
}

/* A hand-over from the witness to the cluster, in the logs of both. Earlier erasures may be older than the shard. */
struct comparison {
  const struct deployed_shard *witness;
  dw_lsn released, gained; /* 0 if the cluster has no slot from that witness */
};

static struct comparison compare_with(const struct deployed_shard *witness, const struct shard_map *map) {
  struct comparison c = {witness, 0, 0};
  for (unsigned slot = 0; slot < SLOT_COUNT; slot++) {
    const struct slot *own = &map->slots[slot], *theirs = &witness->map->slots[slot];
    if (own->state == SLOT_OWNED && own->generation == theirs->generation && theirs->until > c.released)
      c = (struct comparison){witness, theirs->until, own->since};
  }
  return c;
}

/* A witness that has given the cluster a slot has had all later erasures, so no other one is needed. */
static int count_missed(const struct deployment *d, const struct deployed_shard *s, unsigned *count,
                        const struct deployed_shard **witness) {
  struct comparison all[MAX_SHARDS];
  struct buf own = {0}, theirs = {0};
  size_t n = 0;
  int rc = DW_OK;
  for (size_t i = 0; i < d->count && !(n && all[0].released); i++) {
    if (!d->shards[i].is_confirmed) continue;
    const struct comparison c = compare_with(&d->shards[i], s->map);
    if (c.released) n = 0;
    all[n++] = c;
  }
  for (size_t i = 0; rc == DW_OK && !*count && i < n; i++) {
    *witness = all[i].witness;
    rc = read_times(s, all[i].gained, &own);
    if (rc == DW_OK) rc = read_times(*witness, all[i].released, &theirs);
    if (rc == DW_OK) *count = count_unpaired(&theirs, &own);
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
                  "If it is a restore, restore it again. Or give --ignore-erasures, and then repeat the latest "
                  "erasures of dabbawal "
                  "erasure list %s",
                  s->primary, count, count == 1 ? "" : "s", witness->primary);
}
