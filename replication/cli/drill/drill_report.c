/* The figures of a drill, its result, and its report as text and JSON. See drill.h. */
#include <string.h>

#include "replication/cli/drill/drill_probes.h"
#include "replication/server/status/status_fields.h"
#include "replication/util/json.h"
#include "wal/base/minmax.h"
#include "wal/base/rfc3339.h"

typedef unsigned long long ull;

static struct words time_words(uint64_t ms) {
  return words_time((double)ms);
}

/* The RPO is the longest run of lost probes, measured from the last probe before it that survived. */
struct drill_figures drill_measure(const struct drill_probe *probe, size_t count, uint64_t fault_ms,
                                   uint64_t restore_ms) {
  struct drill_figures f = {.acknowledged = count};
  uint64_t previous_ms = count ? probe[0].sent_ms : 0, survived_ms = previous_ms;
  for (const struct drill_probe *p = probe; count--; previous_ms = p++->acked_ms) {
    if (p->acked_ms > restore_ms)
      f.restore_pause_ms = greatest(f.restore_pause_ms, p->acked_ms - greatest(previous_ms, restore_ms));
    else if (p->acked_ms >= fault_ms)
      f.rto_ms = greatest(f.rto_ms, p->acked_ms - previous_ms);
    f.lost += !p->found;
    if (p->found)
      survived_ms = p->acked_ms;
    else
      f.rpo_ms = greatest(f.rpo_ms, greatest(p->acked_ms - survived_ms, 1));
  }
  return f;
}

void drill_judge(struct drill_run *run) {
  const struct drill_figures *f = &run->figures;
  if (run->rto_known && f->rto_ms > run->max_rto_ms)
    drill_lines_add(&run->reasons, "the RTO of %llu ms exceeds --max-rto", (ull)f->rto_ms);
  if (run->rpo_known && f->rpo_ms > run->max_rpo_ms)
    drill_lines_add(&run->reasons, "the RPO of %llu ms exceeds --max-rpo: acknowledged writes were lost",
                    (ull)f->rpo_ms);
  if (run->result != DRILL_INTERRUPTED)
    run->result =
        run->rto_known && run->rpo_known && run->restored && !run->reasons.count ? DRILL_PASSED : DRILL_FAILED;
}

/* ---- text ---------------------------------------------------------------------------------------- */

static void list_targets(const struct drill_cluster *c, char *out, size_t cap) {
  size_t at = 0;
  out[0] = '\0';
  for (size_t i = 0; i < c->count && at < cap; i++)
    if (c->node[i].target) at += (size_t)snprintf(out + at, cap - at, "%s%s", at ? ", " : "", c->node[i].name);
}

void drill_describe_steps(struct drill_run *run) {
  struct drill_lines *steps = &run->steps;
  const struct drill_node *primary = &run->cluster.node[0];
  char targets[400];
  list_targets(&run->cluster, targets, sizeof targets);
  drill_lines_add(steps, "Start the drill on %zu nodes. They undo it by themselves after %s.", run->cluster.count,
                  time_words(run->deadline_ms).text);
  drill_lines_add(steps, "Write a probe key dabbawal:drill:ID:N every %u ms.", DRILL_PROBE_MS);
  if (run->switchover)
    drill_lines_add(steps, "Switch over from %s to %s. Writes pause briefly.", primary->name, run->successor->name);
  else
    drill_lines_add(steps, "Isolate %s from the other nodes and from etcd. %s", targets,
                    primary->target ? "Writes fail until another node has taken over."
                                    : "Writes may pause until the primary has noticed it.");
  drill_lines_add(steps, "Wait until probes are acknowledged, and keep this state for %s.",
                  time_words(run->hold_ms).text);
  if (!run->switchover) drill_lines_add(steps, "End the isolation, and let the isolated nodes catch up.");
  if (run->switchover || primary->target)
    drill_lines_add(steps, "Switch back to %s. Writes pause briefly.", primary->name);
  drill_lines_add(steps, "Read back every acknowledged probe, and delete the probe keys.");
}

const char *drill_result_name(enum drill_result result) {
  static const char *const names[] = {"failed", "passed", "refused", "interrupted", "dry-run"};
  return names[result];
}

