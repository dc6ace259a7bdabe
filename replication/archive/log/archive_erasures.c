/* See archive_erasures.h. */
#include "replication/archive/log/archive_erasures.h"

#include <stdio.h>
#include <stdlib.h>

#include "engine/collections/encoding.h"
#include "engine/core/engine.h"
#include "engine/encryption/encryption.h"
#include "engine/encryption/key_usage.h"
#include "engine/erasure/erasure.h"
#include "engine/maintenance/archive_hooks.h"
#include "engine/role/history.h"
#include "engine/shard/shard.h"
#include "replication/archive/log/object.h"
#include "replication/archive/log/unreadable.h"
#include "wal/base/minmax.h"
#include "wal/base/service/clock.h"
#include "wal/base/status.h"

#define FOLDER "erasures/"
#define KEY_PURPOSE "archived erasure"
#define ERASURE_OBJECT_BYTES (8u + GCM_NONCE_BYTES + ERASURE_RECORD_MAX_BYTES + GCM_TAG_BYTES)
#define RETRY_NS 1000000000u
#define PAGE_HEADER_BYTES 17u
#define PAGE_ERASURES 20000u /* at most 21 MB */

_Static_assert(152 + 9 * ERASURE_MAX_CLUSTERS + 10 + ERASURE_SCOPE_BYTES + 8 + 4 <= ERASURE_RECORD_MAX_BYTES,
               "the epoch and the copy's hash fit behind a record");

struct erasure_object {
  size_t n;
  uint8_t bytes[ERASURE_OBJECT_BYTES];
};

static struct archive_name record_name(const struct hash128 *cluster, const struct hash128 *id) {
  char rest[48] = FOLDER;
  hash128_hex(id, rest + strlen(FOLDER));
  return archive_name(cluster, rest);
}

struct own_history {
  struct archived_history archived;
  struct epoch_record last_copy;
};

/* Call it after the records were read, so that the history is not older than they are. */
static struct own_history current_history(dw_engine *e) {
  struct engine_positions now;
  struct epoch_record last[EPOCH_HASHES_MAX];
  engine_positions(e, &now);
  struct archived_history h = {.epoch = now.applied.epoch};
  h.epochs.count = engine_last_epochs(e, last, EPOCH_HASHES_MAX);
  for (size_t i = 0; i < h.epochs.count; i++) h.epochs.at[i] = epoch_record_hash(&last[i]);
  return (struct own_history){h, history_last_copy(e)};
}

static int encode_object(dw_engine *e, const struct erasure *r, const struct own_history *own,
                         struct erasure_object *o) {
  const struct archived_history *h = &own->archived;
  const struct key_ring *ring = encryption_ring(e);
  const uint64_t key_id = key_ring_current(ring);
  uint8_t plain[ERASURE_RECORD_MAX_BYTES];
  struct cipher *cipher = NULL;
  struct erasure archived = *r;
  archived.kept_keys = 0; /* an older release would read it as the epoch */
  size_t n = erasure_encode(&archived, plain) + 8;
  put_u64(plain + n - 8, h->epoch);
  for (size_t i = 0; i < h->epochs.count && n + 8 + 4 <= sizeof plain; i++, n += 8) put_u64(plain + n, h->epochs.at[i]);
  if (own->last_copy.epoch && own->last_copy.start.lsn < r->recorded_lsn) {
    put_u32(plain + n, archived_copy_hash(&own->last_copy));
    n += 4;
  }
  put_u64(o->bytes, key_id);
  o->n = 8 + n + (key_id ? GCM_NONCE_BYTES + GCM_TAG_BYTES : 8);
  if (!key_id) {
    memcpy(o->bytes + 8, plain, n);
    put_u64(o->bytes + 8 + n, hash64(plain, n));
    return DW_OK;
  }
  int rc = engine_env(e)->ops->random(engine_env(e), o->bytes + 8, GCM_NONCE_BYTES);
  if (rc == DW_OK) rc = key_ring_cipher(ring, key_id, KEY_PURPOSE, "", 0, CIPHER_GCM, &cipher);
  if (rc == DW_OK) rc = cipher_encrypt(cipher, o->bytes, 8, plain, n, o->bytes + 8);
  cipher_free(cipher);
  return rc;
}

static int put_object(struct bucket *bucket, const struct archive_name name, const void *bytes, size_t n) {
  const int rc = bucket_put(bucket, name.text, bytes, n);
  return rc == DW_LOCKED ? DW_OK : rc; /* another node was faster */
}

