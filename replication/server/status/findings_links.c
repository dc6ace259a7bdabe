/* The checks on a cluster's links to other clusters. See findings.h. */
#include "dabbawal_merge.h"
#include "replication/server/status/findings.h"
#include "replication/server/status/status_fields.h"

#define BEHIND_MS 10000.0

enum { STOPPED, DOWN, PAUSED, BEHIND, WELL };

static const struct {
  const char *name, *what, *advice;
} kinds[WELL] = {
    [STOPPED] = {"link-stopped", "has stopped", "Fix the cause. The link then continues by itself"},
    [DOWN] = {"link-down", "is not connected",
              "Check the network and the remote cluster. Both clusters keep taking writes, and merge them later"},
    [PAUSED] = {"link-paused", "is paused", "Resume the link, or remove it if you no longer need it"},
    [BEHIND] = {"link-behind", "is behind", "If the lag does not fall, check the network and the link's rate limit"},
};

static int kind_of(const cJSON *link) {
  if (field_is(link, "state", "stopped")) return STOPPED;
  if (field_is(link, "state", "paused")) return PAUSED;
  if (field_number(link, "lag_ms") < BEHIND_MS) return WELL;
  return field_is(link, "state", "connecting") ? DOWN : BEHIND;
}

/* A node has one finding of each kind, which describes the first such link and counts the others. */
static void look_for(struct findings *all, const cJSON *status, int kind, const char *self) {
  const cJSON *link, *first = NULL, *links = field_list(field_object(status, "multi_primary"), "links");
  unsigned count = 0;
  cJSON_ArrayForEach(link, links) {
    if (kind_of(link) == kind && !count++) first = link;
  }
  if (!first) return;
  struct finding *f = findings_add(all, kinds[kind].name, FINDING_WARNING, field_id(status, "node_id"),
                                   "The link %.64s %s, and lags by %s", field_text(first, "name"), kinds[kind].what,
                                   words_time(field_number(first, "lag_ms")).text);
  if (*field_text(first, "error")) sentences_add(f->what, "Reason: %s", field_text(first, "error"));
  if (count > 1) sentences_add(f->what, "The same is true of %u more link%s", count - 1, count > 2 ? "s" : "");
  sentences_add(f->advice, "%s", kinds[kind].advice);
  if (kind != BEHIND)
    sentences_add(f->advice, "After %s, it needs a snapshot", words_time((double)DW_MAX_ABSENCE_MS).text);
  COMMANDS_ADD(&f->commands, all->options, "link", "list", self);
}

void findings_of_links(struct findings *all, const cJSON *status, const char *self) {
  for (int kind = 0; kind < WELL && field_is(status, "role", "primary"); kind++) look_for(all, status, kind, self);
}
