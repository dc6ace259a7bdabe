/* Encoding and decoding of the log's fixed structures. The byte tables are in wal/FORMAT.md. */
#include "wal/format.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "wal/base/bytes.h"

/* Decoders check the magic, then the version (so that a newer format is named as such), then the checksum and
 * every reserved byte: what a writer of this version can't have written is not valid. */

static bool all_zero(const uint8_t *p, size_t n) {
  return n == 0 || (p[0] == 0 && memcmp(p, p + 1, n - 1) == 0); /* each byte is as the one before it */
}

/* ---- segment header -------------------------------------------------------------------------- */

void segment_header_encode(const struct segment_header *h, uint8_t out[WAL_SEGMENT_HEADER_BYTES]) {
  memset(out, 0, WAL_SEGMENT_HEADER_BYTES);
  memcpy(out, WAL_SEGMENT_MAGIC, 8);
  put_u32(out + 8, WAL_FORMAT_VERSION);
  put_u32(out + 12, WAL_SEGMENT_HEADER_BYTES);
  memcpy(out + 16, h->cluster_id.b, 16);
  put_u64(out + 32, h->epoch);
  put_u64(out + 40, h->first_lsn);
  memcpy(out + 48, h->prev_chain.b, 16);
  put_u64(out + 64, h->seq);
  put_u64(out + 72, h->segment_bytes);
  put_u64(out + 80, h->created_wall_ns);
  put_u64(out + 88, h->node_id);
  put_u64(out + 96, h->salt);
  memcpy(out + 104, h->boot_id, 16);
  put_u64(out + WAL_SEGMENT_HEADER_BYTES - 8, hash64(out, WAL_SEGMENT_HEADER_BYTES - 8));
}

int segment_header_decode(const uint8_t in[WAL_SEGMENT_HEADER_BYTES], struct segment_header *h) {
  if (memcmp(in, WAL_SEGMENT_MAGIC, 8) != 0) return dw_fail(DW_CORRUPT, "corrupt WAL segment header: bad magic number");
  if (get_u64(in + WAL_SEGMENT_HEADER_BYTES - 8) != hash64(in, WAL_SEGMENT_HEADER_BYTES - 8))
    return dw_fail(DW_CORRUPT, "corrupt WAL segment header: checksum mismatch");
  if (get_u32(in + 8) > WAL_FORMAT_VERSION)
    return dw_fail(
        DW_UNSUPPORTED,
        "the WAL segment has format version %u, but this release reads only versions up to %u; use a newer release",
        get_u32(in + 8), WAL_FORMAT_VERSION);
  if (get_u32(in + 8) != WAL_FORMAT_VERSION || get_u32(in + 12) != WAL_SEGMENT_HEADER_BYTES ||
      !all_zero(in + 120, WAL_SEGMENT_HEADER_BYTES - 8 - 120))
    return dw_fail(DW_CORRUPT, "corrupt WAL segment header: invalid version or size, or reserved bytes are set");
  memcpy(h->cluster_id.b, in + 16, 16);
  h->epoch = get_u64(in + 32);
  h->first_lsn = get_u64(in + 40);
  memcpy(h->prev_chain.b, in + 48, 16);
  h->seq = get_u64(in + 64);
  h->segment_bytes = get_u64(in + 72);
  h->created_wall_ns = get_u64(in + 80);
  h->node_id = get_u64(in + 88);
  h->salt = get_u64(in + 96);
  memcpy(h->boot_id, in + 104, 16);
  if (h->first_lsn == 0 || h->seq == 0)
    return dw_fail(DW_CORRUPT, "corrupt WAL segment header: the first LSN or the segment number is 0");
  return DW_OK;
}

void segment_name(char out[WAL_SEGMENT_NAME_BYTES], dw_lsn first_lsn, uint64_t seq) {
  snprintf(out, WAL_SEGMENT_NAME_BYTES, "%020llu-%08llx.wal", (unsigned long long)first_lsn, (unsigned long long)seq);
}

bool segment_name_parse(const char *name, dw_lsn *first_lsn, uint64_t *seq) {
  unsigned long long l, s;
  int end = 0;
  if (sscanf(name, "%20llu-%16llx.wal%n", &l, &s, &end) != 2 || !end || name[end]) return false;
  char canonical[WAL_SEGMENT_NAME_BYTES];
  segment_name(canonical, l, s);
  if (strcmp(canonical, name) != 0) return false;
  *first_lsn = l;
  *seq = s;
  return true;
}

/* ---- block header ---------------------------------------------------------------------------- */

