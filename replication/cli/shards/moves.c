/* The subcommands of `dabbawal shard` that move slots. They only store a plan on the target shards and watch it, so
 * they can be killed at any time. A planned slot counts as its target's, so a second run continues the first. */
#include <stdarg.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "replication/cli/shards/balance.h"
#include "replication/cli/shards/shard_command.h"
#include "replication/util/values.h"
#include "wal/base/hash.h"
#include "wal/base/minmax.h"
#include "wal/base/service/clock.h"

#define FIRST_PAUSE_MS 50u
#define LONGEST_PAUSE_MS 500u
#define REPORT_MS 2000u

/* One run of a command. */
struct moves {
  struct cli_call *call;
  struct deployment **deployment;
  uint64_t rate, timeout_ms; /* 0: none */
  uint64_t began_ms, reported_ms;
  unsigned pause_ms;
  uint8_t goal[SLOT_COUNT];                 /* an index into `names`, or DEPLOYMENT_NOBODY for any shard */
  char names[MAX_SHARDS][SHARD_NAME_BYTES]; /* in the order of the first look, which a later look may not keep */
  size_t shards;
  uint64_t last_lines[MAX_SHARDS]; /* the hashes of the latest lines of progress */
};

static int begin(struct moves *m, struct cli_call *c, struct deployment **d) {
  *m = (struct moves){.call = c, .deployment = d, .pause_ms = FIRST_PAUSE_MS, .shards = (*d)->count};
  m->began_ms = m->reported_ms = monotonic_ms();
  memset(m->goal, DEPLOYMENT_NOBODY, sizeof m->goal);
  for (size_t i = 0; i < m->shards; i++) memcpy(m->names[i], (*d)->shards[i].entry.name, SHARD_NAME_BYTES);
  if (shard_flag.rate && !parse_size(shard_flag.rate, &m->rate))
    return cli_fail(c->name, EXIT_CONFIG, "--rate: '%.50s' is not a size such as 10MiB", shard_flag.rate);
  return shard_parse_timeout(c, &m->timeout_ms);
}

/* ---- planning ---------------------------------------------------------------------------------------- */

static uint8_t planned_owner(const struct deployment *d, unsigned slot) {
  for (size_t i = 0; i < d->count; i++)
    if (d->shards[i].is_confirmed && d->shards[i].map->slots[slot].is_wanted) return (uint8_t)i;
  return d->server[slot];
}

static int fail_unserved(const struct moves *m, unsigned slot) {
  return cli_fail(m->call->name, EXIT_RUNTIME, "no reachable shard serves slot %u; see dabbawal shard status %s", slot,
                  m->call->word[0]);
}

/* Makes the goal what the existing plans lead to. It needs all shards. */
static int take_existing_plans(struct moves *m) {
  struct deployment *d = *m->deployment;
  struct deployed_shard *shard;
  int code = EXIT_OK;
  for (size_t i = 0; code == EXIT_OK && i < d->count; i++) code = shard_find_working(m->call, d, m->names[i], &shard);
  for (unsigned slot = 0; code == EXIT_OK && slot < SLOT_COUNT; slot++)
    if ((m->goal[slot] = planned_owner(d, slot)) == DEPLOYMENT_NOBODY) code = fail_unserved(m, slot);
  return code;
}

static unsigned print_moves(const struct moves *m) {
  const struct deployment *d = *m->deployment;
  unsigned total = 0;
  for (size_t to = 0; to < d->count; to++) {
    struct slot_set rest = {0};
    for (unsigned slot = 0; slot < SLOT_COUNT; slot++)
      if (m->goal[slot] == to && d->server[slot] != to) slot_set_add(&rest, slot);
    const unsigned count = slot_set_count(&rest);
    total += count;
    for (size_t from = 0; count && from < d->count; from++) {
      struct slot_set slots = {0};
      for (unsigned slot = 0; slot < SLOT_COUNT; slot++)
        if (slot_set_has(&rest, slot) && d->server[slot] == from) slot_set_add(&slots, slot);
      if (slot_set_count(&slots))
        printf("Move %s from %s to %s.\n", slots_describe(&slots).text, m->names[from], m->names[to]);
    }
  }
  return total;
}

/* `rate` is NULL for CANCEL. */
static int send_slots(const struct cli_call *c, const struct deployed_shard *to, const char *step,
                      const struct slot_set *slots, const char *rate) {
  if (shard_flag.dry_run) return EXIT_OK;
  char *list = slots_format(slots);
  const int rc = list ? shard_send(to->primary, WORDS(step, list, rate ? "RATE" : NULL, rate), NULL, 0) : DW_NO_MEMORY;
  free(list);
  return rc ? shard_fail_request(c, to) : EXIT_OK;
}

