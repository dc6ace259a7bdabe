/* Sets up the encryption of a store, and rewrites its files.
 *
 * RocksDB never compacts a cold file by itself. After the key ring's current key has changed, the reclaim job therefore
 * compacts each file that is plain or has another key. The files' headers say what is left, so a crash loses no state.
 */
#include <stdio.h>
#include <stdlib.h>

#include "engine/store/rocksdb/rocksdb_internal.h"
#include "engine/store/rocksdb/rocksdb_process.h"
#include "engine/store/rocksdb/store_env.h"
#include "engine/store/store_files.h"
#include "wal/base/status.h"
#include "wal/crypto/key_ring.h"

#define UNUSED_KEY "\0store.rewritten" /* is only ever deleted */
#define STEP_NS 5000000000u            /* how often a long rewrite pauses and reports its progress */
#define PASSES 4                       /* a compaction may only move a file, and the next one then rewrites it */

struct key_check {
  const struct key_ring *ring;
  uint64_t found; /* the last key that was checked */
};

static int check_key(void *arg, const struct store_file_key *file) {
  struct key_check *c = arg;
  uint8_t unused[CIPHER_KEY_BYTES];
  if (!file->key_id || file->key_id == c->found) return DW_OK;
  c->found = file->key_id;
  return key_ring_derive(c->ring, file->key_id, "check", "", 0, unused);
}

/* RocksDB would report a missing key as corruption. It also reports other errors better than this scan does. */
int rocks_encryption_check(struct rocks *r, const struct store_options *opt) {
  struct key_check check = {.ring = opt->keys};
  r->keys = opt->keys;
  if ((opt->keys || opt->read_only) && store_files_by_key(r->dir, check_key, &check) == DW_BAD_KEY)
    return dw_fail_prefix(DW_BAD_KEY, "%s", r->dir);
  r->encrypted = opt->keys || check.found;
  return DW_OK;
}

/* One custom file system both encrypts the files and stops compactions that would fill the disk. */
int rocks_file_system_create(struct rocks *r, const struct store_options *opt) {
  if (!r->encrypted && !opt->writes_refused) return DW_OK;
  r->env = store_env_create(r->encrypted, opt->keys);
  return r->env ? DW_OK : dw_fail_nomem(sizeof *r);
}

static int refuse_encrypted(void *arg, const struct store_file_key *file) {
  (void)arg;
  return file->key_id ? key_ring_check(NULL, file->key_id) : DW_OK;
}

int rocks_encryption_explain(const struct rocks *r, int rc) {
  if (rc != DW_CORRUPT || r->encrypted) return rc;
  const struct dw_message why = dw_error_keep();
  if (store_files_by_key(r->dir, refuse_encrypted, NULL) == DW_BAD_KEY) return dw_fail_prefix(DW_BAD_KEY, "%s", r->dir);
  return dw_fail_again(rc, &why);
}

int rocks_file_system_attach(const struct rocks *r, rocksdb_options_t **options) {
  if (!r->env || (*options = store_env_attach(r->env, *options))) return DW_OK;
  return dw_fail(DW_UNSUPPORTED, "%s: cannot open the store: RocksDB did not accept a custom file system", r->dir);
}

/* ---- rewriting ---- */

static uint64_t now_ns(void) {
  return env_posix()->ops->mono_ns(env_posix());
}

static uint64_t file_number(const rocksdb_livefiles_t *files, int i) {
  const char *name = rocksdb_livefiles_name(files, i);
  return strtoull(name + strspn(name, "/"), NULL, 10);
}

/* Compacts the table files that have a number up to `last`, or lack the current key. Sets *found if there was one.
 * FOR_NEW_KEY returns DW_WOULD_BLOCK after STEP_NS, or when disk space is requested. */
