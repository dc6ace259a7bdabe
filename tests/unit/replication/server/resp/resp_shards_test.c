/* The slots of commands, the choice of a node, and the queue of messages for other shards. */
#include "replication/server/resp/shards/broadcast_queue.h"
#include "replication/server/resp/shards/command_slots.h"
#include "replication/server/resp/shards/route.h"
#include "tests/support/check_main.h"

/* Returns 0, 1, or 2 for several. */
static int slots_of(const char *text) {
  const uint8_t *argv[16];
  size_t argl[16];
  struct cmd cmd = {0, argv, argl};
  for (; *text; text += *text == ' ') {
    argv[cmd.argc] = (const uint8_t *)text;
    text += argl[cmd.argc++] = strcspn(text, " ");
  }
  struct used_slots used = {0};
  command_add_slots(&cmd, resp_find(argv[0], argl[0]), &used);
  return used.any + used.several;
}

START_TEST(keys_patterns_and_sharded_channels_have_slots) {
  static const struct {
    const char *command;
    int slots;
  } rows[] = {{"PUBLISH a b", 0},
              {"SUNSUBSCRIBE a b", 0},
              {"DW.ERASED a b", 0},
              {"EVAL x 0 a b", 0},
              {"MSET a 1 {a}x 2", 1},
              {"SPUBLISH a b", 1},
              {"OBJECT ENCODING a", 1},
              {"DW.OUTCOME token a", 1},
              {"SORT a BY nosort GET #", 1},
              {"SORT a BY {a}* GET {a}:*->field STORE {a}out", 1},
              {"SORT a STORE b", 2},
              {"SORT a BY *", 2},
              {"SORT a BY {b}*", 2},
              {"SORT a GET *{a}", 2},
              {"SORT a GET {a*}", 2},
              {"SORT_RO a GET {a}* GET {}{a}*", 2},
              {"WATCH a b", 2},
              {"SSUBSCRIBE a b", 2},
              {"XREAD STREAMS a b 0 0", 2}};
  for (size_t i = 0; i < sizeof rows / sizeof *rows; i++)
    ck_assert_msg(slots_of(rows[i].command) == rows[i].slots, "%s", rows[i].command);
}
END_TEST

START_TEST(a_token_reaches_the_primary_of_this_shard) {
  const struct route_facts follower = {SLOT_ELSEWHERE, .needs_primary = true, .knows_primary = true, .has_token = true};
  ck_assert_int_eq(route_decide(follower), ROUTE_PRIMARY);
  ck_assert_int_eq(route_decide((struct route_facts){SLOT_ELSEWHERE, .has_token = true}), ROUTE_HERE);
  ck_assert_int_eq(route_decide((struct route_facts){SLOT_ELSEWHERE, .is_queued = true}), ROUTE_HERE);
  ck_assert_int_eq(route_decide((struct route_facts){SLOT_ELSEWHERE, .needs_primary = true}), ROUTE_OWNER);
  ck_assert_int_eq(route_decide((struct route_facts){SLOT_ARRIVING, .has_token = true}), ROUTE_WAIT);
  ck_assert_int_eq(route_decide((struct route_facts){SLOT_SERVED, .needs_primary = true}), ROUTE_WAIT);
}
END_TEST

/* Checks that the messages are consecutive, and returns the number of the first. */
static uint64_t take_all(const struct broadcast_queue *q, struct broadcast_position *at) {
  uint64_t first = UINT64_MAX, count = 0;
  struct buf batch = {0};
  struct pubsub_item m;
  for (uint64_t taken; (taken = broadcast_queue_take(q, at, &batch)); batch.len = 0) {
    for (size_t i = 0; pubsub_item_next(&batch, &i, &m) == DW_OK; taken--) {
      if (!count) first = m.lsn;
      ck_assert_uint_eq(m.lsn, first + count++);
    }
    ck_assert_uint_eq(taken, 0);
  }
  buf_free(&batch);
  ck_assert_uint_eq(first + count, q->end.messages);
  return first;
}

START_TEST(only_a_slow_shard_misses_messages) {
  static const uint8_t text[100000];
  struct broadcast_queue q = {0};
  struct broadcast_position fast = {0}, slow = {0};
  for (uint64_t i = 0; i < 1000; i++) {
    ck_assert_int_eq(broadcast_queue_add(&q, &(struct pubsub_item){.lsn = i, .text = text, .text_n = sizeof text}), 0);
    if (i % 10 == 9) ck_assert_uint_eq(take_all(&q, &fast), i - 9);
    ck_assert_uint_le(q.items.len, BROADCAST_QUEUE_BYTES * 3 / 2);
  }
  const uint64_t kept = 1000 - take_all(&q, &slow), expected = BROADCAST_QUEUE_BYTES / sizeof text;
  ck_assert(kept >= expected && kept <= expected + 2);
  broadcast_queue_trim(&q, slow);
  ck_assert_ptr_null(q.items.data);
}
END_TEST

int main(void) {
  Suite *s = suite_create("resp_shards");
  TCase *t = tcase_create("all");
  tcase_set_timeout(t, 60);
  tcase_add_test(t, keys_patterns_and_sharded_channels_have_slots);
  tcase_add_test(t, a_token_reaches_the_primary_of_this_shard);
  tcase_add_test(t, only_a_slow_shard_misses_messages);
  suite_add_tcase(s, t);
  return check_main(s);
}
