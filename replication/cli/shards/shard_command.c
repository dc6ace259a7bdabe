/* See shard_command.h. */
#include "replication/cli/shards/shard_command.h"

#include <stdlib.h>
#include <string.h>

#include "replication/cli/cluster/member.h"
#include "replication/server/resp/client/call.h"
#include "replication/server/resp/protocol/codec.h"
#include "replication/two_phase/remote_list.h"
#include "replication/util/values.h"

#define CHANGE_MS 30000u
#define LIST_MS 30000u
#define INFO_MS 5000u

/* ---- requests ---------------------------------------------------------------------------------------- */

static int append_words(struct buf *out, const char *const *words, size_t count) {
  int rc = DW_OK;
  for (size_t i = 0; rc == DW_OK && i < count; i++) rc = resp_bulk_str(out, words[i]);
  return rc;
}

/* The maps follow the first `before` words, or all of them if there are fewer. */
static int append_request(struct buf *out, const char *const *words, size_t before, const struct shard_map *const *maps,
                          size_t count) {
  struct buf map = {0};
  size_t word_count = 0;
  while (words[word_count]) word_count++;
  if (before > word_count) before = word_count;
  int rc = resp_array(out, 1 + word_count + count);
  if (rc == DW_OK) rc = resp_bulk_str(out, "DW.SHARD");
  if (rc == DW_OK) rc = append_words(out, words, before);
  for (size_t i = 0; rc == DW_OK && i < count; i++, map.len = 0)
    if ((rc = shard_map_encode(maps[i], &map)) == DW_OK) rc = resp_bulk(out, map.data, map.len);
  buf_free(&map);
  return rc ? rc : append_words(out, words + before, word_count - before);
}

static int send_request(const char *address, const char *const *words, size_t before,
                        const struct shard_map *const *maps, size_t count) {
  struct resp_client *client = NULL;
  const struct resp_reader *reply;
  int rc = resp_client_open_as(address, NULL, CHANGE_MS, &client);
  if (rc == DW_OK) rc = append_request(&resp_client_connection(client)->out, words, before, maps, count);
  if (rc == DW_OK) rc = resp_client_read(client, &reply);
  resp_client_close(client);
  if (rc && dw_error_reason() == REASON_UNKNOWN_COMMAND)
    return dw_fail(rc, "%s runs a release without sharding; upgrade it", address);
  if (rc && dw_error()->in_doubt) {
    const struct dw_message why = dw_error_keep();
    return dw_fail(rc, "%s. If nodes of that shard are down, start or remove them; dabbawal status %s shows how",
                   why.text, address);
  }
  return rc;
}

int shard_send(const char *address, const char *const *words, const struct shard_map *const *maps, size_t count) {
  return send_request(address, words, SIZE_MAX, maps, count);
}

int shard_join(const char *address, const char *const *words, const struct shard_map *map) {
  return send_request(address, words, 3, &map, 1);
}

int shard_send_with_maps(const struct deployment *d, const struct deployed_shard *to, const char *const *words) {
  const struct shard_map *maps[MAX_SHARDS];
  size_t count = 0;
  for (const struct deployed_shard *s = d->shards; s < d->shards + d->count + d->removed; s++)
    if (s != to && s->map) maps[count++] = s->map;
  return shard_send(to->primary, words, maps, count);
}

int shard_fail_request(const struct cli_call *c, const struct deployed_shard *s) {
  return cli_fail(c->name, EXIT_RUNTIME, "shard %s: %s%s", s->entry.name, dw_last_error(),
                  dw_error_reason() == REASON_PERMISSION_DENIED ? "" : "; run this command again");
}

int shard_read_map_again(const struct cli_call *c, struct deployed_shard *s) {
  struct shard_map *map;
  if (cluster_read_map(s->primary, &map)) return cli_fail(c->name, EXIT_RUNTIME, "%s", dw_last_error());
  if (!map) return cli_fail(c->name, EXIT_RUNTIME, "%s is no longer a shard", s->primary);
  free(s->map);
  s->map = map;
  return EXIT_OK;
}

int shard_tell_others(const struct cli_call *c, struct deployment *d, struct deployed_shard *from) {
  if (shard_read_map_again(c, from)) return EXIT_RUNTIME;
  const struct shard_map *map = from->map;
  int code = EXIT_OK;
  for (const struct deployed_shard *s = d->shards; s < d->shards + d->count; s++)
    if (s != from && s->map && shard_send(s->primary, WORDS("LEARN"), (const struct shard_map *[]){map}, 1))
      code = cli_fail(c->name, EXIT_RUNTIME, "cannot tell shard %s about the change: %s; run this command again",
                      s->entry.name, dw_last_error());
  return code;
}

int shard_read_addresses(const char *primary, char addresses[DW_LINK_REMOTES_BYTES]) {
  char reported[DW_LINK_REMOTES_BYTES], one[ADDRESS_BYTES], reachable[MSG_ADDRESS_BYTES];
  struct buf info = {0};
  const int rc = cli_request(primary, INFO_MS, "INFO replication", &info);
  remote_list_from_info((dw_bytes){info.data, rc ? 0 : info.len}, reported);
  buf_free(&info);
  addresses[0] = 0;
  for (const char *rest = reported; address_next(&rest, one);)
    if (member_reachable_address(one, primary, reachable)) remote_list_add(addresses, reachable);
  if (rc || addresses[0]) return rc;
  return dw_fail(DW_INVALID, "%s does not report an address for clients; start it with --resp", primary);
}

