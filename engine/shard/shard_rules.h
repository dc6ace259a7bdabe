/* The state machine of a shard map. It is pure: the log leader applies each step to the newest map in the log. */
#ifndef DW_ENGINE_SHARD_SHARD_RULES_H
#define DW_ENGINE_SHARD_SHARD_RULES_H

#include "engine/shard/shard_map.h"

/* Each comment begins with the members of struct shard_step that the step uses. A step that has already taken effect
 * succeeds, and changes nothing. */
enum shard_step_kind {
  /* An operator's steps. */
  SHARD_INIT,    /* name, addresses, login: becomes the first shard, and owns all slots */
  SHARD_JOIN,    /* name, addresses, login, others: an empty cluster becomes a shard without slots */
  SHARD_LOGIN,   /* login */
  SHARD_PLAN,    /* slots, rate: plans to move those of the slots here that it does not own yet */
  SHARD_CANCEL,  /* slots: takes them out of the plan, and ends an attempt that is still copying one of them */
  SHARD_REMOVE,  /* marks itself as removed; it must have no slots, no copies and no plan */
  SHARD_LEAVE,   /* force: becomes an ordinary cluster. Without force, it must be removed or the only shard */
  SHARD_REPLACE, /* addresses, others: an unconfirmed history takes over its name, and becomes pending */
  /* others: a pending shard gives up the slots of which another map has a newer generation, and serves the rest.
   * `others` must have a map from each shard that is not removed, and each must know the new entry. */
  SHARD_CONFIRM,
  /* slots, others, is_planned: becomes the owner of slots that no shard serves, with the keys that it has retained.
   * `others` must have a map from each shard that is not removed. With is_planned, the slots must be in this shard's
   * plan. If they were planned before the maps were read, no simultaneous claim can succeed too. */
  SHARD_CLAIM,

  /* The steps of the background services. */
  SHARD_ANNOUNCE, /* addresses: its nodes have changed */
  SHARD_LEARN,    /* others: takes their newer entries, and the slots that each of them serves itself */
  SHARD_BEGIN,    /* slots, name: begins an attempt to copy planned slots from that shard */
  SHARD_READY,    /* attempt: the copy is complete */
  SHARD_RESUME,   /* attempt: the source has refused the hand-over, and the copy goes on */
  SHARD_ABANDON,  /* attempt: gives up a copy that is not ready */
  SHARD_RELEASE,  /* slots, name: the source hands them over to that shard */
  SHARD_RESOLVE,  /* attempt, others: takes the slots that the source's map shows as handed over, and drops the rest */
  SHARD_CLEANED   /* slots, attempt: their garbage is deleted, and so are the tokens of that failed attempt */
};

/* It borrows everything. */
struct shard_step {
  enum shard_step_kind kind;
  const char *name, *addresses;
  struct shard_login login;
  const struct slot_set *slots;
  const struct shard_map *const *others; /* from shard_map_read on other shards */
  size_t others_n;
  uint64_t rate;
  dw_lsn attempt;
  bool force, is_planned;
  uint64_t epoch; /* if it is not 0, shard_decide refuses the step in any other epoch */
};

/* Applies the step of the commit at `lsn`. After an error the map may be partly changed. Errors: DW_INVALID (the step
 * is not possible, and the message says why), DW_CONFLICT (it may be possible later). */
int shard_map_step(struct shard_map *, const struct shard_step *, struct shard_history, dw_lsn lsn);
/* Returns true if the first version of an entry takes the name away from the history of the second. */
bool shard_entry_replaces(const struct shard_entry *, const struct shard_entry *);
/* Returns true if the second map shows that the first one's shard has not been replaced. It must come from a confirmed
 * shard that the first knows, name the first's cluster, and tell it of no new shard, replacement or removal by force.
 */
bool shard_map_agrees(const struct shard_map *, const struct shard_map *sender);

#endif
