/* The encoding of merge records. README.md has the grammar. */
#include "engine/collections/encoding.h"
#include "engine/merge/rules/hybrid_clock.h"
#include "engine/merge/rules/record.h"

#define RECORD_FORMAT 1u
#define EXTENDED_FORMAT 2u
#define HAS_SUMS 0x10u /* in the first byte, above the format */
#define HAS_DEADLINE 0x20u

#define ENTRY_KIND 0x03u /* in an entry's flags */
#define ENTRY_OMITTED 0x04u
#define ENTRY_EXPIRES 0x08u
#define ENTRY_TYPED 0x10u
#define ENTRY_TTL_TIME 0x20u /* this and the next two are only in an extended record */
#define ENTRY_NUMBER 0x40u
#define ENTRY_SAW_STEPS 0x80u
#define ENTRY_EXTENDED (ENTRY_TTL_TIME | ENTRY_NUMBER | ENTRY_SAW_STEPS)

#define ENTRY_MIN_BYTES 18u
#define ENTRY_MAX_BYTES 96u /* without the value */
#define SUM_MIN_BYTES 23u
#define SUM_MAX_BYTES 96u
#define OTHER_MAX_BYTES 64u

static bool holds_value(enum merge_version_kind kind) {
  return kind == MERGE_VALUE || kind == MERGE_FOLDED;
}

/* Zigzag encoding keeps small negative totals short. */
static uint64_t zigzag(uint64_t v) {
  return v >> 63 ? ~(v << 1) : v << 1;
}

static uint64_t unzigzag(uint64_t v) {
  return v & 1 ? ~(v >> 1) : v >> 1;
}

static uint8_t *put_origin(uint8_t *p, struct merge_origin origin) {
  put_u64(p, origin.cluster);
  put_u64(p + 8, origin.id);
  return p + 16;
}

static uint8_t *put_entry(uint8_t *p, const struct merge_entry *e, bool omit) {
  p = put_origin(p, e->origin);
  p += varint64_put(p, e->lsn);
  uint8_t *flags = p++;
  const uint64_t number = e->kind == MERGE_FOLDED ? e->folded : e->moves;
  *flags = (uint8_t)(e->kind | (e->ttl_time || e->expired ? ENTRY_TTL_TIME : 0) | (number ? ENTRY_NUMBER : 0) |
                     (e->saw_steps ? ENTRY_SAW_STEPS : 0));
  if (*flags & ENTRY_TTL_TIME) p += varint64_put(p, e->ttl_time);
  if (number) p += varint64_put(p, zigzag(number));
  if (e->kind == MERGE_NO_VERSION) return p;
  put_u64(p, e->time);
  p += 8;
  if (!holds_value(e->kind)) return p;
  *flags |= (uint8_t)((omit ? ENTRY_OMITTED : 0) | (e->deadline_ms ? ENTRY_EXPIRES : 0) | (e->type ? ENTRY_TYPED : 0));
  if (e->deadline_ms) p += varint64_put(p, e->deadline_ms);
  if (e->type) *p++ = e->type;
  if (omit) return p;
  p += varint64_put(p, e->vlen);
  if (e->vlen) memcpy(p, e->value, e->vlen);
  return p + e->vlen;
}

static uint8_t *put_sum(uint8_t *p, const struct merge_sum *s) {
  const uint64_t numbers[] = {s->account,     s->first_lsn,          s->lsn, s->steps, zigzag(s->total),
                              s->reset_steps, zigzag(s->reset_total)};
  p = put_origin(p, s->origin);
  for (size_t i = 0; i < sizeof numbers / sizeof *numbers; i++) p += varint64_put(p, numbers[i]);
  return p;
}

