/* Rewrites the files in DIR/diverged without the commits that name erased keys. The other commits may be acknowledged
 * writes that exist nowhere else, so they stay. A commit is removed as a whole, so that a replay cannot apply half of a
 * transaction. A placeholder keeps its LSN. */
#include <stdio.h>
#include <stdlib.h>

#include "engine/core/access.h"
#include "engine/encryption/encryption.h"
#include "engine/erasure/internal.h"
#include "engine/lifecycle/identity.h"
#include "engine/merge/exchange.h"
#include "engine/prepared/record.h"
#include "engine/txn/reservations.h"
#include "wal/crypto/block_cipher.h"

/* A commit that deletes a key which never exists */
static const uint8_t PLACEHOLDER[] = {0, 1, 4, OP_DELETE, 2, NS_ERASURES, 'x'};

struct rewrite {
  dw_engine *e;
  struct erasure_set *set;
  struct diverged_header header;
  struct buf scratch, payload;
  struct block_encryptor encryptor;
  bool changed;
};

/* Returns the user's key that the operation names, or an empty one. */
static struct slice key_of(const struct wal_op *op) {
  struct slice key = {op->key + 1, op->klen - 1}, none = {0};
  struct merge_key merged;
  if (ns_is_database(op->key[0])) return key;
  if (op->key[0] == NS_MERGE_STATE) return merge_key_parse(key, &merged) ? merged.key : none;
  return reservation_counter_key(op, &key.data, &key.n) ? key : none;
}

/* Returns the locks of the transaction that the operation prepares. They name all keys of its stored writes. */
static struct slice locks_of(const struct wal_op *op) {
  struct prepared_record r;
  const bool prepares = op->type == OP_PUT && op->key[0] == NS_PREPARED && op->key[1] == KIND_PREPARED;
  return prepares && prepared_record_decode((struct slice){op->val, op->vlen}, &r) == DW_OK ? r.locks
                                                                                            : (struct slice){0};
}

static int is_erased(struct rewrite *w, struct slice key, uint64_t written_ms, bool *erased) {
  struct erasure *r;
  const int rc = erasure_set_match(w->set, key.data, key.n, &r);
  *erased = rc == DW_OK && r && written_ms <= r->recorded_ms;
  return rc;
}

static int names_erased_key(struct rewrite *w, const struct wal_commit *commit, uint64_t written_ms, bool *erased) {
  struct wal_op op;
  int rc = DW_OK;
  *erased = false;
  for (size_t at = 0; !rc && !*erased && body_next_op(commit->body, commit->body_bytes, &at, &op) == DW_OK;) {
    struct key_lock lock;
    rc = is_erased(w, key_of(&op), written_ms, erased);
    for (struct slice locks = locks_of(&op); !rc && !*erased && key_lock_next(&locks, &lock);)
      rc = is_erased(w, lock.key, written_ms, erased);
  }
  return rc;
}

/* Replaces *block if it has such commits. */
static int filter_block(struct rewrite *w, struct wal_block **block) {
  struct block_header h = (*block)->h;
  struct wal_block *made = NULL;
  struct wal_commit commit;
  const uint8_t *raw = NULL;
  size_t n = 0;
  bool changed = false, erased;
  int rc = h.kind == BLOCK_COMMITS ? wal_block_raw(*block, &w->scratch, &raw, &n) : DW_OK;
  w->payload.len = 0;
  for (size_t at = 0, start = 0; rc == DW_OK && at < n; start = at) {
    if ((rc = payload_next_commit(raw, n, &at, &commit)) ||
        (rc = names_erased_key(w, &commit, h.wall_ns / 1000000u, &erased)))
      break;
    changed |= erased;
    rc = buf_append(&w->payload, erased ? PLACEHOLDER : raw + start, erased ? sizeof PLACEHOLDER : at - start);
  }
  if (rc || !changed) return rc;
  if (h.version < BATCH_NEWER_BLOCK) h.version = BATCH_NEWER_BLOCK;
  rc = wal_block_create(&h, w->payload.data, w->payload.len, 1, &made);
  if (rc == DW_OK && h.key_id)
    rc = block_encryptor_prepare(&w->encryptor, engine_env(w->e), encryption_of(w->e)->ring, h.key_id);
  if (rc == DW_OK && h.key_id) rc = wal_block_encrypt(&w->encryptor, &made);
  wal_block_unref(rc ? made : *block);
  if (rc) return rc;
  made->h.epoch = h.epoch;
  made->h.first_lsn = h.first_lsn;
  made->h.commit_lsn = h.commit_lsn;
  *block = made;
  w->changed = true;
  return DW_OK;
}