static const struct {
  uint32_t flag;
  const char *name;
} known_features[] = {
    /* @enabled-by membership: The first `dabbawal member add`, `member remove`, `member set` or `cluster set`.
     * @block membership: The block holds one commit, which writes a [membership
     *   record](engine/membership/README.md). */
    {BLOCK_FEATURE_MEMBERSHIP, "membership"},
    /* @enabled-by collections: The first write of a [hash, list, set, sorted set or
     *   stream](docs/guides/data-types.md).
     * @block collections: The block holds one of the first commits that write a
     *   [collection](engine/collections/README.md). Once the feature is enabled, such commits no longer set the
     *   flag. */
    {BLOCK_FEATURE_COLLECTIONS, "collections"},
    /* @enabled-by multi-primary: The first setting of [multi-primary replication](docs/guides/multi-primary.md),
     *   such as `dabbawal merge name` or `link add`.
     * @block multi-primary: The block writes the cluster's multi-primary settings. */
    {BLOCK_FEATURE_MULTI_PRIMARY, "multi-primary"},
    /* @enabled-by policies: The first [`dabbawal policy set`](docs/guides/policies.md).
     * @block policies: The block holds a commit that changes the [policies](docs/guides/policies.md). */
    {BLOCK_FEATURE_POLICIES, "policies"},
    /* @enabled-by encryption: Enabling [encryption at rest](docs/operations/security/encryption.md).
     * @block encryption: The block is encrypted, or it holds a [key
     *   record](engine/encryption/README.md#key-records). */
    {BLOCK_FEATURE_ENCRYPTION, "encryption"},
    /* @enabled-by residency: The first [residency rule](docs/operations/security/residency.md), archive declaration
     *   or confirmed region.
     * @block residency: The block changes the [residency rules](docs/operations/security/residency.md), or its
     *   membership record has a confirmed region. */
    {BLOCK_FEATURE_RESIDENCY, "residency"},
    /* @enabled-by erasure: The first [erasure](docs/operations/security/erasure.md).
     * @block erasure: The block records the cluster's first [erasure](engine/erasure/README.md). */
    {BLOCK_FEATURE_ERASURE, "erasure"},
    /* @enabled-by two-phase-commit: The first step of a [two-phase commit](docs/guides/two-phase-commit.md).
     * @block two-phase-commit: The block has the cluster's first record of a [prepared
     *   transaction](engine/prepared/README.md). */
    {BLOCK_FEATURE_TWO_PHASE_COMMIT, "two-phase-commit"},
    /* @enabled-by staged-results: The first `COPY` or `STORE` command with a [large
     *   result](docs/guides/long-commands.md#large-results). Until all nodes support it, such a command uses one
     *   commit of up to 128 MiB.
     * @block staged-results: The block has the cluster's first [elements that precede their
     *   key](engine/collections/README.md#long-writes). */
    {BLOCK_FEATURE_STAGED_RESULTS, "staged-results"},
    /* @enabled-by split-strings: The first `APPEND` to a [long string](docs/guides/long-commands.md#long-strings),
     *   or change of its expiry time. Until all nodes support it, these commands log the whole value.
     * @block split-strings: The block has the cluster's first [string in
     *   pieces](engine/collections/README.md#split-strings). */
    {BLOCK_FEATURE_SPLIT_STRINGS, "split-strings"},
    /* @enabled-by rebuilt-collections: The first [large removal](docs/guides/long-commands.md#large-removals). Until
     *   all nodes support it, such a command uses one commit of up to 128 MiB.
     * @block rebuilt-collections: The block has the cluster's first [rebuilt
     *   collection](engine/collections/README.md#long-writes). */
    {BLOCK_FEATURE_REBUILT_COLLECTIONS, "rebuilt-collections"},
    /* @enabled-by extended-merge: The first write to a linked counter, or change or end of a linked key's TTL, once
     *   [all linked clusters support it](docs/operations/regions.md#upgrades). Also the first use of what earlier
     *   releases refuse on linked keys, the rule `zset`, and `merge unlink`.
     * @block extended-merge: The block has the cluster's first [extended merge record](engine/merge/rules/README.md),
     * or a setting that needs such records. */
    {BLOCK_FEATURE_EXTENDED_MERGE, "extended-merge"},
    /* @enabled-by field-ttls: The first [TTL of a hash field](docs/guides/expiry.md#hash-fields).
     * @block field-ttls: The block has the cluster's first [hash with field
     *   TTLs](engine/collections/README.md#field-ttls). */
    {BLOCK_FEATURE_FIELD_TTLS, "field-ttls"},
    /* @enabled-by migration: The first `dabbawal load` [from a running Redis server](docs/guides/from-redis.md).
     * @block migration: The block begins or ends a [migration](replication/cli/migrate/README.md). */
    {BLOCK_FEATURE_MIGRATION, "migration"},
    /* @enabled-by sharding: `dabbawal shard init` or `add`; see [Sharding](docs/guides/sharding.md).
     * @block sharding: The block changes the [shard map](engine/shard/README.md). */
    {BLOCK_FEATURE_SHARDING, "sharding"},
};
#define KNOWN_FEATURES (sizeof known_features / sizeof *known_features)