static int cancel_slots(const struct cli_call *c, const struct deployed_shard *s, const struct slot_set *slots) {
  if (!slot_set_count(slots)) return EXIT_OK;
  printf("Cancel the move of %s to %s.\n", slots_describe(slots).text, s->entry.name);
  return send_slots(c, s, "CANCEL", slots, NULL);
}

static int cancel_other_goals(const struct moves *m, size_t shard) {
  const struct deployed_shard *s = &(*m->deployment)->shards[shard];
  struct slot_set slots = {0};
  for (unsigned slot = 0; s->is_confirmed && slot < SLOT_COUNT; slot++)
    if (s->map->slots[slot].is_wanted && m->goal[slot] != shard && m->goal[slot] != DEPLOYMENT_NOBODY)
      slot_set_add(&slots, slot);
  return cancel_slots(m->call, s, &slots);
}

/* Without --rate, a move that is in progress keeps its limit. */
static int plan_goal(const struct moves *m, size_t shard) {
  const struct deployment *d = *m->deployment;
  const struct deployed_shard *s = &d->shards[shard];
  struct slot_set slots = {0};
  char rate[24];
  for (unsigned slot = 0; slot < SLOT_COUNT; slot++)
    if (m->goal[slot] == shard && d->server[slot] != shard) slot_set_add(&slots, slot);
  if (!slot_set_count(&slots)) return EXIT_OK;
  const bool keeps_rate = !shard_flag.rate && slots_planned(s->map, NULL);
  snprintf(rate, sizeof rate, "%llu", (unsigned long long)(keeps_rate ? s->map->rate : m->rate));
  return send_slots(m->call, s, "PLAN", &slots, rate);
}

/* ---- waiting ----------------------------------------------------------------------------------------- */

/* Prints a line of progress, unless it repeats the last one with this index. */
__attribute__((format(printf, 3, 4))) static void report(struct moves *m, size_t index, const char *format, ...) {
  char line[800];
  va_list args;
  va_start(args, format);
  vsnprintf(line, sizeof line, format, args);
  va_end(args);
  const uint64_t hash = hash64(line, strlen(line));
  if (hash != m->last_lines[index]) printf("  %s\n", line);
  m->last_lines[index] = hash;
}

/* Pauses, and looks at the shards again. Sets *reports if it is time for a line of progress. */
static int wait_a_moment(struct moves *m, bool *reports) {
  for (;;) {
    if (m->timeout_ms && monotonic_ms() - m->began_ms >= m->timeout_ms)
      return cli_fail(m->call->name, EXIT_RUNTIME,
                      "the time is up, but the shards go on; run this command again to wait for them");
    usleep(m->pause_ms * 1000);
    m->pause_ms = (unsigned)least(m->pause_ms + m->pause_ms / 4, LONGEST_PAUSE_MS);
    const int rc = shard_look_again(m->call, m->deployment);
    *reports = monotonic_ms() - m->reported_ms >= REPORT_MS;
    if (*reports) m->reported_ms = monotonic_ms();
    if (rc == DW_OK) return EXIT_OK;
    if (*reports) cli_wrong(m->call->name, "%s; trying again", dw_last_error());
  }
}

/* Clears *is_done unless the shard has all slots of its goal. */
static int check_target(struct moves *m, size_t shard, bool reports, bool *is_done) {
  const struct deployed_shard *s = deployment_find(*m->deployment, m->names[shard]);
  unsigned missing = 0, dropped = 0;
  if (!memchr(m->goal, (int)shard, sizeof m->goal)) return EXIT_OK;
  if (!s || s->entry.is_removed)
    return cli_fail(m->call->name, EXIT_RUNTIME, "shard %s has been removed", m->names[shard]);
  if (!s->is_confirmed) {
    if (reports)
      report(m, shard, "%s: %s", s->entry.name, s->map ? "waiting for dabbawal shard confirm" : s->error.text);
    *is_done = false;
    return EXIT_OK;
  }
  for (unsigned slot = 0; slot < SLOT_COUNT; slot++) {
    const struct slot *own = &s->map->slots[slot];
    if (m->goal[slot] != shard || own->state == SLOT_OWNED) continue;
    missing++;
    dropped += !own->is_wanted && own->state != SLOT_IMPORTING;
  }
  if (dropped)
    return cli_fail(m->call->name, EXIT_RUNTIME, "another command has cancelled or changed the move to shard %s",
                    s->entry.name);
  *is_done &= !missing;
  if (missing && reports) {
    cJSON *status = shard_read_status(s);
    report(m, shard, "%s: %u slot%s to go; %s", s->entry.name, missing, missing == 1 ? "" : "s",
           shard_describe_move(status).text);
    cJSON_Delete(status);
  }
  return EXIT_OK;
}

