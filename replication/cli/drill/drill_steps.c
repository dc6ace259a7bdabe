/* The steps of a drill: start, cause the fault, watch, restore, read back, end. Once the fault has begun, every path
 * leads through restore(). If this program dies, the nodes restore the cluster at the deadline. */
#include <signal.h>
#include <stdarg.h>
#include <string.h>

#include "replication/cli/cli.h"
#include "replication/cli/cluster/member.h"
#include "replication/cli/drill/drill_probes.h"
#include "replication/cli/interrupt.h"
#include "replication/server/config/config.h"
#include "replication/server/status/status_fields.h"
#include "wal/base/service/clock.h"
#include "wal/base/status.h"

#define POLL_MS 250u
#define CLEANUP_MS 15000u /* for the nodes to finish after END */
#define SPARE_MS 60000u   /* the nodes keep the probes for this long after --timeout, so that they can be read back */

typedef unsigned long long ull;

struct steps {
  struct drill_run *run;
  struct drill_cluster *cluster;
  struct drill_probes probes;
  uint64_t until_ms;             /* the fault must end by then, which is shortly before the nodes' deadline */
  uint64_t fault_ms, restore_ms; /* when the fault began and ended */
  bool ended_early;              /* on some node, which may have deleted probe keys */
  double diverged_files[DRILL_NODES], hook_failures[DRILL_NODES]; /* at the start */
};

static void event(struct steps *s, const char *fmt, ...) __attribute__((format(printf, 2, 3)));
static void event(struct steps *s, const char *fmt, ...) {
  char text[DRILL_LINE_BYTES];
  va_list ap;
  va_start(ap, fmt);
  vsnprintf(text, sizeof text, fmt, ap);
  va_end(ap);
  const double seconds = (double)(monotonic_ms() - s->run->began_ms) / 1000;
  const char *line = drill_lines_add(&s->run->events, "%.1f s: %s", seconds, text);
  if (*line) fprintf(stderr, "%s\n", line);
}

/* Returns the state of this drill on the node, or "" if the node does not know it. */
static const char *state_on(const struct steps *s, const struct drill_node *n) {
  const cJSON *drill = field_object(n->status, "drill");
  return field_is(drill, "id", s->run->id) ? field_text(drill, "state") : "";
}

static bool is_in(const struct steps *s, const struct drill_node *n, enum drill_state state) {
  return strcmp(state_on(s, n), drill_state_name(state)) == 0;
}

static bool has_ended(const struct steps *s, const struct drill_node *n) {
  return n->status && (!*state_on(s, n) || is_in(s, n, DRILL_ENDING));
}

static int send_start(const struct steps *s, size_t i) {
  return drill_node_send(&s->cluster->node[i], "DW.DRILL START %s %llu%s", s->run->id, (ull)s->run->deadline_ms,
                         i ? "" : " PRIMARY");
}

static bool interrupted(struct steps *s) {
  if (interrupt_signal()) s->run->result = DRILL_INTERRUPTED;
  return interrupt_signal() != 0;
}

/* ---- the fault ----------------------------------------------------------------------------------- */

/* The primary comes first, so only one of two concurrent drills gets any further. */
static bool start(struct steps *s) {
  s->until_ms = monotonic_ms() + s->run->deadline_ms - s->run->deadline_ms / 10;
  for (size_t i = 0; i < s->cluster->count; i++) {
    s->diverged_files[i] = field_number(s->cluster->node[i].status, "diverged_files");
    s->hook_failures[i] = field_number(field_object(s->cluster->node[i].status, "role_hook"), "failures");
    if (send_start(s, i) == DW_OK) continue;
    drill_lines_add(&s->run->reasons, "%s cannot start the drill: %s", s->cluster->node[i].name, dw_last_error());
    while (i--) (void)drill_node_send(&s->cluster->node[i], "DW.DRILL END %s", s->run->id);
    return false;
  }
  event(s, "started drill %s", s->run->id);
  return true;
}

/* Proves that this user can write and read probes, before anything is disturbed. */
static bool await_first_probe(struct steps *s) {
  struct drill_probes *p = &s->probes;
  char error[sizeof p->error] = "";
  while (!drill_probes_latest(p).number && !error[0] && !interrupted(s)) {
    sleep_ms(DRILL_PROBE_MS);
    pthread_mutex_lock(&p->mu);
    memcpy(error, p->error, sizeof error);
    pthread_mutex_unlock(&p->mu);
  }
  if (!error[0] && drill_node_send(&s->cluster->node[0], "GET " DRILL_KEYS "%s0", s->run->id, s->run->key_tag) != DW_OK)
    dw_error_copy(error, sizeof error);
  if (error[0]) drill_lines_add(&s->run->reasons, "cannot write and read the keys dabbawal:drill:*: %s", error);
  return !error[0] && !interrupted(s);
}

static bool switch_over(struct steps *s) {
  const struct drill_node *to = s->run->successor;
  event(s, "switching over to %s", to->name);
  if (cli_hand_over(s->cluster->node[0].address, to->address, 0, NULL) == EXIT_OK) return true;
  drill_lines_add(&s->run->reasons, "the switchover to %s failed", to->name);
  return false;
}

