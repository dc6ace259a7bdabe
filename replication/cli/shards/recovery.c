/* The subcommands of `dabbawal shard` for a shard that was restored or is lost. engine/shard/README.md has the steps.
 */
#include <stdlib.h>
#include <string.h>

#include "replication/cli/request.h"
#include "replication/cli/shards/shard_command.h"
#include "replication/server/status/status_fields.h"
#include "replication/two_phase/remote_list.h"

#define IF_GONE "If it is gone for good and has no backup, run dabbawal shard remove --force"

/* ---- the nodes of the cluster that loses a shard's name ---------------------------------------------- */

/* These are lists of addresses. */
struct old_nodes {
  char running[DW_LINK_REMOTES_BYTES];
  char silent[DW_LINK_REMOTES_BYTES];  /* they accept connections, as a frozen process does, which may go on later */
  char unknown[DW_LINK_REMOTES_BYTES]; /* the host may be dead or only cut off, or the login has failed */
  struct dw_message why_unknown;
};

static bool is_node_of(const struct shard_map *map, const struct deployed_shard *s) {
  if (!map || !map->is_confirmed) return false;
  const struct shard_entry *own = &map->shards[map->self];
  return shard_history_equal(own->history, s->entry.history) ||
         (s->map && hash128_eq(&map->deployment, &s->map->deployment) && strcmp(own->name, s->entry.name) == 0);
}

/* After a forced promotion or a restore in place, the entry also lists nodes of the unconfirmed cluster itself. */
static struct old_nodes find_old_nodes(const struct deployed_shard *s) {
  struct old_nodes old = {0};
  char own[DW_LINK_REMOTES_BYTES], one[ADDRESS_BYTES];
  if (!s->map || shard_read_addresses(s->primary, own)) own[0] = 0;
  for (const char *rest = s->entry.addresses; address_next(&rest, one);) {
    struct shard_map *map;
    if (remote_list_has(own, one)) continue;
    const int rc = cluster_read_map(one, &map);
    if (rc == DW_TIMEOUT) {
      remote_list_add(old.silent, one);
    } else if (rc && dw_error_reason() != REASON_CONNECTION_REFUSED) {
      old.why_unknown = dw_error_keep();
      remote_list_add(old.unknown, one);
    }
    if (is_node_of(map, s)) remote_list_add(old.running, one);
    free(map);
  }
  return old;
}

/* ---- confirm ----------------------------------------------------------------------------------------- */

static bool needs_confirmation(const struct deployed_shard *s) {
  return s->is_named && s->map && !s->is_confirmed;
}

/* Each address is a search of its own, because after a forced promotion a node may name the unconfirmed primary. */
static bool find_old_primary(const struct deployed_shard *s, const struct old_nodes *old, char primary[ADDRESS_BYTES]) {
  char one[ADDRESS_BYTES];
  bool found = false;
  for (const char *rest = old->running; !found && address_next(&rest, one);) {
    struct shard_map *map;
    if (cluster_find_primary(one, NULL, primary) || cluster_read_map(primary, &map)) continue;
    found = is_node_of(map, s) && strcmp(primary, s->primary) != 0;
    free(map);
  }
  return found;
}

/* Even a follower may have acknowledged writes that the unconfirmed cluster lacks. */
static int check_stopped(const struct cli_call *c, const struct deployed_shard *s) {
  const struct old_nodes old = find_old_nodes(s);
  char primary[ADDRESS_BYTES];
  if (find_old_primary(s, &old, primary))
    return cli_fail(c->name, EXIT_RUNTIME,
                    "shard %s still runs at %s; nothing was changed. To replace it, stop it or give "
                    "--replace-running. To read %s as a separate copy, run dabbawal shard leave %s --force",
                    s->entry.name, primary, s->primary, s->primary);
  if (!old.running[0] && !old.silent[0] && old.unknown[0] && !shard_flag.force)
    return cli_fail(c->name, EXIT_RUNTIME,
                    "the old nodes of shard %s at %s cannot be checked (%s); nothing was changed. If they are only cut "
                    "off, they still accept writes. Make sure that they are stopped, and give --force",
                    s->entry.name, old.unknown, old.why_unknown.text);
  if (!old.running[0] && !old.silent[0]) return EXIT_OK;
  return cli_fail(c->name, EXIT_RUNTIME,
                  "a node of shard %s %s at %s, and may have later writes; nothing was changed. To keep them, %s. To "
                  "lose them, stop it or give --replace-running",
                  s->entry.name, old.running[0] ? "still runs" : "accepts connections but does not answer",
                  old.running[0] ? old.running : old.silent,
                  old.running[0] ? "promote it with dabbawal promote" : "restart it");
}

