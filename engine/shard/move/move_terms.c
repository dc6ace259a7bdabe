/* See move_terms.h. */
#include "engine/shard/move/move_terms.h"

#include <stdlib.h>

#include "engine/collections/encoding.h"
#include "engine/encryption/encryption.h"
#include "engine/erasure/interface/deleting.h"
#include "engine/policy/policies.h"
#include "engine/residency/residency.h"
#include "wal/base/status.h"

#define TERMS_VERSION 1u
#define TERMS_ENCRYPTED 1u
#define TERMS_TAKES_ERASURES 2u
#define HEAD_BYTES 2u

/* `dabbawal erase` repeats an erasure on each shard that has begun an attempt before all shards were erased. */
#define PAUSE_AFTER_ERASURE_MS 3000u

int move_terms_decode(struct slice bytes, struct move_terms *out) {
  struct slice policies = {0};
  *out = (struct move_terms){0};
  if (bytes.n < HEAD_BYTES) return dw_fail(DW_INVALID, "the target's description of itself is too short");
  if (bytes.data[0] != TERMS_VERSION)
    return dw_fail(DW_UNSUPPORTED, "the target of the move runs a newer release; upgrade the source");
  out->is_encrypted = bytes.data[1] & TERMS_ENCRYPTED;
  struct slice rest = {bytes.data + HEAD_BYTES, bytes.n - HEAD_BYTES};
  int rc = take_bytes(&rest, &out->rules) && take_bytes(&rest, &policies) ? DW_OK : DW_CORRUPT;
  if (rc == DW_OK) rc = residency_record_check((dw_bytes){out->rules.data, out->rules.n});
  if (rc == DW_OK) rc = policy_record_decode(policies.data, policies.n, &out->policies);
  return rc == DW_CORRUPT ? dw_fail(DW_INVALID, "the target's description of itself is not valid") : rc;
}

bool move_terms_take_erasures(struct slice bytes) {
  return bytes.n >= HEAD_BYTES && bytes.data[1] & TERMS_TAKES_ERASURES;
}

static int await_erasures(const char *who, bool deleting) {
  if (!deleting) return DW_OK;
  return dw_fail(DW_CONFLICT,
                 "an erasure on the %s is still deleting. The move continues afterwards; see 'dabbawal erasure list'",
                 who);
}

int move_terms_describe(dw_engine *target, struct buf *out) {
  const uint8_t head[HEAD_BYTES] = {TERMS_VERSION,
                                    TERMS_TAKES_ERASURES | (encryption_log_key(target) ? TERMS_ENCRYPTED : 0)};
  struct policy_record record = {0};
  struct buf rules = {0}, policies = {0};
  bool deleting;
  int rc = erasures_are_deleting(target, PAUSE_AFTER_ERASURE_MS, &deleting);
  if (rc == DW_OK) rc = await_erasures("target", deleting);
  if (rc == DW_OK) rc = residency_copy(target, true, &rules);
  if (rc == DW_OK) rc = policies_copy(target, &record);
  if (rc == DW_OK) rc = policy_record_encode(&record, &policies);
  if (rc == DW_OK) rc = buf_append(out, head, sizeof head);
  if (rc == DW_OK) rc = append_with_length(out, buf_slice(&rules));
  if (rc == DW_OK) rc = append_with_length(out, buf_slice(&policies));
  free(record.at);
  buf_free(&rules);
  buf_free(&policies);
  return rc;
}

static int check_protection(dw_engine *source, const struct move_terms *terms) {
  const dw_bytes rules = {terms->rules.data, terms->rules.n};
  struct policy_record own = {0};
  if (encryption_log_key(source) && !terms->is_encrypted)
    return dw_fail(DW_INVALID, "the source of the move is encrypted at rest, but the target is not. Give the target's "
                               "nodes a master key, and run 'dabbawal keys enable' there");
  int rc = residency_check_forwarding(source, rules, "the target", (dw_bytes){0});
  if (rc == DW_OK) rc = policies_copy(source, &own);
  if (rc == DW_OK) rc = policy_record_check_other(&own, &terms->policies, "the target");
  free(own.at);
  return rc;
}

int move_terms_check(dw_engine *source, struct slice bytes, dw_lsn snapshot_lsn) {
  struct move_terms terms;
  bool deleting = false;
  int rc = move_terms_decode(bytes, &terms);
  if (rc == DW_OK) rc = check_protection(source, &terms);
  free(terms.policies.at);
  if (rc == DW_OK) rc = erasures_were_deleting(source, snapshot_lsn, &deleting);
  return rc ? rc : await_erasures("source", deleting);
}
