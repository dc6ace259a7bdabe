/* See object.h. */
#include "replication/archive/log/object.h"

#include <assert.h>
#include <inttypes.h>
#include <stdio.h>

#define OBJECT_VERSION 1u
#define CHECKSUM_AT (OBJECT_HEADER_BYTES - 8)

static const char magic[8] = {'D', 'W', 'A', 'R', 'C', 'L', 'O', 'G'};

static int order(uint64_t a, uint64_t b) {
  return (a > b) - (a < b);
}

int object_compare(const struct object_header *a, const struct object_header *b) {
  if (a->to.epoch != b->to.epoch) return order(a->to.epoch, b->to.epoch);
  if (a->from.lsn != b->from.lsn) return order(a->from.lsn, b->from.lsn);
  if (a->to.lsn != b->to.lsn) return order(a->to.lsn, b->to.lsn);
  return memcmp(&a->to.chain, &b->to.chain, sizeof a->to.chain);
}

void object_header_encode(const struct object_header *h, uint8_t out[OBJECT_HEADER_BYTES]) {
  memcpy(out, magic, sizeof magic);
  put_u32(out + 8, OBJECT_VERSION);
  put_u32(out + 12, OBJECT_HEADER_BYTES);
  memcpy(out + 16, &h->cluster, sizeof h->cluster);
  wal_pos_put(out + 32, &h->from);
  wal_pos_put(out + 64, &h->to);
  put_u64(out + 96, h->first_ns);
  put_u64(out + 104, h->last_ns);
  put_u64(out + 112, h->bytes);
  put_u64(out + CHECKSUM_AT, hash64(out, CHECKSUM_AT));
}

int object_header_decode(const uint8_t *in, size_t n, struct object_header *h) {
  if (n < OBJECT_HEADER_BYTES || memcmp(in, magic, sizeof magic) != 0)
    return dw_fail(DW_CORRUPT, "the data does not start with a log object header");
  if (get_u64(in + CHECKSUM_AT) != hash64(in, CHECKSUM_AT))
    return dw_fail(DW_CORRUPT, "the checksum of the object's header does not match");
  if (get_u32(in + 8) != OBJECT_VERSION || get_u32(in + 12) != OBJECT_HEADER_BYTES)
    return dw_fail(DW_UNSUPPORTED, "the object has format version %u, which needs a newer release", get_u32(in + 8));
  *h = (struct object_header){.from = wal_pos_get(in + 32),
                              .to = wal_pos_get(in + 64),
                              .first_ns = get_u64(in + 96),
                              .last_ns = get_u64(in + 104),
                              .bytes = get_u64(in + 112)};
  memcpy(&h->cluster, in + 16, sizeof h->cluster);
  if (h->to.lsn <= h->from.lsn || h->to.lsn == UINT64_MAX || h->to.epoch < h->from.epoch || h->last_ns < h->first_ns ||
      h->bytes <= OBJECT_HEADER_BYTES + WAL_BLOCK_HEADER_BYTES || h->bytes > OBJECT_MAX_BYTES)
    return dw_fail(DW_CORRUPT, "the object's header is inconsistent");
  return DW_OK;
}

/* Updates the header for a block of commits. */
static void count_commits(struct object_header *h, const struct block_header *b) {
  if (h->to.lsn == h->from.lsn) h->first_ns = b->wall_ns;
  if (b->wall_ns > h->last_ns) h->last_ns = b->wall_ns;
  h->to = (struct wal_pos){block_last_lsn(b), b->epoch, b->chain};
}

static int check_block(const uint8_t *in, size_t n, const struct wal_pos *before, struct block_header *b) {
  if (n < WAL_BLOCK_HEADER_BYTES) return dw_fail(DW_CORRUPT, "a log block is truncated");
  int rc = block_header_decode(in, b);
  if (rc) return rc;
  if (block_total_bytes(b) > n) return dw_fail(DW_CORRUPT, "a log block is truncated");
  if (b->first_lsn != before->lsn + 1 || block_last_lsn(b) < before->lsn || b->epoch < before->epoch ||
      !block_chain_ok(in, &before->chain))
    return dw_fail(DW_CORRUPT, "a log block's LSN, epoch or chain hash does not follow from the log before it");
  return block_payload_check(b, in);
}

