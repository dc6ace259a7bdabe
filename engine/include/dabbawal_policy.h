/* Policies: replicated settings for the keys with a prefix, or for a user. The conventions of dabbawal.h apply.
 * docs/guides/policies.md explains how policies combine. */
#ifndef DABBAWAL_POLICY_H
#define DABBAWAL_POLICY_H

#include "dabbawal.h"

#ifdef __cplusplus
extern "C" {
#endif

#define DW_MAX_POLICIES 256
#define DW_MAX_POLICY_NAME 255 /* bytes */
#define DW_MAX_OVERLOAD_TARGET_MS 60000u

typedef enum {
  DW_POLICY_PREFIX, /* for the keys that begin with the name, in every database; an empty name covers all keys */
  DW_POLICY_USER    /* for the daemons' user with that name */
} dw_policy_kind;

typedef enum {
  DW_POLICY_READ_UNSET,
  DW_POLICY_READ_EVENTUAL,
  DW_POLICY_READ_BOUNDED,
  DW_POLICY_READ_SESSION,
  DW_POLICY_READ_STRONG
} dw_policy_read;

typedef enum { DW_POLICY_PRIORITY_UNSET, DW_POLICY_BULK, DW_POLICY_NORMAL, DW_POLICY_CRITICAL } dw_policy_priority;

/* Start from all zero. A prefix that leaves `mode`, `read` or `priority` at 0 inherits it from a shorter prefix.
 * Once a policy has a priority, writes can return DW_OVERLOADED. */
typedef struct {
  dw_policy_kind kind;
  uint32_t name_len;
  char name[DW_MAX_POLICY_NAME + 1]; /* any bytes; dw_policy_list adds a terminator */

  dw_mode mode;         /* the minimum for writes, and the mode of those that choose none */
  uint32_t acks;        /* the minimum number of followers; 0 means the cluster's */
  uint32_t ack_regions; /* the minimum number of other regions; needs DW_SYNC */

  dw_policy_read read;            /* the default of Redis clients; reads in the C API use their own options */
  uint32_t max_staleness_ms;      /* for DW_POLICY_READ_BOUNDED */
  uint32_t overload_staleness_ms; /* if not 0, reads may be this stale while the primary is overloaded */

  dw_policy_priority priority; /* of writes, under overload */
  uint32_t write_rate; /* for DW_POLICY_USER: the limit in writes per second; 0 means the daemon's --user-write-rate */
  int unprotected; /* set by dw_policy_list if a restart or a forced change has made the cluster too weak for `mode` */
  uint64_t reserved[4]; /* must be 0 */
} dw_policy;

/* Creates or replaces a policy, and waits for the commit. It holds for every write that begins after DW_OK. The first
 * policy upgrades the cluster to data format 3. Any thread, on the primary. The options may be NULL.
 * Errors: those of dw_write; DW_INVALID (a bad field, too many policies, or a policy that promises more than promotions
 * protect), DW_NOT_FOUND (no such user), DW_LOCKED (a membership change is in progress), DW_UNSUPPORTED (a node runs an
 * older release). It is safe to repeat a call that ended in doubt. */
DW_API int dw_policy_set(dw_engine *, const dw_write_options *, const dw_policy *);

/* Removes a policy. Like dw_policy_set; DW_NOT_FOUND means that there is no such policy. */
DW_API int dw_policy_remove(dw_engine *, const dw_write_options *, dw_policy_kind, const void *name, size_t name_len);

/* Copies up to `cap` of the policies that this node has, sorted by kind and name, and sets *count to the number of all.
 * Any thread, on any node. Errors: DW_INVALID (a NULL argument), and those of dw_get. */
DW_API int dw_policy_list(dw_engine *, dw_policy *out, size_t cap, size_t *count);

/* Sets the mean write latency above which this node refuses writes once a policy has a priority. 0, the default, lets
 * the engine choose. It holds until dw_close and is not replicated, so call it on every node. Any thread.
 * Errors: DW_INVALID (a NULL engine, or more than DW_MAX_OVERLOAD_TARGET_MS). */
DW_API int dw_overload_target_set(dw_engine *, uint32_t ms);

#ifdef __cplusplus
}
#endif

#endif
