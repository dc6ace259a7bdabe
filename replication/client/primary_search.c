/* See primary_search.h. */
#include "replication/client/primary_search.h"

#include <string.h>

#include "wal/base/status.h"

static int ask_from_seed(struct primary_search *s, primary_ask_fn *ask, void *arg) {
  for (s->hops = 0;; s->hops++) {
    s->hint[0] = 0;
    const int rc = ask(arg, s);
    if (rc == DW_OK || s->give_up || !s->hint[0] || s->hops == s->max_hops) return rc;
    memcpy(s->address, s->hint, sizeof s->address);
  }
}

int primary_search_run(struct primary_search *s, primary_ask_fn *ask, void *arg) {
  if (!s->seeds) return dw_fail(DW_INVALID, "give the HOST:PORT of at least one node");
  for (size_t asked = 1;; asked++) {
    s->seed = (s->first + asked - 1) % s->seeds;
    const int rc = ask_from_seed(s, ask, arg);
    if (rc == DW_OK || s->give_up || asked == s->seeds) return rc;
  }
}
