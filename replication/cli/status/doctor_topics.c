/* The cluster-wide checks: writes in doubt, disk space, clocks, versions and settings. Each produces a few
 * sentences. See doctor_checks.h. */
#include <stdio.h>
#include <string.h>

#include "replication/cli/status/doctor_internal.h"

#define CLOCKS_APART_MS 1000.0
#define SETTINGS_MAX 256u /* the most settings that are compared per node */

/* ---- writes in doubt ----------------------------------------------------------------------------- */

static void add_doubt(struct diagnosis *d, const struct doctor_node *n, double first, double last, const char *fate) {
  char *text = d->topic[TOPIC_IN_DOUBT];
  char dir[DOCTOR_ADDRESS_BYTES] = "";
  const double for_ms = field_number(field_object(n->status, "in_doubt"), "for_ms");
  d->doubt[d->doubts++] = (struct doubt){n, first, last};
  if (first == last)
    sentences_add(text, "Node %s has logged LSN %.0f, which is not known to be committed", n->name, first);
  else
    sentences_add(text, "Node %s has logged LSNs %.0f to %.0f, which are not known to be committed", n->name, first,
                  last);
  if (for_ms > 0)
    sentences_add(text, "The oldest such write has been in doubt for at least %s", words_time(for_ms).text);
  sentences_add(text, "%s", fate);
  if (d->doubts > 1) return;
  if (!shell_word(dir, sizeof dir, doctor_setting(n, "data")) || dir[1] != '/') snprintf(dir, sizeof dir, " DIR");
  sentences_add(text, "To see the affected keys, run 'dabbawal wal dump%s --from %.0f' on that node's machine", dir,
                first);
}

/* A follower's log is normally ahead of its commit LSN. Those writes are in doubt only once the primary is gone. */
static void check_doubt(struct diagnosis *d) {
  const bool no_primary = !d->leaders && !doctor_find_connected_follower(d);
  char *text = d->topic[TOPIC_IN_DOUBT], silent[SENTENCES_BYTES] = "";
  EACH_NODE(n, d) {
    const cJSON *doubt = field_object(n->status, "in_doubt");
    const double commit = field_number(n->status, "commit_lsn"), written = field_number(n->status, "written_lsn");
    const bool ahead = commit >= 0 && written > commit, fenced = field_true(n->status, "fenced");
    const char *fate = fenced && field_is(n->status, "role", "primary")
                           ? "Those of these writes that reached the new primary are "
                             "kept; the rest are saved to files when the node rejoins as a follower"
                       : field_is(n->status, "role", "primary")
                           ? "These writes will commit when followers acknowledge them"
                           : "These writes are kept if the next primary has them";
    if (doubt)
      add_doubt(d, n, field_number(doubt, "first_lsn"), field_number(doubt, "last_lsn"), fate);
    else if (ahead && (no_primary || doctor_has_problem(n, "writes-in-doubt")))
      add_doubt(d, n, commit + 1, written, fate);
    else if (ahead && field_is(n->status, "role", "primary") && !field_list(n->status, "problems"))
      sentences_add(text,
                    "Node %s runs a release that does not report writes in doubt. Its LSNs %.0f to %.0f are either in "
                    "progress or in doubt",
                    n->name, commit + 1, written);
    if (!n->status && *n->id) doctor_list_add(silent, n->name);
  }
  if (!text[0] && d->leader)
    sentences_add(text, "No write is in doubt%s", silent[0] ? " on the nodes that respond" : "");
  if (!d->leaders)
    sentences_add(text, "No primary responds, and the last primary may have logged writes that no other node has");
}

/* ---- disk space ---- */

static void consider(struct diagnosis *d, const struct doctor_node *n, const char *what, double in_ms) {
  if (in_ms < 0 || (d->fills_first.node && d->fills_first.in_ms <= in_ms)) return;
  d->fills_first.node = n;
  d->fills_first.what = what;
  d->fills_first.in_ms = in_ms;
}

static double disk_number(const struct doctor_node *n, const char *name) {
  return field_number(field_object(n->status, "disk"), name);
}

