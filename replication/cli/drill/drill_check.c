/* Decides from the nodes' statuses whether a drill is safe. See drill.h. */
#include <stdarg.h>
#include <string.h>

#include "replication/cli/drill/drill.h"
#include "replication/cli/status/doctor_regions.h"
#include "replication/server/status/status_fields.h"
#include "replication/util/text.h"

#define LAG_MS 1000.0 /* the lag limit of a member that has no higher one of its own */

const char *drill_lines_add(struct drill_lines *all, const char *fmt, ...) {
  if (all->count == DRILL_LINES) return "";
  char *line = all->line[all->count++];
  va_list ap;
  va_start(ap, fmt);
  vsnprintf(line, DRILL_LINE_BYTES, fmt, ap);
  va_end(ap);
  text_printable(line);
  return line;
}

static const cJSON *coordinator_of(const struct drill_node *n) {
  return field_object(n->status, "coordinator");
}

/* ---- health -------------------------------------------------------------------------------------- */

static void check_node(const struct drill_node *n, struct drill_lines *reasons) {
  if (!n->status)
    drill_lines_add(reasons, "%s does not answer: %s", n->name, n->error);
  else if (field_is(n->status, "primary_state", "refused"))
    drill_lines_add(reasons, "the primary refuses %s as a follower; see 'dabbawal doctor %s'", n->name, n->address);
  else if (field_false(coordinator_of(n), "reachable"))
    drill_lines_add(reasons, "%s cannot reach etcd", n->name);
  else if (field_find(n->status, "problems", "problem", "store-damaged"))
    drill_lines_add(reasons, "the store of %s is damaged", n->name);
  else if (field_true(n->status, "failed"))
    drill_lines_add(reasons, "%s has failed: %s", n->name, field_text(n->status, "error"));
}

static void check_follower(const cJSON *primary, const struct drill_node *n, struct drill_lines *reasons) {
  const cJSON *member = field_membership_entry(primary, n->id);
  const cJSON *follower = field_find(primary, "followers", "node_id", n->id);
  const double lag = field_true(follower, "delayed") ? 0 : field_number(follower, "lag_ms");
  if (!n->status) return;
  if (!field_is(member, "state", "voter"))
    drill_lines_add(reasons, "%s has no vote; finish or cancel the membership change first", n->name);
  else if (!field_is(follower, "state", "streaming") || !field_is(n->status, "primary_state", "streaming"))
    drill_lines_add(reasons, "%s is not streaming from the primary", n->name);
  else if (!field_true(follower, "counts"))
    drill_lines_add(reasons, "the primary does not count the acknowledgements of %s", n->name);
  else if (lag > LAG_MS && lag > field_number(member, "max_lag_ms"))
    drill_lines_add(reasons, "%s lags behind the primary by %s", n->name, words_time(lag).text);
}

void drill_check_health(const struct drill_cluster *c, struct drill_lines *reasons) {
  const struct drill_node *primary = &c->node[0];
  const cJSON *status = primary->status, *regions = field_object(status, "regions");
  for (size_t i = 0; i < c->count; i++) check_node(&c->node[i], reasons);
  if (!status) return;
  if (!field_true(status, "writable") ||
      (coordinator_of(primary) && !field_is(coordinator_of(primary), "state", "leading"))) {
    drill_lines_add(reasons, "%s is not working as the primary", primary->name);
    return;
  }
  for (size_t i = 1; i < c->count; i++) check_follower(status, &c->node[i], reasons);
  if (!field_true(status, "takes_writes")) drill_lines_add(reasons, "the primary %s accepts no writes", primary->name);
  if (field_true(status, "degraded")) drill_lines_add(reasons, "semi-sync replication is degraded");
  if (field_true(field_object(status, "membership"), "pending"))
    drill_lines_add(reasons, "a membership change is pending");
  /* Whether a node can take over depends on the drill's targets, which drill_check_isolation checks. */
  if (field_uses_regions(status) && !field_is(regions, "protection", "full") &&
      !field_is(regions, "reason", "no-failover"))
    drill_lines_add(reasons, "the protection against the loss of a region is %s; see 'dabbawal status %s'",
                    field_text(regions, "protection"), primary->address);
}

void drill_check_hooks(const struct drill_cluster *c, const double *before, struct drill_lines *reasons) {
  for (size_t i = 0; i < c->count; i++) {
    const cJSON *hook = field_object(c->node[i].status, "role_hook");
    if (*field_text(hook, "last_error"))
      drill_lines_add(reasons, "the role change hook of %s has failed: %s", c->node[i].name,
                      field_text(hook, "last_error"));
    else if (hook && before && field_number(hook, "failures") > before[i])
      drill_lines_add(reasons, "the role change hook of %s failed during the drill; see its log", c->node[i].name);
    else if (before && field_true(hook, "running"))
      drill_lines_add(reasons, "the role change hook of %s has not finished", c->node[i].name);
  }
}