/* A denied read does not show whether the object exists, so the caller chooses that result. */
static int probe(struct bucket *bucket, const struct hash128 *cluster, const struct hash128 *id, int if_unreadable) {
  struct buf first_byte = {0};
  const int rc = bucket_get_range(bucket, record_name(cluster, id).text, 0, 1, &first_byte);
  buf_free(&first_byte);
  return unreadable_explain(bucket, rc) ? if_unreadable : rc;
}

int archive_erasures_find(struct bucket *bucket, const struct hash128 *cluster, const struct hash128 *id) {
  return probe(bucket, cluster, id, DW_OK);
}

static bool parse_name(const char *at, struct erasure_name *name) {
  if (!archive_name_hash(&at, '/', &name->cluster)) return false;
  at += strlen(FOLDER);
  return archive_name_hash(&at, '\0', &name->id);
}

static bool is_special(const struct bucket_entry *entry) {
  struct erasure_name name;
  return parse_name(entry->name, &name) && erasure_id_is_special(&name.id);
}

static int add_any_name(void *names, const struct bucket_entry *entry) {
  struct erasure_name name;
  return parse_name(entry->name, &name) ? buf_append(names, &name, sizeof name) : DW_OK;
}

static int add_name(void *names, const struct bucket_entry *entry) {
  return is_special(entry) ? DW_OK : add_any_name(names, entry);
}

int archive_erasures_list(struct bucket *bucket, const struct hash128 *cluster, struct buf *names) {
  return bucket_list(bucket, archive_name(cluster, FOLDER).text, NULL, add_name, names);
}

int archive_erasures_list_all(struct bucket *bucket, const struct hash128 *cluster, struct buf *names) {
  return bucket_list(bucket, archive_name(cluster, FOLDER).text, NULL, add_any_name, names);
}

static int by_name(const void *a, const void *b) {
  return memcmp(a, b, sizeof(struct erasure_name));
}

static int list_sorted(struct bucket *bucket, const struct hash128 *cluster, struct buf *names) {
  const int rc = archive_erasures_list_all(bucket, cluster, names);
  if (names->len) qsort(names->data, names->len / sizeof(struct erasure_name), sizeof(struct erasure_name), by_name);
  return rc;
}

static bool is_listed(const struct buf *sorted, struct erasure_name name) {
  return sorted->len && bsearch(&name, sorted->data, sorted->len / sizeof name, sizeof name, by_name);
}

/* ---- the node's own archive ------------------------------------------------------------------------ */

/* The key ring goes first, so that a restore that finds the object also finds its key. */
static int upload(dw_engine *e, struct bucket *bucket, const struct hash128 *cluster, const struct erasure *r,
                  struct archived_keys *keys) {
  struct erasure_object object;
  struct hash128 name = r->id;
  /* Objects never change, so each wider scope gets its own. */
  if (r->widened) put_u64(name.b, get_u64(name.b) ^ hash64(r->scope.bytes, r->scope.n));
  int rc = probe(bucket, cluster, &r->id, DW_NOT_FOUND);
  if (rc == DW_OK && r->widened)
    rc = probe(bucket, cluster, &name, DW_NOT_FOUND);
  else
    name = r->id;
  if (rc != DW_NOT_FOUND) return rc;
  const struct own_history history = current_history(e);
  rc = encode_object(e, r, &history, &object);
  if (rc == DW_OK) rc = archive_keys_update(bucket, cluster, encryption_ring(e), keys);
  return rc ? rc : put_object(bucket, record_name(cluster, &name), object.bytes, object.n);
}

/* After a start or a failover, all erasures count as changed. A request for each of them would delay a new one. */
static int upload_changed(dw_engine *e, struct bucket *bucket, const struct hash128 *cluster,
                          const struct erasure_set *changed, struct archived_erasures *a) {
  const size_t count = erasure_set_count(changed);
  struct buf stored = {};
  int rc = !a->lsn && count > 1 ? list_sorted(bucket, cluster, &stored) : DW_OK;
  for (size_t i = 0; rc == DW_OK && i < count; i++) {
    const struct erasure *r = erasure_set_at(changed, i);
    const bool is_new = r->recorded_lsn > a->lsn && !is_listed(&stored, (struct erasure_name){*cluster, r->id});
    if (is_new || r->widened) rc = upload(e, bucket, cluster, r, &a->keys);
  }
  buf_free(&stored);
  return rc;
}

