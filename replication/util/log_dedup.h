/* Suppresses repeated log messages. A refused peer retries every second or two, perhaps for weeks, and should be
 * logged only once per LOG_DEDUP_NS. No I/O and no locking. */
#ifndef DW_REPLICATION_REPEATS_H
#define DW_REPLICATION_REPEATS_H

#include <stdbool.h>
#include <stdint.h>

#define REPEATS_MAX 128u /* number of peers remembered */
#define REPEATS_NS (600 * 1000000000ull)

struct repeats { /* zero-initialise */
  struct {
    uint64_t who, what, at_ns;
  } said[REPEATS_MAX];
  unsigned next;
};

/* Returns true if message `what` was logged for peer `who` less than LOG_DEDUP_NS ago. Otherwise records it as
 * logged now. */
bool repeats_again(struct repeats *, uint64_t who, const char *what, uint64_t now_ns);

#endif