static int check_confirmation(const struct cli_call *c, const struct deployment *d) {
  bool gains_slots = false;
  for (const struct deployed_shard *s = d->shards; s < d->shards + d->count + d->removed; s++) {
    gains_slots |= needs_confirmation(s);
    if (s->is_named && !s->map) return cli_fail(c->name, EXIT_RUNTIME, "%s", s->error.text);
    if (s->is_named && s->entry.is_removed)
      return cli_fail(c->name, EXIT_RUNTIME,
                      "shard %s has been removed; to read its keys, run dabbawal shard leave %s --force", s->entry.name,
                      s->primary);
    if (needs_confirmation(s) && !shard_flag.replace_running && check_stopped(c, s)) return EXIT_RUNTIME;
    if (needs_confirmation(s) && shard_check_erasures(c, d, s)) return EXIT_RUNTIME;
  }
  if (d->count == 1 && !d->shards[0].is_confirmed && !shard_flag.alone)
    return cli_fail(c->name, EXIT_RUNTIME,
                    "shard %s knows no other shard, but its data may be older than they are. Also name a node of a "
                    "running shard, or give --alone if there is none",
                    d->shards[0].entry.name);
  if (!gains_slots) return EXIT_OK;
  if (deployment_check_reachable(d) == DW_OK) return shard_check_one_serves(c, d);
  return cli_fail(
      c->name, EXIT_RUNTIME,
      "%s. It may own slots that the restored data also has. Start it, or name its restored cluster too. " IF_GONE,
      dw_last_error());
}

/* The shard's map must have the new entry. A primary that cannot commit it stops serving once it has logged it. */
static void stop_old_primary(const struct cli_call *c, const struct deployed_shard *s, const char *old) {
  if (!shard_flag.dry_run && shard_send(old, WORDS("LEARN"), (const struct shard_map *[]){s->map}, 1))
    cli_wrong(c->name, "warning: the old shard %s may still serve clients; stop its nodes: %s", s->entry.name,
              dw_last_error());
  else
    printf("%s was still running as shard %s, and %s serving its slots.\n", old, s->entry.name,
           shard_flag.dry_run ? "would stop" : "has stopped");
}

static int replace(const struct cli_call *c, struct deployment *d, struct deployed_shard *s) {
  char addresses[DW_LINK_REMOTES_BYTES], primary[ADDRESS_BYTES];
  int code = cli_result(c, shard_read_addresses(s->primary, addresses));
  if (code) return code;
  struct old_nodes old = shard_flag.replace_running ? find_old_nodes(s) : (struct old_nodes){0};
  bool is_running = find_old_primary(s, &old, primary);
  printf("The cluster at %s takes the place of shard %s.\n", addresses, s->entry.name);
  if (old.running[0]) printf("These old nodes still run, so stop them: %s\n", old.running);
  if (old.silent[0]) printf("These old nodes accept connections but do not answer, so kill them: %s\n", old.silent);
  if (!shard_flag.dry_run) code = cli_result(c, shard_send_with_maps(d, s, WORDS("REPLACE", addresses)));
  if (code) return code;
  if (!shard_flag.dry_run) code = shard_tell_others(c, d, s);
  if (!is_running && !shard_flag.dry_run) { /* an old node may have started before the others had the new entry */
    old = find_old_nodes(s);
    is_running = find_old_primary(s, &old, primary);
  }
  if (is_running) stop_old_primary(c, s, primary);
  return code;
}

