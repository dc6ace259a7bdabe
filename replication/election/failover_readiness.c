/* See failover_readiness.h. */
#include "replication/election/failover_readiness.h"

#include <stdarg.h>
#include <stdio.h>
#include <string.h>

static void add(struct failover_readiness *t, size_t *at, const char *fmt, ...) __attribute__((format(printf, 3, 4)));
static void add(struct failover_readiness *t, size_t *at, const char *fmt, ...) {
  va_list ap;
  if (*at >= sizeof t->text) return;
  va_start(ap, fmt);
  int n = vsnprintf(t->text + *at, sizeof t->text - *at, fmt, ap);
  va_end(ap);
  *at += n > 0 ? (size_t)n : 0;
}

/* Limits the list of names, so that the conclusion at the end of the text fits. */
#define NAMED_MAX 3u

static void name_missing(const struct failover_readiness_input *in, struct failover_readiness *t, size_t *at) {
  unsigned named = 0, more = 0;
  for (size_t i = 0; i < in->peers; i++) {
    const struct failover_readiness_peer *p = &in->peer[i];
    if (p->there || p->primary) continue;
    if (named == NAMED_MAX) {
      more++;
      continue;
    }
    const char *before = named++ ? ", " : "";
    if (p->replaced)
      add(t, at, "%sanother node answers at %.64s", before, p->address);
    else if (p->self)
      add(t, at, "%s%.64s in --peers is this node itself: set --advertise to that address", before, p->address);
    else if (p->name && strcmp(p->name, p->address) != 0)
      add(t, at, "%snode %s is unavailable (%.64s)", before, p->name, p->address);
    else if (p->node_id)
      add(t, at, "%snode %.64s is unavailable", before, p->address);
    else
      add(t, at, "%s%.64s has never answered", before, p->address);
  }
  if (more) add(t, at, ", and %u more", more);
}

/* A write is certain to survive a promotion only if it is on enough followers to overlap every set of voters. */
static void name_uncovered(const struct failover_readiness_input *in, struct failover_readiness *t, size_t *at) {
  const size_t voters = in->peers + !in->no_vote, covered = voters > in->need ? voters - in->need : 0;
  if (in->least_acks >= covered) return;
  t->may_lose = true;
  if (covered == 1)
    add(t, at, "; a failover may lose writes that wait for no follower");
  else
    add(t, at, "; a failover may lose writes that wait for fewer than %zu followers", covered);
}

void failover_readiness_check(const struct failover_readiness_input *in, struct failover_readiness *t) {
  size_t at = 0, givers = in->follower && !in->no_vote;
  *t = (struct failover_readiness){.state = READINESS_READY};
  for (size_t i = 0; i < in->peers; i++) givers += in->peer[i].there && !in->peer[i].primary && !in->peer[i].self;
  if (in->recorded && in->peers + !in->no_vote < 2) {
    t->state = READINESS_NO_PEERS;
    t->one_voter = true;
    add(t, &at, "only one member has a vote, so no node could take over");
  } else if (!in->peers) {
    t->state = READINESS_NO_PEERS;
    add(t, &at, "no --peers are configured: a promotion cannot collect votes, so it needs --force");
  } else if (in->blind) {
    t->state = READINESS_UNKNOWN;
    add(t, &at, "unknown: this node is not connected to the primary");
  } else if (givers < in->need && !in->by_region) {
    t->state = READINESS_NOT_READY;
    name_missing(in, t, &at);
    add(t, &at,
        "; no node could take over from a failed primary: a promotion needs %zu promises (votes), and the cluster has "
        "only %zu",
        in->need, givers);
  } else {
    add(t, &at, "ready");
    if (givers <= in->sync_acks) add(t, &at, "; after a failover, sync writes would wait until another node returns");
    name_uncovered(in, t, &at);
  }
}