int merge_record_encode(const struct merge_record *r, const struct merge_entry *omit, struct buf *out) {
  size_t most = OTHER_MAX_BYTES + (size_t)r->entries_n * ENTRY_MAX_BYTES + (size_t)r->sums_n * SUM_MAX_BYTES;
  for (uint32_t i = 0; i < r->entries_n; i++)
    if (&r->entries[i] != omit) most += r->entries[i].vlen;
  const int rc = buf_reserve(out, most);
  if (rc) return rc;
  uint8_t *p = out->data + out->len;
  *p++ = (uint8_t)((r->extended ? EXTENDED_FORMAT : RECORD_FORMAT) | (r->sums_n ? HAS_SUMS : 0) |
                   (r->deadline_time ? HAS_DEADLINE : 0));
  p += varint64_put(p, r->entries_n);
  for (uint32_t i = 0; i < r->entries_n; i++)
    p = put_entry(p, &r->entries[i], &r->entries[i] == omit || r->entries[i].omitted);
  if (r->sums_n) p += varint64_put(p, r->sums_n);
  for (uint32_t i = 0; i < r->sums_n; i++) p = put_sum(p, &r->sums[i]);
  if (r->deadline_time) {
    put_u64(p, r->deadline_time);
    p += 8 + varint64_put(p + 8, r->deadline_ms);
  }
  if (r->deadline_time && r->extended) {
    p += varint64_put(p, r->set_after);
    p += varint64_put(p, r->expired_time);
  }
  out->len = (size_t)(p - out->data);
  return DW_OK;
}

/* ---- decoding: each take function removes an item from the front of *in, or returns false ------------ */

static bool take_byte(struct slice *in, uint8_t *v) {
  if (!in->n) return false;
  *v = *in->data++;
  in->n--;
  return true;
}

static bool take_fixed(struct slice *in, uint64_t *v) {
  if (in->n < 8) return false;
  *v = get_u64(in->data);
  *in = (struct slice){in->data + 8, in->n - 8};
  return true;
}

static bool take_origin(struct slice *in, struct merge_origin *origin) {
  return take_fixed(in, &origin->cluster) && take_fixed(in, &origin->id);
}

static bool take_time(struct slice *in, uint64_t *time) {
  return take_fixed(in, time) && *time <= HYBRID_TIME_MAX;
}

static bool take_short_time(struct slice *in, uint64_t *time) {
  return take_varint(in, time) && *time <= HYBRID_TIME_MAX;
}

static bool take_extension(struct slice *in, uint8_t flags, struct merge_entry *e) {
  uint64_t number = 0;
  if (e->kind == MERGE_NO_VERSION ? flags & (ENTRY_NUMBER | ENTRY_SAW_STEPS)
                                  : e->kind == MERGE_TOMBSTONE && flags & ENTRY_TTL_TIME)
    return false;
  if (flags & ENTRY_TTL_TIME && !take_short_time(in, &e->ttl_time)) return false;
  if (flags & ENTRY_NUMBER && !take_varint(in, &number)) return false;
  *(e->kind == MERGE_FOLDED ? &e->folded : &e->moves) = unzigzag(number);
  e->expired = e->kind == MERGE_NO_VERSION && flags & ENTRY_TTL_TIME;
  e->saw_steps = flags & ENTRY_SAW_STEPS;
  return true;
}

static bool take_entry(struct slice *in, bool extended, struct merge_entry *e) {
  uint8_t flags;
  struct slice value;
  *e = (struct merge_entry){0};
  if (!take_origin(in, &e->origin) || !take_varint(in, &e->lsn) || !take_byte(in, &flags)) return false;
  e->kind = (enum merge_version_kind)(flags & ENTRY_KIND);
  if (flags & ENTRY_EXTENDED && !(extended && take_extension(in, flags, e))) return false;
  flags &= (uint8_t)~ENTRY_EXTENDED;
  if (e->kind != MERGE_NO_VERSION && !take_time(in, &e->time)) return false;
  if (!holds_value(e->kind)) return flags <= ENTRY_KIND;
  if (flags & ENTRY_EXPIRES && !take_varint(in, &e->deadline_ms)) return false;
  if (flags & ENTRY_TYPED && !take_byte(in, &e->type)) return false;
  e->omitted = flags & ENTRY_OMITTED;
  if (e->omitted) return true;
  if (!take_bytes(in, &value) || value.n > UINT32_MAX) return false;
  e->value = value.data;
  e->vlen = (uint32_t)value.n;
  return true;
}

