/* See region_settings.h. */
#include "replication/membership/region_settings.h"

#include <string.h>

#include "replication/membership/region_record.h"
#include "replication/util/values.h"
#include "wal/base/status.h"

#define TIMEOUT_MIN_MS 100u
#define TIMEOUT_MAX_MS 3600000u

static int set_acks(struct member_record *r, const char *value, bool *changed) {
  uint64_t acks = 0;
  if (!parse_number(value, 0, DW_MAX_REGIONS - 1, &acks))
    return dw_fail(DW_INVALID, "ack-regions must be a whole number from 0 to %d", DW_MAX_REGIONS - 1);
  *changed = acks != r->regions.acks;
  r->regions.acks = (uint8_t)acks;
  return DW_OK;
}

static int set_on_loss(struct member_record *r, const char *value, bool *changed) {
  const bool continues = strcmp(value, "continue") == 0;
  if (!continues && strcmp(value, "wait") != 0) return dw_fail(DW_INVALID, "on-region-loss must be wait or continue");
  *changed = continues != r->continues;
  r->continues = continues;
  return DW_OK;
}

static int set_timeout(struct member_record *r, const char *value, bool *changed) {
  uint64_t ms = 0;
  if (!parse_duration_ms(value, &ms) || ms < TIMEOUT_MIN_MS || ms > TIMEOUT_MAX_MS)
    return dw_fail(DW_INVALID, "region-timeout must be a duration from 100ms to 1h, such as 2s");
  *changed = ms != member_record_region_timeout_ms(r);
  if (*changed) r->region_timeout_ms = (uint32_t)ms;
  return DW_OK;
}

int region_setting_apply(struct member_record *r, const char *name, const char *value, bool *changed) {
  const int rc = strcmp(name, "ack-regions") == 0      ? set_acks(r, value, changed)
                 : strcmp(name, "on-region-loss") == 0 ? set_on_loss(r, value, changed)
                 : strcmp(name, "region-timeout") == 0 ? set_timeout(r, value, changed)
                                                       : DW_NOT_FOUND;
  if (!r->continues || !r->regions.acks)
    r->regions.since = 0;
  else if (!r->regions.since)
    r->regions.since = r->version;
  return rc;
}

int region_settings_check(const struct member_record *r) {
  struct region_names regions = {0};
  if (!r->regions.acks) return DW_OK;
  for (const struct member_entry *m = r->entry; m < r->entry + r->count; m++) {
    if (m->state != DW_MEMBER_VOTER) continue;
    if (!m->region[0])
      return dw_fail(DW_INVALID,
                     "with ack-regions, every voter needs a region, but %s has none; run 'dabbawal member set NODE %s "
                     "region=NAME'",
                     m->address, m->address);
    if (!region_names_add(&regions, m->region))
      return dw_fail(DW_INVALID, "with ack-regions, the voters may be in at most %d regions", DW_MAX_REGIONS);
  }
  if (regions.count > r->regions.acks) return DW_OK;
  return dw_fail(DW_INVALID, "ack-regions=%u needs voters in %u regions, but they would be only in %s; %s first",
                 r->regions.acks, r->regions.acks + 1u, region_names_text(&regions).text,
                 r->regions.acks > r->old_regions.acks ? "add a member in another region" : "lower ack-regions");
}
