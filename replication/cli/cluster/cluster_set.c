/* `dabbawal cluster set`. Each setting is a membership change of its own, so the order matters: see apply_order. */
#include <string.h>

#include "replication/cli/cli.h"
#include "replication/cli/cluster/member.h"
#include "replication/server/config/config.h"
#include "replication/server/status/status_fields.h"

enum setting { ACK_REGIONS, ACKS, REGION_TIMEOUT, ON_REGION_LOSS };

static const char *const names[CLUSTER_SETTINGS] = {"ack-regions", "acks", "region-timeout", "on-region-loss"};

static bool check_value(const char *command, enum setting which, const char *value) {
  if (which == REGION_TIMEOUT) return member_check_duration(command, names[which], value);
  if (which != ON_REGION_LOSS) return member_check_number(command, names[which], value);
  return strcmp(value, "wait") == 0 || strcmp(value, "continue") == 0 ||
         cli_wrong(command, "on-region-loss: '%.50s' is not wait or continue", value);
}

/* Stores `word` at the index of its setting. */
static bool take_setting(const char *command, const char *word, const char *given[CLUSTER_SETTINGS]) {
  for (enum setting which = 0; which < CLUSTER_SETTINGS; which++) {
    const char *value = member_value_of(word, names[which]);
    if (!value) continue;
    if (given[which]) return cli_wrong(command, "%s is given twice", names[which]);
    given[which] = word;
    return check_value(command, which, value);
  }
  return cli_wrong(command,
                   "'%.50s' is not acks=N, ack-regions=N, on-region-loss=wait|continue or region-timeout=TIME; for "
                   "other settings, see dabbawal config --help",
                   word);
}

static bool lowers(const cJSON *membership, enum setting which, const char *word) {
  uint64_t value;
  return which <= ACKS && parse_number(member_value_of(word, names[which]), 0, UINT32_MAX, &value) &&
         (double)value < field_number(membership, which == ACKS ? "acks" : "ack_regions");
}

/* Requirements are lowered first and raised last. No intermediate state then asks for more than the first or the last
 * one, and ack-regions starts with the right on-region-loss. Returns the number of settings. */
static size_t apply_order(const cJSON *membership, const char *const given[CLUSTER_SETTINGS],
                          enum setting order[CLUSTER_SETTINGS]) {
  static const enum setting rest[CLUSTER_SETTINGS] = {REGION_TIMEOUT, ON_REGION_LOSS, ACKS, ACK_REGIONS};
  size_t count = 0;
  for (enum setting which = ACK_REGIONS; which <= ACKS; which++)
    if (given[which] && lowers(membership, which, given[which])) order[count++] = which;
  for (size_t i = 0; i < CLUSTER_SETTINGS; i++)
    if (given[rest[i]] && !lowers(membership, rest[i], given[rest[i]])) order[count++] = rest[i];
  return count;
}

int cluster_set(struct member_session *s, const char *const *words, size_t count) {
  const char *given[CLUSTER_SETTINGS] = {0};
  enum setting order[CLUSTER_SETTINGS];
  for (size_t i = 0; i < count; i++)
    if (!take_setting(s->command, words[i], given)) return EXIT_CONFIG;
  int code = member_begin(s);
  if (code) return code;
  count = apply_order(field_object(s->status, "membership"), given, order);
  for (size_t i = 0; i < count; i++) {
    const char *name = names[order[i]], *word = given[order[i]];
    if (code) {
      cli_wrong(s->command, "%.80s was not tried", word);
      continue;
    }
    s->label = count > 1 ? word : NULL;
    code = member_send(s, (const char *[]){"DW.CLUSTER", "SET", name, member_value_of(word, name), NULL});
    fflush(stdout);
    if (code && count > 1)
      cli_wrong(s->command, "that error concerns %.80s%s", word, i ? "; the settings shown as OK stay in effect" : "");
  }
  return code;
}
