/* Tests sorted runs of operations, whose searches compare eight bytes of each key. For any set of keys, a search must
 * give the same result as a linear scan. */
#include <stdlib.h>
#include <string.h>

#include "engine/store/run.h"
#include "tests/support/check_main.h"

#define OPS 400u
#define KEY_MAX 20u

/* Keys as they come: what they begin with is common to all, to some or to none; some are shorter than what is compared
 * as a number, some differ only in the zeros at their end. */
struct kind {
  const char *same;
  size_t n;
  unsigned namespaces;
};
static const struct kind kinds[] = {
    {"", 0, 1},
    {"\0\0\0", 3, 1},
    {"user:000", 8, 1},
    {"\xff\xff\xff\xff\xff\xff\xff\xff\xff", 9, 1},
    {"0123456789ab", 12, 2},
};
#define KINDS ((int)(sizeof kinds / sizeof *kinds))

static uint32_t some_key(const struct kind *kind, unsigned *seed, uint8_t key[KEY_MAX]) {
  uint32_t n = 1 + (uint32_t)(rand_r(seed) % 8 ? kind->n : (size_t)rand_r(seed) % (kind->n + 1));
  key[0] = (uint8_t)(1 + (unsigned)rand_r(seed) % kind->namespaces);
  memcpy(key + 1, kind->same, n - 1);
  for (int more = rand_r(seed) % 5 + (n == 1); more; more--) key[n++] = (uint8_t)(rand_r(seed) % 3 * 127);
  return n;
}

static void append(struct run_bytes *in, size_t *len, const uint8_t *key, uint32_t klen, uint8_t val) {
  in->data[(*len)++] = OP_PUT;
  in->data[(*len)++] = (uint8_t)klen;
  memcpy(in->data + *len, key, klen);
  *len += klen;
  in->data[(*len)++] = 1;
  in->data[(*len)++] = val;
}

/* The last operation on the key among the first `len` bytes. */
static bool find_by_walk(const struct run_bytes *in, size_t len, const uint8_t *key, uint32_t klen,
                         struct wal_op *found) {
  struct wal_op op;
  bool any = false;
  for (size_t off = 0; body_next_op(in->data, len, &off, &op) == DW_OK;)
    if (key_cmp(op.key, op.klen, key, klen) == 0) *found = op, any = true;
  return any;
}

static uint32_t before_by_walk(const struct run *r, const uint8_t *key, uint32_t klen) {
  uint32_t less = 0;
  for (uint32_t i = 0; i < r->count; i++) {
    const struct wal_op op = run_op(r, i);
    less += key_cmp(op.key, op.klen, key, klen) < 0;
  }
  return less;
}

static void check_order(const struct run *r) {
  for (uint32_t i = 1; i < r->count; i++) {
    const struct wal_op a = run_op(r, i - 1), b = run_op(r, i);
    ck_assert_msg(op_key_cmp(&a, &b) < 0, "operation %u is not behind the one before it", i);
    ck_assert_uint_le(run_head(r, i - 1, r->common), run_head(r, i, r->common));
  }
}

static void check_searches(const struct runs *runs, const struct run_bytes *in, size_t len, const struct kind *kind,
                           unsigned *seed) {
  for (int i = 0; i < 40; i++) {
    uint8_t key[KEY_MAX];
    struct wal_op op = {0}, want = {0};
    const uint32_t klen = some_key(kind, seed, key);
    for (unsigned k = 0; k < runs->count; k++)
      ck_assert_uint_eq(run_before(runs->run[k], key[0], key + 1, klen - 1), before_by_walk(runs->run[k], key, klen));
    const bool there = find_by_walk(in, len, key, klen, &want);
    ck_assert_int_eq(runs_find(runs->run, runs->count, key, klen, &op), there);
    if (there) ck_assert_ptr_eq(op.val, want.val);
  }
}

static void join_all(struct runs *runs) {
  struct run_pair pair;
  struct run *both;
  while (runs_alike(runs, &pair)) {
    ck_assert_int_eq(run_merge(&pair, &both), DW_OK);
    runs_replace(runs, &pair, both);
    run_unref(pair.older);
    run_unref(pair.newer);
  }
}

START_TEST(searches_by_numbers_find_what_a_walk_finds) {
  const struct kind *kind = &kinds[_i];
  for (unsigned round = 1; round <= 12; round++) {
    unsigned seed = round;
    struct run_bytes *in = run_bytes_new((size_t)OPS * (KEY_MAX + 4));
    struct runs runs = {.enough = 64};
    struct buf scratch = {0};
    size_t len = 0;
    for (uint32_t ops = 0; ops < OPS;) {
      const size_t from = len;
      const uint32_t before = ops, some = 1 + (uint32_t)rand_r(&seed) % 60;
      for (uint32_t i = 0; i < some && ops < OPS; i++, ops++) {
        uint8_t key[KEY_MAX];
        const uint32_t klen = some_key(kind, &seed, key);
        append(in, &len, key, klen, (uint8_t)ops);
      }
      struct run *r;
      ck_assert_int_eq(run_make(in, from, len, ops - before, &scratch, &r), DW_OK);
      ck_assert_int_eq(runs_push(&runs, r), DW_OK);
      if (rand_r(&seed) % 4 == 0) join_all(&runs);
      for (unsigned k = 0; k < runs.count; k++) check_order(runs.run[k]);
      check_searches(&runs, in, len, kind, &seed);
    }
    join_all(&runs);
    ck_assert_uint_le(runs.count, 5); /* each four times as long as the next */
    runs_clear(&runs);
    run_bytes_unref(in);
    buf_free(&scratch);
  }
}
END_TEST

/* It went into the store, say, while the two were made one. */
START_TEST(what_has_gone_meanwhile_is_not_replaced) {
  struct run_bytes *in = run_bytes_new(64);
  struct runs runs = {0};
  struct buf scratch = {0};
  struct run *r, *both;
  struct run_pair pair;
  size_t len = 0;
  for (uint8_t i = 0; i < 2; i++) {
    const size_t from = len;
    append(in, &len, (const uint8_t[]){1, i}, 2, i);
    ck_assert_int_eq(run_make(in, from, len, 1, &scratch, &r), DW_OK);
    ck_assert_int_eq(runs_push(&runs, r), DW_OK);
  }
  ck_assert_uint_eq(runs.count, 2);
  ck_assert(runs_alike(&runs, NULL) && runs_alike(&runs, &pair));
  runs_clear(&runs);
  ck_assert_int_eq(run_merge(&pair, &both), DW_OK);
  ck_assert_uint_eq(both->count, 2);
  runs_replace(&runs, &pair, both);
  ck_assert_uint_eq(runs.count, 0);
  run_unref(pair.older);
  run_unref(pair.newer);
  ck_assert_uint_eq(atomic_load(&in->refs), 1);
  run_bytes_unref(in);
  buf_free(&scratch);
}
END_TEST

int main(void) {
  Suite *s = suite_create("engine/store runs");
  TCase *t = tcase_create("runs");
  tcase_add_loop_test(t, searches_by_numbers_find_what_a_walk_finds, 0, KINDS);
  tcase_add_test(t, what_has_gone_meanwhile_is_not_replaced);
  suite_add_tcase(s, t);
  return check_main(s);
}
