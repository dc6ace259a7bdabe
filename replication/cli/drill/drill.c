/* The arguments of `dabbawal drill`, the decision whether to run it, and `drill stop`. */
#include "replication/cli/drill/drill.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "replication/cli/cluster/member.h"
#include "replication/cli/request.h"
#include "replication/cli/shards/owners.h"
#include "replication/server/config/config.h"
#include "replication/server/status/status_fields.h"
#include "replication/util/text.h"
#include "replication/util/values.h"
#include "wal/base/env.h"
#include "wal/base/service/clock.h"
#include "wal/base/status.h"

#define EXIT_UNSAFE 6
#define EXIT_INTERRUPTED 130
#define TIMEOUT_MAX_MS (DRILL_MAX_MS / 2)

static struct {
  const char *max_rto, *max_rpo, *hold, *deadline, *timeout, *report;
  bool dry_run, json, switchover;
} flag;

static bool take_time(const char *command, const char *option, const char *text, uint64_t least, uint64_t most,
                      uint64_t *ms) {
  if (!parse_duration_ms(text, ms) || *ms < least || *ms > most)
    return cli_wrong(command, "%s: '%.50s' is not a duration from %llus to %llum", option, text,
                     (unsigned long long)least / 1000, (unsigned long long)most / 60000);
  cli_doubt(command, option, text, 300000);
  return true;
}

static bool parse(const struct cli_call *c, struct drill_run *run) {
  if (!take_time(c->name, "--max-rto", flag.max_rto, 0, DRILL_MAX_MS, &run->max_rto_ms) ||
      !take_time(c->name, "--max-rpo", flag.max_rpo, 0, DRILL_MAX_MS, &run->max_rpo_ms) ||
      !take_time(c->name, "--hold", flag.hold, 0, DRILL_MAX_MS, &run->hold_ms) ||
      !take_time(c->name, "--deadline", flag.deadline, 1000, DRILL_MAX_MS, &run->deadline_ms) ||
      !take_time(c->name, "--timeout", flag.timeout, 1000, TIMEOUT_MAX_MS, &run->timeout_ms))
    return false;
  run->command = c->name;
  run->region = c->word[1];
  run->switchover = flag.switchover;
  if (run->region && (!*run->region || !text_is_utf8(run->region, strlen(run->region))))
    return cli_wrong(c->name, "REGION must be the name of a region, as 'dabbawal member list' shows it");
  return run->hold_ms < run->deadline_ms - run->deadline_ms / 10 ||
         cli_wrong(c->name, "--hold (%.20s) must be shorter than nine tenths of --deadline (%.20s)", flag.hold,
                   flag.deadline);
}

/* Returns false if there is no such region. */
static bool choose_targets(struct drill_run *run) {
  struct drill_cluster *c = &run->cluster;
  bool found = false;
  if (!run->region) {
    run->switchover |= c->node[0].status && !field_object(c->node[0].status, "coordinator");
    c->node[0].target = !run->switchover;
    return true;
  }
  for (size_t i = 0; i < c->count; i++) found |= c->node[i].target = strcmp(c->node[i].region, run->region) == 0;
  return found;
}

static void check(struct drill_run *run) {
  struct drill_lines *reasons = &run->reasons;
  drill_check_idle(&run->cluster, reasons);
  drill_check_health(&run->cluster, reasons);
  drill_check_hooks(&run->cluster, NULL, reasons);
  if (!choose_targets(run))
    drill_lines_add(reasons, "no member is in the region %s; see 'dabbawal member list'", run->region);
  if (reasons->count) return;
  if (!run->switchover)
    drill_check_isolation(&run->cluster, reasons);
  else if (!run->successor)
    drill_lines_add(reasons, "no other node could take over: a successor must be a voter that is not delayed, with a "
                             "priority above 0, and with --coordinator if the primary has it");
  if (reasons->count && !run->region && !run->switchover && run->successor)
    drill_lines_add(&run->notes, "--switchover rehearses a planned change of primary instead, which loses no write");
}

static int choose_key_tag(struct drill_run *run) {
  struct shard_part part;
  const int rc = shard_part_of_node(run->cluster.node[0].address, &part);
  if (rc || !part.name[0]) return rc;
  if (!part.slot_count) return dw_fail(DW_INVALID, "shard %s has no slots, so it can take no probe writes", part.name);
  unsigned number = 0;
  do snprintf(run->key_tag, sizeof run->key_tag, "{%u}", number++);
  while (!slot_set_has(&part.slots, key_slot(run->key_tag, strlen(run->key_tag))));
  return DW_OK;
}

static int begin(struct drill_run *run, const char *node) {
  struct env *env = env_posix();
  unsigned long long id = 0;
  int rc = env->ops->random(env, &id, sizeof id);
  snprintf(run->id, sizeof run->id, "%016llx", id);
  run->began_wall_ms = env->ops->wall_ns(env) / 1000000;
  if (rc == DW_OK) rc = drill_cluster_find(&run->cluster, node, &run->successor);
  if (rc == DW_OK) rc = choose_key_tag(run);
  run->began_ms = monotonic_ms();
  return rc;
}

/* A node that misses the verdict still has the drill's steps in its audit log. */
static void record_verdict(const struct drill_run *run) {
  for (const struct drill_node *n = run->cluster.node; n < run->cluster.node + run->cluster.count; n++)
    if (n->status) (void)drill_node_send(n, "DW.DRILL VERDICT %s %s", run->id, drill_result_name(run->result));
}

