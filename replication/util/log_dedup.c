#include "replication/util/log_dedup.h"

#include <string.h>

#include "wal/base/hash.h"

bool log_dedup_is_repeat(struct log_dedup *r, uint64_t who, const char *what, uint64_t now_ns) {
  uint64_t hash = hash64(what, strlen(what));
  unsigned at = r->next;
  for (unsigned i = 0; i < LOG_DEDUP_MAX; i++)
    if (r->said[i].who == who && r->said[i].at_ns) at = i;
  bool again = r->said[at].who == who && r->said[at].what == hash && r->said[at].at_ns &&
               now_ns - r->said[at].at_ns < LOG_DEDUP_NS;
  if (again) return true;
  if (at == r->next) r->next = (r->next + 1) % LOG_DEDUP_MAX;
  r->said[at].who = who;
  r->said[at].what = hash;
  r->said[at].at_ns = now_ns | 1; /* 0 marks an unused entry */
  return false;
}