static int look_at_named(const struct cli_call *c, struct deployment **d) {
  deployment_free(*d);
  if (deployment_look_from(c->word, c->count, d)) return cli_fail(c->name, EXIT_RUNTIME, "%s", dw_last_error());
  if (*d) return EXIT_OK;
  return cli_fail(
      c->name, EXIT_RUNTIME,
      "%s is not a shard. If it is a shard's restore to a time before dabbawal shard init, stop it, and see "
      "docs/guides/shard-recovery.md",
      c->word[0]);
}

static int confirm(const struct cli_call *c, struct deployment *d, struct deployed_shard *s) {
  const int code = cli_result(c, shard_send_with_maps(d, s, WORDS("CONFIRM")));
  return code ? code : shard_tell_others(c, d, s);
}

/* The other shards poll only the addresses that they know, so they cannot find a shard that has left all of those. The
 * shard itself lists its new addresses only after a few seconds, and never lists a wildcard. */
static int announce(const struct cli_call *c, struct deployment *d, struct deployed_shard *s) {
  char addresses[DW_LINK_REMOTES_BYTES], found[ADDRESS_BYTES];
  int rc = DW_OK;
  if (cluster_find_primary(s->entry.addresses, &s->entry.history, found)) {
    rc = shard_read_addresses(s->primary, addresses);
    if (rc == DW_OK) rc = shard_send(s->primary, WORDS("REPLACE", addresses), NULL, 0);
  }
  return rc ? cli_result(c, rc) : shard_tell_others(c, d, s);
}

static unsigned served_twice(const struct deployment *d, size_t loser, size_t winner, struct slot_set *out) {
  *out = (struct slot_set){0};
  const struct deployed_shard *l = &d->shards[loser], *w = &d->shards[winner];
  if (loser == winner || !l->map || !l->map->is_confirmed || !w->is_confirmed) return 0;
  for (unsigned slot = 0; slot < SLOT_COUNT; slot++)
    if (l->map->slots[slot].state == SLOT_OWNED &&
        (l->is_confirmed ? d->server[slot] == winner : w->map->slots[slot].state == SLOT_OWNED))
      slot_set_add(out, slot);
  return slot_set_count(out);
}

/* A shard that was confirmed with --alone gives up slots once it gets the maps of the others. A slot that has moved
 * during the look also seems to be served twice, but only until the source's map is read again. */
static int print_losses(const struct cli_call *c, struct deployment *d) {
  struct slot_set slots;
  for (size_t loser = 0; loser < d->count; loser++)
    for (size_t winner = 0; winner < d->count; winner++) {
      if (!served_twice(d, loser, winner, &slots)) continue;
      if (shard_read_map_again(c, &d->shards[loser])) return EXIT_RUNTIME;
      if (served_twice(d, loser, winner, &slots))
        printf(
            "Shard %s stops serving %s, which belong to shard %s. The writes that it has accepted for them are lost.\n",
            d->shards[loser].entry.name, slots_describe(&slots).text, d->shards[winner].entry.name);
    }
  return EXIT_OK;
}

static void print_outcome(const struct cli_call *c, const struct deployment *d) {
  struct slot_set slots;
  for (size_t i = 0; i < d->count; i++) {
    const struct deployed_shard *s = &d->shards[i];
    deployment_slots(d, i, &slots);
    if (s->is_named && s->is_confirmed && shard_may_be_waiting(s))
      printf("Shard %s is confirmed, but is still waiting for the other shards; see dabbawal shard status %s\n",
             s->entry.name, s->primary);
    else if (s->is_named && s->is_confirmed && cli_is_suspended(s->primary))
      printf("Shard %s is confirmed, but its keys are suspended; see the log of %s\n", s->entry.name, s->primary);
    else if (s->is_named && s->is_confirmed)
      printf("Shard %s is confirmed, and serves %s.\n", s->entry.name, slots_describe(&slots).text);
    if (s->map && !s->is_confirmed)
      printf("Shard %s still needs: dabbawal shard confirm %s\n", s->entry.name, s->primary);
    if (!s->map) cli_wrong(c->name, "warning: %s", s->error.text);
  }
  if (slots_without_owner(d, &slots))
    printf("No shard serves %s. Restore a later backup, or see dabbawal shard claim %s NAME --dry-run.\n",
           slots_describe(&slots).text, c->word[0]);
}

