/* The policies that are in effect on a node. They are cached, and the first use after a change reads them again. Unless
 * a comment says otherwise, any thread may call these functions, without the engine's mutex. */
#ifndef DW_ENGINE_POLICY_POLICIES_H
#define DW_ENGINE_POLICY_POLICIES_H

#include <pthread.h>
#include <stdatomic.h>

#include "engine/modules/modules.h"
#include "engine/policy/policy_record.h"
#include "engine/store/readers.h"

struct policy_table;

struct policies {
  struct write_rules *rules;   /* constant */
  atomic_uint_fast64_t loaded; /* rules->changes when `table` was read */
  struct policy_table *_Atomic table;
  pthread_mutex_t load_mu; /* held while `table` is replaced; guards `tail` */
  struct buf tail;         /* the newest record that was in the log, but not applied, when this node became primary */
  atomic_bool has_tail;
  atomic_uint changing; /* calls of dw_policy_set that are in progress */
  atomic_uint_fast64_t weakened_reads;
  struct readers readers; /* of `table` */
};

static inline struct policies *engine_policies(const dw_engine *e) {
  return MODULE_STATE(e, policies);
}
/* Returns false if there is certainly no policy. */
static inline bool policies_in_use(const dw_engine *e) {
  return write_rules_in_use(engine_policies(e)->rules);
}

/* ---- looking up -------------------------------------------------------------------------------------- */

struct read_policy {
  dw_policy_read level;
  uint32_t staleness_ms, overload_ms;
};

/* What holds for one key or one user. */
struct policy_rule {
  struct write_policy write;
  struct read_policy read;
  dw_policy_priority priority;
  uint32_t write_rate;
};

/* Combines the policies of a user and of some keys. Between policy_lookup_begin and policy_lookup_end, the caller must
 * not wait, take a lock or begin another lookup. The results stay valid afterwards. */
struct policy_lookup {
  struct commit_policy write;
  dw_policy_priority priority;   /* unset if no key was added, or if no policy at all has a priority */
  struct read_policy read;       /* the strictest; `overload_ms` is not used */
  struct read_policy overloaded; /* the same under overload */
  bool keeps_default_read;       /* a key has no read policy */

  struct policies *owner;
  const struct policy_table *table;
  struct policy_rule user;
  unsigned ticket;
};
/* Returns the store's error if the policies cannot be read; then do not call policy_lookup_end. */
int policy_lookup_begin(dw_engine *, uint32_t user, struct policy_lookup *);
void policy_lookup_key(struct policy_lookup *, const void *key, size_t n);
void policy_lookup_unknown_key(struct policy_lookup *);                         /* counts as a key without a policy */
void policy_lookup_body(struct policy_lookup *, const uint8_t *body, size_t n); /* the operations of a commit */
void policy_lookup_end(struct policy_lookup *);

/* Returns the writes per second that the user's policy allows; 0 if it sets no limit or cannot be read. */
uint32_t policy_write_rate(dw_engine *, uint32_t user);

/* Sets *id to the id of the user that the policy names, or to 0 if there is no such user. */
int policy_find_user(dw_engine *, const dw_policy *, uint32_t *id);
/* Copies the policies. The caller frees out->at, also after an error. */
int policies_copy(dw_engine *, struct policy_record *out);

/* Returns DW_INVALID if the membership record would break a policy that the cluster keeps now, and DW_LOCKED while a
 * policy is being set. A forced record passes. */
int policies_check_membership(dw_engine *, const struct member_record *);

#endif
