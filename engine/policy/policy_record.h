/* The stored form of all policies, which is one record. No I/O.
 *
 *   NS_POLICIES  POLICY_RECORD_KEY -> version:u64 policy*        sorted by kind and name; each change adds 1 to version
 *   policy := kind:u8 n:u8 name:n mode:u8 acks:u8 regions:u8 read:u8 priority:u8 staleness_ms:u32 overload_ms:u32
 *             write_rate:u32 */
#ifndef DW_ENGINE_POLICY_POLICY_RECORD_H
#define DW_ENGINE_POLICY_POLICY_RECORD_H

#include "dabbawal_policy.h"
#include "engine/policy/policy.h"
#include "wal/base/bytes.h"

#define POLICY_RECORD_KEY "all"

struct policy_record {
  uint64_t version;
  size_t count;
  dw_policy *at; /* has room for one more; the caller frees it, also after an error */
};

/* n == 0 gives an empty record. Errors: DW_CORRUPT, DW_NO_MEMORY. */
int policy_record_decode(const void *bytes, size_t n, struct policy_record *);
int policy_record_encode(const struct policy_record *, struct buf *out); /* appends; may return DW_NO_MEMORY */
/* Changes a record that was just decoded. Errors: DW_INVALID if it is full, DW_NOT_FOUND if there is none to remove. */
int policy_record_change(struct policy_record *, const dw_policy *, bool remove);

int policy_validate(const dw_policy *); /* returns DW_INVALID, with advice, if the fields do not fit together */

/* Returns DW_INVALID, with advice, if another cluster's prefixes ask less of the writes to some key than ours. */
int policy_record_check_other(const struct policy_record *ours, const struct policy_record *theirs,
                              const char *cluster);

static inline struct write_policy policy_for_writes(const dw_policy *p) {
  return (struct write_policy){(uint8_t)p->mode, (uint8_t)p->acks, (uint8_t)p->ack_regions};
}

/* Describes a policy for messages, such as "prefix 'pay:'". `name` has other bytes than printable ASCII as \xNN. */
struct policy_title {
  char name[4 * DW_MAX_POLICY_NAME + 1], text[80];
};
struct policy_title policy_title(const dw_policy *);

#endif
