/* See member_record.h. */
#include "engine/membership/member_record.h"

#include <string.h>

#include "wal/base/status.h"
#include "wal/format.h"

#define LAYOUT 1u
#define HEAD_BYTES 56u
#define ENTRY_BYTES 34u /* without the five strings */

enum { WAS_MEMBER = 1, WAS_VOTER = 2, PRIORITY_SET = 4, REGION_CONFIRMED = 8, ALL_FLAGS = 15 };

static uint8_t *put_text(uint8_t *p, const char *text) {
  const size_t n = strlen(text);
  *p++ = (uint8_t)n;
  for (size_t i = 0; i < n; i++) *p++ = (uint8_t)text[i];
  return p;
}

static uint8_t *put_entry(uint8_t *p, const struct member_entry *m) {
  put_u64(p, m->node_id);
  memcpy(p + 8, m->incarnation.b, sizeof m->incarnation.b);
  put_u32(p + 24, m->priority);
  p[28] = m->state;
  p[29] = (uint8_t)((m->was_member ? WAS_MEMBER : 0) | (m->was_voter ? WAS_VOTER : 0) |
                    (m->priority_set ? PRIORITY_SET : 0) | (m->region_confirmed ? REGION_CONFIRMED : 0));
  put_u32(p + 30, m->max_lag_ms);
  p = put_text(put_text(put_text(p + ENTRY_BYTES, m->name), m->address), m->client);
  return put_text(put_text(p, m->region), m->old_region);
}

int member_record_encode(const struct member_record *r, struct buf *out) {
  const int rc = buf_reserve(out, HEAD_BYTES + r->count * sizeof(struct member_entry));
  if (rc) return rc;
  uint8_t *p = out->data + out->len;
  const uint8_t head[8] = {LAYOUT, r->forced, r->mode, r->acks, r->old_mode, r->old_acks, (uint8_t)r->count};
  memcpy(p, head, sizeof head);
  put_u64(p + 8, r->version);
  memcpy(p + 16, r->cluster_id.b, sizeof r->cluster_id.b);
  const uint8_t regions[4] = {r->regions.acks, r->old_regions.acks, r->continues};
  memcpy(p + 32, regions, sizeof regions);
  put_u32(p + 36, r->region_timeout_ms);
  put_u64(p + 40, r->regions.since);
  put_u64(p + 48, r->old_regions.since);
  p += HEAD_BYTES;
  for (uint32_t i = 0; i < r->count; i++) p = put_entry(p, &r->entry[i]);
  out->len = (size_t)(p - out->data);
  return DW_OK;
}

struct input {
  const uint8_t *at, *end;
};

/* The strings end up in replies and log lines, so control characters are not accepted. */
static bool get_text(struct input *in, char *out, size_t cap) {
  if (in->at == in->end) return false;
  const size_t n = *in->at++;
  if (n >= cap || n > (size_t)(in->end - in->at)) return false;
  for (size_t i = 0; i < n; i++) {
    if (*in->at < ' ' || *in->at == 0x7f) return false;
    out[i] = (char)*in->at++;
  }
  return true;
}

static bool get_entry(struct input *in, struct member_entry *m) {
  const uint8_t *p = in->at;
  if ((size_t)(in->end - p) < ENTRY_BYTES) return false;
  m->node_id = get_u64(p);
  memcpy(m->incarnation.b, p + 8, sizeof m->incarnation.b);
  m->priority = get_u32(p + 24);
  m->state = p[28];
  m->was_member = p[29] & WAS_MEMBER;
  m->was_voter = p[29] & WAS_VOTER;
  m->priority_set = p[29] & PRIORITY_SET;
  m->region_confirmed = p[29] & REGION_CONFIRMED;
  m->max_lag_ms = get_u32(p + 30);
  in->at += ENTRY_BYTES;
  if (m->state < DW_MEMBER_LEARNER || m->state > DW_MEMBER_REMOVED || p[29] > ALL_FLAGS) return false;
  if (m->was_voter && (!m->was_member || !m->node_id)) return false;
  if (m->state == DW_MEMBER_VOTER && !m->node_id) return false;
  return get_text(in, m->name, sizeof m->name) && get_text(in, m->address, sizeof m->address) &&
         get_text(in, m->client, sizeof m->client) && get_text(in, m->region, sizeof m->region) &&
         get_text(in, m->old_region, sizeof m->old_region);
}

static bool valid_quorum(uint8_t mode, uint8_t acks) {
  return mode >= DW_ASYNC && mode <= DW_SYNC && acks >= 1 && acks <= DW_MAX_ACKS;
}

