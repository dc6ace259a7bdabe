/* Suppresses repeated log messages. A refused peer retries every second or two, perhaps for weeks, and should be
 * logged only once per LOG_DEDUP_NS. No I/O and no locking. */
#ifndef DW_UTIL_LOG_DEDUP_H
#define DW_UTIL_LOG_DEDUP_H

#include <stdbool.h>
#include <stdint.h>

#define LOG_DEDUP_MAX 128u /* number of peers remembered */
#define LOG_DEDUP_NS (600 * 1000000000ull)

struct log_dedup { /* zero-initialise */
  struct {
    uint64_t who, what, at_ns;
  } said[LOG_DEDUP_MAX];
  unsigned next;
};

/* Returns true if message `what` was logged for peer `who` less than LOG_DEDUP_NS ago. Otherwise records it as
 * logged now. */
bool log_dedup_is_repeat(struct log_dedup *, uint64_t who, const char *what, uint64_t now_ns);

#endif
