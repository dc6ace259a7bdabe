/* See member_change.h. */
#include "replication/membership/member_change.h"

#include <stdio.h>
#include <string.h>

#include "replication/membership/members.h"
#include "replication/membership/region_settings.h"
#include "replication/util/address.h"
#include "replication/util/values.h"
#include "wal/base/status.h"

#define PRIORITY_MAX 1000000u  /* as for --priority */
#define MAX_LAG_MS 2592000000u /* 30 days */

static bool is_member(const struct member_entry *m) {
  return m->state != DW_MEMBER_REMOVED;
}

void member_change_begin(struct member_record *r, dw_mode mode, bool force) {
  r->version++;
  r->old_mode = r->mode;
  r->old_acks = r->acks;
  r->old_regions = r->regions;
  r->mode = (uint8_t)mode;
  r->forced = force;
  for (uint32_t i = 0; i < r->count; i++) {
    r->entry[i].was_member = is_member(&r->entry[i]);
    r->entry[i].was_voter = r->entry[i].state == DW_MEMBER_VOTER;
    memcpy(r->entry[i].old_region, r->entry[i].region, DW_REGION_BYTES);
  }
}

/* ---- entries ---------------------------------------------------------------------------------- */

static void erase(struct member_record *r, uint32_t i) {
  memmove(&r->entry[i], &r->entry[i + 1], (--r->count - i) * sizeof *r->entry);
}

/* Removed entries are in the order of their removal, and fill at least half of a full record. */
static void append(struct member_record *r, const struct member_entry *m) {
  for (uint32_t i = 0; r->count == MEMBER_ENTRIES_MAX; i++)
    if (!is_member(&r->entry[i])) erase(r, i);
  r->entry[r->count++] = *m;
}

static void remove_entry(struct member_record *r, uint32_t i) {
  struct member_entry gone = r->entry[i];
  erase(r, i);
  gone.state = DW_MEMBER_REMOVED;
  if (r->forced) gone.was_member = gone.was_voter = false;
  append(r, &gone);
}

static struct member_entry *at_address(struct member_record *r, const char *address) {
  for (uint32_t i = 0; i < r->count; i++)
    if (is_member(&r->entry[i]) && strcmp(r->entry[i].address, address) == 0) return &r->entry[i];
  return NULL;
}

static bool is_full(const struct member_record *r) {
  return r->count - member_record_count(r, DW_MEMBER_REMOVED) >= DW_MAX_MEMBERS;
}

static bool is_named(const struct member_entry *m, const char *text) {
  char id[24];
  snprintf(id, sizeof id, "%llu", (unsigned long long)m->node_id);
  return text[0] && (strcmp(m->name, text) == 0 || strcmp(m->address, text) == 0 || strcmp(m->client, text) == 0 ||
                     (m->node_id && strcmp(id, text) == 0));
}

int member_lookup(const struct member_record *r, const char *text, uint32_t *index) {
  uint32_t matches = 0;
  for (uint32_t i = 0; i < r->count; i++) {
    if (!is_member(&r->entry[i]) || !is_named(&r->entry[i], text)) continue;
    *index = i;
    matches++;
  }
  if (matches > 1) return dw_fail(DW_INVALID, "'%s' matches %u members; give the member's address", text, matches);
  return matches ? DW_OK : dw_fail(DW_NOT_FOUND, "no member has the name, address or node id '%s'", text);
}

/* ---- an operator's changes -------------------------------------------------------------------- */

static bool is_plain(const char *text) {
  for (; *text; text++)
    if (*text <= ' ' || *text > '~' || *text == ',' || *text == '"' || *text == '\\') return false;
  return true;
}

static int check_address(const char *text) {
  struct address a;
  if (!is_plain(text)) return dw_fail(DW_INVALID, "a member's address must have the form HOST:PORT");
  int rc = address_check_peer(text);
  if (rc == DW_OK) rc = address_parse(text, &a);
  if (rc == DW_OK && address_is_wildcard(&a))
    return dw_fail(DW_INVALID, "'%s' is a wildcard address; give the address at which the other members reach the node",
                   text);
  return rc;
}

static int parse_value(const struct member_change *c, uint32_t least, uint32_t most, uint32_t *out) {
  uint64_t value = 0;
  if (!parse_number(c->value, least, most, &value))
    return dw_fail(DW_INVALID, "%s must be a whole number from %u to %u", c->name, least, most);
  *out = (uint32_t)value;
  return DW_OK;
}

static int add(struct member_record *r, const char *address, bool *changed) {
  struct member_entry learner = {.state = DW_MEMBER_LEARNER};
  const int rc = check_address(address);
  if (rc || at_address(r, address)) return rc;
  if (is_full(r)) return dw_fail(DW_INVALID, "the cluster already has the maximum of %d members", DW_MAX_MEMBERS);
  snprintf(learner.address, sizeof learner.address, "%s", address);
  append(r, &learner);
  *changed = true;
  return DW_OK;
}

