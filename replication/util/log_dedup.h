/* What was said of whom a while ago. A peer that is refused comes again every second or two for the same reason, perhaps for weeks: the
 * log says it once, and again now and then. Pure. */
#ifndef DW_REPLICATION_REPEATS_H
#define DW_REPLICATION_REPEATS_H

#include <stdbool.h>
#include <stdint.h>

#define REPEATS_MAX 128u /* of the last ones */
#define REPEATS_NS (600 * 1000000000ull)

struct repeats { /* zero-initialise */
  struct {
    uint64_t who, what, at_ns;
  } said[REPEATS_MAX];
  unsigned next;
};

/* Was the same said of the same one less than REPEATS_NS ago? If not it counts as said now. */
bool repeats_again(struct repeats *, uint64_t who, const char *what, uint64_t now_ns);

#endif
