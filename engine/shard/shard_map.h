/* The shard map: what one shard knows about the deployment. Each shard keeps its own in its log. README.md has the
 * rules. The functions are pure. A map takes about half a megabyte, so do not put one on the stack. */
#ifndef DW_ENGINE_SHARD_SHARD_MAP_H
#define DW_ENGINE_SHARD_SHARD_MAP_H

#include "dabbawal_links.h"
#include "engine/shard/slots.h"
#include "wal/base/hash.h"

#define MAX_SHARDS 128u        /* names in a deployment, including those of removed shards */
#define SHARD_NAME_BYTES 33u   /* with the terminator. A name has letters, digits, _ and - */
#define SHARD_LOGIN_BYTES 129u /* of a user's name, with the terminator */

/* Tells a cluster from its restored copies, and from itself before a forced promotion or a start from a copy. */
struct shard_history {
  struct hash128 cluster_id;
  uint64_t gap_epoch; /* as in dw_history */
};

static inline bool shard_history_equal(struct shard_history a, struct shard_history b) {
  return hash128_eq(&a.cluster_id, &b.cluster_id) && a.gap_epoch == b.gap_epoch;
}

/* Only the shard itself changes its entry. Of two versions, the one with the higher incarnation and revision wins. */
struct shard_entry {
  char name[SHARD_NAME_BYTES];
  char addresses[DW_LINK_REMOTES_BYTES]; /* its nodes' Redis ports, separated by commas */
  struct shard_history history;
  uint32_t incarnation; /* rises when another history takes over the name */
  uint32_t revision;
  bool is_pending; /* between SHARD_REPLACE and SHARD_CONFIRM */
  bool is_removed;
};

/* `dabbawal shard remove --force` names a gap that no history has. */
static inline bool shard_entry_is_removed_by_force(const struct shard_entry *entry) {
  return entry->is_removed && entry->history.gap_epoch == UINT64_MAX;
}

/* What this shard does with a slot. The numbers are stored. */
enum slot_state {
  SLOT_FOREIGN,   /* it has none of the slot's keys */
  SLOT_OWNED,     /* it serves the slot if it is confirmed; if not, `owner` may name another shard */
  SLOT_IMPORTING, /* it is copying the keys from the owner */
  SLOT_RETAINED,  /* it has given the slot away, and keeps the keys until the new owner has archived them */
  SLOT_GARBAGE    /* it is deleting the keys */
};

struct slot {
  uint32_t generation; /* rises with each change of owner */
  uint8_t owner;       /* an index into `shards`. Only the owner's own `state` proves that it serves the slot */
  uint8_t state;       /* an enum slot_state */
  bool is_wanted;      /* a move to this shard is planned */
  dw_lsn since, until; /* this shard has served the slot from the first LSN on, and before the second if that is set */
};

enum import_phase {
  IMPORT_NONE,
  IMPORT_COPYING,
  IMPORT_READY /* the copy is complete, and only the source knows whether it has handed the slots over */
};

/* How this shard logs in to the others. */
struct shard_login {
  char credentials[DW_LINK_NAME_BYTES]; /* a directory in DIR/link-credentials, or empty */
  char user[SHARD_LOGIN_BYTES];
};

struct shard_map {
  struct hash128 deployment; /* the cluster id of the first shard when it became one */
  uint8_t count;             /* of `shards`; 0: the cluster is not a shard */
  uint8_t self;
  struct shard_login login;
  uint64_t rate; /* limits the copying of moves to this shard, in bytes per second; 0: no limit */
  struct {
    uint8_t phase, source;
    dw_lsn attempt; /* the LSN of the latest SHARD_BEGIN; it remains after the attempt */
  } import;
  dw_lsn failed_attempt; /* if not 0, the tokens that this attempt has copied must still be deleted */
  dw_lsn last_gain;      /* the LSN at which this shard last became the owner of a slot */
  bool is_leaving;       /* the cluster stops being a shard once its garbage is deleted */

  /* These two are not stored. shard_map_read sets them, and they travel with the map. */
  bool is_confirmed; /* the sender is the history that its own entry names, and that entry is not pending */
  bool is_archived;  /* it has no archive, or the archive has reached `last_gain` */

  struct shard_entry shards[MAX_SHARDS];
  struct slot slots[SLOT_COUNT];
};

struct shard_map *shard_map_create(void); /* zeroed; the caller frees it. NULL: out of memory, with a message */
int shard_map_encode(const struct shard_map *, struct buf *out);       /* appends; DW_NO_MEMORY */
int shard_map_decode(const void *bytes, size_t n, struct shard_map *); /* DW_CORRUPT, DW_UNSUPPORTED */
int shard_map_find(const struct shard_map *, const char *name);        /* returns the index, or -1 */
/* Returns true if the map has the entry of another shard in this incarnation. */
bool shard_map_knows(const struct shard_map *, const struct shard_entry *);
/* Returns the entry that a confirmed map has under the same name, if that is another cluster's and is not removed. */
const struct shard_entry *shard_map_rival(const struct shard_map *, const struct shard_entry *);
bool shard_name_is_valid(const char *name);
bool shard_map_names(const struct shard_map *, struct shard_history); /* computes `is_confirmed` */
/* Returns the number of slots in this state. `out` may be NULL. */
unsigned shard_map_slots(const struct shard_map *, enum slot_state, struct slot_set *out);

/* Returns true if the entry at this index is that of another shard, which is not removed. */
static inline bool shard_map_is_other(const struct shard_map *m, unsigned index) {
  return index != m->self && !m->shards[index].is_removed;
}
bool shard_map_has_others(const struct shard_map *);

#endif
