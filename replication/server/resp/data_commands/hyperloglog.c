/* See hyperloglog.h. */
#include "replication/server/resp/data_commands/hyperloglog.h"

#include <math.h>

#include "engine/collections/encoding.h"
#include "wal/base/minmax.h"

#define INDEX_BITS 14u
#define RANK_BITS (64u - INDEX_BITS)
#define VALUE_BITS 6u
#define VALUE_MASK ((1u << VALUE_BITS) - 1)

#define ENCODING_AT 4u
#define COUNT_AT 8u
#define HEADER_BYTES 16u
#define COUNT_IS_STALE (1ull << 63)
#define DENSE_BYTES (HEADER_BYTES + HLL_REGISTERS * VALUE_BITS / 8)
enum { DENSE, SPARSE };

#define SPARSE_BYTES 3000u /* Redis's default for hll-sparse-max-bytes */
#define SPARSE_MAX_VALUE 32u
#define VALUE_RUN 0x80u
#define LONG_ZERO_RUN 0x40u
#define MAX_VALUE_RUN 4u
#define MAX_SHORT_ZERO_RUN 64u
#define JOIN_STEPS 5

struct slice hll_empty(void) {
  static const uint8_t empty[] = {'H', 'Y', 'L', 'L', SPARSE, [HEADER_BYTES] = 0x7f, 0xff};
  return (struct slice){empty, sizeof empty};
}

bool hll_is_dense(struct slice s) {
  return s.data[ENCODING_AT] == DENSE;
}

/* ---- the dense encoding ---------------------------------------------------------------------------- */

/* Four registers fill three bytes. */
static size_t group_at(unsigned index) {
  return HEADER_BYTES + (size_t)index / 4 * 3;
}

static uint8_t dense_get(const uint8_t *string, unsigned index) {
  const uint8_t *group = string + group_at(index);
  return (uint8_t)((unsigned)(group[0] | group[1] << 8 | group[2] << 16) >> index % 4 * VALUE_BITS & VALUE_MASK);
}

static void dense_set(uint8_t *string, unsigned index, uint8_t value) {
  const unsigned flipped = (unsigned)(dense_get(string, index) ^ value) << index % 4 * VALUE_BITS;
  for (unsigned i = 0; i < 3; i++) string[group_at(index) + i] ^= (uint8_t)(flipped >> 8 * i);
}

/* ---- the sparse encoding --------------------------------------------------------------------------- */

/* Consecutive registers with the same value. */
struct run {
  unsigned length;
  uint8_t value;
};

static size_t run_bytes(uint8_t first_byte) {
  return (first_byte & (VALUE_RUN | LONG_ZERO_RUN)) == LONG_ZERO_RUN ? 2 : 1;
}

static struct run read_run(const uint8_t *p) {
  if (*p & VALUE_RUN) return (struct run){(*p & 3u) + 1, (uint8_t)((*p >> 2 & 31) + 1)};
  return (struct run){(*p & LONG_ZERO_RUN ? (*p & 63u) << 8 | p[1] : *p) + 1, 0};
}

/* Returns the number of bytes written, which is 0 for an empty run. */
static size_t write_run(uint8_t *p, struct run run) {
  if (!run.length) return 0;
  const unsigned stored = run.length - 1;
  if (run.value || run.length <= MAX_SHORT_ZERO_RUN) {
    *p = (uint8_t)(run.value ? VALUE_RUN | (run.value - 1u) << 2 | stored : stored);
    return 1;
  }
  put_big_endian(p, LONG_ZERO_RUN << 8 | stored, 2);
  return 2;
}

/* Joins neighboring runs of one value. Redis looks only this far, and another choice would give other bytes. */
static void join_runs(struct buf *s, size_t at) {
  for (int step = 0; step < JOIN_STEPS && at + 1 < s->len; step++) {
    uint8_t *p = s->data + at;
    const bool are_values = p[0] & p[1] & VALUE_RUN;
    const struct run left = read_run(p), right = are_values ? read_run(p + 1) : left;
    if (are_values && left.value == right.value && left.length + right.length <= MAX_VALUE_RUN) {
      write_run(p, (struct run){left.length + right.length, left.value});
      memmove(p + 1, p + 2, --s->len - at - 1);
    } else {
      at += run_bytes(*p);
    }
  }
}

/* Returns DW_NOT_FOUND if the change needs the dense encoding. */
static int sparse_raise(struct buf *s, struct hll_register r, bool *changed) {
  size_t at = HEADER_BYTES, previous = at;
  unsigned before = r.index; /* becomes the number of registers before this one in its run */
  struct run run;
  for (; before >= (run = read_run(s->data + at)).length; at += run_bytes(s->data[at])) {
    before -= run.length;
    previous = at;
  }
  if (run.value >= r.value) return DW_OK;
  if (r.value > SPARSE_MAX_VALUE) return DW_NOT_FOUND;
  uint8_t parts[5];
  size_t n = write_run(parts, (struct run){before, run.value});
  n += write_run(parts + n, (struct run){1, r.value});
  n += write_run(parts + n, (struct run){run.length - before - 1, run.value});
  const size_t replaced = run_bytes(s->data[at]);
  if (n > replaced && s->len + n - replaced > SPARSE_BYTES) return DW_NOT_FOUND;
  const int rc = buf_splice(s, at, replaced, &(struct slice){parts, n}, 1);
  if (rc == DW_OK) join_runs(s, previous);
  *changed = true;
  return rc;
}

/* ---- both encodings -------------------------------------------------------------------------------- */

