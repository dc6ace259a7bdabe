/* `dabbawal shard status`. It builds the JSON, and prints the text from that. README.md describes the fields. */
#include <stdlib.h>
#include <string.h>

#include "replication/cli/request.h"
#include "replication/cli/shards/differences.h"
#include "replication/cli/shards/shard_command.h"
#include "replication/server/status/status_fields.h"
#include "replication/util/json.h"
#include "replication/util/text.h"

#define STATUS_MS 5000u
#define PROBE_MS 1000u /* for a shard that has already failed to answer */

cJSON *shard_read_status(const struct deployed_shard *s) {
  cJSON *status = NULL;
  if (s->map) (void)cli_request_json(s->primary, STATUS_MS, "DW.SHARD STATUS", &status);
  return status;
}

/* Between two attempts, the counters are still those of the last one. */
struct progress_text shard_describe_move(const cJSON *status) {
  const cJSON *move = field_object(status, "move");
  const double seen = field_number(move, "source_keys"), total = field_number(move, "source_keys_total");
  struct progress_text out = {"the progress is unknown"};
  char detail[60] = "", copied[80] = "";
  if (!move) return out;
  if (field_is(move, "stage", "snapshot") && total > 0)
    snprintf(detail, sizeof detail, " %.0f%%", seen < total ? 100 * seen / total : 100);
  if (field_is(move, "stage", "catching-up"))
    snprintf(detail, sizeof detail, ", %.0f commits behind", field_number(move, "lag_commits"));
  if (!field_is(move, "stage", "idle") && !field_is(move, "stage", "cleaning"))
    snprintf(copied, sizeof copied, ", %.0f keys and %s copied", field_number(move, "keys"),
             words_bytes(field_number(move, "bytes")).text);
  snprintf(out.text, sizeof out.text, "%.20s%s%s%s%.320s", field_text(move, "stage"), detail, copied,
           *field_text(move, "error") ? "; " : "", field_text(move, "error"));
  text_printable(out.text);
  return out;
}

/* ---- JSON -------------------------------------------------------------------------------------------- */

static bool add_slots(cJSON *o, const char *name, const struct slot_set *slots) {
  char *list = slots_format(slots);
  const bool ok = list && cJSON_AddStringToObject(o, name, list);
  free(list);
  return ok;
}

static bool add_slots_in_state(cJSON *o, const char *name, const struct shard_map *map, enum slot_state state) {
  struct slot_set slots = {0};
  if (map) shard_map_slots(map, state, &slots);
  return add_slots(o, name, &slots);
}

/* A shard that does not serve now is shown with the slots that wait for it. */
static void slots_of(const struct deployment *d, const struct deployed_shard *s, struct slot_set *slots) {
  deployment_slots(d, (size_t)(s - d->shards), slots);
  for (unsigned slot = 0; !s->is_confirmed && slot < SLOT_COUNT; slot++)
    if (d->server[slot] == DEPLOYMENT_NOBODY && shard_last_owner(d, slot) == s) slot_set_add(slots, slot);
}

static bool add_reported(cJSON *o, cJSON *status) {
  cJSON *move = cJSON_DetachItemFromObject(status, "move");
  cJSON *unreached = cJSON_AddArrayToObject(o, "cannot_reach");
  cJSON *awaited = cJSON_AddArrayToObject(o, "waits_for");
  const cJSON *view;
  bool ok = unreached && awaited && (move ? cJSON_AddItemToObject(o, "move", move) : json_null(o, "move"));
  if (!ok) cJSON_Delete(move);
  const double excess = field_number(status, "excess_slots");
  ok = ok && cJSON_AddNumberToObject(o, "excess_slots", excess > 0 ? excess : 0);
  cJSON_ArrayForEach(view, field_list(status, "shards")) {
    if (field_true(view, "awaited"))
      ok = ok && cJSON_AddItemToArray(awaited, cJSON_CreateString(field_text(view, "name")));
    if (!field_false(view, "reachable")) continue;
    cJSON *one = json_append_object(unreached);
    ok = ok && json_text(one, "name", field_text(view, "name")) && json_text(one, "error", field_text(view, "error"));
  }
  return ok;
}

