/* Schedules password checks so that guessing is slow. No I/O and no locking; the caller supplies the time.
 *
 * A *lane* is one user name, existing or not, from one host. A *turn* is one queued password check. A lane runs one
 * turn at a time and pauses after each failure: 25 ms at first, doubling up to one second. A minute without a
 * failure resets the pause. Failures never count against a name alone or a host alone, so an attacker slows down
 * only the logins that cannot be distinguished from the attack. Hosts share the worker threads evenly.
 *
 * A password that was verified before passes at once, but only if its lane has no queue and no pause. Otherwise an
 * attacker could recognize a wrong guess by the delay, disconnect, and guess as fast as connections can be opened.
 * For the same reason, every guess that was compared with anything either keeps its turn or counts as a failure.
 *
 * Attempts with the same name and password share one turn, and are never checked concurrently.
 */
#ifndef DW_USERS_LOGIN_THROTTLE_H
#define DW_USERS_LOGIN_THROTTLE_H

#include <stdbool.h>
#include <stdint.h>

#define TURNS_MAX 1024u
#define TURNS_OF_HOST 256u
#define TURNS_OF_LANE 16u
#define PAUSE_FIRST_NS 25000000ull
#define PAUSE_MOST_NS 1000000000ull
#define FAILURES_RESET_NS 60000000000ull
#define FAILURE_TABLE_SETS 1024u
#define FAILURE_TABLE_WAYS 4u
#define SECRET_DIGEST_BYTES 32u

/* All three fields are hashes under a key that no client knows. */
struct attempt {
  uint64_t host, lane;
  uint8_t secret[SECRET_DIGEST_BYTES]; /* of name and password */
};

struct turn {
  struct attempt of;
  uint64_t rank; /* the lowest runs first; 0 marks a free slot */
  bool prompt;   /* its lane had no queue or pause, so other such lanes may share this turn */
  bool running;
};

struct lane_failures {
  uint64_t lane, failed_ns;
  unsigned failures; /* 0 marks a free slot */
};

/* Zero-initialise. */
struct login_throttle {
  struct turn at[TURNS_MAX];
  unsigned end;  /* slots from this index on are free */
  uint64_t rank; /* the highest rank that has started */
  struct lane_failures failure_table[FAILURE_TABLE_SETS][FAILURE_TABLE_WAYS];
};

enum turn_answer {
  TURN_PASSES,
  TURN_SHARED,    /* the attempt shares the result of the turn in slot *place */
  TURN_NEW,       /* the attempt has its own turn in slot *place */
  TURN_DISPLACES, /* the same, and the turn that waited in that slot is dropped */
  TURN_NONE       /* too many attempts are waiting */
};
/* Submits an attempt. `proven` means that the name and password are already known to be correct. */
enum turn_answer login_throttle_submit(struct login_throttle *, const struct attempt *, bool proven, uint64_t now_ns,
                                       unsigned *place);
/* Starts the next turn and sets *place. Returns false if none can start before *wake_ns, which is UINT64_MAX if only
 * another call can change that. */
bool login_throttle_begin(struct login_throttle *, uint64_t now_ns, unsigned *place, uint64_t *wake_ns);
void login_throttle_end(struct login_throttle *, unsigned place, bool failed, uint64_t now_ns);

#endif
