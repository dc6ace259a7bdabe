/* Removes the expired fields of hashes. See sweep.h.
 *
 * Unlike the delete of a key, this reads the hash in log order, so it also succeeds for a hash that changes all the
 * time. The step first tries the removal on a snapshot. That measures the work, and loads the records into the caches,
 * so that the log leader rarely waits for the disk. */
#include "engine/collections/field_ttl.h"
#include "engine/conditional/key_locks.h"
#include "engine/expiry/sweep.h"

#define FIELD_WORK 16u /* one removal costs as much as scanning this many records */

static int open_and_remove(const struct sweep *s, const struct sweep_record *r, const struct keyspace *k,
                           struct collection *c, uint64_t limit, uint64_t *removed) {
  *removed = 0;
  const int rc = collection_open(c, k, r->ns, (struct slice){(const uint8_t *)r->key, r->klen}, VALUE_HASH);
  if (rc || deadline_passed(c->deadline_ms, s->now_ms)) return rc == DW_WRONG_TYPE ? DW_OK : rc;
  return field_ttl_remove_expired(c, s->now_ms, limit, removed);
}

int sweep_fields_prepare(struct sweep *s, struct sweep_record *r) {
  struct collection c;
  uint64_t removed;
  int rc = s->fields_snapshot ? DW_OK : dw_snapshot_create(s->engine, NULL, &s->fields_snapshot);
  if (rc) return rc;
  const struct keyspace k = {.snapshot = s->fields_snapshot, .shows_expired = true};
  rc = open_and_remove(s, r, &k, &c, SWEEP_STEP_WORK / FIELD_WORK, &removed);
  const uint64_t work = removed * FIELD_WORK + records_cost(&c) / 1024;
  collection_close(&c);
  s->work += work;
  s->useful += work;
  r->expired_fields = removed ? removed : 1; /* the walk may have seen a newer value than the snapshot */
  return rc;
}

int sweep_fields_remove(const struct sweep *s, const struct sweep_record *r, struct write_view *v, dw_batch *out,
                        bool *changed) {
  const struct keyspace k = {.log = v, .out = out, .shows_expired = true};
  struct collection c;
  uint64_t removed;
  *changed = false;
  if (write_view_is_locked(v, r->ns, r->key, r->klen)) return DW_OK;
  int rc = open_and_remove(s, r, &k, &c, r->expired_fields, &removed);
  if (rc == DW_OK && removed) rc = collection_save(&c, DID_HEXPIRED);
  collection_close(&c);
  *changed = removed != 0;
  return rc;
}