/* A look waits seconds for each frozen node, and only the targets show the progress. */
static void skip_unreachable_others(const struct moves *m) {
  for (size_t i = 0; i < m->shards; i++) {
    struct deployed_shard *s = deployment_find(*m->deployment, m->names[i]);
    if (s) s->is_skipped = !s->map && !memchr(m->goal, (int)i, sizeof m->goal);
  }
}

static int wait_for_goal(struct moves *m) {
  int code = EXIT_OK;
  puts("The shards carry out the moves themselves, so you can interrupt this command and run it again.");
  for (bool is_done = false, reports = false; code == EXIT_OK && !is_done;) {
    skip_unreachable_others(m);
    code = wait_a_moment(m, &reports);
    is_done = true;
    for (size_t i = 0; code == EXIT_OK && i < m->shards; i++) code = check_target(m, i, reports, &is_done);
  }
  return code;
}

static int carry_out(struct moves *m) {
  const struct deployment *d = *m->deployment;
  const unsigned total = print_moves(m);
  int code = EXIT_OK;
  if (deployment_check_reachable(d)) cli_wrong(m->call->name, "warning: %s", dw_last_error());
  for (size_t i = 0; code == EXIT_OK && i < d->count; i++) code = cancel_other_goals(m, i);
  for (size_t i = 0; code == EXIT_OK && i < d->count; i++) code = plan_goal(m, i);
  if (code == EXIT_OK && !total) puts("No slot needs to move.");
  if (code || !total || shard_flag.dry_run) return code;
  if (shard_flag.no_wait) {
    printf("The moves have begun. Watch them with: dabbawal shard status %s\n", m->call->word[0]);
    return EXIT_OK;
  }
  /* A shard that only keeps its slots must not hold up the command if it fails. */
  for (unsigned slot = 0; slot < SLOT_COUNT; slot++)
    if (m->goal[slot] == d->server[slot]) m->goal[slot] = DEPLOYMENT_NOBODY;
  code = wait_for_goal(m);
  if (code == EXIT_OK) printf("Moved %u slot%s.\n", total, total == 1 ? "" : "s");
  return code;
}

static int finish(int code) {
  return code == EXIT_OK && shard_flag.dry_run ? shard_end_dry_run() : code;
}

/* ---- the subcommands --------------------------------------------------------------------------------- */

int shard_move(struct cli_call *c, struct deployment **d) {
  struct deployed_shard *target;
  struct slot_set slots;
  struct moves m;
  int code = begin(&m, c, d);
  if (code == EXIT_OK) code = shard_parse_slots(c, c->word[2], &slots);
  if (code == EXIT_OK) code = shard_find_working(c, *d, c->word[1], &target);
  for (unsigned slot = 0; code == EXIT_OK && slot < SLOT_COUNT; slot++) {
    if (!slot_set_has(&slots, slot)) continue;
    m.goal[slot] = (uint8_t)(target - (*d)->shards);
    if (planned_owner(*d, slot) == DEPLOYMENT_NOBODY) code = fail_unserved(&m, slot);
  }
  return finish(code ? code : carry_out(&m));
}

int shard_rebalance(struct cli_call *c, struct deployment **d) {
  struct moves m;
  int code = begin(&m, c, d);
  if (code == EXIT_OK) code = take_existing_plans(&m);
  if (code) return code;
  balance_even(m.goal, m.shards);
  return finish(carry_out(&m));
}

int shard_cancel(struct cli_call *c, struct deployment **d) {
  struct slot_set chosen;
  bool found = false;
  memset(&chosen, 0xff, sizeof chosen);
  if (c->word[1] && shard_parse_slots(c, c->word[1], &chosen)) return EXIT_CONFIG;
  int code = EXIT_OK;
  for (const struct deployed_shard *s = (*d)->shards; s < (*d)->shards + (*d)->count; s++) {
    struct slot_set slots = {0};
    if (!s->map) code = cli_fail(c->name, EXIT_RUNTIME, "%s; its moves were not cancelled", s->error.text);
    for (unsigned slot = 0; s->map && slot < SLOT_COUNT; slot++)
      if (s->map->slots[slot].is_wanted && slot_set_has(&chosen, slot)) slot_set_add(&slots, slot);
    found |= slot_set_count(&slots) != 0;
    if (cancel_slots(c, s, &slots)) code = EXIT_RUNTIME;
  }
  if (code == EXIT_OK && !found) puts("No such move is planned.");
  return finish(code);
}

