/* One node's part in a drill (docs/operations/drills.md). No I/O; drill.c carries out the actions.
 *
 *   IDLE --START--> RUNNING --ISOLATE--> ISOLATED --RESTORE--> RESTORING --END--> ENDING --> IDLE
 *
 * The node is cut off exactly while the state is ISOLATED. The deadline has the same effect as END, in every state, so
 * nothing depends on the CLI. While RESTORING or ENDING, the original primary takes its role back. Whichever node is
 * the primary at the end deletes the probe keys. Nothing is stored on disk, so a restart ends the node's part. */
#ifndef DW_DRILL_MACHINE_H
#define DW_DRILL_MACHINE_H

#include <stdbool.h>
#include <stdint.h>

#define DRILL_ID_BYTES 33u              /* 1 to 32 letters and digits, and the NUL */
#define DRILL_MAX_MS 3600000u           /* the latest deadline */
#define DRILL_TRIES 5u                  /* for the switchover, and for deleting the probe keys */
#define DRILL_RETURN_MS 600000u         /* how long an ENDING node waits for a chance to take its role back */
#define DRILL_KEYS "dabbawal:drill:%s:" /* with the id: the prefix of a drill's probe keys */

enum drill_state { DRILL_IDLE, DRILL_RUNNING, DRILL_ISOLATED, DRILL_RESTORING, DRILL_ENDING };

struct drill_request {
  enum drill_state state;  /* RUNNING for START, ISOLATED for ISOLATE, RESTORING for RESTORE, ENDING for END */
  char id[DRILL_ID_BYTES]; /* END: "" means any drill */
  uint32_t deadline_ms;    /* START and RESTORE: from now */
  bool was_primary;        /* START: this node was the primary before the drill */
};

struct drill_facts {
  bool leads;         /* this node is the primary, and holds the lease if there is a coordinator */
  bool can_take_over; /* a switchover to this node can succeed now */
};

enum drill_action {
  DRILL_WAIT,
  DRILL_TAKE_OVER,     /* answer with drill_machine_result */
  DRILL_DELETE_PROBES, /* likewise */
  DRILL_GIVE_UP,       /* the node no longer tries to take its role back */
  DRILL_FINISHED
};

/* All zero means IDLE. */
struct drill_machine {
  enum drill_state state;
  char id[DRILL_ID_BYTES];
  uint64_t deadline_ms; /* while ENDING: when the node gives up taking its role back */
  bool wants_role;
  unsigned switchovers, deletions; /* attempts so far */
  uint64_t retry_ms;
};

/* Returns NULL, or why the request is refused. Repeating a request is harmless. */
const char *drill_machine_request(struct drill_machine *, const struct drill_request *, uint64_t now_ms);
/* Returns true if this call found that the deadline has passed. It needs no facts, because reading them can block. */
bool drill_machine_expire(struct drill_machine *, uint64_t now_ms);
enum drill_action drill_machine_next(struct drill_machine *, const struct drill_facts *, uint64_t now_ms);
void drill_machine_result(struct drill_machine *, enum drill_action, bool succeeded, uint64_t now_ms);
const char *drill_state_name(enum drill_state);

#endif
