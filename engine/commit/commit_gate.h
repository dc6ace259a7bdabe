/* The commit gate: may this LSN be acknowledged?
 *
 * A pure state machine. The engine pushes one entry for each block that it appended, in order, with what the
 * block needs; it reports the local marks (written, durable), the followers' marks and the time. The gate
 * answers with commit_lsn:
 *
 *   the highest LSN such that every block up to it is locally as durable as it asked for
 *   AND has the acknowledgements that its mode asks for.
 *
 *     log:      | block | block | block | block |
 *     durable   ---------------^
 *     mark[durable][acks-1]  ----------^
 *     commit_lsn --------------^            (never moves back, never skips an unsatisfied block)
 *
 * Level `applied` commits on durable acks: applying is what a commit allows, so it can't be its condition; the
 * writer's answer waits for the applied marks besides (gate_acked).
 *
 * Semi-sync degrades per (level, acks): when a block has waited past its deadline, that pair counts as async
 * until followers have caught up, so one write that asks for too many followers does not strip the others. Caught
 * up: the mark has reached what was written `catch_up_ns` ago, that is, an ack takes less than that.
 *
 * A semi-sync block that a primary finds in its own log when it opens again may have been answered without acks, and
 * read (`answered`). So it goes with what stands before it, and degrades nothing.
 */
#ifndef DW_COMMIT_GATE_H
#define DW_COMMIT_GATE_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "dabbawal_members.h"
#include "wal/format.h"

/* What followers have, boiled down: mark[level][k] is the LSN that at least k+1 followers whose word counts have reached
 * at the level; non-increasing in k; entries from `known` on are 0. */
enum ack_level { LEVEL_RECEIVED, LEVEL_DURABLE, LEVEL_APPLIED };

/* What regions add to the marks (engine/membership/REGIONS.md). All zero in a cluster with one region. */
struct region_marks {
  bool required; /* the cluster has "ack-regions"; the marks already include that rule */
  enum { REGIONS_ENOUGH, REGIONS_TOO_FEW, REGIONS_NEED_ALL_VOTERS } state; /* are enough connected for that rule? */
  /* Only `followers` voters are in sync. So that the log can go on, the marks for more followers stand for these. */
  bool reduced;
  uint32_t followers;
  uint32_t others, connected;        /* the other regions that count, and those of them that are connected */
  dw_lsn durable[DW_MAX_REGIONS - 1]; /* [k] is durable in at least k + 1 other regions */
};

struct ack_marks {
  uint32_t connected; /* followers connected and streaming (they count for the sync mode's refusal rule) */
  uint32_t known;
  uint32_t unnamed;      /* connected as well, but no promotion asks them: their word does not count */
  uint64_t unnamed_node; /* one of these */
  dw_lsn membership_lsn; /* the LSN of the pending membership record once enough voters have stored it, else 0 */
  struct region_marks regions;
  dw_lsn mark[3][DW_MAX_ACKS];
};

struct gate_entry {
  dw_lsn last_lsn;
  uint32_t commits;
  struct block_need need;
  uint64_t deadline_ns; /* semi-sync: degrade when it waits longer; UINT64_MAX: never */
  bool answered;        /* perhaps, before this opening */
  bool membership;      /* a membership record: only ack_marks.membership_lsn or gate_force commits it */
};

#define GATE_SAMPLES 64
struct gate_sample {
  uint64_t at_ns;
  dw_lsn written;
};

struct commit_gate {
  struct gate_entry *entries; /* ring: [head, head + count) modulo cap */
  size_t head, count, cap;
  dw_lsn written, durable, commit;
  dw_lsn waived; /* the last LSN that may have committed with fewer followers or regions than it asked for */
  struct ack_marks marks;
  uint64_t catch_up_ns;
  bool degraded[2][DW_MAX_ACKS + 1]; /* [received|durable][acks] */
  uint32_t degraded_pairs;           /* how many are set */
  uint64_t degraded_count, degraded_commits;
  struct gate_sample samples[GATE_SAMPLES]; /* written over time, oldest overwritten */
  unsigned next_sample;
};

/* `commit`: known committed so far; `catch_up_ns` as above. */
void gate_init(struct commit_gate *, dw_lsn commit, uint64_t catch_up_ns);
void gate_free(struct commit_gate *);

/* Room for n more entries, so that gate_push after an append can't fail. DW_NO_MEMORY. */
int gate_reserve(struct commit_gate *, size_t n);
void gate_push(struct commit_gate *, const struct gate_entry *);
/* Has none: takes over those of another one, with a new deadline. */
void gate_take(struct commit_gate *, struct commit_gate *from, uint64_t deadline_ns, bool answered);

/* Is the first entry one that has mode sync from the engine's settings? */
bool gate_waits_by_default(const struct commit_gate *);
/* Such entries get `mode` instead, with their time over, as far as they end before `before` and no other one in mode sync
 * stands between. Returns how many commits they have. */
uint64_t gate_let_go(struct commit_gate *, dw_mode mode, dw_lsn before, uint64_t now_ns);

/* For a forced membership record at `lsn`. Up to there, records wait for nothing, and writes wait for at most
 * `default_acks` followers if they took the engine's settings, or else for at most `most_acks`. */
void gate_force(struct commit_gate *, dw_lsn lsn, uint16_t default_acks, uint16_t most_acks);

/* Each takes in news; call gate_advance afterwards. */
void gate_local(struct commit_gate *, dw_lsn written, dw_lsn durable, uint64_t now_ns);
void gate_marks(struct commit_gate *, const struct ack_marks *);

enum gate_event { GATE_DEGRADED = 1, GATE_RECOVERED = 2 };
/* Moves commit as far as it may go. Returns GATE_* events (or'ed) for the log. */
unsigned gate_advance(struct commit_gate *, uint64_t now_ns);

/* Do the followers' marks fulfil `need` for lsn, at the need's own level (applied too)? Async: always. A degraded
 * semi-sync need: yes. */
bool gate_acked(const struct commit_gate *, const struct block_need *, dw_lsn lsn);
/* Returns true if a committed write must not be confirmed until gate_acked: it asked for followers or regions that the
 * cluster has since continued without. */
bool gate_waived(const struct commit_gate *, const struct block_need *, dw_lsn lsn);
/* Returns how many more followers must connect before a write can be acknowledged; at least 1 if a region is missing. */
uint32_t gate_lacking(const struct commit_gate *, const struct block_need *);
/* Returns true if the primary's own copy is the only one that a sync write gets. */
static inline bool gate_is_alone(const struct commit_gate *g) {
  return g->marks.regions.reduced && !g->marks.regions.followers;
}
bool gate_is_degraded(const struct commit_gate *, const struct block_need *);

/* For messages that say how many followers are connected: whose word does not count, and what mends that; or "". */
#define GATE_UNNAMED_BYTES 96
const char *gate_unnamed(const struct commit_gate *, bool recorded, char out[GATE_UNNAMED_BYTES]);

#endif