static bool add_ordinary_node(cJSON *o, const struct deployed_shard *s) {
  char one[ADDRESS_BYTES];
  bool found = false, from_router;
  for (const char *rest = s->entry.addresses; !s->map && !found && address_next(&rest, one);) {
    struct shard_map *map;
    found = server_read_map(one, PROBE_MS, &map, &from_router) == DW_OK && !map;
    free(map);
  }
  return json_text(o, "ordinary_node", found ? one : NULL);
}

static bool add_shard(cJSON *list, const struct deployment *d, const struct deployed_shard *s) {
  struct slot_set slots, planned = {0};
  cJSON *o = json_append_object(list);
  slots_of(d, s, &slots);
  if (s->map) slots_planned(s->map, &planned);
  cJSON *status = shard_read_status(s);
  const char *state = !s->map                         ? "unreachable"
                      : !s->is_confirmed              ? "unconfirmed"
                      : field_true(status, "waiting") ? "waiting"
                                                      : "serving";
  const bool ok =
      json_text(o, "name", s->entry.name) && json_text(o, "state", state) &&
      json_text(o, "error", s->map ? NULL : s->error.text) && json_text(o, "primary", s->map ? s->primary : NULL) &&
      cJSON_AddStringToObject(o, "addresses", s->entry.addresses) &&
      json_u64(o, "slot_count", slot_set_count(&slots)) && add_slots(o, "slots", &slots) &&
      add_slots(o, "planned_slots", &planned) && add_slots_in_state(o, "retained_slots", s->map, SLOT_RETAINED) &&
      add_slots_in_state(o, "garbage_slots", s->map, SLOT_GARBAGE) &&
      cJSON_AddNumberToObject(o, "rate", s->map ? (double)s->map->rate : 0) && add_reported(o, status) &&
      json_bool(o, "keys_suspended", s->map && cli_is_suspended(s->primary)) && add_ordinary_node(o, s);
  cJSON_Delete(status);
  return ok;
}

static bool add_all(cJSON *o, const struct deployment *d) {
  struct slot_set ownerless;
  cJSON *shards = cJSON_AddArrayToObject(o, "shards"), *removed = cJSON_AddArrayToObject(o, "removed");
  bool ok = shards && removed;
  for (size_t i = 0; ok && i < d->count; i++) ok = add_shard(shards, d, &d->shards[i]);
  for (size_t i = d->count; ok && i < d->count + d->removed; i++)
    ok = cJSON_AddItemToArray(removed, cJSON_CreateString(d->shards[i].entry.name));
  slots_without_owner(d, &ownerless);
  return ok && add_slots(o, "slots_without_owner", &ownerless) &&
         cJSON_AddItemToObject(o, "differences", differences_find(d, NULL));
}

/* ---- text -------------------------------------------------------------------------------------------- */

static struct slots_text describe_field(const cJSON *o, const char *name) {
  struct slot_set slots = {0};
  (void)slot_set_parse(field_text(o, name), strlen(field_text(o, name)), &slots);
  return slots_describe(&slots);
}