static bool isolate(struct steps *s) {
  for (size_t i = 0; i < s->cluster->count; i++) {
    const struct drill_node *n = &s->cluster->node[i];
    if (!n->target) continue;
    if (drill_node_send(n, "DW.DRILL ISOLATE %s", s->run->id) != DW_OK) {
      drill_lines_add(&s->run->reasons, "cannot isolate %s: %s", n->name, dw_last_error());
      return false;
    }
    s->probes.avoid[i] = true;
    event(s, "isolated %s", n->name);
  }
  return true;
}

/* Returns false after a real failure. The isolated nodes may be needed then. */
static bool nodes_take_part(struct steps *s) {
  for (size_t i = 0; i < s->cluster->count && !interrupt_signal(); i++) {
    struct drill_node *n = &s->cluster->node[i];
    drill_node_refresh(n);
    if (n->status && !has_ended(s, n)) continue;
    if (n->status)
      drill_lines_add(&s->run->reasons,
                      "the drill ended early on %s, through a restart, its deadline or 'dabbawal drill stop'", n->name);
    else
      drill_lines_add(&s->run->reasons, "%s stopped answering during the drill: %s", n->name, n->error);
    return false;
  }
  return true;
}

/* A probe that was sent after the fault began shows that writes work. It may just have slipped through before a node
 * cut its connections, so the fault lasts until a second one was sent after --hold. */
static void watch(struct steps *s) {
  struct drill_run *run = s->run;
  uint64_t after_ms = monotonic_ms();
  while (!interrupted(s) && nodes_take_part(s)) {
    const struct drill_probe probe = drill_probes_latest(&s->probes);
    const uint64_t now = monotonic_ms();
    const bool late = now >= s->until_ms;
    if (probe.sent_ms > after_ms && run->served_by) {
      run->rto_known = true;
      return;
    }
    if (probe.sent_ms > after_ms) {
      run->served_by = &s->cluster->node[probe.node];
      event(s, "%s acknowledges writes", run->served_by->name);
      after_ms = now + run->hold_ms;
    } else if (late) {
      drill_lines_add(&run->reasons, run->served_by ? "the deadline was reached before the end of --hold"
                                                    : "writes did not resume before the deadline");
      run->rto_known = run->served_by && probe.acked_ms + POLL_MS >= now;
      return;
    }
    sleep_ms(POLL_MS);
  }
}

/* ---- the way back -------------------------------------------------------------------------------- */

/* The next status shows a failure. */
static void send_restore(struct steps *s, size_t i) {
  (void)drill_node_send(&s->cluster->node[i], "DW.DRILL RESTORE %s %llu", s->run->id,
                        (ull)s->run->timeout_ms + SPARE_MS);
  s->probes.avoid[i] = false;
}

/* Lists what differs from the original state. Repeats RESTORE for a node that has missed it or has restarted. */
static void check_restored(struct steps *s, struct drill_lines *missing) {
  const uint64_t before_ms = monotonic_ms();
  missing->count = 0;
  sleep_ms(POLL_MS);
  drill_cluster_refresh(s->cluster);
  for (size_t i = 0; i < s->cluster->count; i++) {
    const struct drill_node *n = &s->cluster->node[i];
    s->ended_early |= has_ended(s, n);
    if (!n->status || is_in(s, n, DRILL_RESTORING) || is_in(s, n, DRILL_ENDING)) continue;
    drill_lines_add(missing, "%s has not confirmed the end of the fault", n->name);
    if (has_ended(s, n)) (void)send_start(s, i);
    send_restore(s, i);
  }
  drill_check_health(s->cluster, missing);
  const struct drill_probe probe = drill_probes_latest(&s->probes);
  if (!missing->count && (probe.node || probe.acked_ms < before_ms))
    drill_lines_add(missing, "%s does not acknowledge writes", s->cluster->node[0].name);
}

static bool has_given_up(const struct steps *s) {
  const struct drill_node *n = &s->cluster->node[0];
  return is_in(s, n, DRILL_RESTORING) && field_false(field_object(n->status, "drill"), "takes_role_back");
}

static void restore(struct steps *s) {
  struct drill_run *run = s->run;
  struct drill_lines missing;
  s->restore_ms = monotonic_ms();
  for (int targets = 1; targets >= 0; targets--)
    for (size_t i = 0; i < s->cluster->count; i++)
      if (s->cluster->node[i].target == targets) send_restore(s, i);
  event(s, "%s; waiting for the original state", run->result == DRILL_INTERRUPTED ? "interrupted" : "ended the fault");
  uint64_t report_ms = DRILL_CALL_MS, waited_ms;
  do {
    check_restored(s, &missing);
    waited_ms = monotonic_ms() - s->restore_ms;
    if (!missing.count || waited_ms < report_ms) continue;
    event(s, "still waiting: %s", missing.line[0]);
    report_ms *= 2;
  } while (missing.count && waited_ms < run->timeout_ms && !has_given_up(s));
  run->restored = !missing.count;
  if (run->restored) event(s, "%s is the primary, and all members are in sync", s->cluster->node[0].name);
  for (size_t i = 0; i < missing.count; i++) drill_lines_add(&run->reasons, "not restored: %s", missing.line[i]);
  const char *error = field_text(field_object(s->cluster->node[0].status, "drill"), "error");
  if (!run->restored && *error) drill_lines_add(&run->reasons, "the switchover back failed: %s", error);
}