static int rewrite_tables(struct rocks *r, enum compaction_purpose purpose, uint64_t last, const atomic_bool *stop,
                          bool *found) {
  const rocksdb_livefiles_t *files = rocksdb_livefiles(r->db);
  const uint64_t until_ns = now_ns() + STEP_NS;
  int rc = DW_OK;
  *found = false;
  for (int i = 0; rc == DW_OK && i < rocksdb_livefiles_count(files); i++) {
    char path[PATH_MAX + 64];
    struct store_file_key file;
    snprintf(path, sizeof path, "%s/%s", r->dir, rocksdb_livefiles_name(files, i));
    rc = store_file_key_of(path, &file);
    if (purpose == FOR_NEW_KEY && *found && (r->reclaim.asked || now_ns() > until_ns)) rc = DW_WOULD_BLOCK;
    if (rc || !file.bytes || (file_number(files, i) > last && file.key_id == key_ring_current(r->keys))) continue;
    struct compaction c = compaction_of_file(files, i);
    c.purpose = purpose;
    c.urgent = !stop;
    *found = true;
    rc = stop && atomic_load(stop) ? DW_CLOSED : space_rewrite_range(r, &c);
  }
  rocksdb_livefiles_destroy(files);
  return rc;
}

/* With a key ring, every flush writes a new MANIFEST (rocksdb_options.c). */
static int rewrite_manifest(struct rocks *r) {
  char *err = NULL;
  rocksdb_delete(r->db, r->write, UNUSED_KEY, sizeof UNUSED_KEY - 1, &err);
  return err ? rocks_fail(r, err) : r->base.ops->flush(&r->base, true);
}

struct remaining {
  uint64_t key_id, plain_bytes, old_key_bytes;
  bool any, manifest;
};

static int note_remaining(void *arg, const struct store_file_key *file) {
  struct remaining *left = arg;
  if (file->key_id == left->key_id) return DW_OK;
  left->any = true;
  *(file->key_id ? &left->old_key_bytes : &left->plain_bytes) += file->bytes;
  left->manifest |= file->bytes && strncmp(file->name, "MANIFEST-", 9) == 0;
  return DW_OK;
}

bool rocks_encryption_rewrite_step(struct rocks *r) {
  struct remaining left = {.key_id = key_ring_current(r->keys)};
  bool found = false;
  if (!left.key_id) return true;
  if (store_files_by_key(r->dir, note_remaining, &left)) return false;
  r->reclaim.plain_bytes = left.plain_bytes;
  r->reclaim.old_key_bytes = left.old_key_bytes;
  if (r->reclaim.paused) return false;
  const int rc = left.any ? rewrite_tables(r, FOR_NEW_KEY, 0, &r->reclaim.stop, &found) : DW_NOT_FOUND;
  if (rc != DW_NO_SPACE) r->space.needed[FOR_NEW_KEY] = 0; /* RocksDB may have compacted the files by itself */
  if (rc == DW_OK && !found && left.manifest && !r->reclaim.manifest_rewritten)
    r->reclaim.manifest_rewritten = rewrite_manifest(r) == DW_OK;
  return !left.any;
}

static uint64_t last_file_number(struct rocks *r) {
  const rocksdb_livefiles_t *files = rocksdb_livefiles(r->db);
  uint64_t last = 0;
  for (int i = 0; i < rocksdb_livefiles_count(files); i++)
    if (file_number(files, i) > last) last = file_number(files, i);
  rocksdb_livefiles_destroy(files);
  return last;
}

int rocks_rewrite(struct store *s, const atomic_bool *stop) {
  struct rocks *r = rocks_of(s);
  int rc = s->ops->flush(s, true);
  if (rc) return rc;
  if (!process_enter()) return DW_CLOSED;
  const uint64_t last = last_file_number(r);
  bool found = true;
  for (int pass = 0; rc == DW_OK && found && pass < PASSES; pass++)
    rc = rewrite_tables(r, FOR_REWRITE, last, stop, &found);
  if (rc == DW_OK && !found)
    rc = rewrite_manifest(r);
  else if (rc != DW_NO_SPACE)
    rc = dw_fail(DW_IO, "%s: cannot rewrite the store's files: a compaction failed or was cancelled", r->dir);
  process_leave();
  return rc;
}
