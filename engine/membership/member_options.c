/* See member_options.h. */
#include "engine/membership/member_options.h"

#include <string.h>

#include "engine/core/internal.h"

bool engine_has_peers(const dw_engine *e) {
  const uint32_t voters = engine_voters(e);
  return voters ? voters > 1 : e->opt.peers != NULL;
}

/* Requires mu. */
static const struct member_entry *own_entry(const dw_engine *e) {
  const struct member_record *r = e->membership.newest.record;
  return r ? member_record_find(r, e->node.node_id, &e->node.incarnation) : NULL;
}

const char *membership_region(const dw_engine *e) {
  const struct member_entry *self = own_entry(e);
  return self && self->region[0] ? self->region : e->opt.region;
}

const char *engine_option_override(dw_engine *e, const char *option) {
  if (!engine_voters(e)) return NULL;
  if (strcmp(option, "peers") == 0) return "dabbawal member add|remove";
  if (strcmp(option, "acks") == 0) return "dabbawal cluster set NODE acks=N";
  pthread_mutex_lock(&e->mu);
  const struct member_entry *self = own_entry(e);
  const bool has_priority = self && self->priority_set, has_region = self && self->region[0];
  pthread_mutex_unlock(&e->mu);
  if (has_priority && strcmp(option, "priority") == 0) return "dabbawal member set NODE MEMBER priority=N";
  if (has_region && strcmp(option, "region") == 0) return "dabbawal member set NODE MEMBER region=NAME";
  return NULL;
}

struct block_source membership_block_source(dw_engine *e) {
  struct block_source source = e->source ? *e->source : (struct block_source){0};
  char text[DW_MAX_MEMBERS][DW_ADDRESS_BYTES];
  const char *addresses[DW_MAX_MEMBERS];
  size_t n = 0;
  if (!source.set_members || !engine_voters(e)) return source;
  pthread_mutex_lock(&e->mu);
  const struct member_record *r = e->membership.newest.record;
  for (uint32_t i = 0; r && i < r->count && n < DW_MAX_MEMBERS; i++) {
    const struct member_entry *m = &r->entry[i];
    if (m->state == DW_MEMBER_REMOVED || !m->node_id || m->node_id == e->node.node_id) continue;
    addresses[n] = memcpy(text[n], m->address, sizeof text[n]);
    n++;
  }
  pthread_mutex_unlock(&e->mu);
  source.count = source.set_members(source.ctx, addresses, n);
  return source;
}