enum hll_validity hll_check(struct slice s) {
  if (s.n < HEADER_BYTES || memcmp(s.data, hll_empty().data, ENCODING_AT) != 0 || s.data[ENCODING_AT] > SPARSE)
    return HLL_OTHER_STRING;
  if (hll_is_dense(s)) return s.n == DENSE_BYTES ? HLL_VALID : HLL_OTHER_STRING;
  size_t at = HEADER_BYTES, registers = 0;
  for (; registers < HLL_REGISTERS && at < s.n && at + run_bytes(s.data[at]) <= s.n; at += run_bytes(s.data[at]))
    registers += read_run(s.data + at).length;
  return at == s.n && registers == HLL_REGISTERS ? HLL_VALID : HLL_CORRUPT;
}

void hll_unite(struct hll_registers *all, struct slice s) {
  uint8_t *values = all->values;
  if (hll_is_dense(s)) {
    for (unsigned i = 0; i < HLL_REGISTERS; i++) values[i] = (uint8_t)greatest(values[i], dense_get(s.data, i));
    return;
  }
  for (size_t at = HEADER_BYTES; at < s.n; at += run_bytes(s.data[at])) {
    const struct run run = read_run(s.data + at);
    for (unsigned i = 0; run.value && i < run.length; i++) values[i] = (uint8_t)greatest(values[i], run.value);
    values += run.length;
  }
}

int hll_make_dense(struct buf *s) {
  if (hll_is_dense(buf_slice(s))) return DW_OK;
  struct hll_registers all = {0};
  hll_unite(&all, buf_slice(s));
  const int rc = buf_reserve(s, DENSE_BYTES);
  if (rc) return rc;
  s->len = DENSE_BYTES;
  s->data[ENCODING_AT] = DENSE;
  memset(s->data + HEADER_BYTES, 0, DENSE_BYTES - HEADER_BYTES);
  for (unsigned i = 0; i < HLL_REGISTERS; i++) dense_set(s->data, i, all.values[i]);
  return DW_OK;
}

int hll_raise(struct buf *s, struct hll_register r, bool *changed) {
  int rc = hll_is_dense(buf_slice(s)) ? DW_NOT_FOUND : sparse_raise(s, r, changed);
  if (rc != DW_NOT_FOUND || (rc = hll_make_dense(s)) || dense_get(s->data, r.index) >= r.value) return rc;
  dense_set(s->data, r.index, r.value);
  *changed = true;
  return DW_OK;
}

/* ---- elements -------------------------------------------------------------------------------------- */

/* Austin Appleby's MurmurHash64A, with Redis's seed. */
static uint64_t murmur_hash(struct slice in) {
  const uint64_t factor = 0xc6a4a7935bd1e995;
  uint64_t hash = 0xadc83b19 ^ in.n * factor;
  for (; in.n >= 8; in.data += 8, in.n -= 8) {
    const uint64_t word = get_u64(in.data) * factor;
    hash = (hash ^ (word ^ word >> 47) * factor) * factor;
  }
  for (size_t i = 0; i < in.n; i++) hash ^= (uint64_t)in.data[i] << 8 * i;
  if (in.n) hash *= factor;
  hash = (hash ^ hash >> 47) * factor;
  return hash ^ hash >> 47;
}

struct hll_register hll_register_of(struct slice element) {
  const uint64_t hash = murmur_hash(element);
  const int zeros = __builtin_ctzll(hash >> INDEX_BITS | 1ull << RANK_BITS);
  return (struct hll_register){(unsigned)(hash % HLL_REGISTERS), (uint8_t)(zeros + 1)};
}

/* ---- counting -------------------------------------------------------------------------------------- */

/* The next three functions are the improved estimator in Otmar Ertl, "New cardinality estimation algorithms for
 * HyperLogLog sketches" (2017). sigma corrects for the share of empty registers, and tau for that of full ones. */
static double sigma(double share) {
  double sum = share, weight = 1;
  for (double before = -1; sum != before; weight *= 2) {
    before = sum;
    share *= share;
    sum += share * weight;
  }
  return sum;
}

static double tau(double share) {
  if (share == 0) return 0;
  double sum = 1 - share, weight = 1;
  for (double before = -1; sum != before;) {
    before = sum;
    share = sqrt(share);
    weight /= 2;
    sum -= (1 - share) * (1 - share) * weight;
  }
  return sum / 3;
}

uint64_t hll_estimate(const struct hll_registers *all) {
  const double registers = HLL_REGISTERS;
  unsigned with_value[VALUE_MASK + 1] = {0};
  for (unsigned i = 0; i < HLL_REGISTERS; i++) with_value[all->values[i]]++;
  if (with_value[0] == HLL_REGISTERS) return 0;
  double sum = registers * tau(1 - with_value[RANK_BITS + 1] / registers);
  for (unsigned value = RANK_BITS; value; value--) sum = (sum + with_value[value]) / 2;
  sum += registers * sigma(with_value[0] / registers);
  const double estimate = sum > 0 ? 0.5 / M_LN2 * registers * registers / sum : INFINITY;
  return estimate < 0x1p63 ? (uint64_t)llround(estimate) : INT64_MAX; /* only a forged string is that full */
}

bool hll_cached_count(struct slice s, uint64_t *count) {
  *count = get_u64(s.data + COUNT_AT);
  return !(*count & COUNT_IS_STALE);
}

void hll_cache_count(struct buf *s, uint64_t count) {
  put_u64(s->data + COUNT_AT, count);
}

void hll_forget_count(struct buf *s) {
  put_u64(s->data + COUNT_AT, get_u64(s->data + COUNT_AT) | COUNT_IS_STALE);
}