static void rehearse(struct drill_run *run, const char *node, bool dry_run) {
  if (begin(run, node) != DW_OK) {
    drill_lines_add(&run->reasons, "%s", dw_last_error());
    return;
  }
  check(run);
  if (run->reasons.count) {
    run->result = DRILL_REFUSED;
    return;
  }
  drill_describe_steps(run);
  if (dry_run)
    run->result = DRILL_DRY_RUN;
  else
    drill_carry_out(run);
  if (run->disturbed) record_verdict(run);
}

/* The report file is opened first, so that a wrong path does not waste a drill. */
static int run_and_report(struct drill_run *run, const char *node) {
  static const int codes[] = {[DRILL_FAILED] = EXIT_RUNTIME,
                              [DRILL_PASSED] = EXIT_OK,
                              [DRILL_REFUSED] = EXIT_UNSAFE,
                              [DRILL_INTERRUPTED] = EXIT_INTERRUPTED,
                              [DRILL_DRY_RUN] = EXIT_OK};
  FILE *file = flag.report ? fopen(flag.report, "we") : NULL;
  if (flag.report && !file)
    return cli_fail(run->command, EXIT_CONFIG, "cannot create %s: %s", flag.report, strerror(errno));
  rehearse(run, node, flag.dry_run);
  bool written = !file || drill_print_json(file, run);
  if (file && fclose(file) != 0) written = false;
  if (!written) cli_fail(run->command, EXIT_RUNTIME, "cannot write %s: %s", flag.report, strerror(errno));
  if (!flag.json)
    drill_print_text(stdout, run);
  else if (!drill_print_json(stdout, run))
    return cli_fail(run->command, EXIT_RUNTIME, "out of memory for the report");
  return written ? codes[run->result] : EXIT_RUNTIME;
}

static int run_drill(struct cli_call *c) {
  struct drill_run *run = calloc(1, sizeof *run);
  if (!run) return cli_fail("drill", EXIT_RUNTIME, "out of memory");
  const int code = parse(c, run) && cli_address(c, c->word[0]) ? run_and_report(run, c->address) : EXIT_CONFIG;
  drill_cluster_free(&run->cluster);
  free(run);
  return code;
}

static int stop(struct cli_call *c) {
  struct drill_cluster cluster = {0};
  if (!cli_address(c, c->word[0])) return EXIT_CONFIG;
  const int rc = drill_cluster_list(&cluster, c->address);
  int code = cli_result(c, rc);
  for (const struct drill_node *n = cluster.node; rc == DW_OK && n < cluster.node + cluster.count; n++) {
    if (drill_node_send(n, "DW.DRILL END") == DW_OK)
      printf("told %s to end any drill\n", n->name);
    else
      code = cli_fail(c->name, EXIT_RUNTIME, "%s: %s", n->name, dw_last_error());
  }
  drill_cluster_free(&cluster);
  return code;
}

/* clang-format off */
#define DRILL_TEXT " The command first checks that the drill is safe. It measures the recovery time (RTO) and any lost " \
                   "writes (RPO) with probe writes, restores the original state, and prints a report." MEMBER_NODE "\n" \
                   "The exit code is 0 if the drill passed, 1 if it failed, 6 if it was refused as unsafe, and 130 " \
                   "after Ctrl-C. See docs/operations/drills.md."
#define DRILL_FLAGS \
  SWITCH("--dry-run", flag.dry_run, "check the cluster and show the steps, but change nothing"), \
  OPTION_OR("--max-rto", "TIME", flag.max_rto, "30s", "the drill fails if writes stop for longer than this [30s]"), \
  OPTION_OR("--max-rpo", "TIME", flag.max_rpo, "0s", \
            "the drill fails if it loses the acknowledged writes of a longer period [0]"), \
  OPTION_OR("--hold", "TIME", flag.hold, "5s", "how long to keep the fault after writes have resumed [5s]"), \
  OPTION_OR("--deadline", "TIME", flag.deadline, "1m", \
            "the nodes undo the drill by themselves after this time, at most 1h [1m]"), \
  OPTION_OR("--timeout", "TIME", flag.timeout, "2m", \
            "how long to wait for the original state after the fault has ended [2m]"), \
  SWITCH("--json", flag.json, "print the report as JSON"), \
  OPTION("--report", "FILE", flag.report, "also write the report to this file, as JSON")

static const struct cli_family family = {
  .summary = "rehearse the loss of the primary or of a region",
  .expected = "expected failover, region or stop; to test a restore, see dabbawal archive drill"};
cli_table cli_drill = {
  {"drill", "failover", "NODE", 1, 1, run_drill, CLI_DIALS, "rehearse the loss of the primary",
   "Cuts the primary off from the other nodes and from etcd, so that automatic failover replaces it. Writes fail until "
   "then. In a cluster without etcd, the drill uses a switchover instead." DRILL_TEXT,
   FLAGS(SWITCH("--switchover", flag.switchover,
                "rehearse a planned switchover instead, which only pauses writes briefly"),
         DRILL_FLAGS), .family = &family},
  {"drill", "region", "NODE REGION", 2, 2, run_drill, CLI_DIALS, "rehearse the loss of a region",
   "Cuts all members in REGION off from the other nodes and from etcd, as if the region were gone." DRILL_TEXT,
   FLAGS(DRILL_FLAGS)},
  {"drill", "stop", "NODE", 1, 1, stop, CLI_DIALS, "end a drill without waiting for its deadline",
   "Tells NODE and all members that it knows to undo any drill now. Use it if the drill's own command was killed.",
   NO_FLAGS},
  {0}};