static void print_figures(FILE *out, const struct drill_run *run) {
  const struct drill_figures *f = &run->figures;
  char targets[400];
  list_targets(&run->cluster, targets, sizeof targets);
  fprintf(out, "started   %s, drill %s\n", rfc3339_format(run->began_wall_ms / 1000 * 1000000000).text, run->id);
  fprintf(out, "fault     %s %s\n", run->switchover ? "switchover to" : "isolated",
          run->switchover ? run->successor->name : targets);
  fprintf(out, "primary   %s before, %s during the fault\n", run->cluster.node[0].name,
          run->served_by ? run->served_by->name : "none");
  fprintf(out, "RTO       %s (limit %s)\n", run->rto_known ? time_words(f->rto_ms).text : "unknown",
          time_words(run->max_rto_ms).text);
  fprintf(out, "RPO       %s (limit %s)", run->rpo_known ? time_words(f->rpo_ms).text : "unknown",
          time_words(run->max_rpo_ms).text);
  if (run->rpo_known) fprintf(out, "; %llu of %llu acknowledged probes lost", (ull)f->lost, (ull)f->acknowledged);
  fprintf(out, "\nrestored  %s", run->restored ? "yes" : "NO");
  if (run->restored) fprintf(out, "; writes paused for %s on the way back", time_words(f->restore_pause_ms).text);
  fputc('\n', out);
}

void drill_print_text(FILE *out, const struct drill_run *run) {
  static const char *const results[] = {"FAILED", "PASSED", "REFUSED", "INTERRUPTED", "SAFE TO RUN"};
  fprintf(out, "%s%s%s: %s%s\n", run->command, run->region ? " " : "", run->region ? run->region : "",
          results[run->result], run->disturbed ? "" : "; the cluster was not changed");
  for (size_t i = 0; run->result == DRILL_DRY_RUN && i < run->steps.count; i++)
    fprintf(out, "%zu. %s\n", i + 1, run->steps.line[i]);
  if (run->disturbed) print_figures(out, run);
  for (size_t i = 0; i < run->reasons.count; i++) fprintf(out, "reason    %s\n", run->reasons.line[i]);
  for (size_t i = 0; i < run->notes.count; i++) fprintf(out, "note      %s\n", run->notes.line[i]);
}

/* ---- JSON ---------------------------------------------------------------------------------------- */

static bool add_lines(cJSON *o, const char *name, const struct drill_lines *lines) {
  cJSON *list = cJSON_AddArrayToObject(o, name);
  for (size_t i = 0; list && i < lines->count; i++)
    if (!cJSON_AddItemToArray(list, cJSON_CreateString(lines->line[i]))) return false;
  return list != NULL;
}

static bool add_targets(cJSON *o, const struct drill_cluster *c) {
  cJSON *list = cJSON_AddArrayToObject(o, "isolated");
  for (size_t i = 0; list && i < c->count; i++)
    if (c->node[i].target && !cJSON_AddItemToArray(list, cJSON_CreateString(c->node[i].name))) return false;
  return list != NULL;
}

static bool fill_json(cJSON *o, const struct drill_run *run) {
  const struct drill_figures *f = &run->figures;
  return json_text(o, "drill", run->region ? "region" : "failover") && json_text(o, "region", run->region) &&
         json_text(o, "method", run->switchover ? "switchover" : "isolation") && json_text(o, "id", run->id) &&
         json_text(o, "started", rfc3339_format(run->began_wall_ms * 1000000).text) &&
         json_text(o, "result", drill_result_name(run->result)) &&
         json_text(o, "primary", run->cluster.count ? run->cluster.node[0].name : NULL) &&
         json_text(o, "primary_during_fault", run->served_by ? run->served_by->name : NULL) &&
         add_targets(o, &run->cluster) && json_u64_if(o, "rto_ms", run->rto_known, f->rto_ms) &&
         json_u64(o, "max_rto_ms", run->max_rto_ms) && json_u64_if(o, "rpo_ms", run->rpo_known, f->rpo_ms) &&
         json_u64(o, "max_rpo_ms", run->max_rpo_ms) && json_u64(o, "probes_acknowledged", f->acknowledged) &&
         json_u64_if(o, "probes_lost", run->rpo_known, f->lost) &&
         json_bool_if(o, "restored", run->disturbed, run->restored) &&
         json_u64_if(o, "restore_pause_ms", run->restored, f->restore_pause_ms) &&
         add_lines(o, "reasons", &run->reasons) && add_lines(o, "notes", &run->notes) &&
         add_lines(o, "steps", &run->steps) && add_lines(o, "events", &run->events);
}

bool drill_print_json(FILE *out, const struct drill_run *run) {
  cJSON *o = cJSON_CreateObject();
  char *json = json_finish(o, fill_json(o, run));
  const bool made = json != NULL;
  if (made) fprintf(out, "%s\n", json);
  cJSON_free(json);
  return made;
}
