/* See backup_list.h. */
#include "replication/archive/backup/backup_list.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "replication/archive/log/object.h"
#include "replication/archive/log/unreadable.h"
#include "replication/util/text.h"

static int read_manifest(struct bucket *bucket, const char *name, struct base *out, bool *unreadable) {
  struct buf bytes = {0};
  int rc = bucket_get(bucket, name, BASE_MAX_BYTES, &bytes);
  *unreadable = unreadable_explain(bucket, rc);
  if (*unreadable) rc = dw_fail_prefix(DW_CORRUPT, "%s/%s is unreadable", bucket->url, name);
  if (rc == DW_OK && (rc = base_decode(bytes.data, bytes.len, out))) dw_fail_prefix(rc, "%s/%s", bucket->url, name);
  buf_free(&bytes);
  if (rc) return rc;
  const struct base_name own = base_manifest_name(out);
  if (strcmp(own.text, name) == 0) return DW_OK;
  base_free(out);
  return dw_fail(DW_CORRUPT, "%s/%s is foreign: it holds the manifest of a different base backup, %s", bucket->url,
                 name, own.text);
}

int bases_read(struct bucket *bucket, const char *name, struct base *out) {
  return read_manifest(bucket, name, out, &(bool){false});
}

struct listing {
  struct bucket *bucket;
  bases_say_fn *say, *say_unreadable;
  void *arg;
  struct buf all;
  size_t unread;
  dw_lsn unread_lsn;
};

static int take_manifest(void *arg, const struct bucket_entry *entry) {
  struct listing *l = arg;
  struct base b = {0};
  bool unreadable = false;
  if (l->all.len / sizeof(struct base_info) + l->unread >= BASES_MAX)
    return dw_fail(DW_UNSUPPORTED, "%s has more than %u base backups of one cluster, which is not supported",
                   l->bucket->url, BASES_MAX);
  int rc = bucket_name_valid(entry->name) ? read_manifest(l->bucket, entry->name, &b, &unreadable)
                                          : dw_fail(DW_CORRUPT, "%s/%.200s: the object is not a base backup manifest",
                                                    l->bucket->url, entry->name);
  if (rc == DW_NOT_FOUND) return DW_OK; /* removed since it was listed */
  if (rc == DW_CORRUPT || rc == DW_UNSUPPORTED) {
    struct dw_message why = dw_error_keep();
    text_printable(why.text);
    bases_say_fn *say = unreadable ? l->say_unreadable : l->say;
    if (say) say(l->arg, why.text);
    const dw_lsn lsn = strtoull(strrchr(entry->name, '/') + 1, NULL, 10);
    if (lsn > l->unread_lsn) l->unread_lsn = lsn;
    l->unread++;
    return DW_OK;
  }
  if (rc) return rc;
  const struct base_info info = {base_manifest_name(&b), b.copy.pos, b.set, b.time_ns, b.copy.total_bytes, b.records};
  base_free(&b);
  return buf_append(&l->all, &info, sizeof info);
}

/* An idle cluster can have several base backups of one LSN. The newest must come last: it may replace a broken one. */
static int by_lsn_and_age(const void *a, const void *b) {
  const struct base_info *x = a, *y = b;
  if (x->pos.lsn != y->pos.lsn) return x->pos.lsn < y->pos.lsn ? -1 : 1;
  if (x->set.begun_ns != y->set.begun_ns) return x->set.begun_ns < y->set.begun_ns ? -1 : 1;
  return strcmp(x->name.text, y->name.text);
}

int bases_list(struct bucket *bucket, const struct hash128 *cluster, bases_say_fn *say, void *arg, struct bases *out) {
  return bases_list_by_cause(bucket, cluster, say, say, arg, out);
}

int bases_list_by_cause(struct bucket *bucket, const struct hash128 *cluster, bases_say_fn *say,
                        bases_say_fn *say_unreadable, void *arg, struct bases *out) {
  struct listing l = {.bucket = bucket, .say = say, .say_unreadable = say_unreadable, .arg = arg};
  const int rc = bucket_list(bucket, base_folder(cluster, "base").text, NULL, take_manifest, &l);
  if (l.all.len) qsort(l.all.data, l.all.len / sizeof *out->all, sizeof *out->all, by_lsn_and_age);
  if (rc)
    buf_free(&l.all);
  else
    *out = (struct bases){(struct base_info *)(void *)l.all.data, l.all.len / sizeof *out->all, l.unread, l.unread_lsn};
  return rc;
}

void bases_free(struct bases *b) {
  free(b->all);
  *b = (struct bases){0};
}

/* ---- chunks ---- */

struct listed_chunk {
  struct hash128 hash;
  uint64_t bytes;
  bool cold;
};

struct chunk_listing {
  size_t prefix;
  struct buf all; /* sorted by name, and therefore by hash */
};

static int take_chunk(void *arg, const struct bucket_entry *entry) {
  struct chunk_listing *l = arg;
  struct listed_chunk chunk = {.bytes = entry->bytes, .cold = entry->cold};
  const char *hex = entry->name + l->prefix;
  return archive_name_hash(&hex, '\0', &chunk.hash) ? buf_append(&l->all, &chunk, sizeof chunk) : DW_OK;
}