uint32_t block_features_known(void) {
  uint32_t all = 0;
  for (size_t i = 0; i < KNOWN_FEATURES; i++) all |= known_features[i].flag;
  return all;
}

struct feature_names block_feature_names(uint32_t features) {
  struct feature_names out = {""};
  for (unsigned bit = 0; bit < 32; bit++) {
    if (!(features & BLOCK_FEATURES & 1u << bit)) continue;
    char number[8];
    const char *name = number;
    snprintf(number, sizeof number, "bit-%u", bit);
    for (size_t i = 0; i < KNOWN_FEATURES; i++)
      if (known_features[i].flag == 1u << bit) name = known_features[i].name;
    const size_t n = strlen(out.text);
    snprintf(out.text + n, sizeof out.text - n, "%s%s", n ? ", " : "", name);
  }
  return out;
}

#define NEED_FROM_DEFAULT 0x80u

static void block_header_encode(const struct block_header *h, uint8_t out[WAL_BLOCK_HEADER_BYTES]) {
  memset(out, 0, WAL_BLOCK_HEADER_BYTES);
  put_u32(out, WAL_BLOCK_MAGIC);
  put_u16(out + 4, h->version ? h->version : WAL_BLOCK_PLAIN);
  put_u16(out + 6, WAL_BLOCK_HEADER_BYTES);
  put_u32(out + 8, h->flags);
  out[12] = h->codec;
  out[13] = h->kind;
  out[14] = h->need.durability;
  out[15] = h->need.regions;
  put_u64(out + 16, h->epoch);
  put_u64(out + 24, h->first_lsn);
  put_u32(out + 32, h->commit_count);
  out[36] = (uint8_t)(h->need.mode | (h->need.from_default ? NEED_FROM_DEFAULT : 0));
  out[37] = h->need.ack;
  put_u16(out + 38, h->need.acks);
  put_u64(out + 40, h->commit_lsn);
  put_u64(out + 48, h->wall_ns);
  put_u32(out + 56, h->stored_bytes);
  put_u32(out + 60, h->raw_bytes);
  put_u64(out + 64, h->origin_id);
  put_u64(out + 72, h->key_id);
  memcpy(out + 80, h->payload_hash.b, 16);
}

static struct hash128 chain_hash(const struct hash128 *prev, const uint8_t *header) {
  return hash128_pair(prev->b, 16, header, 96);
}

void block_header_seal(struct block_header *h, const struct hash128 *prev, uint8_t out[WAL_BLOCK_HEADER_BYTES]) {
  block_header_encode(h, out);
  h->chain = chain_hash(prev, out);
  memcpy(out + 96, h->chain.b, 16);
  put_u64(out + 120, hash64(out, 120));
}

bool block_chain_ok(const uint8_t header[WAL_BLOCK_HEADER_BYTES], const struct hash128 *prev) {
  struct hash128 chain = chain_hash(prev, header);
  return memcmp(chain.b, header + 96, 16) == 0;
}

static int block_header_bounds(const struct block_header *h) {
  const uint32_t seal = h->flags & BLOCK_SEALED ? WAL_SEAL_BYTES : 0;
  if (h->raw_bytes > WAL_MAX_RAW_BYTES || h->stored_bytes > WAL_MAX_RAW_BYTES + seal || h->stored_bytes <= seal)
    return dw_fail(DW_CORRUPT, "corrupt WAL block header: invalid payload size (%u bytes stored, %u uncompressed)",
                   h->stored_bytes, h->raw_bytes);
  if ((seal != 0) != (h->key_id != 0))
    return dw_fail(DW_CORRUPT, "corrupt WAL block header: only one of the encryption flag and the key id is set");
  if (h->codec == BLOCK_RAW && h->stored_bytes != h->raw_bytes + seal)
    return dw_fail(DW_CORRUPT,
                   "corrupt WAL block header: the block is not compressed, but its stored size is %u bytes and its "
                   "payload size is %u",
                   h->stored_bytes, h->raw_bytes);
  if (h->first_lsn == 0 || h->epoch == 0)
    return dw_fail(DW_CORRUPT, "corrupt WAL block header: the LSN or the epoch is 0");
  if ((h->kind == BLOCK_EPOCH) != (h->commit_count == 0))
    return dw_fail(DW_CORRUPT, "corrupt WAL block header: a block of kind %u cannot contain %u commits", h->kind,
                   h->commit_count);
  if (h->commit_count > h->raw_bytes || h->first_lsn + h->commit_count < h->first_lsn)
    return dw_fail(DW_CORRUPT, "corrupt WAL block header: invalid count of %u commits for a payload of %u bytes",
                   h->commit_count, h->raw_bytes);
  const struct block_need *n = &h->need;
  if (n->mode < 1 || n->mode > 3 || n->ack < 1 || n->ack > 3 || n->durability < 1 || n->durability > 2)
    return dw_fail(DW_CORRUPT,
                   "corrupt WAL block header: invalid replication mode, acknowledgement level or durability");
  return DW_OK;
}