static bool valid_rule(const struct region_rule *rule, uint64_t version) {
  return rule->acks < DW_MAX_REGIONS && rule->since <= version && (rule->acks || !rule->since);
}

/* One change removes at most one member. */
static bool valid_size(const struct member_record *r) {
  uint32_t leaving = 0;
  for (uint32_t i = 0; i < r->count; i++) leaving += r->entry[i].state == DW_MEMBER_REMOVED && r->entry[i].was_member;
  return leaving <= 1 && r->count - member_record_count(r, DW_MEMBER_REMOVED) <= DW_MAX_MEMBERS &&
         member_record_count(r, DW_MEMBER_VOTER) > 0;
}

int member_record_decode(const void *bytes, size_t n, struct member_record *r) {
  const uint8_t *p = bytes;
  if (n && p[0] > LAYOUT)
    return dw_fail(DW_UNSUPPORTED, "the membership record was written by a newer release; install that release");
  if (n < HEAD_BYTES) return dw_fail(DW_CORRUPT, "the membership record is truncated");
  memset(r, 0, sizeof *r);
  r->forced = p[1];
  r->mode = p[2];
  r->acks = p[3];
  r->old_mode = p[4];
  r->old_acks = p[5];
  r->count = p[6];
  r->version = get_u64(p + 8);
  memcpy(r->cluster_id.b, p + 16, sizeof r->cluster_id.b);
  r->regions = (struct region_rule){.acks = p[32], .since = get_u64(p + 40)};
  r->old_regions = (struct region_rule){.acks = p[33], .since = get_u64(p + 48)};
  r->continues = p[34];
  r->region_timeout_ms = get_u32(p + 36);
  struct input in = {p + HEAD_BYTES, p + n};
  bool valid = p[0] == LAYOUT && p[1] <= 1 && !p[7] && r->version && r->count <= MEMBER_ENTRIES_MAX &&
               valid_quorum(r->mode, r->acks) && valid_quorum(r->old_mode, r->old_acks) && p[34] <= 1 && !p[35] &&
               (r->continues && r->regions.acks) == (r->regions.since != 0) && valid_rule(&r->regions, r->version) &&
               valid_rule(&r->old_regions, r->version);
  for (uint32_t i = 0; valid && i < r->count; i++) valid = get_entry(&in, &r->entry[i]);
  return valid && in.at == in.end && valid_size(r) ? DW_OK : dw_fail(DW_CORRUPT, "the membership record is malformed");
}

const struct member_entry *member_record_find(const struct member_record *r, uint64_t node_id,
                                              const struct hash128 *incarnation) {
  for (uint32_t i = 0; node_id && i < r->count; i++)
    if (member_is(&r->entry[i], node_id, incarnation)) return &r->entry[i];
  return NULL;
}

const struct member_entry *member_record_by_id(const struct member_record *r, uint64_t node_id) {
  for (uint32_t i = 0; r && node_id && i < r->count; i++)
    if (r->entry[i].node_id == node_id && r->entry[i].state != DW_MEMBER_REMOVED) return &r->entry[i];
  return NULL;
}

uint32_t member_record_features(const struct member_record *r) {
  for (uint32_t i = 0; i < r->count; i++)
    if (r->entry[i].region_confirmed) return BLOCK_FEATURE_MEMBERSHIP | BLOCK_FEATURE_RESIDENCY;
  return BLOCK_FEATURE_MEMBERSHIP;
}

uint32_t member_record_count(const struct member_record *r, dw_member_state state) {
  uint32_t count = 0;
  for (uint32_t i = 0; i < r->count; i++) count += r->entry[i].state == state;
  return count;
}

static bool region_counted_before(const struct member_record *r, const struct member_entry *m) {
  for (const struct member_entry *other = r->entry; other < m; other++)
    if (other->state == DW_MEMBER_VOTER && strcmp(other->region, m->region) == 0) return true;
  return false;
}

uint32_t member_record_voter_regions(const struct member_record *r) {
  uint32_t count = 0;
  for (const struct member_entry *m = r->entry; m < r->entry + r->count; m++)
    count += m->state == DW_MEMBER_VOTER && m->region[0] && !region_counted_before(r, m);
  return count;
}

struct member_summary member_record_summary(const struct member_record *r) {
  return (struct member_summary){(dw_mode)r->mode, r->acks, member_record_count(r, DW_MEMBER_VOTER),
                                 member_record_voter_regions(r)};
}
