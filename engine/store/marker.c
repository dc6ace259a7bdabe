/* The marker: which boundary of the log the store's data stands at.
 *
 *   0  version u32 | reserved u32 = 0 | lsn u64 | epoch u64 | chain 16 B | XXH3-64 of bytes 0..39 |  48
 *
 * Version 1 until the cluster's log has something of format 2, then version 2: nothing in it is different, but a
 * release that can't read such a store (a checkpoint, a directory from a newer program) refuses it by that.
 *
 * It is written in the same atomic batch as the data, so data and marker can't disagree. The checksum guards
 * against what the store's own checksums can't see: a value that somebody else put under the key. */
#include "engine/store/store.h"

#include <string.h>

#include "wal/base/bytes.h"
#include "wal/base/hash.h"
#include "wal/base/status.h"

#define MARKER_PLAIN 1u
#define MARKER_VERSION 2u /* the newest that is known */
#define CHECKSUM_AT 40

static void encode(uint32_t version, const struct wal_pos *pos, uint8_t out[STORE_MARKER_BYTES]) {
  put_u32(out, version);
  put_u32(out + 4, 0);
  put_u64(out + 8, pos->lsn);
  put_u64(out + 16, pos->epoch);
  memcpy(out + 24, pos->chain.b, 16);
  put_u64(out + CHECKSUM_AT, hash64(out, CHECKSUM_AT));
}

void store_marker_encode(const struct wal_pos *pos, uint8_t out[STORE_MARKER_BYTES]) {
  encode(MARKER_PLAIN, pos, out);
}

void store_marker_make(const struct store *s, const struct wal_pos *pos, uint8_t out[STORE_MARKER_BYTES]) {
  encode(store_value_tag(s) ? MARKER_VERSION : MARKER_PLAIN, pos, out);
}

int store_marker_decode(const void *in, size_t n, struct wal_pos *pos) {
  const uint8_t *p = in;
  if (n < 4) return dw_fail(DW_CORRUPT, "the store's applied position record is corrupt: it has only %zu bytes", n);
  uint32_t version = get_u32(p);
  /* A newer version may have another length and checksum, so it is recognised first. */
  if (version > MARKER_VERSION)
    return dw_fail(DW_UNSUPPORTED,
                   "the store has format %u, but this release reads only formats up to %u; use a newer release",
                   version, MARKER_VERSION);
  if (n != STORE_MARKER_BYTES)
    return dw_fail(DW_CORRUPT, "the store's applied position record is corrupt: it has the wrong size, %zu bytes", n);
  if (version < MARKER_PLAIN || get_u32(p + 4) != 0 || get_u64(p + CHECKSUM_AT) != hash64(p, CHECKSUM_AT)) {
    return dw_fail(DW_CORRUPT, "the store's applied position record is corrupt: invalid header or checksum mismatch");
  }
  pos->lsn = get_u64(p + 8);
  pos->epoch = get_u64(p + 16);
  memcpy(pos->chain.b, p + 24, 16);
  return DW_OK;
}

int store_check_system_ops(const struct wal_op *ops, size_t n) {
  for (size_t i = 0; i < n; i++) {
    const struct wal_op *op = &ops[i];
    if (op->type != OP_PUT && op->type != OP_DELETE) {
      return dw_fail(DW_INVALID, "cannot write internal metadata to the store: unknown operation type %u", op->type);
    }
    if (op->klen == 0 || op->key[0] != NS_SYSTEM) {
      return dw_fail(DW_INVALID,
                     "cannot write internal metadata to the store: the key is outside the system namespace");
    }
    if (op->klen == STORE_MARKER_KEY_BYTES && memcmp(op->key, STORE_MARKER_KEY, op->klen) == 0) {
      return dw_fail(DW_INVALID,
                     "cannot write internal metadata to the store: the key is reserved for the applied position");
    }
  }
  return DW_OK;
}

void store_marker_at_genesis(struct wal_pos *pos, const struct hash128 *cluster_id) {
  if (pos->lsn == 0 && hash128_zero(&pos->chain)) *pos = wal_genesis(cluster_id);
}