static bool was_removed(const struct member_record *r, const char *text) {
  for (uint32_t i = 0; i < r->count; i++)
    if (!is_member(&r->entry[i]) && is_named(&r->entry[i], text)) return true;
  return false;
}

static int remove_member(struct member_record *r, const char *text, bool *changed) {
  uint32_t i = 0;
  const int rc = member_lookup(r, text, &i);
  if (rc) return rc == DW_NOT_FOUND && was_removed(r, text) ? DW_OK : rc;
  const uint32_t voters = member_record_count(r, DW_MEMBER_VOTER);
  const bool votes = r->entry[i].state == DW_MEMBER_VOTER;
  if (votes && voters == 1) return dw_fail(DW_INVALID, "the last voter cannot be removed");
  if (votes && r->mode != DW_ASYNC && voters - 1 <= r->acks && !r->forced)
    return dw_fail(DW_INVALID,
                   "the removal would leave %u voting followers, but writes wait for %u. %s first. With --force, sync "
                   "writes stop until enough followers are connected",
                   voters - 2, r->acks, r->acks > 1 ? "Add another member or lower acks" : "Add another member");
  remove_entry(r, i);
  *changed = true;
  return DW_OK;
}

static int set_text(char *field, size_t cap, const char *value, bool *changed) {
  *changed = strcmp(field, value) != 0;
  memset(field, 0, cap);
  snprintf(field, cap, "%s", value);
  return DW_OK;
}

static int set_priority(struct member_entry *m, const struct member_change *c, bool *changed) {
  uint32_t priority = 0;
  const int rc = parse_value(c, 0, PRIORITY_MAX, &priority);
  if (rc) return rc;
  *changed = !m->priority_set || m->priority != priority;
  m->priority_set = true;
  m->priority = priority;
  return DW_OK;
}

static int set_region(struct member_entry *m, const char *region, bool *changed) {
  if (!region[0] || strlen(region) >= sizeof m->region || !is_plain(region))
    return dw_fail(DW_INVALID,
                   "a region must have 1 to %d ASCII characters, without spaces, commas, quotes or backslashes",
                   DW_REGION_BYTES - 1);
  return set_text(m->region, sizeof m->region, region, changed);
}

static int confirm_region(struct member_entry *m, const char *region, bool *changed) {
  const int rc = set_region(m, region, changed);
  *changed |= !m->region_confirmed;
  m->region_confirmed = true;
  return rc;
}

bool member_change_sets_region(const struct member_change *c) {
  return c->kind == MEMBER_SET && (strcmp(c->name, "region") == 0 || strcmp(c->name, "confirmed-region") == 0);
}

static int set_max_lag(struct member_entry *m, const char *value, bool *changed) {
  uint64_t ms = 0;
  if (!parse_duration_ms(value, &ms) || ms > MAX_LAG_MS)
    return dw_fail(DW_INVALID, "max-lag must be a duration of at most 30d, such as 5s, or 0 to remove the limit");
  *changed = ms != m->max_lag_ms;
  m->max_lag_ms = (uint32_t)ms;
  return DW_OK;
}

static int set_address(struct member_record *r, struct member_entry *m, const char *address, bool *changed) {
  const int rc = check_address(address);
  if (rc) return rc;
  const struct member_entry *other = at_address(r, address);
  if (other && other != m)
    return dw_fail(DW_INVALID,
                   "another member already has the address %s; change that member's address first. If members have "
                   "swapped addresses, give one of them an unused address until the others are corrected",
                   address);
  return set_text(m->address, sizeof m->address, address, changed);
}

static int set_member(struct member_record *r, const struct member_change *c, bool *changed) {
  uint32_t i = 0;
  const int rc = member_lookup(r, c->member, &i);
  if (rc) return rc;
  if (strcmp(c->name, "priority") == 0) return set_priority(&r->entry[i], c, changed);
  if (strcmp(c->name, "region") == 0) return set_region(&r->entry[i], c->value, changed);
  if (strcmp(c->name, "confirmed-region") == 0) return confirm_region(&r->entry[i], c->value, changed);
  if (strcmp(c->name, "address") == 0) return set_address(r, &r->entry[i], c->value, changed);
  if (strcmp(c->name, "max-lag") == 0) return set_max_lag(&r->entry[i], c->value, changed);
  return dw_fail(
      DW_INVALID,
      "'%s' is not a setting of a member; the settings are priority, region, confirmed-region, address and max-lag",
      c->name);
}

static int set_acks(struct member_record *r, const struct member_change *c, bool *changed) {
  const uint32_t voters = member_record_count(r, DW_MEMBER_VOTER);
  uint32_t acks = 0;
  const int rc = parse_value(c, 1, DW_MAX_ACKS, &acks);
  if (rc) return rc;
  if (acks >= voters && acks > r->acks)
    return dw_fail(DW_INVALID, "acks=%u needs %u voters, but the cluster has %u; add members first", acks, acks + 1,
                   voters);
  *changed = acks != r->acks;
  r->acks = (uint8_t)acks;
  return DW_OK;
}