static void describe_first_to_fill(struct diagnosis *d, char *text) {
  const struct doctor_node *n = d->fills_first.node;
  const struct words when = words_time(d->fills_first.in_ms);
  if (strcmp(d->fills_first.what, "disk") != 0)
    sentences_add(
        text,
        "In about %s, node %s will have to delete log that is not yet archived, which leaves a gap in the archive",
        when.text, n->name);
  else if (d->fills_first.in_ms == 0)
    sentences_add(text, "The disk of node %s is full", n->name);
  else
    sentences_add(text,
                  "The disk of node %s will be full first, in about %s: it has %s left, and usage grows by %s per hour",
                  n->name, when.text, words_bytes(disk_number(n, "left_bytes")).text,
                  words_bytes(disk_number(n, "growth_bytes_per_hour")).text);
}

static void check_disk_space(struct diagnosis *d) {
  char *text = d->topic[TOPIC_FILLS_UP], unreported[SENTENCES_BYTES] = "";
  const struct doctor_node *least = NULL;
  EACH_NODE(n, d) {
    const double left = disk_number(n, "left_bytes");
    consider(d, n, "disk", doctor_has_problem(n, "disk-full") ? 0 : disk_number(n, "full_in_ms"));
    if (doctor_has_problem(n, "archive-behind"))
      consider(d, n, "archive-backlog", field_number(field_object(n->status, "archive"), "headroom_ms"));
    if (left < 0 && *n->id) doctor_list_add(unreported, n->name);
    if (left >= 0 && (!least || left < disk_number(least, "left_bytes"))) least = n;
  }
  if (d->fills_first.node)
    describe_first_to_fill(d, text);
  else if (least)
    sentences_add(text, "No disk shows steady growth. Node %s has the least space left: %s (observed for %s)",
                  least->name, words_bytes(disk_number(least, "left_bytes")).text,
                  words_time(disk_number(least, "watched_ms")).text);
  if (unreported[0]) sentences_add(text, "Disk usage is unknown for %s %s", doctor_noun(unreported), unreported);
}

/* ---- clocks and versions ------------------------------------------------------------------------- */

/* The node read its clock at some time during the query. This and the next function bound how far that clock is
 * ahead of ours. */
static double ahead_least_ms(const struct doctor_node *n) {
  return field_number(n->status, "wall_ms") - n->asked->came_ms;
}

static double ahead_most_ms(const struct doctor_node *n) {
  return field_number(n->status, "wall_ms") + 1 - n->asked->sent_ms;
}

/* @finding clock-differs (warning): The clocks of two nodes differ by one second or more. */
static void check_clocks(struct diagnosis *d) {
  char *text = d->topic[TOPIC_CLOCKS], unreported[SENTENCES_BYTES] = "";
  const struct doctor_node *fast = NULL, *slow = NULL;
  double highest = 0, lowest = 0;
  size_t told = 0;
  EACH_NODE(n, d) {
    if (field_number(n->status, "wall_ms") < 0) {
      if (*n->id) doctor_list_add(unreported, n->name);
      continue;
    }
    if (!fast || ahead_least_ms(n) > ahead_least_ms(fast)) fast = n;
    if (!slow || ahead_most_ms(n) < ahead_most_ms(slow)) slow = n;
    if (!told || ahead_most_ms(n) > highest) highest = ahead_most_ms(n);
    if (!told++ || ahead_least_ms(n) < lowest) lowest = ahead_least_ms(n);
  }
  const double apart_ms = fast && slow ? ahead_least_ms(fast) - ahead_most_ms(slow) : 0;
  if (fast && slow && apart_ms >= CLOCKS_APART_MS) {
    sentences_add(text, "The clock of node %s is at least %s ahead of the clock of node %s", fast->name,
                  words_time(apart_ms).text, slow->name);
    if (!findings_have(d->findings, "clock-differs", NULL))
      sentences_add(
          findings_add(d->findings, "clock-differs", FINDING_WARNING, "", "%s", text)->advice,
          "Synchronize the clocks (see timedatectl). After a failover, keys expire by the new primary's clock");
  } else if (told > 1) {
    sentences_add(text, "The clocks of %zu nodes are no more than %s apart", told, words_time(highest - lowest).text);
  }
  if (unreported[0]) sentences_add(text, "The clock is unknown for %s %s", doctor_noun(unreported), unreported);
}

