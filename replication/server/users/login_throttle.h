/* Whose password is tried when. Pure: attempts and the time in, turns out.
 *
 * A *lane* is one name, known or not, from one host. Its attempts take turns, and after each failure it pauses: 25 ms, then twice
 * as long each time, up to a second; a minute without a failure forgives all. Nothing is counted against a name alone or a host
 * alone, so whoever guesses slows down only what can't be told from him. Hosts share the provers evenly.
 *
 * A password that was proven before passes at once, but only in a lane where nobody waits and that does not pause. Else a guesser
 * could tell wrong from right by the silence, hang up, and guess as fast as he can connect. For the same reason every guess that
 * was compared with anything keeps its turn, or counts as a failure.
 *
 * Attempts with the same name and password share one turn, and are never tried twice at a time.
 */
#ifndef DW_USERS_TURNS_H
#define DW_USERS_TURNS_H

#include <stdbool.h>
#include <stdint.h>

#define TURNS_MAX 1024u
#define TURNS_OF_HOST 256u
#define TURNS_OF_LANE 16u
#define PAUSE_FIRST_NS 25000000ull
#define PAUSE_MOST_NS 1000000000ull
#define FORGIVEN_NS 60000000000ull
#define DEBT_SETS 1024u
#define DEBT_WAYS 4u
#define SECRET_DIGEST_BYTES 32u

/* All three are hashes with a key that no client knows. */
struct attempt {
  uint64_t host, lane;
  uint8_t secret[SECRET_DIGEST_BYTES]; /* of name and password */
};

struct turn {
  struct attempt of;
  uint64_t rank; /* the lowest comes first; 0: the place is free */
  bool prompt;   /* its lane was clear: other clear lanes may share it */
  bool running;
};

struct debt {
  uint64_t lane, failed_ns;
  unsigned failures; /* 0: the place is free */
};

/* Zero-initialise. */
struct turns {
  struct turn at[TURNS_MAX];
  unsigned end;  /* no place from here on is in use */
  uint64_t rank; /* the highest that has begun */
  struct debt debts[DEBT_SETS][DEBT_WAYS];
};

enum turn_answer {
  TURN_PASSES,
  TURN_SHARED,    /* it gets the verdict of *place */
  TURN_NEW,       /* *place is its own */
  TURN_DISPLACES, /* likewise, and who waited there gets no turn */
  TURN_NONE       /* too many wait */
};
/* proven: name and password are known to be right. */
enum turn_answer turns_ask(struct turns *, const struct attempt *, bool proven, uint64_t now_ns, unsigned *place);
/* The turn that begins now. False: none does before *wake_ns (UINT64_MAX: before something else happens). */
bool turns_begin(struct turns *, uint64_t now_ns, unsigned *place, uint64_t *wake_ns);
void turns_end(struct turns *, unsigned place, bool failed, uint64_t now_ns);

#endif
