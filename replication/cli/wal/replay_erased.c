/* See replay_erased.h. The purge (engine/erasure/diverged_files.c) cannot reach a copy of the file. */
#include "replication/cli/wal/replay_erased.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "engine/collections/changes.h"
#include "engine/role/diverged.h"
#include "replication/cli/cli.h"
#include "wal/base/hash.h"
#include "wal/base/status.h"

struct commit {
  dw_lsn lsn;
  struct data_age age;
};

struct search {
  struct erased_keys *primary;
  struct replay_erasures *out;
  struct buf scratch, key_bytes;
  struct diverged_header header;
  struct commit current;
  dw_lsn last_found;
  size_t count;
  struct slice keys[ERASED_KEYS_MAX]; /* only their lengths are set while `key_bytes` grows */
  struct commit commits[ERASED_KEYS_MAX];
  struct last_erasure answers[ERASED_KEYS_MAX];
};

/* The position of the record needs another request, so the times are tried first. */
static bool is_erased(struct search *s, const struct commit *commit, const struct last_erasure *erasure) {
  dw_point record = {0};
  if (erasure_follows_diverged(record, erasure->recorded_ms, commit->age)) return true;
  if (erased_keys_find_record(s->primary, erasure->id, &record))
    return erasure_follows_diverged(record, erasure->recorded_ms, commit->age);
  cli_wrong(s->primary->command,
            "warning: LSN %llu names a key of the erasure %s, and only the clocks say that it is newer, so erased "
            "data may come back. An exact check needs the monitor permission and an upgraded primary",
            (unsigned long long)commit->lsn, erasure->id);
  return false;
}

static uint64_t fingerprint(struct slice key, const struct last_erasure *erasure) {
  return hash64(key.data, key.n) ^ hash64(erasure->id, strlen(erasure->id));
}

static int by_value(const void *x, const void *y) {
  const uint64_t *a = x, *b = y;
  return (*a > *b) - (*a < *b);
}

static bool has_hash(const struct buf *set, uint64_t hash) {
  return set->len && bsearch(&hash, set->data, set->len / sizeof hash, sizeof hash, by_value);
}

static int add_hash(struct buf *set, uint64_t hash) {
  return buf_append(set, &hash, sizeof hash);
}

static void sort_hashes(struct buf *set) {
  if (set->len) qsort(set->data, set->len / sizeof(uint64_t), sizeof(uint64_t), by_value);
}

bool replay_knew_erasure(const struct replay_erasures *x, struct slice key, const struct last_erasure *erasure) {
  return has_hash(&x->known, fingerprint(key, erasure));
}

static uint64_t hash_change(dw_lsn lsn, struct slice key) {
  return hash64(key.data, key.n) + lsn;
}

struct stripped_commit {
  const struct buf *changes;
  dw_lsn lsn;
};

static int was_found(void *arg, struct slice key, bool *erased) {
  const struct stripped_commit *c = arg;
  *erased = has_hash(c->changes, hash_change(c->lsn, key));
  return DW_OK;
}

int replay_strip_erased(const struct replay_erasures *x, dw_lsn lsn, uint64_t tag, struct wal_commit *commit,
                        struct buf *room) {
  if (!has_hash(&x->changes, hash_change(lsn, (struct slice){0}))) return DW_OK;
  room->len = 0;
  const int rc = erasure_strip_commit(commit, tag, was_found, &(struct stripped_commit){&x->changes, lsn}, room);
  return rc ? rc : payload_next_commit(room->data, room->len, &(size_t){0}, commit);
}

static int ask(struct search *s) {
  for (size_t i = 0, at = 0; i < s->count; at += s->keys[i++].n) s->keys[i].data = s->key_bytes.data + at;
  int rc = erased_keys_ask(s->primary, s->keys, s->count, s->answers);
  for (size_t i = 0; rc == DW_OK && i < s->count; i++) {
    const struct last_erasure *erasure = &s->answers[i];
    const struct commit *commit = &s->commits[i];
    if (!erasure->id[0]) continue;
    rc = add_hash(&s->out->known, fingerprint(s->keys[i], erasure));
    if (rc || !is_erased(s, commit, erasure)) continue;
    rc = add_hash(&s->out->changes, hash_change(commit->lsn, s->keys[i]));
    if (rc || commit->lsn == s->last_found) continue;
    s->last_found = commit->lsn;
    s->out->commits++;
    printf("LSN %llu: names a key of the erasure %s; the replay skips that key\n", (unsigned long long)commit->lsn,
           erasure->id);
    rc = add_hash(&s->out->changes, hash_change(commit->lsn, (struct slice){0}));
  }
  s->count = s->key_bytes.len = 0;
  return rc;
}

static int add_key(void *arg, struct slice key) {
  struct search *s = arg;
  const int rc = buf_append(&s->key_bytes, key.data, key.n);
  if (rc) return rc;
  s->keys[s->count].n = key.n;
  s->commits[s->count] = s->current;
  return ++s->count == ERASED_KEYS_MAX ? ask(s) : DW_OK;
}

static int search_block(struct search *s, const struct wal_block *b) {
  struct wal_commit commit;
  const uint8_t *raw = NULL;
  size_t n = 0;
  int rc = wal_block_raw(b, &s->scratch, &raw, &n);
  s->current = (struct commit){b->h.first_lsn, erasure_age_of_diverged(&s->header, &b->h)};
  for (size_t at = 0; rc == DW_OK && at < n; s->current.lsn++)
    if ((rc = payload_next_commit(raw, n, &at, &commit)) == DW_OK &&
        (s->current.lsn > s->header.from.lsn || commit_is_staged_part(&commit)))
      rc = erasure_each_key_of(&commit, add_key, s);
  return rc;
}

int replay_find_erased(const char *path, struct erased_keys *primary, struct replay_erasures *out) {
  struct diverged_file *file = NULL;
  struct wal_block *b;
  struct search *s = calloc(1, sizeof *s);
  if (!s) return dw_fail_nomem(sizeof *s);
  s->primary = primary;
  s->out = out;
  int rc = diverged_open(env_posix(), path, &s->header, &file);
  while (rc == DW_OK && (rc = diverged_next(file, &b)) == DW_OK) {
    if (b->h.kind == BLOCK_COMMITS) rc = search_block(s, b);
    wal_block_unref(b);
  }
  if (file && rc == DW_NOT_FOUND) rc = ask(s);
  sort_hashes(&out->known);
  sort_hashes(&out->changes);
  diverged_close(file);
  buf_free(&s->scratch);
  buf_free(&s->key_bytes);
  free(s);
  return rc;
}