/* A cluster that the other shards do not name must take its name from the one that they do. */
static void note_rivals(struct deployment *d) {
  for (struct deployed_shard *s = d->shards; s < d->shards + d->count; s++) {
    const struct shard_entry *rival = s->is_named && s->map ? deployment_rival(d, s) : NULL;
    if (!rival) continue;
    s->entry = *rival;
    s->is_confirmed = false;
  }
}

/* All new entries are stored everywhere before the first confirmation, and the maps are read after that. */
int shard_confirm(struct cli_call *c) {
  struct deployment *d = NULL;
  int code = look_at_named(c, &d);
  if (code == EXIT_OK) note_rivals(d);
  if (code == EXIT_OK) code = check_confirmation(c, d);
  if (code == EXIT_OK) code = print_losses(c, d);
  for (size_t i = 0; code == EXIT_OK && i < d->count; i++)
    if (needs_confirmation(&d->shards[i])) code = replace(c, d, &d->shards[i]);
  if (code == EXIT_OK && !shard_flag.dry_run) {
    code = look_at_named(c, &d);
    for (size_t i = 0; code == EXIT_OK && i < d->count; i++) {
      struct deployed_shard *s = &d->shards[i];
      if (s->is_named && s->map) code = s->is_confirmed ? announce(c, d, s) : confirm(c, d, s);
    }
    if (code == EXIT_OK) code = look_at_named(c, &d);
    if (code == EXIT_OK) print_outcome(c, d);
  }
  deployment_free(d);
  return code == EXIT_OK && shard_flag.dry_run ? shard_end_dry_run() : code;
}

/* ---- claim ------------------------------------------------------------------------------------------- */

static unsigned retained_of(const struct deployed_shard *s, const struct slot_set *slots, struct slot_set *out) {
  *out = (struct slot_set){0};
  for (unsigned slot = 0; s->map && slot < SLOT_COUNT; slot++)
    if (slot_set_has(slots, slot) && s->map->slots[slot].state == SLOT_RETAINED) slot_set_add(out, slot);
  return slot_set_count(out);
}

static void subtract(struct slot_set *from, const struct slot_set *slots) {
  for (size_t i = 0; i < sizeof from->bits; i++) from->bits[i] &= (uint8_t)~slots->bits[i];
}

/* A claim makes the other shards delete their copies, which may be the last ones. */
static int spare_other_copies(const struct cli_call *c, const struct deployment *d, const struct deployed_shard *to,
                              struct slot_set *slots) {
  struct slot_set without_keys = *slots, kept;
  retained_of(to, slots, &kept);
  subtract(&without_keys, &kept);
  for (const struct deployed_shard *s = d->shards; s < d->shards + d->count; s++) {
    if (!retained_of(s, &without_keys, &kept) || (c->word[2] && shard_flag.force)) continue;
    if (c->word[2])
      return cli_fail(c->name, EXIT_RUNTIME,
                      "shard %s has kept the keys of %s; give them to that shard, or lose them with --force",
                      s->entry.name, slots_describe(&kept).text);
    printf("Shard %s has kept the keys of %s. For these, run: dabbawal shard claim %s %s\n", s->entry.name,
           slots_describe(&kept).text, c->word[0], s->entry.name);
    subtract(slots, &kept);
  }
  return EXIT_OK;
}

static void print_claim(const struct deployed_shard *to, const struct slot_set *slots) {
  struct slot_set kept, empty = *slots;
  if (retained_of(to, slots, &kept))
    printf("Give %s to %s, with the keys that it has kept. Later writes are lost.\n", slots_describe(&kept).text,
           to->entry.name);
  subtract(&empty, &kept);
  if (slot_set_count(&empty)) printf("Give %s to %s, without any keys.\n", slots_describe(&empty).text, to->entry.name);
}

