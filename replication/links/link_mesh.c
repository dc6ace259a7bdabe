/* See link_mesh.h. */
#include "replication/links/link_mesh.h"

#define ORIGIN_BYTES sizeof(struct merge_origin_bytes)
#define NEED_BYTES (ORIGIN_BYTES + 8)
#define FRESH_NS 2000000000u

/* A link that was removed leaves its slot, so the one that has been silent for longest is taken. */
void link_mesh_update(struct link_mesh *m, const void *link, uint64_t epoch, struct merge_origin_bytes origin,
                      dw_bytes prefixes, dw_lsn merged_lsn, uint64_t current_ns) {
  pthread_mutex_lock(&m->mu);
  struct link_reach *slot = m->links;
  for (struct link_reach *r = m->links; r < m->links + DW_MAX_LINKS && slot->link != link; r++)
    if (r->link == link || r->current_ns < slot->current_ns) slot = r;
  slot->link = link;
  slot->epoch = epoch;
  slot->origin = origin;
  slot->merged_lsn = merged_lsn;
  slot->current_ns = current_ns;
  memcpy(slot->prefixes, prefixes.data, slot->prefixes_n = prefixes.size);
  pthread_mutex_unlock(&m->mu);
}

static bool covers(const struct link_reach *r, uint64_t epoch, const struct link_prefixes *p) {
  struct link_prefixes own;
  if (!r->link || r->epoch != epoch || !link_prefixes_decode((dw_bytes){r->prefixes, r->prefixes_n}, &own))
    return false;
  for (size_t i = 0; i < p->count; i++)
    if (!link_prefixes_match(&own, p->at[i].data, p->at[i].size)) return false;
  return true;
}

int link_mesh_direct(struct link_mesh *m, const void *link, uint64_t epoch, const struct link_prefixes *p,
                     uint64_t now_ns, struct buf *direct) {
  int rc = DW_OK;
  direct->len = 0;
  pthread_mutex_lock(&m->mu);
  for (const struct link_reach *r = m->links; rc == DW_OK && r < m->links + DW_MAX_LINKS; r++)
    if (r->link != link && now_ns < r->current_ns + FRESH_NS && covers(r, epoch, p))
      rc = buf_append(direct, &r->origin, ORIGIN_BYTES);
  pthread_mutex_unlock(&m->mu);
  return rc;
}

bool link_mesh_has(struct link_mesh *m, uint64_t epoch, const struct link_prefixes *p, dw_bytes needs) {
  bool has = true;
  pthread_mutex_lock(&m->mu);
  for (size_t at = 0; has && at + NEED_BYTES <= needs.size; at += NEED_BYTES) {
    const uint8_t *need = (const uint8_t *)needs.data + at;
    has = false;
    for (const struct link_reach *r = m->links; !has && r < m->links + DW_MAX_LINKS; r++)
      has = memcmp(&r->origin, need, ORIGIN_BYTES) == 0 && r->merged_lsn >= get_u64(need + ORIGIN_BYTES) &&
            covers(r, epoch, p);
  }
  pthread_mutex_unlock(&m->mu);
  return has;
}

/* Returns the offset of the origin's item, or the list's size. */
static size_t find(dw_bytes list, size_t item_bytes, struct merge_origin_bytes origin) {
  for (size_t at = 0; at + item_bytes <= list.size; at += item_bytes)
    if (memcmp((const uint8_t *)list.data + at, &origin, ORIGIN_BYTES) == 0) return at;
  return list.size;
}

bool link_mesh_need(dw_bytes direct, struct merge_origin_bytes origin, dw_lsn lsn, struct buf *needs) {
  uint8_t need[NEED_BYTES] = {0};
  const size_t at = find((dw_bytes){needs->data, needs->len}, NEED_BYTES, origin);
  memcpy(need, &origin, ORIGIN_BYTES);
  if (at == needs->len && (find(direct, ORIGIN_BYTES, origin) == direct.size || buf_append(needs, need, sizeof need)))
    return false;
  if (lsn > get_u64(needs->data + at + ORIGIN_BYTES)) put_u64(needs->data + at + ORIGIN_BYTES, lsn);
  return true;
}