/* An unconfirmed shard, or a cluster that has left, may be a copy for tests. Its erasures must not apply to the
 * original's removed shards. */
static int add_inherited(dw_engine *e, struct erasure_set *set) {
  return shard_in_use(e) && shard_is_confirmed(e) ? erasures_inherited(e, set) : DW_OK;
}

/* Inherited records never change, so their number tells whether there are new ones. */
static int upload_inherited(dw_engine *e, struct bucket *bucket, const struct hash128 *cluster, size_t *uploaded) {
  struct erasure_page_header header = {0};
  struct erasure_set set = {0};
  struct buf page = {0};
  int rc = add_inherited(e, &set);
  const size_t count = erasure_set_count(&set);
  for (bool has_more = count && count != *uploaded; rc == DW_OK && has_more; has_more = header.cursor != 0) {
    rc = archive_erasures_export(e, header.cursor, &page);
    if (rc == DW_OK) rc = archive_erasures_import(bucket, cluster, &page, &header);
  }
  if (rc == DW_OK) *uploaded = count;
  buf_free(&set.bytes);
  buf_free(&page);
  return rc;
}

void archive_erasures_update(dw_engine *e, struct bucket *bucket, const struct hash128 *cluster,
                             struct archived_erasures *a) {
  struct env *env = engine_env(e);
  struct erasure_set changed = {0};
  struct engine_positions now;
  const uint64_t map_changes = shard_changes(e);
  engine_positions(e, &now);
  if (map_changes != a->map_changes) a->map_lsn = now.tail.lsn; /* a shard map takes effect before it is applied */
  a->map_changes = map_changes;
  if (now.applied.epoch != a->epoch) a->lsn = 0; /* a failover may have reused the LSNs */
  a->epoch = now.applied.epoch;
  dw_lsn lsn = a->lsn;
  if (a->failing && env_mono_ns(env) < a->retry_ns) return;
  int rc = erasures_changed(e, NULL, &lsn, &changed);
  if (rc == DW_OK) rc = upload_changed(e, bucket, cluster, &changed, a);
  if (rc == DW_OK && a->map_lsn && now.applied.lsn >= least(a->map_lsn, now.tail.lsn) &&
      (rc = upload_inherited(e, bucket, cluster, &a->inherited)) == DW_OK)
    a->map_lsn = 0;
  buf_free(&changed.bytes);
  if (rc && rc != DW_CLOSED && !a->failing)
    engine_log(e, DW_LOG_WARN, "cannot archive the record of an erasure; will retry: %s", dw_error_keep().text);
  a->failing = rc != DW_OK;
  a->retry_ns = env_mono_ns(env) + RETRY_NS;
  if (rc) return;
  a->lsn = lsn;
  engine_set_archived_records(e, (dw_point){.epoch = a->epoch, .lsn = lsn});
}

/* ---- the archive of a backup ----------------------------------------------------------------------- */

/* Ids are random, so part of one is a cursor that stays valid while erasures are added. */
static uint64_t cursor_of(const struct erasure *r) {
  return get_u64(r->id.b) >> 1;
}

static int by_cursor(const void *a, const void *b) {
  return (cursor_of(a) > cursor_of(b)) - (cursor_of(a) < cursor_of(b));
}

static int export_record(dw_engine *e, const struct erasure *r, const struct own_history *h, struct buf *out) {
  struct erasure_object object;
  int rc = encode_object(e, r, h, &object);
  if (rc == DW_OK) rc = append_with_length(out, (struct slice){r->id.b, sizeof r->id.b});
  return rc ? rc : append_with_length(out, (struct slice){object.bytes, object.n});
}

