/* See day_index.h. */
#include "replication/archive/log/day_index.h"

#include <stdio.h>
#include <time.h>

#define INDEX_VERSION 1u
#define HEADER_BYTES 32u
#define CHECKSUM_BYTES 8u
#define DAY_S 86400

static const char magic[8] = {'D', 'W', 'A', 'R', 'C', 'I', 'D', 'X'};

struct archive_name day_index_name(const struct hash128 *cluster, uint32_t day) {
  const time_t seconds = (time_t)day * DAY_S;
  struct tm date;
  char rest[32];
  strftime(rest, sizeof rest, "index/%Y-%m-%d", gmtime_r(&seconds, &date));
  return archive_name(cluster, rest);
}

bool day_index_name_parse(const char *name, uint32_t *day) {
  struct hash128 cluster;
  uint64_t year, month, of_month;
  const char *at = name;
  if (!archive_name_hash(&at, '/', &cluster) || strncmp(at, "index/", 6) != 0) return false;
  at += 6;
  if (!archive_name_number(&at, 4, 10, '-', &year) || !archive_name_number(&at, 2, 10, '-', &month) ||
      !archive_name_number(&at, 2, 10, '\0', &of_month))
    return false;
  struct tm date = {.tm_year = (int)year - 1900, .tm_mon = (int)month - 1, .tm_mday = (int)of_month};
  const time_t seconds = timegm(&date);
  if (seconds < 0) return false;
  *day = (uint32_t)(seconds / DAY_S);
  return strcmp(day_index_name(&cluster, *day).text, name) == 0; /* rejects dates such as 30 February */
}

int day_index_begin(struct buf *out, const struct hash128 *cluster, uint32_t day) {
  uint8_t header[HEADER_BYTES];
  memcpy(header, magic, sizeof magic);
  put_u32(header + 8, INDEX_VERSION);
  put_u32(header + 12, day);
  memcpy(header + 16, cluster, sizeof *cluster);
  out->len = 0;
  return buf_append(out, header, sizeof header);
}

int day_index_add(struct buf *out, const struct object_header *h) {
  uint8_t entry[OBJECT_HEADER_BYTES];
  object_header_encode(h, entry);
  return buf_append(out, entry, sizeof entry);
}

int day_index_finish(struct buf *out) {
  uint8_t checksum[CHECKSUM_BYTES];
  put_u64(checksum, hash64(out->data, out->len));
  return buf_append(out, checksum, sizeof checksum);
}

int day_index_check(const uint8_t *in, size_t n, const struct hash128 *cluster, uint32_t day, size_t *entries) {
  if (n < HEADER_BYTES + CHECKSUM_BYTES || memcmp(in, magic, sizeof magic) != 0)
    return dw_fail(DW_CORRUPT, "the archive's daily index does not start with a valid header");
  n -= CHECKSUM_BYTES;
  if (get_u64(in + n) != hash64(in, n))
    return dw_fail(DW_CORRUPT, "the archive's daily index is damaged: its checksum does not match");
  if (get_u32(in + 8) != INDEX_VERSION)
    return dw_fail(DW_UNSUPPORTED, "the archive's daily index has format version %u, which needs a newer release",
                   get_u32(in + 8));
  if (get_u32(in + 12) != day || memcmp(in + 16, cluster, sizeof *cluster) != 0)
    return dw_fail(DW_CORRUPT, "the archive's daily index belongs to another day or cluster");
  struct object_header h, before = {0};
  *entries = 0;
  for (size_t at = HEADER_BYTES; at < n; at += OBJECT_HEADER_BYTES, ++*entries, before = h) {
    int rc = object_header_decode(in + at, n - at, &h);
    if (rc == DW_OK && (!hash128_eq(&h.cluster, cluster) || object_day(&h) != day || object_compare(&before, &h) >= 0))
      rc = dw_fail(DW_CORRUPT, "the entry is out of order, or belongs to another day or cluster");
    if (rc) return dw_fail_prefix(rc, "entry %zu of the archive's daily index", *entries + 1);
  }
  return DW_OK;
}

struct object_header day_index_entry(const uint8_t *checked, size_t i) {
  struct object_header h = {0};
  (void)object_header_decode(checked + HEADER_BYTES + i * OBJECT_HEADER_BYTES, OBJECT_HEADER_BYTES, &h);
  return h;
}
