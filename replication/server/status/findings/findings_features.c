/* The checks on links to other clusters, erasures and prepared transactions. See findings.h. */
#include "dabbawal_merge.h"
#include "engine/merge/rules/linked_clock.h"
#include "replication/server/status/findings/findings.h"
#include "replication/server/status/status_fields.h"

#define BEHIND_MS 10000.0
#define OLD_ERASURE_MS 3600000.0
#define OLD_PREPARED_MS 30000.0
#define OLD_UNCONFIRMED_MS 600000.0

enum { STOPPED, DOWN, PAUSED, BEHIND, WELL };

/* @finding link-stopped (warning): A [link to another cluster](docs/guides/multi-primary.md) needs an
 *   operator, for example because the merge rules differ.
 * @finding link-down (warning): A link is not connected, and lags by 10 seconds.
 * @finding link-paused (warning): A link is paused.
 * @finding link-behind (warning): A link is connected, but lags by 10 seconds. */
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

/* Returns the first link whose field is above the limit, or NULL. */
static const cJSON *link_above(const cJSON *status, const char *field, double limit) {
  const cJSON *link;
  cJSON_ArrayForEach(link, field_list(field_object(status, "multi_primary"), "links")) {
    if (field_number(link, field) > limit) return link;
  }
  return NULL;
}

/* @finding link-clock (warning): The [clock](docs/guides/multi-primary.md#clocks) of a link's remote, or of a cluster
 *   that pulls from this one, is more than 5 seconds from this node's. */
static void look_at_clocks(struct findings *all, const cJSON *status) {
  const cJSON *link = link_above(status, "clock_offset_ms", LINKED_CLOCK_MAX_OFFSET_MS);
  const double offset_ms = link ? field_number(link, "clock_offset_ms")
                                : field_number(field_object(status, "multi_primary"), "puller_clock_offset_ms");
  if (!(offset_ms > LINKED_CLOCK_MAX_OFFSET_MS)) return;
  struct finding *f = findings_add(
      all, "link-clock", FINDING_WARNING, field_id(status, "node_id"),
      "The clocks of this cluster and %s%.64s %s %s apart", link ? "the cluster " : "a cluster that pulls from it",
      link ? field_text(link, "remote_cluster") : "", link ? "are" : "may be", words_time(offset_ms).text);
  sentences_add(f->advice,
                "Correct any wrong clock. Until then, linked keys expire at different times in the two clusters");
  sentences_add(
      f->advice,
      link ? "A cluster whose clock was ahead keeps that time until the real time reaches it, or until you replace the "
             "cluster"
           : "After a long downtime, a puller must confirm the time. Let it connect, or forget it if it is gone");
}

/* @finding link-diverged (warning): A link's remote has lost writes that this cluster has, and [has not got them
 *   back](docs/operations/regions.md#one-way-links). */
static void look_for_divergence(struct findings *all, const cJSON *status) {
  const cJSON *link = link_above(status, "diverged", 0);
  if (!link) return;
  struct finding *f = findings_add(all, "link-diverged", FINDING_WARNING, field_id(status, "node_id"),
                                   "The cluster %.64s has lost writes that this one has, so their keys may differ",
                                   field_text(link, "remote_cluster"));
  sentences_add(f->advice, "To return the writes, make that cluster pull from this one. To discard them on a one-way "
                           "link, start this cluster empty and link it again");
}

/* @finding link-recovery (warning): The cluster [may have lost
 *   writes](docs/guides/multi-primary.md#a-cluster-that-has-lost-its-past), and has not caught up with all linked
 *   clusters. */
void findings_of_links(struct findings *all, const cJSON *status, const char *self) {
  if (!field_is(status, "role", "primary")) return;
  for (int kind = 0; kind < WELL; kind++) look_for(all, status, kind, self);
  look_at_clocks(all, status);
  look_for_divergence(all, status);
  if (!(field_number(field_object(status, "multi_primary"), "recovering") > 0)) return;
  struct finding *f =
      findings_add(all, "link-recovery", FINDING_WARNING, field_id(status, "node_id"),
                   "This cluster may have lost writes, so it can refuse sales of stock and writes to its home keys");
  if (field_number(field_object(status, "multi_primary"), "replaced") > 0)
    sentences_add(f->advice,
                  "The linked clusters have not accepted it in place of the earlier one yet. Stop it if it is a copy "
                  "or was replaced. Otherwise run `dabbawal link replace`");
  else
    sentences_add(f->advice, "If `merge status` lists this cluster itself as awaited, some keys were not linked yet in "
                             "its restored data. The error of a refused write says what to do");
  if (field_number(field_object(status, "multi_primary"), "confirms_starts") > 0)
    sentences_add(f->advice,
                  "It also waits for the clusters that pull from it to confirm its start. If one is down and "
                  "this cluster was not replaced, run `dabbawal merge stop-waiting` with this one's name");
  sentences_add(f->advice, "Let it exchange changes with every linked cluster, or forget one that is gone for good");
  sentences_add(f->advice, "If a cluster that only pulls has the lost writes, add a link from it, or give them up with "
                           "`dabbawal merge stop-waiting`");
  COMMANDS_ADD(&f->commands, all->options, "merge", "status", self);
  COMMANDS_ADD(&f->commands, all->options, "link", "list", self);
}