int archive_erasures_export(dw_engine *e, uint64_t cursor, struct buf *page) {
  struct erasure_set all = {0};
  struct buf records = {0}, ring = {0};
  struct encryption_progress encryption;
  uint8_t next[PAGE_HEADER_BYTES];
  dw_lsn lsn = 0, purged_lsn = 0;
  size_t i = 0;
  int rc = erasures_changed(e, NULL, &lsn, &all);
  if (rc == DW_OK) rc = add_inherited(e, &all);
  const struct own_history history = current_history(e);
  const size_t count = erasure_set_count(&all);
  if (count) qsort(all.bytes.data, count, sizeof(struct erasure), by_cursor);
  while (i < count && cursor_of(erasure_set_at(&all, i)) < cursor) i++;
  for (const size_t end = i + PAGE_ERASURES; rc == DW_OK && i < count && i < end; i++)
    rc = export_record(e, erasure_set_at(&all, i), &history, &records);
  put_u64(next, i < count ? cursor_of(erasure_set_at(&all, i)) : 0);
  for (i = 0; i < count; i++) purged_lsn = greatest(purged_lsn, erasure_set_at(&all, i)->purged_lsn);
  put_u64(next + 8, purged_lsn);
  key_usage_progress(e, &encryption);
  next[16] = encryption.log_key && !encryption.store_plain_bytes;
  /* Exported last, the ring has the key of every record even during a rotation. */
  if (rc == DW_OK && key_ring_current(encryption_ring(e))) rc = key_ring_export(encryption_ring(e), &ring);
  page->len = 0;
  if (rc == DW_OK) rc = append_with_length(page, (struct slice){next, sizeof next});
  if (rc == DW_OK) rc = append_with_length(page, buf_slice(&ring));
  if (rc == DW_OK && records.len) rc = buf_append(page, records.data, records.len);
  buf_free(&all.bytes);
  buf_free(&records);
  buf_free(&ring);
  return rc;
}

static int malformed_page(void) {
  return dw_fail(DW_CORRUPT, "the node's list of erasures is malformed");
}

int archive_erasures_import(struct bucket *bucket, const struct hash128 *cluster, const struct buf *page,
                            struct erasure_page_header *header) {
  struct slice rest = buf_slice(page), next, ring, id, object;
  struct erasure_name name = {.cluster = *cluster};
  struct buf stored = {0};
  if (!take_bytes(&rest, &next) || next.n != PAGE_HEADER_BYTES || !take_bytes(&rest, &ring)) return malformed_page();
  if (get_u64(next.data) && get_u64(next.data) <= header->cursor) return malformed_page();
  *header = (struct erasure_page_header){get_u64(next.data), get_u64(next.data + 8), next.data[16] != 0};
  int rc = ring.n ? archive_keys_put_if_new(bucket, cluster, ring.data, ring.n) : DW_OK;
  if (rc == DW_OK && rest.n) rc = list_sorted(bucket, cluster, &stored);
  while (rc == DW_OK && rest.n) {
    if (!take_bytes(&rest, &id) || id.n != sizeof name.id || !take_bytes(&rest, &object)) {
      rc = malformed_page();
      break;
    }
    memcpy(name.id.b, id.data, id.n);
    if (!is_listed(&stored, name)) rc = put_object(bucket, record_name(cluster, &name.id), object.data, object.n);
  }
  buf_free(&stored);
  return rc;
}

/* ---- loading --------------------------------------------------------------------------------------- */

static int decode_content(const uint8_t *content, size_t n, struct erasure *r, struct archived_history *h) {
  uint8_t record[ERASURE_RECORD_MAX_BYTES];
  const int rc = erasure_decode(content, n, r);
  const size_t at = rc ? n : erasure_encode(r, record);
  *h = (struct archived_history){.epoch = n >= at + 8 ? get_u64(content + at) : 0};
  for (size_t i = at + 8; i + 8 <= n && h->epochs.count < EPOCH_HASHES_MAX; i += 8)
    h->epochs.at[h->epochs.count++] = get_u64(content + i);
  if (n >= at + 8 && (n - at) % 8 == 4) h->copy_hash = get_u32(content + n - 4);
  return rc;
}

static int decode_object(const struct buf *object, const struct key_ring *ring, struct erasure *r,
                         struct archived_history *h) {
  uint8_t plain[ERASURE_RECORD_MAX_BYTES];
  struct cipher *cipher = NULL;
  const uint64_t key_id = object->len >= 8 ? get_u64(object->data) : 0;
  const size_t overhead = 8 + (key_id ? GCM_NONCE_BYTES + GCM_TAG_BYTES : 8);
  if (object->len < overhead) return dw_fail(DW_CORRUPT, "it is truncated");
  const uint8_t *body = object->data + 8;
  const size_t n = object->len - overhead;
  if (!key_id)
    return get_u64(body + n) == hash64(body, n) ? decode_content(body, n, r, h) : dw_fail(DW_CORRUPT, "it is damaged");
  int rc = key_ring_cipher(ring, key_id, KEY_PURPOSE, "", 0, CIPHER_GCM, &cipher);
  if (rc == DW_OK && !cipher_decrypt(cipher, object->data, 8, body, n, plain))
    rc = dw_fail(DW_CORRUPT, "it is damaged");
  cipher_free(cipher);
  return rc ? rc : decode_content(plain, n, r, h);
}