static int set_cluster(struct member_record *r, const struct member_change *c, bool *changed) {
  if (strcmp(c->name, "acks") == 0) return set_acks(r, c, changed);
  const int rc = region_setting_apply(r, c->name, c->value, changed);
  if (rc != DW_NOT_FOUND) return rc;
  return dw_fail(DW_INVALID,
                 "'%s' is not a setting of the cluster; the settings are acks, ack-regions, on-region-loss and "
                 "region-timeout",
                 c->name);
}

static int apply(struct member_record *r, const struct member_change *c, bool *changed) {
  switch (c->kind) {
  case MEMBER_ADD: return add(r, c->member, changed);
  case MEMBER_REMOVE: return remove_member(r, c->member, changed);
  case MEMBER_SET: return set_member(r, c, changed);
  case CLUSTER_SET: return set_cluster(r, c, changed);
  }
  return dw_fail(DW_INVALID, "unknown kind of membership change");
}

int member_change_apply(struct member_record *r, const struct member_change *c, bool *changed) {
  *changed = false;
  const int rc = apply(r, c, changed);
  return rc ? rc : region_settings_check(r);
}

/* ---- the primary's own changes ---------------------------------------------------------------- */

/* Returns true if the node is a removed one, or if a member other than `place` has its id. */
static bool is_taken(const struct member_record *r, const struct member_entry *place, uint64_t node_id,
                     const struct hash128 *incarnation) {
  for (uint32_t i = 0; i < r->count; i++) {
    const struct member_entry *m = &r->entry[i];
    if (is_member(m) ? m != place && m->node_id == node_id : member_is(m, node_id, incarnation)) return true;
  }
  return false;
}

void member_change_identify(struct member_record *r, const char *address, uint64_t node_id,
                            const struct hash128 *incarnation) {
  struct member_entry *m = at_address(r, address);
  if (!m || m->state != DW_MEMBER_LEARNER || is_taken(r, m, node_id, incarnation)) return;
  m->node_id = node_id;
  m->incarnation = *incarnation;
}

bool member_change_give_vote(struct member_record *r, const char *address, uint64_t node_id,
                             const struct hash128 *incarnation) {
  struct member_entry *place = at_address(r, address);
  if (!node_id || is_taken(r, place, node_id, incarnation) || (!place && is_full(r))) return false;
  struct member_entry voter = place ? *place : (struct member_entry){0};
  const bool replaces = voter.state == DW_MEMBER_VOTER;
  if (replaces && member_is(&voter, node_id, incarnation)) return false;
  voter.node_id = node_id;
  voter.incarnation = *incarnation;
  voter.state = DW_MEMBER_VOTER;
  if (place && !replaces) {
    *place = voter;
    return true;
  }
  if (place) remove_entry(r, (uint32_t)(place - r->entry));
  voter.was_member = voter.was_voter = false;
  snprintf(voter.address, sizeof voter.address, "%s", address);
  append(r, &voter);
  return true;
}

/* A region is any text that the node was started with, but a record must have no control characters. */
static void copy_reported(char *field, size_t cap, const char *text) {
  memset(field, 0, cap);
  for (size_t i = 0; i + 1 < cap && text[i]; i++) {
    field[i] = text[i];
    if ((unsigned char)text[i] < ' ' || text[i] == 0x7f) field[i] = '?';
  }
}

void member_change_describe(struct member_record *r, const struct msg_members *known) {
  for (uint32_t i = 0; i < r->count; i++) {
    struct member_entry *m = &r->entry[i];
    const struct msg_member *reported = m->node_id && is_member(m) ? members_find(known, m->node_id) : NULL;
    if (!reported) continue;
    copy_reported(m->name, sizeof m->name, reported->name);
    copy_reported(m->client, sizeof m->client, reported->client);
    if (!m->region[0]) copy_reported(m->region, sizeof m->region, reported->region);
    if (!m->priority_set) m->priority = reported->priority;
  }
}

dw_mode member_change_mode(const struct member_record *r, const struct msg_members *known) {
  bool all_async = true;
  for (uint32_t i = 0; i < r->count; i++) {
    if (r->entry[i].state != DW_MEMBER_VOTER) continue;
    const struct msg_member *reported = members_find(known, r->entry[i].node_id);
    const dw_mode mode = reported ? (dw_mode)reported->settings.mode : DW_MODE_DEFAULT;
    if (mode > DW_ASYNC) return r->mode == DW_ASYNC ? mode : (dw_mode)r->mode;
    all_async &= mode == DW_ASYNC;
  }
  return all_async ? DW_ASYNC : (dw_mode)r->mode;
}