/* @finding erasure-open (warning): An [erasure](docs/operations/security/erasure.md#an-erasure-that-stays-open) has
 *   been open for more than an hour. */
void findings_of_erasures(struct findings *all, const cJSON *status, const char *self) {
  const cJSON *erasures = field_object(status, "erasures"), *list = field_list(erasures, "list");
  const double age_ms = field_number(erasures, "oldest_open_ms");
  if (!field_is(status, "role", "primary") || !(age_ms >= OLD_ERASURE_MS)) return;
  struct finding *f =
      findings_add(all, "erasure-open", FINDING_WARNING, field_id(status, "node_id"),
                   "An erasure has been open for %s, so some files may still hold its keys", words_time(age_ms).text);
  sentences_add(f->advice, "It is waiting for %s",
                field_text(cJSON_GetArrayItem(list, cJSON_GetArraySize(list) - 1), "waiting_for"));
  COMMANDS_ADD(&f->commands, all->options, "erasure", "list", self);
}

/* @finding migrating (warning): A [migration from Redis](docs/guides/from-redis.md) has begun and has not ended. */
void findings_of_migration(struct findings *all, const cJSON *status) {
  if (!field_is(status, "role", "primary") ||
      !cJSON_IsTrue(cJSON_GetObjectItem(field_object(status, "migration"), "running")))
    return;
  struct finding *f = findings_add(all, "migrating", FINDING_WARNING, field_id(status, "node_id"),
                                   "The cluster is a copy of a Redis server, so it refuses other writes");
  sentences_add(f->advice, "Keep `dabbawal load --follow` running, and end the migration with `dabbawal cutover`");
}

/* @finding prepared-old (warning): A
 *   [transaction](docs/guides/two-phase-commit.md#a-transaction-that-stays-prepared) has been prepared for 30
 *   seconds, or predates [lost history](docs/guides/two-phase-commit.md#after-lost-history).
 * @finding prepared-unconfirmed (warning): A commit across clusters has waited 10 minutes for a confirmation. */
void findings_of_prepared(struct findings *all, const cJSON *status, const char *self) {
  const cJSON *p = field_object(status, "prepared");
  const double restored = field_number(p, "restored"), unconfirmed_ms = field_number(p, "oldest_unconfirmed_ms");
  const char *id = field_text(p, "oldest_id");
  struct finding *f;
  if (!field_is(status, "role", "primary")) return;
  if (restored > 0 || field_number(p, "oldest_ms") >= OLD_PREPARED_MS) {
    f = findings_add(all, "prepared-old", FINDING_WARNING, field_id(status, "node_id"),
                     "%s%s has been prepared for %s, and its keys stay locked",
                     *id ? "The transaction " : "A transaction", id, words_time(field_number(p, "oldest_ms")).text);
    sentences_add(
        f->advice, "%s",
        restored > 0
            ? "The cluster was restored, copied or promoted by force, so it may have lost decisions. Find "
              "out the outcomes from the other participants, and resolve the transactions"
            : "Check that this node can reach the cluster that decides it; the node's log has the "
              "reason. If that cluster has moved, prepare an empty transaction here with its new addresses, as "
              "docs/guides/two-phase-commit.md shows. Force an outcome only if you know the decision");
    COMMANDS_ADD(&f->commands, all->options, "prepared", "list", self);
  }
  if (unconfirmed_ms >= OLD_UNCONFIRMED_MS) {
    f = findings_add(all, "prepared-unconfirmed", FINDING_WARNING, field_id(status, "node_id"),
                     "A commit across clusters has waited for a confirmation for %s", words_time(unconfirmed_ms).text);
    sentences_add(f->advice, "Check that the participants can reach the cluster that decided it. Otherwise they also "
                             "cannot finish a transaction whose caller dies");
    COMMANDS_ADD(&f->commands, all->options, "prepared", "list", self);
  }
}
