/* The arguments of `dabbawal drill`, the decision whether to run it, and `drill stop`. */
#include "replication/cli/drill/drill.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "replication/cli/async_query.h"
#include "replication/cli/connect_options.h"
#include "replication/server/config/config.h"
#include "replication/server/status/status_fields.h"
#include "replication/util/text.h"
#include "replication/util/values.h"
#include "wal/base/env.h"
#include "wal/base/status.h"

#define EXIT_UNSAFE 6
#define EXIT_INTERRUPTED 130
#define TIMEOUT_MAX_MS (DRILL_MAX_MS / 2)

struct arguments {
  const char *word[2]; /* NODE and REGION */
  const char *report;
  bool dry_run, json;
};

static bool take_time(const char *command, const char *option, const char *text, uint64_t least, uint64_t most,
                      uint64_t *ms) {
  if (!text) return true;
  if (!parse_duration_ms(text, ms) || *ms < least || *ms > most)
    return cli_wrong(command, "%s: '%.50s' is not a duration from %llus to %llum", option, text,
                     (unsigned long long)least / 1000, (unsigned long long)most / 60000);
  cli_doubt(command, option, text, 300000);
  return true;
}

static bool parse(int argc, char **argv, bool of_region, struct drill_run *run, struct arguments *a) {
  const char *rto = "30s", *rpo = "0s", *hold = "5s", *deadline = "1m", *timeout = "2m", *command = run->command;
  const struct cli_option options[] = {
      {"--max-rto", &rto, NULL},       {"--max-rpo", &rpo, NULL},      {"--hold", &hold, NULL},
      {"--deadline", &deadline, NULL}, {"--timeout", &timeout, NULL},  {"--dry-run", NULL, &a->dry_run},
      {"--json", NULL, &a->json},      {"--report", &a->report, NULL}, {"--switchover", NULL, &run->switchover}};
  const size_t words = of_region ? 2 : 1;
  size_t n;
  if (!cli_arguments(command, argc, argv, options, sizeof options / sizeof *options - of_region, a->word, words, words,
                     &n) ||
      !take_time(command, "--max-rto", rto, 0, DRILL_MAX_MS, &run->max_rto_ms) ||
      !take_time(command, "--max-rpo", rpo, 0, DRILL_MAX_MS, &run->max_rpo_ms) ||
      !take_time(command, "--hold", hold, 0, DRILL_MAX_MS, &run->hold_ms) ||
      !take_time(command, "--deadline", deadline, 1000, DRILL_MAX_MS, &run->deadline_ms) ||
      !take_time(command, "--timeout", timeout, 1000, TIMEOUT_MAX_MS, &run->timeout_ms))
    return false;
  run->region = a->word[1];
  if (of_region && (!*run->region || !text_is_utf8(run->region, strlen(run->region))))
    return cli_wrong(command, "REGION must be the name of a region, as 'dabbawal member list' shows it");
  return run->hold_ms < run->deadline_ms - run->deadline_ms / 10 ||
         cli_wrong(command, "--hold (%.20s) must be shorter than nine tenths of --deadline (%.20s)", hold, deadline);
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

static int begin(struct drill_run *run, const char *node) {
  struct env *env = env_posix();
  unsigned long long id = 0;
  int rc = env->ops->random(env, &id, sizeof id);
  snprintf(run->id, sizeof run->id, "%016llx", id);
  run->began_wall_ms = env->ops->wall_ns(env) / 1000000;
  if (rc == DW_OK) rc = drill_cluster_find(&run->cluster, node, &run->successor);
  run->began_ms = async_query_now_ms();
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
static int run_and_report(struct drill_run *run, const char *node, const struct arguments *a) {
  static const int codes[] = {[DRILL_FAILED] = EXIT_RUNTIME,
                              [DRILL_PASSED] = EXIT_OK,
                              [DRILL_REFUSED] = EXIT_UNSAFE,
                              [DRILL_INTERRUPTED] = EXIT_INTERRUPTED,
                              [DRILL_DRY_RUN] = EXIT_OK};
  FILE *file = a->report ? fopen(a->report, "we") : NULL;
  if (a->report && !file)
    return cli_fail(run->command, EXIT_CONFIG, "cannot create %s: %s", a->report, strerror(errno));
  rehearse(run, node, a->dry_run);
  bool written = !file || drill_print_json(file, run);
  if (file && fclose(file) != 0) written = false;
  if (!written) cli_fail(run->command, EXIT_RUNTIME, "cannot write %s: %s", a->report, strerror(errno));
  if (!a->json)
    drill_print_text(stdout, run);
  else if (!drill_print_json(stdout, run))
    return cli_fail(run->command, EXIT_RUNTIME, "out of memory for the report");
  return written ? codes[run->result] : EXIT_RUNTIME;
}

static int stop(struct drill_run *run, const char *node) {
  struct drill_cluster *c = &run->cluster;
  int code = EXIT_OK;
  if (drill_cluster_list(c, node) != DW_OK) return cli_fail(run->command, EXIT_RUNTIME, "%s", dw_last_error());
  for (size_t i = 0; i < c->count; i++) {
    if (drill_node_send(&c->node[i], "DW.DRILL END") == DW_OK)
      printf("told %s to end any drill\n", c->node[i].name);
    else
      code = cli_fail(run->command, EXIT_RUNTIME, "%s: %s", c->node[i].name, dw_last_error());
  }
  return code;
}

int cli_drill(int argc, char **argv) {
  const char *sub = argc > 1 ? argv[1] : "";
  const bool of_region = strcmp(sub, "region") == 0, stops = strcmp(sub, "stop") == 0;
  if (!of_region && !stops && strcmp(sub, "failover") != 0)
    return cli_fail("drill", EXIT_CONFIG,
                    "expected failover, region or stop; to test a restore, see dabbawal archive drill");
  struct drill_run *run = calloc(1, sizeof *run);
  struct arguments a = {0};
  size_t n;
  if (!run) return cli_fail("drill", EXIT_RUNTIME, "out of memory");
  run->command = stops ? "drill stop" : of_region ? "drill region" : "drill failover";
  const bool parsed = stops ? cli_arguments(run->command, argc - 1, argv + 1, NULL, 0, a.word, 1, 1, &n)
                            : parse(argc - 1, argv + 1, of_region, run, &a);
  char *node = parsed ? cli_node(a.word[0]) : NULL;
  if (parsed && !node) cli_wrong(run->command, "%s", dw_last_error());
  const int code = !node ? EXIT_CONFIG : stops ? stop(run, node) : run_and_report(run, node, &a);
  drill_cluster_free(&run->cluster);
  free(run);
  free(node);
  return code;
}