/* A move of slots that no shard will hand over can never end, and would prevent a claim. Returns a DW_ code. */
static int cancel_moves_of(const struct deployed_shard *target, const struct slot_set *ownerless) {
  struct slot_set planned;
  slots_planned(target->map, &planned);
  for (size_t i = 0; i < sizeof planned.bits; i++) planned.bits[i] &= ownerless->bits[i];
  if (!slot_set_count(&planned)) return DW_OK;
  printf("Cancel the move of %s to %s.\n", slots_describe(&planned).text, target->entry.name);
  if (shard_flag.dry_run) return DW_OK;
  char *list = slots_format(&planned);
  const int rc = list ? shard_send(target->primary, WORDS("CANCEL", list), NULL, 0) : DW_NO_MEMORY;
  free(list);
  return rc;
}

/* A restore brings back the plans of its time. The claim is decided on the maps, so this reads them again. */
static int cancel_stale_moves(const struct cli_call *c, struct deployment *d, const struct slot_set *claimed) {
  struct slot_set slots;
  slots_without_owner(d, &slots);
  for (size_t i = 0; i < sizeof slots.bits; i++) slots.bits[i] &= claimed->bits[i];
  for (struct deployed_shard *s = d->shards; s < d->shards + d->count; s++) {
    if (!s->map || !slots_planned(s->map, NULL)) continue;
    const int code = cli_result(c, cancel_moves_of(s, &slots));
    if (code || shard_read_map_again(c, s)) return EXIT_RUNTIME;
  }
  return EXIT_OK;
}

/* The plan announces the claim, so that of two simultaneous commands, at least one sees the other. */
static int send_claim(const struct cli_call *c, struct deployment *d, struct deployed_shard *to, const char *slots) {
  char rate[24];
  snprintf(rate, sizeof rate, "%llu", (unsigned long long)to->map->rate);
  int code = cli_result(c, shard_send(to->primary, WORDS("PLAN", slots, "RATE", rate), NULL, 0));
  for (struct deployed_shard *s = d->shards; code == EXIT_OK && s < d->shards + d->count; s++)
    code = shard_read_map_again(c, s);
  if (code == EXIT_OK) code = cli_result(c, shard_send_with_maps(d, to, WORDS("CLAIM", slots, "PLANNED")));
  if (code) (void)shard_send(to->primary, WORDS("CANCEL", slots), NULL, 0);
  return code;
}

int shard_claim(struct cli_call *c, struct deployment **deployment) {
  struct deployment *d = *deployment;
  struct deployed_shard *to;
  struct slot_set slots;
  slots_without_owner(d, &slots);
  int code = c->word[2] ? shard_parse_slots(c, c->word[2], &slots) : EXIT_OK;
  if (code == EXIT_OK) code = shard_find_working(c, d, c->word[1], &to);
  if (code == EXIT_OK && deployment_check_reachable(d))
    code = cli_fail(c->name, EXIT_RUNTIME, "%s. It may serve these slots, so start it. " IF_GONE, dw_last_error());
  for (unsigned slot = 0; code == EXIT_OK && slot < SLOT_COUNT; slot++) {
    const uint8_t server = d->server[slot];
    if (slot_set_has(&slots, slot) && server != DEPLOYMENT_NOBODY)
      code = cli_fail(c->name, EXIT_RUNTIME, "shard %s serves slot %u; use dabbawal shard move",
                      d->shards[server].entry.name, slot);
  }
  if (code == EXIT_OK) code = spare_other_copies(c, d, to, &slots);
  if (code) return code;
  if (!slot_set_count(&slots)) {
    puts("There is no slot to claim.");
    return EXIT_OK;
  }
  if ((code = cancel_stale_moves(c, d, &slots))) return code;
  print_claim(to, &slots);
  if (shard_flag.dry_run) return shard_end_dry_run();
  shard_pass_on_erasures(c, d, to);
  char *list = slots_format(&slots);
  code = list ? send_claim(c, d, to, list) : cli_result(c, DW_NO_MEMORY);
  free(list);
  return code ? code : shard_tell_others(c, d, to);
}

/* ---- remove --force ---------------------------------------------------------------------------------- */

/* The lost shard cannot change its entry, so the command sends a newer one in a copy of another shard's map. The entry
 * names a gap that no history has. If the lost shard returns, it is therefore unconfirmed, and serves and deletes
 * nothing. */