/* ---- finding shards ---------------------------------------------------------------------------------- */

int shard_look_again(const struct cli_call *c, struct deployment **d) {
  struct deployment *next;
  int rc = deployment_look_again(c->word[0], *d, &next);
  for (size_t i = 0; rc && i < (*d)->count; i++) rc = deployment_look_again((*d)->shards[i].entry.addresses, *d, &next);
  if (rc) return rc;
  if (!next) return dw_fail(DW_INVALID, "the cluster is no longer a shard");
  deployment_free(*d);
  *d = next;
  return DW_OK;
}

int shard_find_working(const struct cli_call *c, struct deployment *d, const char *name, struct deployed_shard **out) {
  const struct deployed_shard *s = *out = deployment_find(d, name);
  if (!s)
    return cli_fail(c->name, EXIT_CONFIG, "there is no shard '%.40s'; see dabbawal shard status %s", name, c->word[0]);
  if (s->entry.is_removed) return cli_fail(c->name, EXIT_RUNTIME, "shard %s has been removed", name);
  if (!s->map) return cli_fail(c->name, EXIT_RUNTIME, "%s", s->error.text);
  if (s->is_confirmed) return EXIT_OK;
  return cli_fail(c->name, EXIT_RUNTIME, "shard %s is not confirmed; see dabbawal shard status %s", name, c->word[0]);
}

int shard_parse_timeout(const struct cli_call *c, uint64_t *ms) {
  if (!shard_flag.timeout || (parse_duration_ms(shard_flag.timeout, ms) && *ms)) return EXIT_OK;
  return cli_fail(c->name, EXIT_CONFIG, "--timeout: '%.50s' is not a duration such as 10m", shard_flag.timeout);
}

int shard_end_dry_run(void) {
  puts("This was a dry run; nothing was changed.");
  return EXIT_OK;
}

/* ---- slots ------------------------------------------------------------------------------------------- */

int shard_parse_slots(const struct cli_call *c, const char *text, struct slot_set *slots) {
  if (slot_set_parse(text, strlen(text), slots)) return cli_fail(c->name, EXIT_CONFIG, "%s", dw_last_error());
  return slot_set_count(slots) ? EXIT_OK : cli_fail(c->name, EXIT_CONFIG, "name at least one slot, such as 0-99,512");
}

char *slots_format(const struct slot_set *slots) {
  struct buf text = {0};
  if (slot_set_format(slots, &text) || buf_append(&text, "", 1)) buf_free(&text);
  return (char *)text.data;
}

struct slots_text slots_describe(const struct slot_set *slots) {
  struct slots_text out = {"no slots"};
  const unsigned count = slot_set_count(slots);
  char *list = count ? slots_format(slots) : NULL;
  const char *cut = list && strlen(list) > 80 ? strchr(list + 64, ',') : NULL;
  if (count)
    snprintf(out.text, sizeof out.text, "%u slot%s (%.*s%s)", count, count == 1 ? "" : "s",
             cut ? (int)(cut - list) : 80, list ? list : "...", cut ? ",..." : "");
  free(list);
  return out;
}

unsigned slots_planned(const struct shard_map *map, struct slot_set *out) {
  struct slot_set slots = {0};
  for (unsigned slot = 0; slot < SLOT_COUNT; slot++)
    if (map->slots[slot].is_wanted) slot_set_add(&slots, slot);
  if (out) *out = slots;
  return slot_set_count(&slots);
}

const struct deployed_shard *shard_last_owner(const struct deployment *d, unsigned slot) {
  const struct shard_map *newest = NULL;
  for (const struct deployed_shard *s = d->shards; s < d->shards + d->count + d->removed; s++)
    if (s->map && (!newest || s->map->slots[slot].generation > newest->slots[slot].generation)) newest = s->map;
  for (const struct deployed_shard *s = d->shards; newest && s < d->shards + d->count + d->removed; s++)
    if (strcmp(s->entry.name, newest->shards[newest->slots[slot].owner].name) == 0) return s;
  return NULL;
}

unsigned slots_without_owner(const struct deployment *d, struct slot_set *out) {
  *out = (struct slot_set){0};
  for (unsigned slot = 0; slot < SLOT_COUNT; slot++) {
    const struct deployed_shard *last = d->server[slot] == DEPLOYMENT_NOBODY ? shard_last_owner(d, slot) : NULL;
    if (last && (last->entry.is_removed || (last->is_confirmed && last->map->slots[slot].state != SLOT_IMPORTING)))
      slot_set_add(out, slot);
  }
  return slot_set_count(out);
}

int shard_list_erasures(const char *node, const char *request, cJSON **list) {
  const int rc = cli_request_json(node, LIST_MS, request, list);
  if (rc || cJSON_IsArray(*list)) return rc;
  cJSON_Delete(*list);
  *list = NULL;
  return dw_fail(DW_CORRUPT, "the reply of %s is not a JSON list", node);
}