/* ---- results ------------------------------------------------------------------------------------- */

static const struct drill_node *current_primary(const struct drill_cluster *c) {
  for (size_t i = 0; i < c->count; i++)
    if (field_true(c->node[i].status, "writable")) return &c->node[i];
  return NULL;
}

static struct drill_figures figures(const struct steps *s) {
  size_t count;
  const struct drill_probe *all = drill_probes_all(&s->probes, &count);
  return drill_measure(all, count, s->fault_ms, s->restore_ms);
}

static void measure(struct steps *s) {
  struct drill_run *run = s->run;
  const struct drill_node *primary = current_primary(s->cluster);
  const int rc = primary ? drill_probes_read_back(&s->probes, primary) : dw_fail(DW_READ_ONLY, "there is no primary");
  if (rc) drill_lines_add(&run->reasons, "cannot read the probes back: %s", dw_last_error());
  run->figures = figures(s);
  if (rc == DW_OK && run->figures.lost) drill_cluster_refresh(s->cluster);
  for (size_t i = 0; i < s->cluster->count; i++) {
    const struct drill_node *n = &s->cluster->node[i];
    s->ended_early |= has_ended(s, n);
    if (field_number(n->status, "diverged_files") > s->diverged_files[i])
      drill_lines_add(&run->notes,
                      "%s saved writes that the new primary never received. Sync writes among them were not "
                      "acknowledged. See 'dabbawal diverged list %s'",
                      n->name, n->address);
  }
  run->rpo_known = rc == DW_OK && !(run->figures.lost && s->ended_early);
  if (rc == DW_OK && !run->rpo_known)
    drill_lines_add(&run->reasons, "the RPO is unknown, because a node that left the drill may have deleted probes");
}

static bool some_hook(const struct drill_cluster *c, bool running) {
  for (size_t i = 0; i < c->count; i++) {
    const cJSON *hook = field_object(c->node[i].status, "role_hook");
    if (running ? field_true(hook, "running") : hook != NULL) return true;
  }
  return false;
}

/* The commands for the way back may still be running. One quiet poll may fall between two commands. */
static void judge_hooks(struct steps *s) {
  const uint64_t until_ms = monotonic_ms() + s->run->timeout_ms;
  for (int quiet = 0; quiet < 2 && some_hook(s->cluster, false) && monotonic_ms() < until_ms && !interrupted(s);) {
    sleep_ms(POLL_MS);
    drill_cluster_refresh(s->cluster);
    quiet = some_hook(s->cluster, true) ? 0 : quiet + 1;
  }
  drill_check_hooks(s->cluster, s->hook_failures, &s->run->reasons);
}

static void end(struct steps *s) {
  struct drill_cluster *c = s->cluster;
  const uint64_t until_ms = monotonic_ms() + CLEANUP_MS;
  for (size_t i = 0; i < c->count; i++) (void)drill_node_send(&c->node[i], "DW.DRILL END %s", s->run->id);
  if (s->run->disturbed && !s->run->restored) {
    drill_lines_add(&s->run->notes, "check the cluster with 'dabbawal doctor %s'", c->node[0].address);
    return;
  }
  for (size_t i = 0; i < c->count; i++) {
    for (drill_node_refresh(&c->node[i]); *state_on(s, &c->node[i]) && monotonic_ms() < until_ms;
         drill_node_refresh(&c->node[i]))
      sleep_ms(DRILL_PROBE_MS);
  }
  if (!s->run->disturbed) return;
  const bool read = drill_probes_read_back(&s->probes, &c->node[0]) == DW_OK;
  const struct drill_figures left = figures(s);
  if (!read || left.lost < left.acknowledged)
    drill_lines_add(&s->run->notes, "the probe keys " DRILL_KEYS "* may not have been deleted", s->run->id);
}

void drill_carry_out(struct drill_run *run) {
  struct steps s = {.run = run, .cluster = &run->cluster};
  signal(SIGPIPE, SIG_IGN); /* Ctrl-C also ends a program that reads the output */
  (void)interrupt_install();
  if (!start(&s)) return;
  if (drill_probes_start(&s.probes, run) != DW_OK) {
    drill_lines_add(&run->reasons, "%s", dw_last_error());
    end(&s);
    return;
  }
  run->disturbed = await_first_probe(&s);
  s.fault_ms = monotonic_ms();
  if (run->disturbed && (run->switchover ? switch_over(&s) : isolate(&s))) watch(&s);
  if (run->disturbed) restore(&s);
  drill_probes_stop(&s.probes);
  if (run->disturbed) measure(&s);
  end(&s);
  if (run->disturbed) judge_hooks(&s);
  drill_probes_free(&s.probes);
  drill_judge(run);
}
