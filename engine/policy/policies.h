/* The policies that are in effect on a node. They are cached, and the first use after a change reads them again. Unless
 * a comment says otherwise, any thread may call these functions, without the engine's mutex. */
#ifndef DW_ENGINE_POLICY_POLICIES_H
#define DW_ENGINE_POLICY_POLICIES_H

#include <pthread.h>
#include <stdatomic.h>

#include "engine/policy/policy_record.h"
#include "engine/store/readers.h"

struct member_record;
struct policy_table;

struct policies {
  atomic_uint_fast64_t changes;          /* increases whenever the policies may have changed */
  atomic_uint_fast64_t loaded, empty_at; /* `changes` when `table` was read, and when it was last found empty */
  struct policy_table *_Atomic table;
  pthread_mutex_t load_mu; /* held while `table` is replaced; guards `tail` */
  struct buf tail;         /* the newest record that was in the log, but not applied, when this node became primary */
  atomic_bool has_tail;
  atomic_bool has_priorities; /* in `table` */
  unsigned changing;          /* the engine's mutex: calls of dw_policy_set that are in progress */
  atomic_uint_fast64_t weakened_reads;
  struct readers readers; /* of `table` */
};

struct policies *engine_policies(dw_engine *);
void policies_init(struct policies *);
void policies_free(struct policies *);

/* Returns false if there is certainly no policy. This is all that policies cost a cluster without any. */
static inline bool policies_in_use(const struct policies *p) {
  return atomic_load_explicit(&p->changes, memory_order_acquire) !=
         atomic_load_explicit(&p->empty_at, memory_order_acquire);
}
/* Call it after the store's policies or users have changed, and before that is announced. Takes no lock. */
static inline void policies_invalidate(struct policies *p) {
  atomic_fetch_add(&p->changes, 1);
}
/* A new primary must obey a policy that its predecessor has confirmed, even before it has applied that change. Call
 * policies_read_tail with each unapplied block before the first write, and policies_forget_tail before the first block
 * and at demotion; it takes no lock. Errors: DW_CORRUPT, DW_NO_MEMORY. */
struct wal_block;
int policies_read_tail(struct policies *, const struct wal_block *);
void policies_forget_tail(struct policies *);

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
