/* Rewrites the files in DIR/diverged without the changes of erased keys. The other changes may be acknowledged writes
 * that exist nowhere else, so they stay, also those of the same commit. */
#include <string.h>

#include "engine/collections/changes.h"
#include "engine/collections/encoding.h"
#include "engine/commit/batch_v2.h"
#include "engine/core/access.h"
#include "engine/encryption/encryption.h"
#include "engine/erasure/interface/filter.h"
#include "engine/erasure/internal.h"
#include "engine/maintenance/disk_space.h"
#include "engine/role/diverged.h"
#include "engine/role/diverged_rewrite.h"
#include "engine/txn/token_internal.h"
#include "wal/base/minmax.h"
#include "wal/base/status.h"
#include "wal/crypto/block_cipher.h"

struct rewrite {
  dw_engine *e;
  struct erasure_filter *filter;
  const struct diverged_header *header; /* of the current file */
  struct data_age age;                  /* of the current block */
  bool erased;                          /* the current commit has erased data */
  bool is_shared;                       /* the cluster has the current block too */
  struct buf scratch, payload;
  struct buf unfinished; /* the ids of the staged results whose last commit the current file lacks */
  uint64_t tag;          /* the value tag, which that search may find */
  struct block_encryptor encryptor;
  int rc; /* of the file that stopped the listing */
};

static int is_erased(void *arg, struct slice key, bool *erased) {
  const struct rewrite *w = arg;
  enum erasure_verdict verdict;
  const int rc = erasure_filter_key(w->filter, key, w->age, &verdict);
  *erased = verdict == DATA_ERASED;
  return rc;
}

static int check_key(void *arg, struct slice key) {
  struct rewrite *w = arg;
  return w->erased ? DW_OK : is_erased(w, key, &w->erased);
}

/* ---- staged results that never got their key ------------------------------------------------------- */

struct stored_id {
  uint8_t bytes[COLLECTION_ID_BYTES]; /* padded with zeros, which is unambiguous because no id is a prefix of another */
};

/* Sets *id, and returns its offset in w->unfinished, or the length of that. */
static size_t find_unfinished(const struct rewrite *w, const uint8_t *bytes, size_t n, struct stored_id *id) {
  size_t at = 0;
  *id = (struct stored_id){{0}};
  memcpy(id->bytes, bytes, least(n, sizeof id->bytes));
  while (at < w->unfinished.len && memcmp(w->unfinished.data + at, id, sizeof *id) != 0) at += sizeof *id;
  return at;
}

static int note_change(struct rewrite *w, const struct change *c) {
  struct stored_id id;
  if (c->kind == CHANGE_INTERNAL && c->op.type == OP_PUT && c->op.key[0] == NS_OWNERS)
    return find_unfinished(w, c->op.key + 1, c->op.klen - 1, &id) < w->unfinished.len
               ? DW_OK
               : buf_append(&w->unfinished, &id, sizeof id);
  if (c->kind != CHANGE_COLLECTION && c->kind != CHANGE_SPLIT_STRING) return DW_OK;
  const size_t at = find_unfinished(w, c->metadata.id, c->metadata.id_n, &id);
  return at < w->unfinished.len ? buf_splice(&w->unfinished, at, sizeof id, NULL, 0) : DW_OK;
}

/* A commit that cannot be decoded is still checked for its keys later. */
static int note_unfinished(void *arg, struct wal_block **block, bool *replaced) {
  struct rewrite *w = arg;
  struct wal_commit commit;
  struct change c;
  const uint8_t *raw = NULL;
  size_t n = 0;
  *replaced = false;
  int rc = (*block)->h.kind == BLOCK_COMMITS ? wal_block_raw(*block, &w->scratch, &raw, &n) : DW_OK;
  for (size_t at = 0; rc == DW_OK && at < n && (rc = payload_next_commit(raw, n, &at, &commit)) == DW_OK;) {
    struct change_reader reader = changes_begin(w->tag, commit.body, commit.body_bytes);
    while (rc == DW_OK && changes_next(&reader, &c) == DW_OK) rc = note_change(w, &c);
    w->tag = reader.tag;
  }
  return rc;
}

/* Such a part may be the copy of any key, and nothing can be replayed from it. */
static int check_unfinished(struct rewrite *w, const struct wal_commit *commit) {
  struct stored_id id;
  struct wal_op op;
  if (w->erased || body_next_op(commit->body, commit->body_bytes, &(size_t){0}, &op) || op.key[0] != NS_OWNERS ||
      find_unfinished(w, op.key + 1, op.klen - 1, &id) == w->unfinished.len)
    return DW_OK;
  return erasure_filter_system_op(w->filter, &op, w->age, &w->erased);
}

/* ---- rewriting ------------------------------------------------------------------------------------- */

