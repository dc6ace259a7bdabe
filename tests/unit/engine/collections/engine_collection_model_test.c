/* Applies seeded random changes to a hash, a list and a sorted set, and compares each with a simple model. The
 * collections grow until they are large and their tree has several levels, and then shrink until they are empty. */
#include <stdio.h>

#include "engine/collections/list.h"
#include "engine/collections/zset.h"
#include "engine/conditional/conditional_write.h"
#include "tests/support/check_main.h"
#include "tests/support/fixtures/engine_fixture.h"

#define NAMES 3000u
#define OK(call) ck_assert_int_eq(call, DW_OK)
#define REQUIRE(condition) ((condition) ? (void)0 : ck_abort_msg("%s", #condition)) /* ck_assert is slow in loops */

static const struct slice key = {(const uint8_t *)"k", 1};
static uint64_t random_state;
static uint8_t type;
static unsigned changes_per_commit, grow_percent;

/* The model. A map has the number values[name] for each name that is present; a list is items[0 .. count). */
static bool present[NAMES];
static unsigned values[NAMES], items[2 * NAMES];
static size_t count;

static unsigned below(size_t limit) {
  random_state = random_state * 6364136223846793005ull + 1442695040888963407ull;
  return (unsigned)((random_state >> 33) % limit);
}

/* Names sort like their numbers. Name 0 is empty, and some are longer than a short field or a page. */
struct text {
  uint8_t bytes[1500];
};
static struct slice name_of(unsigned name, struct text *t) {
  const size_t n = !name ? 0 : name % 97 == 0 ? sizeof t->bytes : name % 31 == 0 ? 300 : 5 + name % 7;
  memset(t->bytes, 'x', n);
  snprintf((char *)t->bytes, 12, "%05u", name);
  return (struct slice){t->bytes, n};
}

static double score_of(unsigned name) {
  return (double)values[name] - 20.5;
}

/* ---- changes --------------------------------------------------------------------------------------- */

static void change_map(struct collection *c) {
  struct text a, b;
  struct map_entry entry;
  const bool grows = below(100) < grow_percent;
  unsigned name = below(NAMES);
  while (!grows && count && !present[name]) name = (name + 1) % NAMES;
  REQUIRE(map_find(c, name_of(name, &a), &entry) == DW_OK && entry.found == present[name]);
  count = count + grows - present[name];
  present[name] = grows;
  values[name] = below(type == VALUE_ZSET ? 40 : NAMES);
  if (grows)
    REQUIRE(!(type == VALUE_ZSET ? zset_store(c, &entry, score_of(name))
                                 : map_store(c, &entry, name_of(values[name], &b))));
  else if (entry.found)
    REQUIRE(!(type == VALUE_ZSET ? zset_erase(c, &entry) : map_erase(c, &entry)));
}

static void remove_item(size_t index) {
  memmove(items + index, items + index + 1, (--count - index) * sizeof *items);
}

static void shrink_list(struct collection *c) {
  struct text t;
  struct slice element;
  const unsigned kind = below(100);
  if (kind < 94) {
    const size_t index = kind % 2 ? 0 : count - 1;
    REQUIRE(list_pop(c, kind % 2 ? LIST_LEFT : LIST_RIGHT, &element) == DW_OK);
    REQUIRE(slice_equal(element, name_of(items[index], &t)));
    remove_item(index);
  } else if (kind < 99 || grow_percent > 50) {
    uint64_t indexes[4];
    size_t n = 0;
    for (size_t i = below(count); i < count && n < 4; i += 1 + below(count / 2 + 1)) indexes[n++] = i;
    REQUIRE(list_remove(c, indexes, n) == DW_OK);
    while (n) remove_item(indexes[--n]);
  } else {
    const size_t kept = 1 + below(count), from = below(count - kept + 1);
    REQUIRE(list_trim(c, from, kept) == DW_OK);
    memmove(items, items + from, (count = kept) * sizeof *items);
  }
}

static void change_list(struct collection *c) {
  struct text t;
  const unsigned name = below(NAMES), kind = below(40);
  if (below(100) >= grow_percent) {
    if (count) shrink_list(c);
    return;
  }
  const size_t index = kind < 2 ? below(count + 1) : kind % 2 ? 0 : count;
  if (kind == 0 && index < count) {
    REQUIRE(list_set(c, index, name_of(name, &t)) == DW_OK);
  } else {
    REQUIRE(!(kind < 2 ? list_insert(c, index, name_of(name, &t))
                       : list_push(c, kind % 2 ? LIST_LEFT : LIST_RIGHT, name_of(name, &t))));
    memmove(items + index + 1, items + index, (count++ - index) * sizeof *items);
  }
  items[index] = name;
}

static int change(void *arg, struct write_view *view, dw_batch *out) {
  struct collection c;
  (void)arg;
  OK(collection_open(&c, &(struct keyspace){.log = view, .out = out}, NS_USER, key, type));
  for (unsigned i = 0; i < changes_per_commit; i++) (type == VALUE_LIST ? change_list : change_map)(&c);
  OK(collection_save(&c, DID_RESTORE));
  collection_close(&c);
  return DW_OK;
}

