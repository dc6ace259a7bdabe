/* Compares the table of recent writes (engine/conditional/recent_writes.h) with a complete list of the writes. */
#include "engine/conditional/recent_writes.h"

#include <stdio.h>
#include <string.h>

#include "engine/store/store.h"
#include "tests/support/check_main.h"

#define KEYS 200u
#define STEPS 20000u

struct seen {
  dw_lsn lsn;
  char key[12], val[40];
  uint8_t type;
  size_t klen, vlen;
};
static struct seen all[STEPS];
static size_t count;

static uint64_t state;
static unsigned draw(unsigned below) {
  state = state * 6364136223846793005u + 1442695040888963407u;
  return (unsigned)(state >> 33) % below;
}

static size_t name(char out[12], unsigned i) {
  return (size_t)snprintf(out, 12, "\1k%05u", i);
}

static void add(struct recent_writes *t, dw_lsn lsn, uint8_t type) {
  struct seen *s = &all[count++];
  const unsigned from = draw(KEYS);
  s->lsn = lsn;
  s->type = type;
  s->klen = name(s->key, from);
  s->vlen = type == OP_DELETE_RANGE ? name(s->val, from + 1 + draw(20)) : type == OP_PUT ? draw(sizeof s->val) : 0;
  if (type == OP_PUT) memset(s->val, (int)draw(256), s->vlen);
  recent_writes_add(t, lsn,
                    &(struct wal_op){type, (uint8_t *)s->key, (uint32_t)s->klen, (uint8_t *)s->val, (uint32_t)s->vlen});
}

static bool touches(const struct seen *s, const char *key, size_t klen) {
  if (s->type != OP_DELETE_RANGE) return s->klen == klen && memcmp(s->key, key, klen) == 0;
  return key_cmp(s->key, s->klen, key, klen) <= 0 && key_cmp(key, klen, s->val, s->vlen) < 0;
}

static void check_key(const struct recent_writes *t, unsigned i) {
  char key[12];
  const size_t klen = name(key, i);
  const struct recent_write *c = recent_writes_find(t, key, klen);
  const struct seen *s = NULL;
  for (size_t k = count; k-- > 0 && !s;)
    if (touches(&all[k], key, klen)) s = &all[k];
  if (!s || s->lsn <= recent_writes_floor(t)) {
    ck_assert(!c || c->lsn <= recent_writes_floor(t));
    return;
  }
  ck_assert_ptr_nonnull(c);
  ck_assert_uint_eq(c->lsn, s->lsn);
  ck_assert_uint_eq(c->type, s->type);
  ck_assert_uint_eq(c->vlen, s->vlen);
  ck_assert(c->type != OP_PUT || memcmp(recent_writes_value(t, c), s->val, s->vlen) == 0);
}

/* The newest one behind `since` that has to do with [from, to); 0: none. */
static dw_lsn changed_within(const struct recent_writes *t, dw_lsn since, const char *from, size_t from_n,
                             const char *to, size_t to_n) {
  for (size_t i = 0, n = recent_writes_count_since(t, since); i < n; i++) {
    const uint8_t *key;
    const struct recent_write *c = recent_writes_newest(t, i, &key);
    const bool range = c->type == OP_DELETE_RANGE;
    const void *last = range ? key + c->klen : key;
    const int ends = key_cmp(last, range ? c->vlen : c->klen, from, from_n);
    if (key_cmp(key, c->klen, to, to_n) < 0 && (range ? ends > 0 : ends >= 0)) return c->lsn;
  }
  return 0;
}

static void check_range(const struct recent_writes *t, dw_lsn end) {
  char from[12], to[12];
  const unsigned i = draw(KEYS);
  const size_t from_n = name(from, i), to_n = name(to, i + draw(30));
  const dw_lsn since = recent_writes_floor(t) + draw((unsigned)(end - recent_writes_floor(t)) + 1);
  dw_lsn want = 0;
  for (size_t k = 0; k < count; k++) {
    const struct seen *s = &all[k];
    const bool meets = s->type == OP_DELETE_RANGE
                           ? key_cmp(s->key, s->klen, to, to_n) < 0 && key_cmp(s->val, s->vlen, from, from_n) > 0
                           : key_cmp(s->key, s->klen, from, from_n) >= 0 && key_cmp(s->key, s->klen, to, to_n) < 0;
    if (s->lsn > since && meets) want = s->lsn;
  }
  ck_assert_uint_eq(changed_within(t, since, from, from_n, to, to_n), want);
}

START_TEST(it_knows_the_newest_change_of_each_key_behind_its_floor) {
  const size_t limits[] = {4u << 20, 40000, 24000};
  struct recent_writes *t = recent_writes_create(limits[_i], UINT32_MAX);
  count = 0;
  state = (uint64_t)_i + 1;
  dw_lsn lsn = 0;
  for (unsigned i = 0; i < STEPS / 2; i++) {
    lsn += draw(3) > 0; /* a commit has several operations */
    add(t, lsn, draw(40) == 0 ? OP_DELETE_RANGE : draw(4) == 0 ? OP_DELETE : OP_PUT);
    if (i % 50) continue;
    ck_assert_uint_le(recent_writes_bytes(t), limits[_i]);
    for (unsigned k = 0; k < 20; k++) check_key(t, draw(KEYS));
    check_range(t, lsn);
  }
  ck_assert(_i ? recent_writes_floor(t) > 0 : recent_writes_floor(t) == 0);
  recent_writes_clear(t, lsn);
  ck_assert_ptr_null(recent_writes_find(t, "\1k00001", 7));
  ck_assert_uint_eq(recent_writes_floor(t), lsn);
  recent_writes_destroy(t);
}
END_TEST

START_TEST(a_value_that_is_too_large_is_not_kept_and_a_key_without_room_is_forgotten) {
  static uint8_t large[100000];
  struct recent_writes *t = recent_writes_create(50000, 100);
  const uint8_t key[] = "\1key";
  recent_writes_add(t, 1, &(struct wal_op){OP_PUT, key, 4, large, 101});
  const struct recent_write *c = recent_writes_find(t, key, 4);
  ck_assert_ptr_nonnull(c);
  ck_assert(!c->kept && c->lsn == 1 && c->vlen == 101);
  recent_writes_add(t, 2, &(struct wal_op){OP_PUT, large, 60000, NULL, 0});
  ck_assert_ptr_null(recent_writes_find(t, large, 60000));
  ck_assert_uint_eq(recent_writes_floor(t), 2);
  recent_writes_destroy(t);
}
END_TEST

int main(void) {
  Suite *s = suite_create("engine_changes");
  TCase *t = tcase_create("changes");
  tcase_add_loop_test(t, it_knows_the_newest_change_of_each_key_behind_its_floor, 0, 3);
  tcase_add_test(t, a_value_that_is_too_large_is_not_kept_and_a_key_without_room_is_forgotten);
  suite_add_tcase(s, t);
  return check_main(s);
}