void drill_check_idle(const struct drill_cluster *c, struct drill_lines *reasons) {
  for (const struct drill_node *n = c->node; n < c->node + c->count; n++) {
    if (n->status && !cJSON_GetObjectItemCaseSensitive(n->status, "drill"))
      drill_lines_add(reasons, "%s runs an older release that does not support drills", n->name);
    if (!field_object(n->status, "drill")) continue;
    if (field_is(field_object(n->status, "drill"), "state", "ending"))
      drill_lines_add(reasons, "another drill is still ending on %s", n->name);
    else
      drill_lines_add(reasons, "another drill is running on %s; wait for it, or run 'dabbawal drill stop %s'", n->name,
                      n->address);
    return;
  }
}

/* ---- isolation ----------------------------------------------------------------------------------- */

static struct voter_group group_of(const struct drill_cluster *c, bool target) {
  struct voter_group g = {0};
  for (size_t i = 0; i < c->count; i++)
    if (c->node[i].target == target) voter_group_add(&g, c->node[0].status, c->node[i].id);
  return g;
}

static bool is_write_quorum(const cJSON *status, struct voter_group g) {
  const struct voter_set all = voter_set_of(status, "");
  return voter_group_is_quorum(&g, &all);
}

static void check_writes_continue(const struct drill_cluster *c, struct drill_lines *reasons) {
  const cJSON *status = c->node[0].status, *membership = field_object(status, "membership");
  const struct voter_group rest = group_of(c, false);
  const uint32_t acks = voter_set_of(status, "").acks;
  if (!field_is(status, "mode", "sync") || is_write_quorum(status, rest)) return;
  if (!field_uses_regions(status) || rest.in & group_of(c, true).in)
    drill_lines_add(reasons, "writes would stop: a write needs %u voters (acks=%u), and only %u would remain", acks + 1,
                    acks, rest.voters);
  else if (!field_is(membership, "on_region_loss", "continue"))
    drill_lines_add(reasons, "writes would stop, because on-region-loss is wait");
}

static void check_writes_survive(const struct drill_cluster *c, struct drill_lines *reasons) {
  const cJSON *status = c->node[0].status;
  if (!field_is(status, "mode", "sync"))
    drill_lines_add(reasons, "the cluster is in %s mode, so a failover could lose acknowledged writes",
                    field_text(status, "mode"));
  else if (field_failover_may_lose(status))
    drill_lines_add(reasons, "clients have recently sent writes that wait for fewer followers than the cluster's "
                             "setting, and a failover could lose such writes");
  for (size_t i = 1; i < c->count && field_is(status, "mode", "sync"); i++)
    if (!c->node[i].target && !field_is(c->node[i].status, "mode", "sync"))
      drill_lines_add(reasons, "%s is in %s mode, so as the primary it could lose acknowledged writes", c->node[i].name,
                      field_text(c->node[i].status, "mode"));
  if (is_write_quorum(status, group_of(c, true)))
    drill_lines_add(reasons, "no other node could take over, because the isolated nodes acknowledge writes among "
                             "themselves; set ack-regions=1");
}

/* Uses the node's own status, because a primary of an older release does not see a change made with `dabbawal config`.
 */
static bool is_candidate(const struct drill_node *n) {
  return !n->target && coordinator_of(n) && !field_true(coordinator_of(n), "stranger") &&
         field_number(field_membership_entry(n->status, n->id), "priority") > 0;
}

/* Returns true if the node would not fail over promptly. */
static bool check_limits(const struct drill_node *n, struct drill_lines *reasons) {
  const cJSON *etcd = coordinator_of(n);
  const double cooldown = field_number(etcd, "cooldown_left_ms"), left = field_number(etcd, "failovers_left");
  const size_t before = reasons->count;
  if (field_true(etcd, "paused")) drill_lines_add(reasons, "automatic failover is paused");
  if (field_false(etcd, "writable")) drill_lines_add(reasons, "etcd does not accept writes");
  if (cooldown > 0)
    drill_lines_add(reasons, "--failover-cooldown would delay the failover; try again in %s",
                    words_time(cooldown).text);
  if (left == 0 || left == 1)
    drill_lines_add(reasons, "--max-failovers-per-hour leaves no failover for %s",
                    left == 0 ? "the drill" : "a real failure after the drill");
  return reasons->count > before;
}

static void check_takeover(const struct drill_cluster *c, struct drill_lines *reasons) {
  bool found = false;
  if (!coordinator_of(&c->node[0])) {
    drill_lines_add(reasons, "no other node could take over, because the primary has no --coordinator");
    return;
  }
  for (size_t i = 1; i < c->count; i++) {
    if (!is_candidate(&c->node[i])) continue;
    found = true;
    if (check_limits(&c->node[i], reasons)) return;
  }
  if (!found)
    drill_lines_add(reasons, "no other node could take over: a candidate needs --coordinator and a priority above 0");
}

void drill_check_isolation(const struct drill_cluster *c, struct drill_lines *reasons) {
  if (group_of(c, false).voters == 0) {
    drill_lines_add(reasons, "no other node could take over, because the drill would isolate every member");
    return;
  }
  check_writes_continue(c, reasons);
  if (!c->node[0].target) return;
  check_writes_survive(c, reasons);
  check_takeover(c, reasons);
}
