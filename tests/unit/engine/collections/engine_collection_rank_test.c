/* Compares the ranks of a sorted set with a model while it grows and shrinks. The members have a long common prefix, so
 * that few of them make a deep tree. */
#include <stdio.h>

#include "engine/collections/encoding.h"
#include "engine/collections/records.h"
#include "engine/collections/zset.h"
#include "engine/commit/batch_v2.h"
#include "engine/conditional/conditional_write.h"
#include "tests/support/check_main.h"
#include "tests/support/fixtures/engine_fixture.h"

#define NAMES 2000u
#define FEW_READS 60u /* a walk over half of the leaves takes ten times as many */
#define OK(call) ck_assert_int_eq(call, DW_OK)
#define REQUIRE(condition) ((condition) ? (void)0 : ck_abort_msg("%s", #condition)) /* ck_assert is slow in loops */

static const struct slice key = {(const uint8_t *)"k", 1};
static bool present[NAMES];
static unsigned count, reads;
static uint64_t random_state;

static unsigned below(unsigned limit) {
  random_state = random_state * 6364136223846793005ull + 1442695040888963407ull;
  return (unsigned)((random_state >> 33) % limit);
}

static struct slice name_of(unsigned name) {
  static char text[128];
  return (struct slice){(const uint8_t *)text, (size_t)snprintf(text, sizeof text, "%0120u", name)};
}

struct changes {
  unsigned count, grow_percent;
  bool in_order, as_older_release;
};

/* An older release updates the tree like that of a stream, and writes the metadata without the flag 4. */
static int clear_counted_flag(struct collection *c) {
  struct value_head head;
  OK(keyspace_get(&c->keyspace, NS_USER, key, &head, &c->value));
  c->value.data[1] &= (uint8_t)~4u;
  return batch_put_head(c->keyspace.out, c->keyspace.out->tag, NS_USER, key.data, key.n, &head, c->value.data,
                        c->value.len);
}

static int decide(void *arg, struct write_view *v, dw_batch *out) {
  const struct changes *x = arg;
  struct collection c;
  struct map_entry entry;
  OK(collection_open(&c, &(struct keyspace){.log = v, .out = out}, NS_USER, key, VALUE_ZSET));
  if (x->as_older_release) c.type = VALUE_STREAM;
  for (unsigned i = 0; i < x->count; i++) {
    const bool grows = below(100) < x->grow_percent;
    if (count == (grows ? NAMES : 0)) continue;
    unsigned name = x->in_order ? 0 : below(NAMES);
    while (present[name] == grows) name = (name + 1) % NAMES;
    REQUIRE(map_find(&c, name_of(name), &entry) == DW_OK);
    REQUIRE((grows ? zset_store(&c, &entry, 1) : zset_erase(&c, &entry)) == DW_OK);
    present[name] = grows;
    count = grows ? count + 1 : count - 1;
  }
  c.type = VALUE_ZSET;
  OK(collection_save(&c, DID_ZADD));
  if (x->as_older_release) OK(clear_counted_flag(&c));
  collection_close(&c);
  return DW_OK;
}

static void change(struct changes x) {
  OK(conditional_write(e, NULL, NULL, &(struct conditional_write){decide, &x}, NULL));
}

static int count_read(const void *arg) {
  (void)arg;
  reads++;
  return DW_OK;
}

static void check_member(struct collection *c, unsigned name, unsigned rank, bool reverse) {
  struct tree_cursor cursor = {0};
  struct slice member;
  double score;
  REQUIRE(tree_seek_rank(&cursor, c, reverse ? count - 1 - rank : rank, reverse) == DW_OK);
  REQUIRE(zset_next(&cursor, &member, &score) == DW_OK && slice_equal(member, name_of(name)));
  tree_cursor_free(&cursor);
}

/* Checks some names, also absent ones. Returns the most records that one query has read. */
static unsigned check(void) {
  struct keyspace k = {.before_read = count_read};
  struct collection c;
  unsigned most = 0;
  OK(dw_snapshot_create(e, NULL, &k.snapshot));
  OK(collection_open(&c, &k, NS_USER, key, VALUE_ZSET));
  for (unsigned name = 0, rank = 0; name < NAMES; rank += present[name++]) {
    uint64_t found;
    if (below(100) && rank > 1 && rank + 2 < count) continue;
    reads = 0;
    REQUIRE(zset_rank(&c, 1, name_of(name), false, &found) == DW_OK && found == rank);
    if (present[name]) check_member(&c, name, rank, below(2));
    if (reads > most) most = reads;
  }
  collection_close(&c);
  dw_snapshot_destroy(k.snapshot);
  return most;
}

static void setup(void) {
  engine_fixture_start();
  options.durability = DW_DURABILITY_OS;
  open_engine();
  OK(dw_upgrade_finish(e, NULL));
  memset(present, 0, sizeof present);
  count = 0;
}

START_TEST(ranks_are_right_and_take_few_reads) {
  random_state = (uint64_t)_i;
  for (unsigned grow_percent = 90; grow_percent == 90 || count; grow_percent = count == NAMES ? 10 : grow_percent) {
    change((struct changes){.count = 1 + below(300),
                            .grow_percent = count > NAMES - 100 && grow_percent == 90 ? 100 : grow_percent,
                            .in_order = _i % 2});
    ck_assert_uint_le(check(), FEW_READS);
  }
}
END_TEST

START_TEST(writes_count_again_what_an_older_release_has_changed) {
  random_state = (uint64_t)_i;
  change((struct changes){.count = NAMES / 2, .grow_percent = 100, .as_older_release = _i % 2});
  for (int round = 0; round < 2; round++) {
    change((struct changes){.count = 600, .grow_percent = 70, .as_older_release = true});
    ck_assert_uint_gt(check(), FEW_READS);
    for (int i = 0; i < 8; i++) {
      change((struct changes){.count = 60, .grow_percent = 50});
      (void)check();
    }
    ck_assert_uint_le(check(), FEW_READS);
  }
}
END_TEST

int main(void) {
  Suite *s = suite_create("engine_collection_rank");
  TCase *t = tcase_create("rank");
  tcase_add_checked_fixture(t, setup, engine_fixture_end);
  tcase_add_loop_test(t, ranks_are_right_and_take_few_reads, 0, 4);
  tcase_add_loop_test(t, writes_count_again_what_an_older_release_has_changed, 0, 2);
  suite_add_tcase(s, t);
  return check_main(s);
}