/* Releases with the same version number can differ in the format that they read and in their status fields. */
static void release_of(const struct doctor_node *n, char out[120]) {
  const double reads = field_number(n->status, "format_reads");
  const char *build = field_text(n->status, "build");
  snprintf(out, 120, "%.60s (%sreads data format %.0f)", *build ? build : field_text(n->status, "version"),
           field_object(n->status, "verdict") ? "" : "an older release, ", reads > 0 ? reads : 1);
}

/* @finding versions-differ (note): The nodes run different releases. */
static void check_versions(struct diagnosis *d) {
  char *text = d->topic[TOPIC_VERSIONS], its[120], other[120];
  bool told[DOCTOR_NODES_MAX] = {0};
  for (size_t i = 0; i < d->answering; i++) {
    char list[SENTENCES_BYTES] = "";
    size_t alike = 0;
    if (told[i]) continue;
    release_of(&d->node[i], its);
    for (size_t k = i; k < d->answering; k++) {
      release_of(&d->node[k], other);
      if (strcmp(its, other) != 0) continue;
      told[k] = true;
      alike++;
      doctor_list_add(list, d->node[k].name);
    }
    if (alike == d->answering) {
      sentences_add(text, "All responding nodes run %s", its);
      return;
    }
    sentences_add(text, "%s %s %s %s", alike == 1 ? "Node" : "Nodes", list, alike == 1 ? "runs" : "run", its);
  }
  if (!text[0]) return;
  struct finding *f =
      findings_add(d->findings, "versions-differ", FINDING_NOTE, "", "Nodes run different releases. %s", text);
  sentences_add(
      f->advice,
      "These releases work together. To finish the upgrade, upgrade the followers first and the primary last");
}

/* ---- settings ------------------------------------------------------------------------------------ */

static bool among(const char *name, const char *names) {
  const size_t n = strlen(name);
  for (const char *at = names; n && (at = strstr(at, name)); at++)
    if (at > names && at[-1] == ' ' && at[n] == ' ') return true;
  return false;
}

static const char node_specific[] =
    " data primary listen node-id name region priority apply-delay resp http client-address advertise "
    "peers repair-from tls-dir tls-cert tls-key tls-ca tls-crl coordinator-ca coordinator-cert "
    "coordinator-key coordinator-user coordinator-password-file log-file pid-file ";
/* If these settings differ, a failover changes the guarantees or what data is retained. */
static const char affects_guarantees[] =
    " mode acks ack durability archive cluster-name lease-ttl on-coordinator-loss max-bytes "
    "max-bytes-prefix token-retain ";

/* Returns NULL if the node does not report the setting. Every status includes mode, ack and acks. */
static const char *value_of(const struct doctor_node *n, const char *name, char number[32]) {
  const cJSON *one = field_find(n->config, "settings", "name", name);
  if (n->status && (strcmp(name, "mode") == 0 || strcmp(name, "ack") == 0)) return field_text(n->status, name);
  if (n->status && strcmp(name, "acks") == 0) {
    if (field_has_record(n->status)) return NULL; /* the value is replicated, so it cannot be set differently */
    snprintf(number, 32, "%.0f", field_number(n->status, name));
    return number;
  }
  return !one ? NULL : *field_text(one, "value") ? field_text(one, "value") : "not set";
}

