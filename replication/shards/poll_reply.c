/* See poll_reply.h. */
#include "replication/shards/poll_reply.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "replication/client/node_info.h"
#include "wal/base/minmax.h"

const char *const shard_digest_names[SHARD_DIGESTS] = {"users", "policies", "residency", "functions"};

uint64_t map_entries_hash(const struct shard_map *m) {
  uint64_t sum = 0;
  for (const struct shard_entry *e = m->shards; e < m->shards + m->count; e++) {
    char text[SHARD_NAME_BYTES + DW_LINK_REMOTES_BYTES + 100], cluster[33];
    hash128_hex(&e->history.cluster_id, cluster);
    const int n = snprintf(text, sizeof text, "%s %s %s %" PRIu64 " %" PRIu32 " %" PRIu32 " %d", e->name, e->addresses,
                           cluster, e->history.gap_epoch, e->incarnation, e->revision, e->is_removed);
    sum += hash64(text, (size_t)n);
  }
  return sum | 1;
}

uint64_t map_slots_hash(const struct shard_map *m) {
  uint64_t sum = hash64((const bool[]){m->is_confirmed, m->is_archived}, 2 * sizeof(bool));
  for (uint32_t slot = 0, before = 0; slot < SLOT_COUNT; slot++) {
    const uint32_t generation = m->slots[slot].state == SLOT_OWNED ? m->slots[slot].generation : 0;
    if (generation != before) sum += hash64((const uint32_t[]){slot, generation}, 2 * sizeof slot);
    before = generation;
  }
  return sum | 1;
}

int poll_reply_format(const struct poll_reply *r, struct buf *out) {
  char text[1024], cluster[33], deployment[33];
  hash128_hex(&r->cluster_id, cluster);
  hash128_hex(&r->deployment, deployment);
  size_t n = (size_t)snprintf(
      text, sizeof text,
      "# Poll\nnode_id:%" PRIu64 "\nepoch:%" PRIu64 "\napplied_lsn:%" PRIu64 "\ncluster:%s\nis_primary:%d\n"
      "is_connected:%d\nis_delayed:%d\nlacks_followers:%d\nis_starting:%d\naddress:%s\nprimary:%s\ndeployment:%"
      "s\nshard:%s\nentries_hash:%" PRIu64 "\nslots_hash:%" PRIu64 "\n"
      "served_slots:%" PRIu64 "\nis_confirmed:%d\nis_archived:%d\n",
      r->node_id, r->epoch, r->applied_lsn, cluster, r->is_primary, r->is_connected, r->is_delayed, r->lacks_followers,
      r->is_starting, r->address, r->primary, deployment, r->shard, r->hashes.entries, r->hashes.slots, r->served_slots,
      r->is_confirmed, r->is_archived);
  for (unsigned i = 0; i < SHARD_DIGESTS; i++)
    n += (size_t)snprintf(text + n, sizeof text - n, "%s:%" PRIu64 "\n", shard_digest_names[i], r->digests[i]);
  return buf_append(out, text, n);
}

static bool parse_id(dw_bytes text, const char *name, struct hash128 *out) {
  char hex[34];
  node_info_text(text, name, hex, sizeof hex);
  if (strlen(hex) != 32 || strspn(hex, "0123456789abcdef") != 32) return false;
  for (size_t i = 0; i < sizeof out->b; i++)
    out->b[i] = (uint8_t)strtoul((char[]){hex[2 * i], hex[2 * i + 1], 0}, NULL, 16);
  return true;
}

/* An address goes into redirects and lists, so it must be one word. */
static void parse_address(dw_bytes text, const char *name, char out[DW_ADDRESS_BYTES]) {
  struct address a;
  node_info_text(text, name, out, DW_ADDRESS_BYTES);
  if (!out[0] || node_info_value(text, name).size >= DW_ADDRESS_BYTES || strpbrk(out, " ,") || address_parse(out, &a))
    memset(out, 0, DW_ADDRESS_BYTES);
}

bool poll_reply_parse(dw_bytes text, struct poll_reply *r) {
  memset(r, 0, sizeof *r);
  r->node_id = node_info_number(text, "node_id");
  r->epoch = node_info_number(text, "epoch");
  r->applied_lsn = node_info_number(text, "applied_lsn");
  r->is_primary = node_info_number(text, "is_primary");
  r->is_connected = node_info_number(text, "is_connected");
  r->is_delayed = node_info_number(text, "is_delayed");
  r->lacks_followers = node_info_number(text, "lacks_followers");
  r->is_starting = node_info_number(text, "is_starting");
  parse_address(text, "address", r->address);
  parse_address(text, "primary", r->primary);
  r->hashes = (struct map_hashes){node_info_number(text, "entries_hash"), node_info_number(text, "slots_hash")};
  r->served_slots = least(node_info_number(text, "served_slots"), SLOT_COUNT);
  r->is_confirmed = node_info_number(text, "is_confirmed");
  r->is_archived = node_info_number(text, "is_archived");
  for (unsigned i = 0; i < SHARD_DIGESTS; i++) r->digests[i] = node_info_number(text, shard_digest_names[i]);
  return r->node_id && node_info_text(text, "shard", r->shard, sizeof r->shard) &&
         parse_id(text, "cluster", &r->cluster_id) && parse_id(text, "deployment", &r->deployment);
}

uint32_t poll_reply_differences(const struct poll_reply *a, const struct poll_reply *b) {
  uint32_t flags = 0;
  for (unsigned i = 0; i < SHARD_DIGESTS; i++)
    if (a->digests[i] && b->digests[i] && a->digests[i] != b->digests[i]) flags |= 1u << i;
  return flags;
}