static int by_hash(const void *a, const void *b) {
  return memcmp(a, b, sizeof(struct hash128));
}

static int probe_chunk(struct bucket *bucket, const struct base *b, const struct hash128 *hash, bool *unreadable) {
  const struct base_name name = base_chunk_name(&b->cluster, &b->set, hash);
  const int rc = unreadable_probe(bucket, name.text);
  if (rc != DW_CORRUPT) return rc;
  *unreadable = true;
  return dw_fail_prefix(rc, "the base backup of LSN %llu is unavailable: %s/%s is unreadable",
                        (unsigned long long)b->copy.pos.lsn, bucket->url, name.text);
}

/* `probes` NULL: a chunk that is listed as cold counts as missing. */
static int find_chunks(struct bucket *bucket, const struct base *b, size_t *probes, bool *has, uint32_t *missing,
                       bool *unreadable) {
  const struct base_name prefix = base_chunk_name(&b->cluster, &b->set, NULL);
  struct chunk_listing l = {.prefix = strlen(prefix.text)};
  int rc = bucket_list(bucket, prefix.text, NULL, take_chunk, &l);
  const size_t n = l.all.len / sizeof(struct listed_chunk);
  *missing = 0;
  for (struct base_chunk p = {0}; rc == DW_OK && base_next_chunk(b, &p);) {
    const struct listed_chunk *found = n ? bsearch(&b->hashes[p.number], l.all.data, n, sizeof *found, by_hash) : NULL;
    has[p.number] = found && found->bytes == p.bytes && (probes || !found->cold);
    *missing += !has[p.number];
    if (!found || !found->cold || !probes || !*probes) continue;
    --*probes;
    rc = probe_chunk(bucket, b, &found->hash, unreadable);
  }
  buf_free(&l.all);
  return rc;
}

int bases_find_chunks(struct bucket *bucket, const struct base *b, bool *has, uint32_t *missing) {
  return find_chunks(bucket, b, NULL, has, missing, &(bool){false});
}

int bases_check_readable(struct bucket *bucket, const struct base_info *info, size_t probes, bool *unreadable) {
  struct base b = {0};
  uint32_t missing = 0;
  bool ignored;
  if (!unreadable) unreadable = &ignored;
  int rc = read_manifest(bucket, info->name.text, &b, unreadable);
  bool *has = rc == DW_OK ? calloc((size_t)b.chunks + 1, sizeof *has) : NULL;
  if (rc == DW_OK) rc = has ? find_chunks(bucket, &b, &probes, has, &missing, unreadable) : dw_fail_nomem(b.chunks);
  for (uint32_t i = 0; rc == DW_OK && has && i < b.chunks; i++)
    if (!has[i])
      rc = dw_fail(DW_CORRUPT,
                   "%s/%s is missing or has the wrong size: the base backup of LSN %llu lacks %u of its %u chunks",
                   bucket->url, base_chunk_name(&b.cluster, &b.set, &b.hashes[i]).text,
                   (unsigned long long)b.copy.pos.lsn, missing, b.chunks);
  free(has);
  base_free(&b);
  return rc;
}

int bases_check_usable(struct bucket *bucket, const struct base_info *info, bool *unreadable) {
  struct base b = {0};
  struct base_chunk largest = {0};
  bool ignored;
  if (!unreadable) unreadable = &ignored;
  int rc = bases_check_readable(bucket, info, UNREADABLE_PROBE_ALL, unreadable);
  if (rc == DW_OK) rc = read_manifest(bucket, info->name.text, &b, unreadable);
  for (struct base_chunk p = {0}; rc == DW_OK && base_next_chunk(&b, &p);)
    if (p.bytes > largest.bytes) largest = p;
  if (largest.bytes) rc = probe_chunk(bucket, &b, &b.hashes[largest.number], unreadable);
  base_free(&b);
  return rc;
}

int bases_verify(struct bucket *bucket, const char *manifest) {
  struct base b = {0};
  struct buf bytes = {0};
  /* A manifest that the store refuses to send, such as a cold one, must give the store's error and not count as broken.
   */
  int rc = bucket_get_range(bucket, manifest, 0, 1, &bytes);
  if (rc == DW_OK) rc = bases_read(bucket, manifest, &b);
  for (struct base_chunk p = {0}; rc == DW_OK && base_next_chunk(&b, &p);) {
    const struct base_name name = base_chunk_name(&b.cluster, &b.set, &b.hashes[p.number]);
    if ((rc = bucket_get(bucket, name.text, p.bytes, &bytes))) break;
    const struct hash128 found = hash128(bytes.data, bytes.len);
    if (!hash128_eq(&found, &b.hashes[p.number]))
      rc = dw_fail(DW_CORRUPT, "%s/%s is damaged: its contents do not match its hash", bucket->url, name.text);
  }
  buf_free(&bytes);
  base_free(&b);
  return rc;
}