static int send_removed_entry(const struct deployed_shard *to, const struct deployed_shard *lost) {
  struct shard_map *map = shard_map_create();
  if (!map) return DW_NO_MEMORY;
  *map = *to->map;
  map->is_confirmed = false;
  const int known = shard_map_find(map, lost->entry.name);
  struct shard_entry *entry = known >= 0 ? &map->shards[known] : NULL;
  if (entry) *entry = lost->entry;
  if (entry && !entry->is_removed) {
    entry->history.gap_epoch = UINT64_MAX;
    entry->incarnation++;
    entry->is_pending = false;
    entry->is_removed = true;
  }
  const int rc = entry ? shard_send(to->primary, WORDS("LEARN"), (const struct shard_map *[]){map}, 1) : DW_OK;
  free(map);
  return rc;
}

/* A shard that only this command cannot reach, or that is between two primaries, would go on serving its slots. */
static int check_gone(const struct cli_call *c, const struct deployment *d, const struct deployed_shard *lost) {
  int code = EXIT_OK;
  if (lost->map)
    return cli_fail(c->name, EXIT_RUNTIME, "shard %s answers at %s; remove it without --force, which keeps its keys",
                    lost->entry.name, lost->primary);
  if (lost->entry.is_removed) return EXIT_OK;
  const struct old_nodes old = find_old_nodes(lost);
  if (old.running[0])
    return cli_fail(c->name, EXIT_RUNTIME,
                    "a node of shard %s still runs at %s; promote it, which keeps the keys, or stop it",
                    lost->entry.name, old.running);
  if (old.silent[0])
    return cli_fail(c->name, EXIT_RUNTIME,
                    "a node of shard %s accepts connections but does not answer at %s; restart it, which keeps the "
                    "keys, or kill it",
                    lost->entry.name, old.silent);
  for (const struct deployed_shard *s = d->shards; code == EXIT_OK && s < d->shards + d->count; s++) {
    cJSON *status = s->map ? shard_read_status(s) : NULL;
    if (field_true(field_find(status, "shards", "name", lost->entry.name), "reachable"))
      code = cli_fail(c->name, EXIT_RUNTIME,
                      "shard %s still reaches shard %s; stop its nodes, wait a few seconds, and try again",
                      s->entry.name, lost->entry.name);
    cJSON_Delete(status);
  }
  if (code == EXIT_OK && old.unknown[0])
    printf("The nodes at %s cannot be checked. Make sure that they are stopped, and not only cut off.\n", old.unknown);
  return code;
}

int shard_drop(struct cli_call *c, struct deployment *d, const struct deployed_shard *lost) {
  struct slot_set slots = {0};
  size_t reachable = 0;
  if (check_gone(c, d, lost) || shard_check_one_serves(c, d)) return EXIT_RUNTIME;
  for (size_t i = 0; i < d->count; i++) reachable += d->shards[i].map != NULL;
  if (!reachable) return cli_fail(c->name, EXIT_RUNTIME, "no shard answers; name a node of a running shard");
  for (unsigned slot = 0; slot < SLOT_COUNT; slot++)
    if (d->server[slot] == DEPLOYMENT_NOBODY && shard_last_owner(d, slot) == lost) slot_set_add(&slots, slot);
  if (slot_set_count(&slots))
    printf("Remove shard %s, and give up the keys of its %s.\n", lost->entry.name, slots_describe(&slots).text);
  else
    printf("Remove shard %s, which has no slots.\n", lost->entry.name);
  int code = EXIT_OK;
  for (const struct deployed_shard *s = d->shards; !shard_flag.dry_run && s < d->shards + d->count; s++)
    if (s->map && (send_removed_entry(s, lost) || cancel_moves_of(s, &slots))) code = shard_fail_request(c, s);
  if (code == EXIT_OK)
    puts("If it had an archive of its own, run dabbawal backup URL --from NODE for that archive after each erasure.");
  if (code == EXIT_OK && !shard_flag.dry_run && slot_set_count(&slots))
    printf("To serve these slots again, run: dabbawal shard claim %s NAME\n", c->word[0]);
  return code;
}