/* ---- checks ---------------------------------------------------------------------------------------- */

static void check_list(struct collection *c) {
  struct text t;
  struct slice element;
  uint64_t bytes = 0;
  for (size_t i = 0; i < count; i++) {
    REQUIRE(list_get(c, i, &element) == DW_OK && slice_equal(element, name_of(items[i], &t)));
    bytes += element.n;
  }
  ck_assert_uint_eq(c->bytes, bytes);
}

static unsigned number_of(struct slice name) {
  unsigned number = 0;
  for (size_t i = 0; i < 5 && i < name.n; i++) number = 10 * number + (name.data[i] - '0');
  return number;
}

static void check_map(struct collection *c) {
  bool seen[NAMES] = {false};
  struct text t;
  struct map_entry entry;
  uint64_t bytes = 0;
  for (size_t slot = 0; slot < count; slot++) {
    REQUIRE(map_at(c, slot, &entry) == DW_OK);
    const unsigned name = number_of(entry.field);
    REQUIRE(present[name] && !seen[name] && slice_equal(entry.field, name_of(name, &t)));
    REQUIRE(type == VALUE_ZSET ? zset_score_of(entry.value) == score_of(name)
                               : slice_equal(entry.value, name_of(values[name], &t)));
    seen[name] = true;
    bytes += entry.field.n + entry.value.n;
  }
  ck_assert_uint_eq(c->bytes, bytes);
}

/* Seeks to a random member and score, which need not exist, and expects all members on one side of it, in order. */
static void check_order(struct collection *c, bool reverse) {
  struct tree_cursor cursor = {0};
  struct text t;
  struct slice member;
  double score;
  const unsigned start = below(40 * NAMES), after = below(2);
  size_t expected = 0, got = 0;
  for (unsigned name = 0; name < NAMES; name++)
    expected += present[name] && (values[name] * NAMES + name < start + after) == reverse;
  const unsigned start_value = start / NAMES;
  OK(zset_seek(&cursor, c, (double)start_value - 20.5, name_of(start % NAMES, &t), after, reverse));
  for (unsigned bound = start + after; zset_next(&cursor, &member, &score) == DW_OK; got++) {
    const unsigned name = number_of(member), rank = values[name] * NAMES + name;
    REQUIRE(present[name] && score == score_of(name) && (rank < bound) == reverse);
    bound = rank + !reverse;
  }
  ck_assert_uint_eq(got, expected);
  tree_cursor_free(&cursor);
}

/* Returns true if the collection is large. */
static bool check(void) {
  dw_snapshot *snapshot;
  struct collection c;
  OK(dw_snapshot_create(e, NULL, &snapshot));
  OK(collection_open(&c, &(struct keyspace){.snapshot = snapshot}, NS_USER, key, type));
  ck_assert(c.count == count && c.exists == (count > 0));
  (type == VALUE_LIST ? check_list : check_map)(&c);
  if (type == VALUE_ZSET) check_order(&c, false), check_order(&c, true);
  collection_close(&c);
  dw_snapshot_destroy(snapshot);
  return c.large;
}

static bool has_records(uint8_t ns) {
  dw_iter *it;
  OK(engine_iter(e, NULL, ns, NULL, true, &it));
  dw_iter_seek_first(it);
  const bool any = dw_iter_valid(it);
  dw_iter_destroy(it);
  return any;
}

static void commit(unsigned changes) {
  changes_per_commit = changes;
  OK(conditional_write(e, &(dw_write_options){.durability = DW_DURABILITY_OS}, NULL,
                       &(struct conditional_write){change, NULL}, NULL));
}

START_TEST(a_collection_matches_its_model_from_empty_to_large_and_back) {
  static const uint8_t types[] = {VALUE_HASH, VALUE_LIST, VALUE_ZSET};
  type = types[_i % 3];
  random_state = (uint64_t)_i;
  count = 0;
  memset(present, 0, sizeof present);
  config.store = store_mem();
  open_engine();
  OK(engine_upgrade(e, false, NULL));
  grow_percent = 50;
  for (int i = 0; i < 150; i++) commit(1), check();
  grow_percent = 90;
  while (count < NAMES / 2) commit(1 + below(200)), check();
  ck_assert(check());
  grow_percent = 10;
  while (count) commit(1 + below(count / 8 + 1)), check();
  /* A list that is trimmed leaves its old records to the background cleanup. */
  ck_assert(type == VALUE_LIST || (!has_records(NS_ELEMENTS) && !has_records(NS_OWNERS)));
}
END_TEST

int main(void) {
  Suite *s = suite_create("engine: collections against a model");
  TCase *t = tcase_create("model");
  tcase_add_checked_fixture(t, engine_fixture_start, engine_fixture_end);
  tcase_set_timeout(t, 120);
  tcase_add_loop_test(t, a_collection_matches_its_model_from_empty_to_large_and_back, 0, 6);
  suite_add_tcase(s, t);
  return check_main(s);
}