static void compare(struct diagnosis *d, const char *name, char *serious) {
  char values[SENTENCES_BYTES] = "", first[200] = "", one[240], number[32];
  bool differs = false;
  for (size_t i = 0; i < d->answering; i++) {
    const char *value = value_of(&d->node[i], name, number);
    if (!value) continue;
    if (!values[0]) snprintf(first, sizeof first, "%s", value);
    differs |= strncmp(first, value, sizeof first - 1) != 0;
    snprintf(one, sizeof one, "%.100s on node %s", value, d->node[i].name);
    doctor_list_add(values, one);
  }
  if (!differs) return;
  sentences_add(d->topic[TOPIC_SETTINGS], "--%.40s is %s", name, values);
  if (among(name, affects_guarantees)) sentences_add(serious, "--%s is %s", name, values);
}

/* @finding reload-failed (warning): A node could not reload its configuration file.
 * @finding restart-pending (note): A node has changed settings that take effect only after a restart. */
static void look_at_reloads(struct diagnosis *d, const struct doctor_node *n) {
  const cJSON *one, *settings = field_list(n->config, "settings");
  char list[SENTENCES_BYTES] = "";
  struct finding *f;
  cJSON_ArrayForEach(one, settings) if (field_true(one, "waits_for_restart"))
      doctor_list_add(list, field_text(one, "name"));
  if (*field_text(n->config, "reload_error")) {
    f = findings_add(d->findings, "reload-failed", FINDING_WARNING, n->id,
                     "Node %s could not reload its configuration file, and may fail to start with it. Details: %s",
                     n->name, field_text(n->config, "reload_error"));
    sentences_add(f->advice, "Fix the file, then reload it");
    COMMANDS_ADD(&f->commands, d->findings->options, "config", n->resp, "--reload");
  } else if (list[0]) {
    f = findings_add(d->findings, "restart-pending", FINDING_NOTE, n->id,
                     "Node %s has changed settings that take effect only after a restart: %s", n->name, list);
    sentences_add(f->advice, "Restart the node when it is safe to do so");
    COMMANDS_ADD(&f->commands, d->findings->options, "doctor", n->resp, "--restart", doctor_node_argument(d, n));
  }
}

/* @finding settings-differ (warning): Nodes differ in `mode`, `acks`, `ack`, `durability`, `archive`,
 *   `cluster-name`, `lease-ttl`, `on-coordinator-loss`, `max-bytes`, `max-bytes-prefix` or `token-retain`. */
static void check_settings(struct diagnosis *d) {
  char *text = d->topic[TOPIC_SETTINGS], unreported[SENTENCES_BYTES] = "", serious[SENTENCES_BYTES] = "";
  const cJSON *names = NULL;
  for (size_t i = 0; i < d->answering; i++) {
    const cJSON *settings = field_list(d->node[i].config, "settings");
    if (!settings) doctor_list_add(unreported, d->node[i].name);
    if (cJSON_GetArraySize(settings) > cJSON_GetArraySize(names)) names = settings;
    look_at_reloads(d, &d->node[i]);
  }
  compare(d, "mode", serious);
  compare(d, "acks", serious);
  compare(d, "ack", serious);
  size_t left = SETTINGS_MAX;
  for (const cJSON *one = names ? names->child : NULL; one && left--; one = one->next) {
    const char *name = field_text(one, "name");
    if (!among(name, node_specific) && !among(name, " mode acks ack ")) compare(d, name, serious);
  }
  if (!text[0] && d->answering > 1)
    sentences_add(text, "All settings match, apart from node-specific ones such as addresses");
  if (unreported[0] && d->answering > 1)
    sentences_add(text, "No list of settings came from %s %s, so only --mode, --acks and --ack could be compared there",
                  doctor_noun(unreported), unreported);
  if (!serious[0]) return;
  struct finding *f =
      findings_add(d->findings, "settings-differ", FINDING_WARNING, "",
                   "Nodes have different settings, so a failover would change the cluster's guarantees. %s", serious);
  sentences_add(f->advice, "Use the same values in the configuration of all nodes");
}

void doctor_check_topics(struct diagnosis *d) {
  check_doubt(d);
  check_disk_space(d);
  check_clocks(d);
  check_versions(d);
  check_settings(d);
  for (size_t i = 0; i < TOPICS; i++)
    if (!d->topic[i][0])
      sentences_add(d->topic[i], d->answering ? "There is no other node to compare with" : "Unknown");
}