static bool take_sum(struct slice *in, struct merge_sum *s) {
  uint64_t *const numbers[] = {&s->account, &s->first_lsn,   &s->lsn,        &s->steps,
                               &s->total,   &s->reset_steps, &s->reset_total};
  if (!take_origin(in, &s->origin)) return false;
  for (size_t i = 0; i < sizeof numbers / sizeof *numbers; i++)
    if (!take_varint(in, numbers[i])) return false;
  s->total = unzigzag(s->total);
  s->reset_total = unzigzag(s->reset_total);
  return s->first_lsn <= s->lsn && s->reset_steps <= s->steps && s->steps <= INT64_MAX;
}

static int damaged(const char *part) {
  return dw_fail(DW_CORRUPT, "a merge record is damaged: its %s cannot be decoded", part);
}

static int take_entries(struct slice *in, struct merge_record *r) {
  uint64_t n;
  unsigned omitted = 0;
  if (!take_varint(in, &n) || n > in->n / ENTRY_MIN_BYTES) return damaged("versions");
  const int rc = merge_record_reserve(r, (size_t)n, 0);
  if (rc) return rc;
  for (; r->entries_n < n; r->entries_n++) {
    struct merge_entry *e = &r->entries[r->entries_n];
    if (!take_entry(in, r->extended, e) || (r->entries_n && merge_origin_compare(e[-1].origin, e->origin) >= 0))
      return damaged("versions");
    omitted += e->omitted;
  }
  return omitted > 1 ? damaged("versions") : DW_OK;
}

static int take_sums(struct slice *in, struct merge_record *r) {
  uint64_t n;
  if (!take_varint(in, &n) || n > in->n / SUM_MIN_BYTES) return damaged("sums");
  const int rc = merge_record_reserve(r, 0, (size_t)n);
  if (rc) return rc;
  for (; r->sums_n < n; r->sums_n++) {
    struct merge_sum *s = &r->sums[r->sums_n];
    if (!take_sum(in, s) || (r->sums_n && merge_sum_compare(s - 1, s) >= 0)) return damaged("sums");
  }
  return DW_OK;
}

bool merge_record_is_extended(const void *bytes, size_t n) {
  return n && (*(const uint8_t *)bytes & ~(HAS_SUMS | HAS_DEADLINE)) == EXTENDED_FORMAT;
}

int merge_record_decode(struct merge_record *r, const void *bytes, size_t n) {
  struct slice in = {bytes, n};
  uint8_t first;
  merge_record_clear(r);
  if (!take_byte(&in, &first)) return DW_OK;
  r->extended = merge_record_is_extended(bytes, n);
  if (!r->extended && (first & ~(HAS_SUMS | HAS_DEADLINE)) != RECORD_FORMAT)
    return dw_fail(DW_UNSUPPORTED, "a merge record has the unknown format 0x%02x; upgrade this node", first);
  int rc = take_entries(&in, r);
  if (rc == DW_OK && first & HAS_SUMS) rc = take_sums(&in, r);
  if (rc == DW_OK && first & HAS_DEADLINE &&
      !(take_time(&in, &r->deadline_time) && r->deadline_time && take_varint(&in, &r->deadline_ms)))
    rc = damaged("expiry time");
  if (rc == DW_OK && first & HAS_DEADLINE && r->extended &&
      !(take_short_time(&in, &r->set_after) && take_varint(&in, &r->expired_time) &&
        r->expired_time <= r->deadline_time))
    rc = damaged("expiry time");
  if (rc == DW_OK && in.n) rc = damaged("last bytes");
  if (rc) merge_record_clear(r);
  return rc;
}

bool merge_record_omits_value(const struct merge_record *r) {
  for (uint32_t i = 0; i < r->entries_n; i++)
    if (r->entries[i].omitted) return true;
  return false;
}

void merge_record_attach(struct merge_record *r, const void *value, size_t n) {
  for (uint32_t i = 0; i < r->entries_n; i++) {
    struct merge_entry *e = &r->entries[i];
    if (e->omitted) e->omitted = false, e->value = value, e->vlen = (uint32_t)n;
  }
}