static int run_again(const char *name) {
  printf("Run this command again to finish the removal of shard %s.\n", name);
  return EXIT_OK;
}

static bool is_empty(const struct shard_map *map) {
  return shard_map_slots(map, SLOT_FOREIGN, NULL) == SLOT_COUNT && !slots_planned(map, NULL) && !map->failed_attempt;
}

/* The entry is a copy, because each wait replaces the deployment. */
static int await_purge(struct moves *m, struct shard_entry entry) {
  struct progress_text waiting;
  for (bool reports = shard_flag.no_wait;;) {
    int code = shard_check_purge(m->call, *m->deployment, &entry, &waiting);
    if (code || !waiting.text[0]) return code;
    if (reports) report(m, 0, "%s: purging the old values from its files; %s", entry.name, waiting.text);
    if (shard_flag.no_wait) return run_again(entry.name);
    if ((code = wait_a_moment(m, &reports))) return code;
  }
}

static int mark_removed(struct moves *m, struct deployed_shard *s) {
  int code = s->entry.is_removed ? EXIT_OK : cli_result(m->call, shard_send(s->primary, WORDS("REMOVE"), NULL, 0));
  if (code == EXIT_OK && s->map) code = shard_tell_others(m->call, *m->deployment, s);
  return code ? code : await_purge(m, s->entry);
}

/* Waits until the shard has deleted its copies, and then removes it. */
static int retire(struct moves *m, const char *name) {
  for (bool reports = false;;) {
    const int code = wait_a_moment(m, &reports);
    if (code) return code;
    struct deployed_shard *s = deployment_find(*m->deployment, name);
    if (!s) return cli_fail(m->call->name, EXIT_RUNTIME, "the shards no longer know shard %s", name);
    if (s->entry.is_removed || (s->map && is_empty(s->map))) return mark_removed(m, s);
    if (shard_flag.no_wait) return run_again(name);
    if (s->map && (shard_map_slots(s->map, SLOT_OWNED, NULL) || slots_planned(s->map, NULL)))
      return cli_fail(m->call->name, EXIT_RUNTIME, "shard %s has received slots; run this command again", name);
    if (reports && !s->map) report(m, 0, "%s", s->error.text);
    if (reports && s->map)
      report(m, 0, "%s: keeping the keys of %u slots until their owners have archived them, and deleting those of %u",
             name, shard_map_slots(s->map, SLOT_RETAINED, NULL), shard_map_slots(s->map, SLOT_GARBAGE, NULL));
  }
}

static int drain(struct moves *m, const char *name) {
  struct deployment *d = *m->deployment;
  struct deployed_shard *s = deployment_find(d, name);
  if (s && !s->map)
    return cli_fail(m->call->name, EXIT_RUNTIME, "%s. If it is gone for good and has no backup, use --force",
                    s->error.text);
  int code = shard_find_working(m->call, d, name, &s);
  if (code == EXIT_OK && d->count == 1)
    code = cli_fail(m->call->name, EXIT_RUNTIME, "%s is the only shard; to end sharding, run dabbawal shard leave %s",
                    name, m->call->word[0]);
  if (code == EXIT_OK) code = take_existing_plans(m);
  if (code) return code;
  const size_t leaving = (size_t)(s - d->shards);
  for (unsigned slot = 0; slot < SLOT_COUNT; slot++) /* a slot that has not arrived yet can stay where it is */
    if (m->goal[slot] == leaving && d->server[slot] != DEPLOYMENT_NOBODY) m->goal[slot] = d->server[slot];
  balance_drain(m->goal, m->shards, leaving);
  return carry_out(m);
}

int shard_remove(struct cli_call *c, struct deployment **d) {
  const char *name = c->word[1];
  struct deployed_shard *s = deployment_find(*d, name);
  struct moves m;
  int code = begin(&m, c, d);
  if (code) return code;
  if (s && shard_flag.force) return finish(shard_drop(c, *d, s));
  if (!s || !s->entry.is_removed) code = drain(&m, name);
  if (code || shard_flag.dry_run) return finish(code);
  return retire(&m, name);
}