static void print_shard(struct deployment *d, const cJSON *all, const cJSON *s) {
  const cJSON *other;
  const struct deployed_shard *shard = deployment_find(d, field_text(s, "name"));
  printf("%s: %s, %s\n", field_text(s, "name"), field_text(s, "state"),
         shard->map || shard_last_owner(d, 0) ? describe_field(s, "slots").text : "slots unknown");
  printf("  primary %s; nodes %s\n", json_get_text(s, "primary", "unknown"), json_get_text(s, "addresses", ""));
  if (*field_text(s, "ordinary_node"))
    printf("  %s answers as an ordinary cluster, which accepts the keys of all shards\n"
           "  if it was restored to a time before dabbawal shard init, stop it, and restore a later time\n"
           "  without such a backup, see dabbawal shard remove --force in docs/guides/shard-recovery.md\n",
           field_text(s, "ordinary_node"));
  else if (!shard->map && (shard->is_named || shard->error.rc == DW_READ_ONLY)) /* one of its nodes has answered */
    printf("  %s\n  its primary does not answer; run dabbawal doctor on one of its nodes\n", field_text(s, "error"));
  else if (!shard->map)
    printf("  %s\n  if it runs at other addresses, name one of them to dabbawal shard confirm\n",
           field_text(s, "error"));
  if (field_is(s, "state", "unconfirmed"))
    printf("  it was restored, copied, promoted by force or replaced; see dabbawal shard confirm %s --dry-run\n",
           field_text(s, "primary"));
  if (field_is(s, "state", "waiting"))
    printf("  it has restarted, and serves no keys until the other shards have answered; see dabbawal shard serve "
           "--help\n");
  if (field_is(s, "state", "waiting") && !cJSON_GetArraySize(field_list(s, "waits_for")))
    puts("  they have answered, but its primary still waits for its own followers");
  cJSON_ArrayForEach(other, field_list(s, "waits_for")) {
    printf("  it waits for an answer from the primary of shard %s, which needs its own followers for that\n",
           other->valuestring);
  }
  if (field_number(s, "excess_slots") > 0)
    printf("  CRITICAL: it sees that two shards serve at least %.0f of the slots; see dabbawal doctor %s\n",
           field_number(s, "excess_slots"), field_text(s, "primary"));
  if (*field_text(s, "planned_slots"))
    printf("  receiving %s: %s\n", describe_field(s, "planned_slots").text, shard_describe_move(s).text);
  if (field_is(field_object(s, "move"), "stage", "hand-over") && *field_text(field_object(s, "move"), "error"))
    puts("  the slots wait until both shards can commit the hand-over; start or remove their nodes that are down");
  if (*field_text(s, "planned_slots") && field_number(s, "rate") > 0)
    printf("  copying at most %s/s\n", words_bytes(field_number(s, "rate")).text);
  if (field_true(s, "keys_suspended"))
    printf("  its keys are suspended, so reads and writes fail; see the log of %s\n", field_text(s, "primary"));
  if (*field_text(s, "retained_slots"))
    printf("  keeping the keys of %s until their owner has archived them or reports no archive\n",
           describe_field(s, "retained_slots").text);
  if (*field_text(s, "garbage_slots")) printf("  deleting the keys of %s\n", describe_field(s, "garbage_slots").text);
  cJSON_ArrayForEach(other, field_list(s, "cannot_reach")) {
    const cJSON *seen = field_find(all, "shards", "name", field_text(other, "name"));
    if (field_is(seen, "state", "serving") || field_is(seen, "state", "waiting"))
      printf("  it cannot reach shard %s: %s\n", field_text(other, "name"), field_text(other, "error"));
  }
}

static void print_all(const struct cli_call *c, struct deployment *d, const cJSON *all) {
  const cJSON *one, *differences = field_list(all, "differences");
  if (d->named >= d->count) printf("%s belongs to the removed shard %s.\n", c->word[0], d->shards[d->named].entry.name);
  if (d->shards[d->named].is_confirmed && deployment_check_named(d)) printf("CRITICAL: %s.\n", dw_last_error());
  cJSON_ArrayForEach(one, field_list(all, "shards")) print_shard(d, all, one);
  if (*field_text(all, "slots_without_owner"))
    printf("\nNo shard serves %s; see dabbawal shard claim --help\n", describe_field(all, "slots_without_owner").text);
  if (differences->child) puts("\nDifferences between the shards:");
  cJSON_ArrayForEach(one, differences) printf("  %s\n", field_text(one, "text"));
}

int shard_status(struct cli_call *c, struct deployment **d) {
  cJSON *all = cJSON_CreateObject();
  int code = add_all(all, *d) ? EXIT_OK : cli_fail(c->name, EXIT_RUNTIME, "out of memory");
  if (code == EXIT_OK && shard_flag.json) code = cli_print_json(c, all);
  if (code == EXIT_OK && !shard_flag.json) print_all(c, *d, all);
  cJSON_Delete(all);
  return cli_flush(c, code);
}
