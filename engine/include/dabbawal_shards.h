/* Sharding: several clusters divide the keys among them by hash slot. The conventions of dabbawal.h apply.
 *
 * `dabbawal shard` makes a cluster a shard, and moves slots. A shard returns DW_WRONG_SHARD for a key that it does not
 * serve, and its iterators skip such keys. These functions tell a program where a key belongs. Any thread may call
 * them, on any node, and none waits for the disk or the network. */
#ifndef DABBAWAL_SHARDS_H
#define DABBAWAL_SHARDS_H

#include "dabbawal.h"

#ifdef __cplusplus
extern "C" {
#endif

#define DW_SLOTS 16384u
#define DW_MAX_SHARDS 128u      /* in a deployment, including removed ones */
#define DW_SHARD_NAME_BYTES 33u /* with the terminator */
#define DW_SHARD_ERROR_BYTES 256u

/* Returns the slot of a key, as Redis Cluster computes it. Keys with the same {hash tag} have the same slot. */
DW_API uint32_t dw_key_slot(const void *key, size_t key_len);

/* Later releases may add states. */
typedef enum {
  DW_SLOT_SERVED,    /* by this cluster */
  DW_SLOT_ARRIVING,  /* a hand-over is in progress, or this node is `waiting`, so try again shortly */
  DW_SLOT_ELSEWHERE, /* another shard is its owner */
  DW_SLOT_UNSERVED   /* this shard is named as its owner, but is unconfirmed or has lost the slot */
} dw_slot_state;

typedef struct {
  dw_slot_state state;
  char shard[DW_SHARD_NAME_BYTES]; /* the owner, as far as this node knows */
  char primary[DW_ADDRESS_BYTES];  /* the Redis port of the owner's last known primary */
  uint64_t reserved[4];
} dw_slot;

/* Says who serves a slot. A move can change that at any time. A cluster that is not a shard serves all slots, and both
 * texts are then empty. Errors: DW_INVALID (a NULL argument, or `slot` is not below DW_SLOTS), DW_NO_MEMORY. */
DW_API int dw_slot_get(dw_engine *, uint32_t slot, dw_slot *);

/* The settings that each shard stores separately. Passwords are not compared, only their number for each user. */
enum { DW_DIFFERENT_USERS = 1, DW_DIFFERENT_POLICIES = 2, DW_DIFFERENT_RESIDENCY = 4, DW_DIFFERENT_FUNCTIONS = 8 };

/* A shard as this node sees it. The node polls the other shards once a second. */
typedef struct {
  char name[DW_SHARD_NAME_BYTES];
  char primary[DW_ADDRESS_BYTES];   /* the Redis port of its last known primary */
  char error[DW_SHARD_ERROR_BYTES]; /* why it is not reachable */
  int own;                          /* this node belongs to it */
  int removed, reachable;
  int confirmed;                /* 0 after a restore, a start from a copy or a forced promotion */
  uint32_t followers;           /* that are connected and serve reads */
  uint32_t slots;               /* that it owns, according to this node */
  uint32_t retained_slots;      /* of those, the ones whose old keys this node's shard still keeps */
  uint32_t differences;         /* DW_DIFFERENT_* flags, compared with this node */
  uint64_t primary_node, epoch; /* 0 until it has answered */
  uint64_t unreachable_ms;
  uint64_t unarchived_ms; /* for how long its archive has lacked the slots that it has gained */
  int awaited;            /* this node is `waiting`, and has no valid answer from this shard */
  uint64_t reserved[3];
} dw_shard;

/* Copies at most `cap` shards, and sets *count to the number of all, which is 0 if the cluster is not a shard. `out`
 * may be NULL if `cap` is 0. Errors: DW_INVALID (a NULL argument), DW_NO_MEMORY. */
DW_API int dw_shard_list(dw_engine *, dw_shard *out, size_t cap, size_t *count);

/* The shard that this node belongs to. */
typedef struct {
  char name[DW_SHARD_NAME_BYTES];
  char deployment[33]; /* 32 hex digits that all shards of a deployment share */
  int confirmed, removed;
  int replaced;                      /* it is unconfirmed, and another cluster runs under its name */
  uint32_t shards, reachable_shards; /* both include this one, and no removed ones */
  uint32_t served_slots, importing_slots;
  uint32_t retained_slots; /* given away, with their keys kept until the new owner has archived them */
  uint32_t garbage_slots;  /* whose keys it is deleting */
  uint32_t planned_slots;  /* that are to move here */
  uint32_t unserved_slots; /* that no shard of the deployment has served for some seconds */

  /* The rest describes the moves to this shard, which its primary carries out. The totals begin when the node starts.
   */
  char move_stage[16];                   /* "idle", "snapshot", "catching-up", "hand-over" or "cleaning" */
  char move_source[DW_SHARD_NAME_BYTES]; /* empty unless slots are being imported */
  char move_error[DW_SHARD_ERROR_BYTES]; /* why the plan makes no progress */
  uint64_t move_keys, move_bytes;        /* that the current attempt has copied */
  uint64_t move_source_keys;             /* that its snapshot has looked at, in all slots */
  uint64_t move_source_keys_total;       /* an estimate; 0: unknown */
  uint64_t move_lag_commits;
  uint64_t move_stalled_ms;  /* for how long a plan has made no progress */
  uint64_t move_bytes_per_s; /* the plan's rate limit, or 0 */
  uint64_t moves, failed_attempts, copied_keys, copied_bytes, deleted_keys;
  uint64_t last_hold_us; /* for how long the last hand-over has held writes */

  int waiting; /* 1 if this node has restarted, and serves no slot until the other shards have answered */
  uint64_t reserved[7];
} dw_shard_status;

/* Errors: DW_NOT_FOUND (the cluster is not a shard), DW_INVALID (a NULL argument), DW_NO_MEMORY. */
DW_API int dw_shard_status_get(dw_engine *, dw_shard_status *);

#ifdef __cplusplus
}
#endif

#endif
