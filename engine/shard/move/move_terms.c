/* See move_terms.h. */
#include "engine/shard/move/move_terms.h"

#include "engine/encryption/encryption.h"
#include "engine/erasure/interface/deleting.h"
#include "engine/residency/residency.h"
#include "wal/base/status.h"

#define TERMS_VERSION 1u
#define TERMS_ENCRYPTED 1u
#define HEAD_BYTES 2u

/* `dabbawal erase` repeats an erasure on each shard that has begun an attempt before all shards were erased. */
#define PAUSE_AFTER_ERASURE_MS 3000u

int move_terms_decode(struct slice bytes, struct move_terms *out) {
  if (bytes.n < HEAD_BYTES) return dw_fail(DW_INVALID, "the target's description of itself is too short");
  if (bytes.data[0] != TERMS_VERSION)
    return dw_fail(DW_UNSUPPORTED, "the target of the move runs a newer release; upgrade the source");
  *out = (struct move_terms){bytes.data[1] & TERMS_ENCRYPTED, {bytes.data + HEAD_BYTES, bytes.n - HEAD_BYTES}};
  if (residency_record_check((dw_bytes){out->rules.data, out->rules.n}) == DW_OK) return DW_OK;
  return dw_fail(DW_INVALID, "the target's residency rules are not valid");
}

static int await_erasures(const char *who, bool deleting) {
  if (!deleting) return DW_OK;
  return dw_fail(DW_CONFLICT,
                 "an erasure on the %s is still deleting. The move continues afterwards; see 'dabbawal erasure list'",
                 who);
}

int move_terms_describe(dw_engine *target, struct buf *out) {
  const uint8_t head[HEAD_BYTES] = {TERMS_VERSION, encryption_log_key(target) ? TERMS_ENCRYPTED : 0};
  bool deleting;
  int rc = erasures_are_deleting(target, PAUSE_AFTER_ERASURE_MS, &deleting);
  if (rc == DW_OK) rc = await_erasures("target", deleting);
  if (rc == DW_OK) rc = buf_append(out, head, sizeof head);
  return rc ? rc : residency_copy(target, true, out);
}

int move_terms_check(dw_engine *source, struct slice bytes) {
  struct move_terms terms = {0};
  bool deleting;
  int rc = move_terms_decode(bytes, &terms);
  if (rc) return rc;
  if (encryption_log_key(source) && !terms.is_encrypted)
    return dw_fail(DW_INVALID, "the source of the move is encrypted at rest, but the target is not. Give the target's "
                               "nodes a master key, and run 'dabbawal keys enable' there");
  if (residency_in_use(engine_residency(source)))
    rc = residency_check_forwarding(source, (dw_bytes){terms.rules.data, terms.rules.n}, "the target", (dw_bytes){0});
  if (rc == DW_OK) rc = erasures_are_deleting(source, 0, &deleting);
  return rc ? rc : await_erasures("source", deleting);
}

int move_terms_check_snapshot(dw_snapshot *snapshot) {
  bool deleting;
  const int rc = erasures_were_deleting(snapshot, &deleting);
  return rc ? rc : await_erasures("source", deleting);
}