int object_check(const uint8_t *in, size_t n, struct object_header *h) {
  int rc = object_header_decode(in, n, h);
  if (rc) return rc;
  if (n != h->bytes) return dw_fail(DW_CORRUPT, "the object has %zu bytes instead of %" PRIu64, n, h->bytes);
  struct object_header found = {.from = h->from, .to = h->from};
  struct wal_pos at = h->from;
  struct block_header b = {0};
  for (size_t offset = OBJECT_HEADER_BYTES; offset < n; offset += block_total_bytes(&b)) {
    rc = check_block(in + offset, n - offset, &at, &b);
    if (rc == DW_OK && (b.kind == BLOCK_COMMITS ? b.epoch != h->to.epoch : at.lsn != h->from.lsn))
      rc = dw_fail(DW_CORRUPT, "a log block belongs to another epoch than the object's header states");
    if (rc) return dw_fail_prefix(rc, "at byte %zu, after LSN %" PRIu64, offset, at.lsn);
    at = (struct wal_pos){block_last_lsn(&b), b.epoch, b.chain};
    if (b.kind == BLOCK_COMMITS) count_commits(&found, &b);
  }
  if (object_compare(&found, h) != 0 || found.first_ns != h->first_ns || found.last_ns != h->last_ns)
    return dw_fail(DW_CORRUPT, "the object's blocks do not match its header");
  return DW_OK;
}

/* ---- names ----------------------------------------------------------------------------------- */

struct archive_name archive_name(const struct hash128 *cluster, const char *rest) {
  struct archive_name name;
  hash128_hex(cluster, name.text);
  snprintf(name.text + 32, sizeof name.text - 32, "/%s", rest);
  return name;
}

struct archive_name object_name(const struct object_header *h) {
  char chain[33], rest[100];
  hash128_hex(&h->to.chain, chain);
  snprintf(rest, sizeof rest, "log/%016" PRIx64 "/%020" PRIu64 "-%020" PRIu64 "-%s", h->to.epoch, h->from.lsn + 1,
           h->to.lsn, chain);
  return archive_name(&h->cluster, rest);
}

static bool take_digits(const char **text, unsigned digits, unsigned base, uint64_t *value) {
  for (*value = 0; digits > 0; digits--, ++*text) {
    const char c = **text;
    const unsigned digit = c >= '0' && c <= '9' ? (unsigned)(c - '0') : c >= 'a' ? (unsigned)(c - 'a') + 10 : base;
    if (digit >= base || *value > (UINT64_MAX - digit) / base) return false;
    *value = *value * base + digit;
  }
  return true;
}

bool archive_name_number(const char **text, unsigned digits, unsigned base, char end, uint64_t *value) {
  return take_digits(text, digits, base, value) && *(*text)++ == end;
}

bool archive_name_hash(const char **text, char end, struct hash128 *hash) {
  for (size_t i = 0; i < sizeof hash->b; i++) {
    uint64_t byte;
    if (!take_digits(text, 2, 16, &byte)) return false;
    hash->b[i] = (uint8_t)byte;
  }
  return *(*text)++ == end;
}

bool object_name_parse(const char *name, struct object_header *h) {
  uint64_t first;
  *h = (struct object_header){0};
  if (!archive_name_hash(&name, '/', &h->cluster) || strncmp(name, "log/", 4) != 0) return false;
  name += 4;
  if (!archive_name_number(&name, 16, 16, '/', &h->to.epoch) || !archive_name_number(&name, 20, 10, '-', &first) ||
      !archive_name_number(&name, 20, 10, '-', &h->to.lsn) || !archive_name_hash(&name, '\0', &h->to.chain))
    return false;
  h->from.lsn = first - 1;
  return first > 0 && first <= h->to.lsn;
}

/* ---- building an object ---- */

int object_begin(struct object_builder *b, const struct hash128 *cluster, const struct wal_pos *from) {
  static const uint8_t room[OBJECT_HEADER_BYTES];
  b->h = (struct object_header){.cluster = *cluster, .from = *from, .to = *from};
  b->bytes.len = 0;
  return buf_append(&b->bytes, room, sizeof room);
}

bool object_takes(const struct object_builder *b, const struct block_header *next, size_t close_bytes) {
  if (!object_has_commits(b)) return true;
  return next->kind == BLOCK_COMMITS && next->epoch == b->h.to.epoch &&
         b->bytes.len + block_total_bytes(next) <= close_bytes;
}

int object_add(struct object_builder *b, const struct block_header *h, const uint8_t *block) {
  int rc = buf_append(&b->bytes, block, block_total_bytes(h));
  if (rc == DW_OK && h->kind == BLOCK_COMMITS) count_commits(&b->h, h);
  return rc;
}

void object_finish(struct object_builder *b) {
  assert(object_has_commits(b));
  b->h.bytes = b->bytes.len;
  object_header_encode(&b->h, b->bytes.data);
}