int block_header_decode(const uint8_t in[WAL_BLOCK_HEADER_BYTES], struct block_header *h) {
  if (get_u32(in) != WAL_BLOCK_MAGIC) return dw_fail(DW_CORRUPT, "corrupt WAL block header: bad magic number");
  if (get_u64(in + 120) != hash64(in, 120)) return dw_fail(DW_CORRUPT, "corrupt WAL block header: checksum mismatch");
  const unsigned version = get_u16(in + 4);
  if (version > WAL_BLOCK_VERSION)
    return dw_fail(
        DW_UNSUPPORTED,
        "the WAL block has format version %u, but this release reads only versions up to %u; use a newer release",
        version, WAL_BLOCK_VERSION);
  if (version == 0 || get_u16(in + 6) != WAL_BLOCK_HEADER_BYTES)
    return dw_fail(DW_CORRUPT, "corrupt WAL block header: invalid version (%u) or header size (%u bytes)", version,
                   get_u16(in + 6));
  h->version = (uint8_t)version;
  h->flags = get_u32(in + 8);
  h->codec = in[12];
  h->kind = in[13];
  const bool plain = version == WAL_BLOCK_PLAIN;
  const uint32_t features = version == WAL_BLOCK_FEATURED ? h->flags & BLOCK_FEATURES : 0;
  if (h->flags & ~(plain ? 0 : BLOCK_SEALED | features) || h->codec > BLOCK_ZSTD || h->kind > BLOCK_EPOCH)
    return dw_fail(DW_UNSUPPORTED,
                   "the WAL block was written by a newer release: this release does not support its flags (%x), codec "
                   "(%u) or kind (%u)",
                   h->flags, h->codec, h->kind);
  if ((plain && (in[15] || !all_zero(in + 72, 8))) || !all_zero(in + 112, 8))
    return dw_fail(
        DW_UNSUPPORTED,
        "the WAL block was written by a newer release: its header uses bytes that this release treats as reserved");
  if (version == WAL_BLOCK_FEATURED && !features)
    return dw_fail(DW_CORRUPT, "corrupt WAL block header: a block of version %u must require a feature", version);
  h->need = (struct block_need){.mode = (uint8_t)(in[36] & ~NEED_FROM_DEFAULT),
                                .ack = in[37],
                                .durability = in[14],
                                .from_default = (in[36] & NEED_FROM_DEFAULT) != 0,
                                .acks = get_u16(in + 38),
                                .regions = in[15]};
  h->epoch = get_u64(in + 16);
  h->first_lsn = get_u64(in + 24);
  h->commit_count = get_u32(in + 32);
  h->commit_lsn = get_u64(in + 40);
  h->wall_ns = get_u64(in + 48);
  h->stored_bytes = get_u32(in + 56);
  h->raw_bytes = get_u32(in + 60);
  h->origin_id = get_u64(in + 64);
  h->key_id = get_u64(in + 72);
  memcpy(h->payload_hash.b, in + 80, 16);
  memcpy(h->chain.b, in + 96, 16);
  return block_header_bounds(h);
}

int block_payload_check(const struct block_header *h, const uint8_t *block) {
  const uint8_t *payload = block + WAL_BLOCK_HEADER_BYTES;
  if (!all_zero(payload + h->stored_bytes, block_total_bytes(h) - WAL_BLOCK_HEADER_BYTES - h->stored_bytes))
    return dw_fail(DW_CORRUPT, "corrupt WAL block at LSN %llu: padding is not zero", (unsigned long long)h->first_lsn);
  struct hash128 hash = hash128(payload, h->stored_bytes);
  if (!hash128_eq(&hash, &h->payload_hash))
    return dw_fail(DW_CORRUPT, "corrupt WAL block at LSN %llu: payload hash mismatch",
                   (unsigned long long)h->first_lsn);
  return DW_OK;
}

