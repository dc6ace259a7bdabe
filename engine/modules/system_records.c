/* See system_records.h. */
#include "engine/modules/system_records.h"

#include <assert.h>
#include <stdlib.h>
#include <string.h>

#include "engine/store/store.h"

int block_each_put(const struct wal_block *b, uint8_t ns, const char *key,
                   int (*visit)(void *arg, const char *value, size_t n), void *arg) {
  const size_t klen = strlen(key);
  struct buf scratch = {0};
  struct wal_commit c;
  struct wal_op op;
  const uint8_t *raw = NULL;
  size_t n = 0;
  int rc = wal_block_raw(b, &scratch, &raw, &n);
  for (size_t at = 0; rc == DW_OK && payload_next_commit(raw, n, &at, &c) == DW_OK;)
    for (size_t op_at = 0; rc == DW_OK && body_next_op(c.body, c.body_bytes, &op_at, &op) == DW_OK;)
      if (op.type == OP_PUT && op.klen == 1 + klen && op.key[0] == ns && memcmp(op.key + 1, key, klen) == 0)
        rc = visit(arg, (const char *)op.val, op.vlen);
  buf_free(&scratch);
  return rc;
}

/* Returns the module's record if it has one of the features, or else NULL. */
static const struct system_record *record_of(size_t module, uint32_t features) {
  const struct system_record *r = engine_modules[module]->record;
  return r && r->feature & features ? r : NULL;
}

struct decoding {
  struct record_search *search;
  size_t module;
};

static int decode(void *decoding, const char *value, size_t n) {
  const struct decoding *d = decoding;
  struct found_record *newest = &d->search->found[d->module];
  void *decoded = NULL;
  const int rc = engine_modules[d->module]->record->decode(d->search, value, n, &decoded);
  if (rc || !decoded) {
    free(decoded);
    return rc;
  }
  free(newest->decoded);
  *newest = (struct found_record){decoded, d->search->lsn};
  return DW_OK;
}

int system_records_find_in(struct record_search *s, const struct wal_block *b, dw_lsn lsn) {
  s->lsn = lsn;
  for (size_t i = 0; i < MODULE_COUNT; i++) {
    const struct system_record *r = record_of(i, s->features & b->h.flags);
    if (!r) continue;
    int rc = r->check_block ? r->check_block(s->engine, b) : DW_OK;
    if (rc == DW_NOT_FOUND) continue;
    if (rc || (rc = block_each_put(b, r->ns, r->key, decode, &(struct decoding){s, i}))) return rc;
  }
  return DW_OK;
}

static int find_in_store(struct record_search *s, struct store *store) {
  for (size_t i = 0; i < MODULE_COUNT; i++) {
    const struct system_record *r = record_of(i, s->features);
    if (!r) continue;
    uint8_t key[16] = {r->ns};
    const size_t klen = strlen(r->key);
    assert(klen < sizeof key);
    memcpy(key + 1, r->key, klen);
    const int rc = store->ops->look(store, key, 1 + klen, decode, &(struct decoding){s, i});
    if (rc && rc != DW_NOT_FOUND) return rc;
  }
  return DW_OK;
}

int system_records_find(struct record_search *s, struct store *store, struct wal *wal, const struct wal_pos *from,
                        dw_lsn upto) {
  struct wal_cursor *cursor = NULL;
  struct wal_block *block;
  s->complete = true;
  int rc = find_in_store(s, store);
  if (rc || !wal) return rc;
  rc = wal_cursor_open(wal, from, &cursor);
  while (rc == DW_OK && (rc = wal_cursor_next(cursor, upto, &block)) == DW_OK) {
    rc = system_records_find_in(s, block, block->h.first_lsn);
    wal_block_unref(block);
  }
  wal_cursor_close(cursor);
  return rc == DW_NOT_FOUND ? DW_OK : rc;
}

uint32_t system_records_after(const struct modules *all, dw_lsn lsn) {
  uint32_t features = 0;
  for (size_t i = 0; i < MODULE_COUNT; i++)
    if (all->installed[i].lsn > lsn) features |= engine_modules[i]->record->feature;
  return features;
}

void system_records_install(struct modules *all, struct record_search *s) {
  for (size_t i = 0; i < MODULE_COUNT; i++) {
    const struct system_record *r = record_of(i, s->features);
    if (!r || !(s->complete || s->found[i].decoded)) continue;
    const struct found_record replaced = all->installed[i];
    all->installed[i] = s->found[i];
    s->found[i] = replaced;
    r->install(s->engine, all->installed[i].decoded);
  }
}

void system_records_free(struct record_search *s) {
  for (size_t i = 0; i < MODULE_COUNT; i++) free(s->found[i].decoded);
}