/* The cleanup of deleted collections logs their fields and members, but not their keys. A replay ignores it. */
static int check_cleanup(struct rewrite *w, const struct wal_commit *commit) {
  struct wal_op op, last = {0};
  for (size_t at = 0; body_next_op(commit->body, commit->body_bytes, &at, &op) == DW_OK; last = op)
    if (op.type != OP_DELETE || (op.key[0] != NS_ELEMENTS && op.key[0] != NS_OWNERS)) return DW_OK;
  return last.key ? erasure_filter_system_op(w->filter, &last, w->age, &w->erased) : DW_OK;
}

/* A stored reply may come from a key that the commit has only read. `copy` is where w->payload has the commit's body.
 */
static int clear_replies(struct rewrite *w, const struct wal_commit *commit, uint8_t *copy, bool *changed) {
  struct wal_op op;
  for (size_t at = 0; body_next_op(commit->body, commit->body_bytes, &at, &op) == DW_OK;) {
    struct token_record t;
    bool erased;
    if (op.type != OP_PUT || op.key[0] != NS_TOKENS || op.klen != 1 + TOKEN_BYTES ||
        token_record_see(&t, (const char *)op.val, op.vlen) || !token_has_reply(&t, op.vlen))
      continue;
    const int rc = erasure_filter_system_op(w->filter, &op, w->age, &erased);
    if (rc) return rc;
    if (!erased) continue;
    token_clear_results(copy + (op.val - commit->body), op.vlen);
    *changed |= memcmp(copy + (op.val - commit->body), op.val, op.vlen) != 0;
  }
  return DW_OK;
}

/* Appends the commit, which is encoded as `bytes`, or what is kept of it to w->payload. */
static int filter_commit(struct rewrite *w, const struct wal_commit *commit, struct slice bytes, bool *changed) {
  const size_t body_at = w->payload.len + (size_t)(commit->body - bytes.data);
  if (w->is_shared && !commit_is_staged_part(commit)) { /* a replay does not need it */
    const size_t at = w->payload.len;
    const int rc = erasure_append_empty_commit(&w->payload);
    *changed |= rc == DW_OK && !slice_equal(bytes, (struct slice){w->payload.data + at, w->payload.len - at});
    return rc;
  }
  w->erased = false;
  int rc = check_cleanup(w, commit);
  if (rc == DW_OK) rc = check_unfinished(w, commit);
  const bool has_no_owner = w->erased;
  if (rc == DW_OK) rc = erasure_each_key_of(commit, check_key, w);
  if (rc) return rc;
  *changed |= w->erased;
  if (has_no_owner) return erasure_append_empty_commit(&w->payload);
  if (w->erased) return erasure_strip_commit(commit, w->tag, is_erased, w, &w->payload);
  rc = buf_append(&w->payload, bytes.data, bytes.n);
  return rc ? rc : clear_replies(w, commit, w->payload.data + body_at, changed);
}

/* Replaces *block if it has such commits. */
static int filter_block(void *arg, struct wal_block **block, bool *replaced) {
  struct rewrite *w = arg;
  struct block_header h = (*block)->h;
  struct wal_block *made = NULL;
  struct wal_commit commit;
  const uint8_t *raw = NULL;
  size_t n = 0;
  bool changed = false;
  int rc = h.kind == BLOCK_COMMITS ? wal_block_raw(*block, &w->scratch, &raw, &n) : DW_OK;
  w->payload.len = 0;
  w->is_shared = h.first_lsn <= w->header->from.lsn;
  w->age = erasure_age_of_diverged(w->header, &h);
  for (size_t at = 0, start = 0; rc == DW_OK && at < n; start = at)
    if ((rc = payload_next_commit(raw, n, &at, &commit)) == DW_OK)
      rc = filter_commit(w, &commit, (struct slice){raw + start, at - start}, &changed);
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
  *replaced = true;
  return DW_OK;
}

static int erase_in_file(void *arg, const char *name, int header_rc, const struct diverged_header *header) {
  struct rewrite *w = arg;
  w->header = header;
  bool changed = false;
  w->unfinished.len = 0;
  w->tag = header_rc ? 0 : header->value_tag;
  int rc = header_rc ? header_rc : diverged_rewrite(w->e, name, note_unfinished, w, &changed);
  if (rc == DW_OK) rc = diverged_rewrite(w->e, name, filter_block, w, &changed);
  if (rc == DW_OK && changed)
    engine_log(w->e, DW_LOG_WARN, "erasure: removed the changes of erased keys from " DIVERGED_DIR "/%s", name);
  return w->rc = rc ? dw_fail_prefix(rc, "cannot erase in " DIVERGED_DIR "/%s", name) : DW_OK;
}

int diverged_files_erase(dw_engine *e) {
  struct rewrite w = {.e = e};
  int rc = erasure_filter_create(e, &w.filter);
  if (rc == DW_OK) rc = diverged_list(engine_env(e), engine_dir(e), erase_in_file, &w);
  if (rc == DW_OK) rc = w.rc;
  if (rc != DW_NO_SPACE) disk_space_note_file_rewrite(e, 0);
  erasure_filter_destroy(w.filter);
  cipher_free(w.encryptor.cipher);
  buf_free(&w.scratch);
  buf_free(&w.payload);
  buf_free(&w.unfinished);
  return rc;
}