void wal_pos_put(uint8_t out[WAL_POS_BYTES], const struct wal_pos *pos) {
  put_u64(out, pos->lsn);
  put_u64(out + 8, pos->epoch);
  memcpy(out + 16, pos->chain.b, 16);
}

struct wal_pos wal_pos_get(const uint8_t in[WAL_POS_BYTES]) {
  struct wal_pos pos = {.lsn = get_u64(in), .epoch = get_u64(in + 8)};
  memcpy(pos.chain.b, in + 16, 16);
  return pos;
}

struct wal_pos wal_genesis(const struct hash128 *cluster_id) {
  static const char tag[] = "dabbawal genesis 1";
  return (struct wal_pos){.chain = hash128_pair(tag, sizeof tag - 1, cluster_id->b, 16)};
}

/* ---- mark frame ------------------------------------------------------------------------------ */

void mark_encode(const struct mark_frame *m, uint8_t out[WAL_MARK_BYTES]) {
  memset(out, 0, WAL_MARK_BYTES);
  put_u32(out, WAL_MARK_MAGIC);
  put_u16(out + 4, WAL_FORMAT_VERSION);
  put_u16(out + 6, WAL_MARK_BYTES);
  put_u64(out + 8, m->durable_lsn);
  put_u64(out + 16, m->salt);
  put_u64(out + 24, m->lsn);
  memcpy(out + 32, m->chain.b, 16);
  memcpy(out + 48, m->boot_id, 16);
  put_u64(out + 64, m->wall_ns);
  put_u64(out + 72, hash64(out, 72));
}

bool mark_decode(const uint8_t in[WAL_MARK_BYTES], struct mark_frame *m) {
  if (get_u32(in) != WAL_MARK_MAGIC || get_u16(in + 4) != WAL_FORMAT_VERSION || get_u16(in + 6) != WAL_MARK_BYTES ||
      get_u64(in + 72) != hash64(in, 72))
    return false;
  m->durable_lsn = get_u64(in + 8);
  m->salt = get_u64(in + 16);
  m->lsn = get_u64(in + 24);
  memcpy(m->chain.b, in + 32, 16);
  memcpy(m->boot_id, in + 48, 16);
  m->wall_ns = get_u64(in + 64);
  return true;
}

/* ---- epoch record ---------------------------------------------------------------------------- */

void epoch_record_encode(const struct epoch_record *r, uint8_t out[WAL_EPOCH_RECORD_BYTES]) {
  memset(out, 0, WAL_EPOCH_RECORD_BYTES);
  put_u32(out, WAL_FORMAT_VERSION);
  put_u16(out + 4, (uint16_t)r->reason);
  put_u16(out + 6, r->gap); /* older releases take it for a part of the reason, and keep it */
  put_u64(out + 8, r->epoch);
  put_u64(out + 16, r->node_id);
  put_u64(out + 24, r->wall_ns);
  put_u64(out + 32, r->start.lsn);
  put_u64(out + 40, r->start.epoch);
  memcpy(out + 48, r->start.chain.b, 16);
}

int epoch_record_decode(const uint8_t *in, size_t n, struct epoch_record *r) {
  if (n != WAL_EPOCH_RECORD_BYTES || get_u32(in) == 0)
    return dw_fail(DW_CORRUPT, "corrupt epoch record in the WAL: wrong size (%zu bytes) or version 0", n);
  if (get_u32(in) > WAL_FORMAT_VERSION)
    return dw_fail(
        DW_UNSUPPORTED,
        "an epoch record in the WAL has format version %u, which this release cannot read; use a newer release",
        get_u32(in));
  r->reason = get_u16(in + 4);
  r->gap = get_u16(in + 6);
  r->epoch = get_u64(in + 8);
  r->node_id = get_u64(in + 16);
  r->wall_ns = get_u64(in + 24);
  r->start.lsn = get_u64(in + 32);
  r->start.epoch = get_u64(in + 40);
  memcpy(r->start.chain.b, in + 48, 16);
  if (r->epoch == 0 || r->epoch <= r->start.epoch || !all_zero(in + 64, 16))
    return dw_fail(DW_CORRUPT,
                   "corrupt epoch record in the WAL: epoch %llu cannot follow epoch %llu, or reserved bytes are set",
                   (unsigned long long)r->epoch, (unsigned long long)r->start.epoch);
  return DW_OK;
}

uint64_t epoch_record_hash(const struct epoch_record *r) {
  uint8_t raw[WAL_EPOCH_RECORD_BYTES];
  epoch_record_encode(r, raw);
  return hash64(raw, sizeof raw);
}