/* Without `to`, it only sets w->changed. */
static int copy_blocks(struct rewrite *w, const char *path, struct env_file *to) {
  struct diverged_header *h = &w->header;
  struct diverged_file *from = NULL;
  struct wal_block *block;
  uint8_t head[DIVERGED_HEADER_BYTES];
  int rc = diverged_open(engine_env(w->e), path, h, &from);
  if (rc) return rc;
  h->bytes = 0;
  h->end.chain = h->from.chain;
  while (rc == DW_OK && (rc = diverged_next(from, &block)) == DW_OK) {
    if ((rc = filter_block(w, &block)) == DW_OK && to) {
      block_header_seal(&block->h, &h->end.chain, block->bytes);
      rc = env_pwrite(engine_env(w->e), to, DIVERGED_HEADER_BYTES + h->bytes, block->bytes,
                      block_total_bytes(&block->h));
      h->end.chain = block->h.chain;
      h->bytes += block_total_bytes(&block->h);
    }
    wal_block_unref(block);
  }
  diverged_close(from);
  if (rc != DW_NOT_FOUND) return rc;
  diverged_header_encode(h, head);
  return to ? env_pwrite(engine_env(w->e), to, 0, head, sizeof head) : DW_OK;
}

static int replace_file(struct rewrite *w, const char *dir, const char *path) {
  struct env *env = engine_env(w->e);
  struct env_file *old = NULL, *made = NULL;
  char *temporary = path_join(dir, "erasure.tmp");
  int rc = temporary ? env->ops->open(env, temporary, ENV_CREATE, &made) : DW_NO_MEMORY;
  if (rc == DW_OK) rc = env->ops->truncate(made, 0);
  if (rc == DW_OK) rc = copy_blocks(w, path, made);
  if (rc == DW_OK) rc = env->ops->fdatasync(made);
  if (rc == DW_OK) rc = env->ops->open(env, path, ENV_WRITE, &old);
  if (rc == DW_OK) rc = env->ops->rename(env, temporary, path);
  if (rc == DW_OK) rc = env->ops->sync_dir(env, dir);
  if (rc == DW_OK) rc = wal_overwrite_file(env, old);
  if (old) env->ops->close(old);
  if (made) env->ops->close(made);
  free(temporary);
  return rc;
}

static int erase_in_file(void *arg, const char *name, int header_rc, const struct diverged_header *header) {
  struct rewrite *w = arg;
  (void)header;
  char *dir = path_join(engine_dir(w->e), DIVERGED_DIR), *path = dir ? path_join(dir, name) : NULL;
  w->changed = false;
  int rc = header_rc ? header_rc : path ? copy_blocks(w, path, NULL) : DW_NO_MEMORY;
  if (rc == DW_OK && w->changed && (rc = replace_file(w, dir, path)) == DW_OK)
    engine_log(w->e, DW_LOG_WARN, "erasure: removed the commits that name erased keys from " DIVERGED_DIR "/%s", name);
  free(path);
  free(dir);
  return rc ? dw_fail_prefix(rc, "cannot erase in " DIVERGED_DIR "/%s", name) : DW_OK;
}

int diverged_files_erase(dw_engine *e, struct erasure_set *set) {
  struct rewrite w = {.e = e, .set = set};
  const int rc = diverged_list(engine_env(e), engine_dir(e), erase_in_file, &w);
  cipher_free(w.encryptor.cipher);
  buf_free(&w.scratch);
  buf_free(&w.payload);
  return rc;
}
