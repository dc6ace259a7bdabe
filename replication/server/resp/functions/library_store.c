/* See library_store.h. */
#include "replication/server/resp/functions/library_store.h"

#include <stdlib.h>

#include "engine/collections/encoding.h"
#include "engine/collections/records.h"
#include "engine/commit/batch_v2.h"
#include "replication/server/rdb/writer.h"
#include "replication/server/resp/exec/script_cache.h"

#define RECORD_KEY_START "library:"
#define RDB_OPCODE_LIBRARY 245u

static const struct slice index_key = {(const uint8_t *)LIBRARY_INDEX_KEY, sizeof LIBRARY_INDEX_KEY - 1};

struct record_key {
  uint8_t bytes[sizeof RECORD_KEY_START - 1 + SHA_DIGITS];
};

static struct record_key record_key(const char *sha) {
  struct record_key key = {RECORD_KEY_START};
  memcpy(key.bytes + sizeof RECORD_KEY_START - 1, sha, SHA_DIGITS);
  return key;
}

/* ---- reading --------------------------------------------------------------------------------------- */

static int read_library(const struct keyspace *k, const struct library_set *known, const char *sha,
                        struct library **out) {
  for (size_t i = 0; known && i < known->count; i++) {
    if (memcmp(known->index.data + i * SHA_DIGITS, sha, SHA_DIGITS) != 0) continue;
    *out = library_hold(known->libraries[i]);
    return DW_OK;
  }
  const struct record_key key = record_key(sha);
  struct buf record = {0};
  int rc = keyspace_get(k, NS_CLUSTER, (struct slice){key.bytes, sizeof key.bytes}, &(struct value_head){0}, &record);
  if (rc == DW_OK) rc = library_create(sha, buf_slice(&record), out);
  buf_free(&record);
  return rc == DW_NOT_FOUND ? dw_fail(DW_CORRUPT, "a stored library of functions is missing") : rc;
}

static int read_set(const struct keyspace *k, const struct library_set *known, struct slice index,
                    struct library_set **out) {
  if (index.n % SHA_DIGITS) return dw_fail(DW_CORRUPT, "the stored list of libraries is damaged");
  const size_t count = index.n / SHA_DIGITS;
  struct library **libraries = (struct library **)calloc(count + 1, sizeof(struct library *));
  if (!libraries) return dw_fail_nomem(index.n);
  int rc = DW_OK;
  for (size_t i = 0; rc == DW_OK && i < count; i++)
    rc = read_library(k, known, (const char *)index.data + i * SHA_DIGITS, &libraries[i]);
  if (rc == DW_OK) rc = library_set_create(libraries, count, out);
  for (size_t i = 0; i < count; i++) library_release(libraries[i]);
  free((void *)libraries);
  return rc;
}

int library_store_read(const struct keyspace *k, struct library_set *known, struct library_set **out) {
  struct buf index = {0};
  int rc = keyspace_get(k, NS_CLUSTER, index_key, &(struct value_head){0}, &index);
  if (rc == DW_NOT_FOUND) rc = DW_OK;
  if (rc == DW_OK && known && slice_equal(buf_slice(&index), buf_slice(&known->index)))
    *out = library_set_hold(known);
  else if (rc == DW_OK)
    rc = read_set(k, known, buf_slice(&index), out);
  buf_free(&index);
  return rc;
}

/* ---- writing --------------------------------------------------------------------------------------- */

static bool contains(const struct library_set *s, const struct library *l) {
  const struct library *found = library_set_find(s, l->name);
  return found && strcmp(found->sha, l->sha) == 0;
}

/* The index is written even if it is unchanged, so that the command has a commit of its own to wait for. */
int library_store_write(dw_batch *out, const struct library_set *from, const struct library_set *to) {
  int rc = batch_put_in(out, NS_CLUSTER, index_key.data, index_key.n, to->index.data, to->index.len);
  for (size_t i = 0; rc == DW_OK && i < from->count; i++) {
    const struct record_key key = record_key(from->libraries[i]->sha);
    if (!contains(to, from->libraries[i])) rc = batch_delete_in(out, NS_CLUSTER, key.bytes, sizeof key.bytes);
  }
  for (size_t i = 0; rc == DW_OK && i < to->count; i++) {
    const struct library *l = to->libraries[i];
    const struct record_key key = record_key(l->sha);
    if (!contains(from, l)) rc = batch_put_in(out, NS_CLUSTER, key.bytes, sizeof key.bytes, l->record, l->record_n);
  }
  return rc;
}

/* ---- payloads -------------------------------------------------------------------------------------- */

int library_payload_write(const struct library_set *s, struct buf *out) {
  struct rdb_writer w = {0};
  for (size_t i = 0; i < s->count; i++) {
    rdb_write_bytes(&w, &(uint8_t){RDB_OPCODE_LIBRARY}, 1);
    rdb_write_string(&w, s->libraries[i]->code);
  }
  const int rc = rdb_finish_payload(&w);
  *out = w.out;
  return rc;
}

int library_payload_next(struct slice *rest, struct buf *code) {
  struct rdb_string_head head;
  const uint8_t *opcode = rdb_take(rest, 1);
  if (!opcode || *opcode != RDB_OPCODE_LIBRARY) return dw_fail(DW_INVALID, "given type is not a function");
  int rc = rdb_take_string_head(rest, &head);
  if (rc == DW_OK && head.size > SCRIPT_MAX_BYTES)
    return dw_fail(DW_INVALID, "a library in the payload is too long: the limit is %u bytes", SCRIPT_MAX_BYTES);
  if (rc == DW_OK) rc = rdb_take_string_body(rest, &head, code);
  return rc == DW_OK || rc == DW_NO_MEMORY ? rc : dw_fail(DW_INVALID, "Failed loading library payload");
}
