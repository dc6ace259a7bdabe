/* See audit_rate_limit.h. */
#include "replication/server/audit/audit_rate_limit.h"

#include <stdio.h>
#include <stdlib.h>

#define TEXTS offsetof(struct audit_entry, event)
#define TEXTS_BYTES (offsetof(struct audit_entry, why) + sizeof((struct audit_entry *)0)->why - TEXTS)

struct audit_group {
  struct audit_group *next;
  uint64_t hash;
  uint32_t lines;
  struct audit_entry sum;
};

static void count_in(struct audit_entry *sum, uint64_t wall_ms) {
  if (!sum->count++) sum->since_ms = wall_ms;
  sum->wall_ms = wall_ms;
}

static struct audit_group *group_of(struct audit_rate_limit *t, const struct audit_entry *e) {
  struct audit_entry alike = *e;
  char *port = strrchr(alike.address, ':');
  if (port) memset(port, 0, strlen(port));
  const char *texts = (const char *)&alike + TEXTS;
  const uint64_t hash = hash64(texts, TEXTS_BYTES);
  struct audit_group **at = &t->first;
  for (; *at; at = &(*at)->next)
    if ((*at)->hash == hash && memcmp((const char *)&(*at)->sum + TEXTS, texts, TEXTS_BYTES) == 0) return *at;
  if (t->count == t->most || !(*at = malloc(sizeof **at))) return NULL;
  **at = (struct audit_group){.hash = hash, .sum = alike};
  t->count++;
  return *at;
}

bool audit_rate_limit_admit(struct audit_rate_limit *t, const struct audit_entry *e, uint64_t now_ns) {
  if (!t->ends_ns) t->ends_ns = now_ns + AUDIT_MINUTE_NS;
  struct audit_group *s = group_of(t, e);
  if (s && s->lines < AUDIT_LINES_PER_GROUP) return s->lines++, true;
  count_in(s ? &s->sum : &t->others, e->wall_ms);
  if (s) return false;
  t->others.kind = e->kind;
  snprintf(t->others.event, sizeof t->others.event, "%s", t->others_event);
  snprintf(t->others.why, sizeof t->others.why,
           "these events were counted but not logged individually, because more than %u distinct events occurred in "
           "one minute; the last one came from %s",
           t->most, e->address[0] ? e->address : "this machine");
  return false;
}

void audit_rate_limit_end(struct audit_rate_limit *t, void (*sum)(void *, const struct audit_entry *), void *arg) {
  for (struct audit_group *s; (s = t->first); free(s)) {
    if (s->sum.count) sum(arg, &s->sum);
    t->first = s->next;
  }
  if (t->others.count) sum(arg, &t->others);
  *t = (struct audit_rate_limit){.most = t->most, .others_event = t->others_event};
}
