/* The checks on sharding. Each node sees the whole deployment, so the findings name no node. See findings.h. */
#include <stdio.h>
#include <string.h>

#include "replication/server/status/findings/findings.h"
#include "replication/server/status/status_fields.h"

#define UNREACHABLE_MS 5000.0
#define STALLED_MS 30000.0
#define UNARCHIVED_MS 600000.0

struct look {
  struct findings *all;
  const cJSON *status, *sharding;
  const char *self;
};

/* The other shards that match a condition. */
struct matches {
  const cJSON *first;
  unsigned count;
};

static struct matches find_shards(const struct look *l, bool (*matches)(const cJSON *shard)) {
  struct matches found = {0};
  const cJSON *shard;
  cJSON_ArrayForEach(shard, field_list(l->sharding, "shards")) {
    if (!field_true(shard, "own") && !field_true(shard, "removed") && matches(shard) && !found.count++)
      found.first = shard;
  }
  return found;
}

static void add_others(struct finding *f, struct matches m) {
  if (m.count > 1) sentences_add(f->what, "The same is true of %u more shard%s", m.count - 1, m.count > 2 ? "s" : "");
}

static const char *primary_of(const cJSON *shard) {
  return field_is_address(field_text(shard, "primary")) ? field_text(shard, "primary") : "";
}

/* @finding shard-unconfirmed (critical): This [shard](docs/guides/shard-recovery.md) was restored, copied or promoted
 * by force, and serves no slot until it is confirmed.
 * @finding shard-replaced (critical): Another cluster runs under this shard's name, so this one serves no slot. */
static void look_at_confirmation(const struct look *l) {
  const char *name = field_text(l->sharding, "name");
  struct finding *f;
  if (field_true(l->sharding, "replaced")) {
    f = findings_add(l->all, "shard-replaced", FINDING_CRITICAL, "",
                     "Another cluster is the shard %.32s, so this one serves no slot", name);
    sentences_add(f->advice, "Stop this cluster. To read its data instead, make it an ordinary cluster with `dabbawal "
                             "shard leave --force`");
    return;
  }
  f = findings_add(
      l->all, "shard-unconfirmed", FINDING_CRITICAL, "",
      "The shard %.32s was restored, copied or promoted by force, and serves no slot until it is confirmed", name);
  sentences_add(f->advice, "Make sure that the earlier cluster of this shard is stopped, and then confirm this one");
  COMMANDS_ADD(&f->commands, l->all->options, "shard", "confirm", l->self);
}

static bool is_awaited(const cJSON *shard) {
  return field_true(shard, "awaited");
}

/* @finding shard-waiting (critical): This node serves no slot until [the other shards
 * answer](docs/guides/shard-recovery.md#after-an-outage). */
static void look_at_start(const struct look *l) {
  struct finding *f = findings_add(l->all, "shard-waiting", FINDING_CRITICAL, "",
                                   "Node %s has restarted, and serves no slot until the other shards have answered",
                                   field_node_label(l->status, field_id(l->status, "node_id")));
  const struct matches m = find_shards(l, is_awaited);
  if (m.first) sentences_add(f->what, "It lacks the answer of the shard %.32s", field_text(m.first, "name"));
  add_others(f, m);
  sentences_add(f->advice, "Every shard needs a primary that has its followers. If one cannot start, and nobody has "
                           "replaced or removed this shard, run `dabbawal shard serve`");
  COMMANDS_ADD(&f->commands, l->all->options, "shard", "status", l->self);
}

static bool is_unconfirmed(const cJSON *shard) {
  return field_false(shard, "confirmed");
}

/* @finding slots-unserved (critical): [No shard serves some
 * slots](docs/guides/shard-recovery.md#slots-without-an-owner), so commands on their keys fail. */
static void look_at_slots(const struct look *l) {
  const double unserved = field_number(l->sharding, "unserved_slots");
  if (!(unserved > 0)) return;
  const struct matches m = find_shards(l, is_unconfirmed);
  struct finding *f = findings_add(l->all, "slots-unserved", FINDING_CRITICAL, "",
                                   "No shard serves %.0f of the slots, so commands on their keys fail", unserved);
  if (m.first) {
    sentences_add(f->what, "The shard %.32s is not confirmed", field_text(m.first, "name"));
    add_others(f, m);
    sentences_add(f->advice,
                  "Make sure that the earlier cluster of that shard is stopped, and then confirm the new one");
    COMMANDS_ADD(&f->commands, l->all->options, "shard", "confirm", primary_of(m.first));
    return;
  }
  sentences_add(f->advice,
                "If a hand-over is waiting for a node, start that node. If a restore or a rollback has lost the slots, "
                "look for a node or backup that has them before you run `dabbawal shard claim`");
  COMMANDS_ADD(&f->commands, l->all->options, "shard", "status", l->self);
}

/* @finding slots-served-twice (critical): Two shards accept writes to the same slots. */
static void look_at_excess(const struct look *l) {
  const double excess = field_number(l->sharding, "excess_slots");
  if (!(excess > 0)) return;
  struct finding *f =
      findings_add(l->all, "slots-served-twice", FINDING_CRITICAL, "",
                   "Two shards serve at least %.0f of the slots, and one of them will lose its writes", excess);
  sentences_add(f->advice, "If a shard that was removed by force runs, stop its nodes. If a shard was confirmed with "
                           "--alone, name a node of each shard to `dabbawal shard confirm`, first with --dry-run");
  COMMANDS_ADD(&f->commands, l->all->options, "shard", "status", l->self);
}

