/* Simulates moves of slots between three shards. tests/sim/README.md lists the faults and the invariants.
 *
 * Everything in engine/shard/ is production code, including its waits. This folder replaces replication/shards/ and the
 * command DW.SLOTS. Each shard is a cluster of the two-phase worlds (a "bank"), which supplies its nodes and faults. */
#ifndef DW_SIM_SHARDS_H
#define DW_SIM_SHARDS_H

#include "engine/admission/admission.h"
#include "engine/collections/encoding.h"
#include "engine/shard/shard.h"
#include "tests/sim/two_phase/sim_two_phase.h"

#define SHARDS_FIRST_SEED 150000000u
#define RESTORES_FIRST_SEED 155000000u /* the same worlds, in which shards also lose history */
#define SHARDS_SEEDS 10000000u

#define SHARDS BANKS
#define KEY_GROUPS 6u     /* ranges of slots. Each has one slot with keys */
#define TOKENS 512u       /* of one group */
#define RESERVATIONS 128u /* of one group */
#define RESTOCK 20

/* The keys of a group. All except the hash hold decimal numbers. The digest is the sum of the hash's elements. */
enum group_key { KEY_STRING, KEY_COUNTER, KEY_STOCK, KEY_DIGEST, NUMBER_KEYS, KEY_HASH = NUMBER_KEYS };

struct group_data {
  int64_t numbers[NUMBER_KEYS]; /* 0 for a missing key */
  bool tokens[TOKENS];
  struct {
    uint8_t state; /* an enum reservation_state, or 0 */
    bool refunds;  /* no flush has deleted its counter */
  } reservations[RESERVATIONS];
  bool is_unknown; /* a restored shard has completed an old copy, so the model checks only who serves the group */
};

/* What one shard must have of one group, from an LSN on. It never changes once a later commit has been read. */
struct version {
  const struct version *previous;
  struct version *allocated_before;
  dw_lsn lsn;
  enum slot_state state;
  unsigned owner; /* the number of a shard */
  uint32_t generation;
  bool is_release;
  const struct sim_shard *shard;
  unsigned group;
  struct group_data data;
};

/* An engine while it is a primary, or believes so. The struct lasts until the end of the run. */
struct primary {
  struct sim_shard *shard;
  struct primary *allocated_before;
  dw_engine *e; /* NULL once it is stopping */
  uint64_t epoch;
  dw_lsn kept_lsn; /* its successor has its log up to here */

  struct shard_map *map; /* see applied_map */
  uint64_t map_changes, map_reads;
  dw_lsn map_changed_lsn, map_read_lsn;
};

struct sim_shard {
  struct shard_world *w;
  struct bank *bank;
  struct primary *primary, *deposed; /* they may have stopped */
  uint64_t crash_at, fail_over_at;   /* 0: none is planned */

  /* The model. */
  struct wal_pos read_up_to;
  const struct version *versions[KEY_GROUPS], *copied_versions[KEY_GROUPS];
  dw_lsn promised_lsn, restored_lsn;
  bool is_checked[KEY_GROUPS]; /* since it has begun to serve the group */
};

/* A sequential program, such as a client or a mover. */
struct job {
  struct shard_world *w;
  struct job *next;
  struct fiber *fiber;
  struct primary *on; /* whose engine it is using; that engine is closed only after the job has left it */
  uint64_t wake_at;
  struct write_stream stream;
};

struct shard_world {
  struct bank_world base; /* first, so that a bank leads here */
  struct sim_shard shards[SHARDS];
  struct job *jobs, *running;
  struct primary *primaries;
  struct version *versions;
  struct shard_map *logged_map, *polled_map;

  bool has_restores, is_set_up, clients_stop, is_over;
  unsigned strike_ppm, flush_ppm, batch_bytes, element_bytes, restores;
  struct group {
    char tag[12];
    uint16_t slot;
    unsigned tokens, reservations; /* that clients have used */
  } groups[KEY_GROUPS];
  int64_t writes;
};

#define EACH_SHARD(s, w) for (struct sim_shard * (s) = (w)->shards; (s) < (w)->shards + SHARDS; (s)++)

/* sim_shards_world.c */
uint64_t shards_run(uint64_t seed, bool trace, struct sim_stats *); /* returns a hash of all that happened */
/* Sometimes plans a fault for one of the two shards, so that faults hit each step of a move. */
void strike_soon(struct sim_shard *, struct sim_shard *);

/* sim_shards_jobs.c */
void job_start(struct shard_world *, struct primary *on, void (*run)(void *), void *arg);
/* Returns false as soon as the run is over, or the job's primary is stopping. */
bool job_sleep(struct shard_world *, uint64_t ns);
void jobs_step(struct shard_world *);
void primary_begin(struct sim_shard *);                /* after its bank has got a new primary */
void primary_end(struct bank_node *);                  /* before an engine is closed */
struct primary *primary_reach(struct sim_shard *);     /* returns a running one, perhaps the deposed one, or NULL */
const struct shard_map *applied_map(struct primary *); /* valid until the primary stops */
struct sim_shard *shard_named(struct shard_world *, const char *name);

/* sim_shards_mover.c */
void run_mover(void *primary);
void run_learner(void *primary);

/* sim_shards_clients.c */
struct key_text {
  char text[16];
  size_t n;
};
struct key_text group_key(const struct group *, enum group_key);
int64_t element_digest(struct slice field, struct slice value);
dw_token client_token(unsigned group, unsigned number, bool is_reservation);
int64_t reservation_amount(unsigned number);
void run_client(void *world);
int write_string(struct primary *, unsigned group);

/* sim_shards_start.c */
void starts_step(struct sim_shard *);

/* sim_shards_operator.c */
void run_operator(void *world);

/* sim_shards_model.c */
void shard_model_read_log(struct sim_shard *);
void shard_model_new_primary(struct sim_shard *, bool was_restored);
void shard_model_acknowledged(struct primary *, dw_lsn);
void shard_model_token_done(struct primary *, unsigned group, unsigned number);

/* sim_shards_check.c */
void check_writers(struct shard_world *);
bool check_group(struct sim_shard *, dw_engine *, unsigned group); /* returns false if the node does not serve it */
/* Returns the name of an invariant that the shard must still reach after the faults, or NULL. */
const char *check_unfinished(struct sim_shard *);

#endif