static int read_object(struct bucket *bucket, const char *name, const struct key_ring *ring, struct erasure *r,
                       struct archived_history *h) {
  struct buf object = {0};
  int rc = bucket_get(bucket, name, ERASURE_OBJECT_BYTES, &object);
  if (unreadable_explain(bucket, rc)) rc = DW_CORRUPT;
  if (rc == DW_OK) rc = decode_object(&object, ring, r, h);
  buf_free(&object);
  return rc;
}

int archive_erasures_read(struct bucket *bucket, const struct erasure_name *name, const struct key_ring *ring,
                          struct erasure *r, struct archived_history *h) {
  return read_object(bucket, record_name(&name->cluster, &name->id).text, ring, r, h);
}

int archive_erasures_check(struct bucket *bucket, const struct hash128 *cluster, const struct hash128 *id,
                           const struct key_ring *ring) {
  struct erasure r;
  struct archived_history history;
  const int rc = read_object(bucket, record_name(cluster, id).text, ring, &r, &history);
  return rc == DW_CORRUPT ? DW_NOT_FOUND : rc == DW_BAD_KEY || rc == DW_UNSUPPORTED ? DW_OK : rc;
}

struct loading {
  struct bucket *bucket;
  const struct key_ring *ring;
  void (*say)(void *arg, const char *sentence);
  void *arg;
  struct restore_point point;
  const struct hash128 *cluster;
  struct erasure_set *later;
  struct concurrent_erasures *concurrent;
  struct buf *names;
};

/* Data of the erasure's own epoch can lack it only by not having reached it, whatever the clocks say. Data of a later
 * epoch lacks it because a failover lost it, and the cluster has gone on with the keys. A timeline of an earlier epoch
 * may have gone on after the erasure, and only its log tells which values are newer. Linked keys have their own times.
 */
static int sort_erasure(const struct loading *l, const struct erasure *r, uint64_t epoch) {
  l->concurrent->by_clocks |= epoch && epoch < l->point.epoch && r->recorded_ms >= l->point.time_ms &&
                              r->recorded_lsn > l->concurrent->last_lsn;
  if (epoch == l->point.epoch || r->recorded_ms >= l->point.time_ms) return erasure_set_add(l->later, r);
  if (epoch < l->point.epoch) return DW_OK;
  if (r->remote) return erasure_set_add(l->later, r);
  return r->requested_ms >= l->point.log_ms ? erasure_set_add(&l->concurrent->set, r) : DW_OK;
}

static int load_object(void *arg, const struct bucket_entry *entry) {
  const struct loading *l = arg;
  struct erasure r = {0};
  struct archived_history history = {0};
  char line[1100];
  if (!bucket_name_valid(entry->name) || is_special(entry)) return DW_OK;
  int rc = read_object(l->bucket, entry->name, l->ring, &r, &history);
  if (rc == DW_OK) rc = sort_erasure(l, &r, history.epoch);
  if (rc == DW_OK && l->say && history.copy_hash && history.epoch > l->point.epoch && !r.remote) {
    snprintf(line, sizeof line,
             "warning: the erasure %.400s was stored after a start from a copy. If that was a copy for tests, delete "
             "this object and restore again, or its keys stay deleted",
             entry->name);
    l->say(l->arg, line);
  }
  if (rc == DW_OK) return buf_append(l->names, &(struct erasure_name){*l->cluster, r.id}, sizeof(struct erasure_name));
  if (rc != DW_CORRUPT && rc != DW_BAD_KEY && rc != DW_UNSUPPORTED) return rc;
  snprintf(line, sizeof line,
           "warning: cannot apply the erasure %.400s, so its keys may be back; erase them again: %.500s", entry->name,
           dw_error_keep().text);
  if (l->say) l->say(l->arg, line);
  return DW_OK;
}

int archive_erasures_load(struct bucket *bucket, const struct hash128 *cluster, const struct key_ring *ring,
                          struct restore_point point, void (*say)(void *, const char *), void *arg,
                          struct erasure_set *later, struct concurrent_erasures *concurrent, struct buf *names) {
  struct loading l = {bucket, ring, say, arg, point, cluster, later, concurrent, names};
  return bucket_list(bucket, archive_name(cluster, FOLDER).text, NULL, load_object, &l);
}