static bool is_unreachable(const cJSON *shard) {
  return field_number(shard, "unreachable_ms") >= UNREACHABLE_MS;
}

/* @finding shard-unreachable (warning): This node has not reached the primary of another shard for 5 seconds. */
static void look_at_reach(const struct look *l) {
  const struct matches m = find_shards(l, is_unreachable);
  if (!m.first) return;
  struct finding *f =
      findings_add(l->all, "shard-unreachable", FINDING_WARNING, "", "Node %s has not reached the shard %.32s for %s",
                   field_node_label(l->status, field_id(l->status, "node_id")), field_text(m.first, "name"),
                   words_time(field_number(m.first, "unreachable_ms")).text);
  sentences_add(f->what, "Reason: %s", field_text(m.first, "error"));
  add_others(f, m);
  sentences_add(f->advice, "Check that shard and the network. If the login fails, check this node's directory "
                           "link-credentials, or run `dabbawal shard login`. Until then, redirects may be out of date, "
                           "and moves from that shard wait");
  COMMANDS_ADD(&f->commands, l->all->options, "doctor", primary_of(m.first));
}

/* @finding move-stalled (warning): The planned moves to this shard have made no progress for 30 seconds. */
static void look_at_move(const struct look *l) {
  const cJSON *move = field_object(l->sharding, "move");
  if (!(field_number(move, "stalled_ms") >= STALLED_MS)) return;
  struct finding *f = findings_add(
      l->all, "move-stalled", FINDING_WARNING, "", "The move of %.0f slots to this shard has made no progress for %s",
      field_number(l->sharding, "planned_slots"), words_time(field_number(move, "stalled_ms")).text);
  if (*field_text(move, "error")) sentences_add(f->what, "Reason: %s", field_text(move, "error"));
  sentences_add(f->advice,
                "Fix the cause, and the move continues by itself. To give it up, run `dabbawal shard cancel`");
  COMMANDS_ADD(&f->commands, l->all->options, "shard", "status", l->self);
}

static bool holds_up_cleanup(const cJSON *shard) {
  return field_number(shard, "retained_slots") > 0 && field_number(shard, "unarchived_ms") >= UNARCHIVED_MS;
}

/* @finding slots-retained (warning): This shard keeps the keys of slots that it has given away, because the new owner
 *   has not archived them for 10 minutes. */
static void look_at_copies(const struct look *l) {
  const struct matches m = find_shards(l, holds_up_cleanup);
  if (!m.first) return;
  struct finding *f = findings_add(
      l->all, "slots-retained", FINDING_WARNING, "",
      "This shard still keeps the keys of %.0f slots, because the shard %.32s has not archived them for %s",
      field_number(m.first, "retained_slots"), field_text(m.first, "name"),
      words_time(field_number(m.first, "unarchived_ms")).text);
  add_others(f, m);
  sentences_add(f->advice,
                "Fix the archive of that shard. This shard then deletes the keys, and gets its disk space back");
  COMMANDS_ADD(&f->commands, l->all->options, "doctor", primary_of(m.first));
}

static bool differs(const cJSON *shard) {
  return cJSON_GetArraySize(field_list(shard, "differences")) > 0;
}

void shard_differences(const cJSON *shard, char out[SHARD_DIFFERENCES_BYTES]) {
  const cJSON *one;
  size_t n = 0;
  out[0] = 0;
  cJSON_ArrayForEach(one, field_list(shard, "differences")) {
    if (cJSON_IsString(one) && n < SHARD_DIFFERENCES_BYTES)
      n += (size_t)snprintf(out + n, SHARD_DIFFERENCES_BYTES - n, "%s%.16s",
                            !n          ? ""
                            : one->next ? ", "
                                        : " and ",
                            one->valuestring);
  }
}

/* @finding shards-differ (warning): Another shard has different users, policies, residency rules or libraries of
 *   functions. */
static void look_at_settings(const struct look *l) {
  const struct matches m = find_shards(l, differs);
  char differences[SHARD_DIFFERENCES_BYTES];
  if (!m.first || !field_is(l->status, "role", "primary")) return; /* a follower may be behind */
  shard_differences(m.first, differences);
  struct finding *f =
      findings_add(l->all, "shards-differ", FINDING_WARNING, "", "The shards %.32s and %.32s differ in their %s",
                   field_text(l->sharding, "name"), field_text(m.first, "name"), differences);
  if (m.count > 1) sentences_add(f->what, "In all, %u shards differ from this one", m.count);
  sentences_add(f->advice, "Apply the same settings to all shards, or a key behaves differently after it has moved. "
                           "`dabbawal user` and `dabbawal policy` do that with --all-shards");
  COMMANDS_ADD(&f->commands, l->all->options, "shard", "status", l->self);
}

void findings_of_shards(struct findings *all, const cJSON *status, const struct findings_hints *hints) {
  const struct look l = {all, status, field_object(status, "sharding"), hints->self};
  if (!l.sharding || field_true(l.sharding, "removed")) return;
  /* A node that has missed its shard's recovery wrongly concludes that another cluster has replaced the shard. */
  if (field_true(l.sharding, "replaced") && (hints->others_write || field_is(status, "primary_state", "refused")))
    return;
  if (field_false(l.sharding, "confirmed"))
    look_at_confirmation(&l);
  else if (field_true(l.sharding, "waiting"))
    look_at_start(&l);
  else
    look_at_slots(&l);
  look_at_excess(&l);
  look_at_reach(&l);
  look_at_move(&l);
  look_at_copies(&l);
  look_at_settings(&l);
}
