/* Tests when the upgrade to data format 2 may start, and what is written afterwards: format_upgrade_policy.h,
 * format_upgrade.c and batch_v2.h. */
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "engine/commit/batch_v2.h"
#include "engine/commit/submit/large_write.h"
#include "engine/core/internal.h"
#include "tests/support/await.h"
#include "tests/support/check_main.h"
#include "tests/support/fixtures/engine_fixture.h"

/* ---- who is asked ------------------------------------------------------------------------------------------- */

#define DAY_MS 86400000ull
#define NOW_NS (100 * DAY_MS * 1000000)

static struct known_nodes known;
static struct upgrade_decision verdict;

static struct upgrade_input question(void) {
  return (struct upgrade_input){.format = 2, .known = &known, .wall_ns = NOW_NS, .retain_ms = DAY_MS};
}

static void meet(uint64_t id, const char *address, uint8_t reads, uint64_t ago_ms) {
  struct known_node *k = known_nodes_put(&known, id);
  k->reads = k->all_read = reads;
  k->seen_wall_ns = NOW_NS - ago_ms * 1000000;
  snprintf(k->address, sizeof k->address, "%s", address);
}

static const char *blockers(const struct upgrade_input *q) {
  static char text[UPGRADE_TEXT_BYTES];
  upgrade_evaluate(q, &verdict);
  return upgrade_describe_blockers(&verdict, text);
}

START_TEST(everybody_who_may_have_to_read_it_is_asked) {
  struct upgrade_input q = question();
  known.count = 0;
  ck_assert_str_eq(blockers(&q), "");
  ck_assert(verdict.may);
  meet(7, "10.0.0.7:40000", 0, 60000);
  known_nodes_find(&known, 7)->follower = true;
  ck_assert_str_eq(blockers(&q), "node 7 (10.0.0.7:40000), which has not reported support for format 2");
  ck_assert(!verdict.may);
  meet(8, "db8:7000", 1, 60000);
  known_nodes_find(&known, 8)->member = true;
  ck_assert_str_eq(blockers(&q),
                   "node 7 (10.0.0.7:40000), which has not reported support for format 2, and 1 more node");
  known_nodes_find(&known, 7)->reads = known_nodes_find(&known, 7)->all_read = 2;
  ck_assert_str_eq(blockers(&q), "node 8 (db8:7000), which supports only formats up to 1");
  ck_assert_uint_eq(verdict.count, 2);
  ck_assert(verdict.node[0].node_id == 8 && verdict.node[0].holds && !verdict.node[1].holds);
  known_nodes_find(&known, 8)->reads = known_nodes_find(&known, 8)->all_read = 3;
  blockers(&q);
  ck_assert(verdict.may);
}
END_TEST

START_TEST(who_is_away_for_longer_than_log_is_kept_is_not_asked_but_for_peers) {
  struct upgrade_input q = question();
  known.count = 0;
  meet(7, "10.0.0.7:40000", 0, DAY_MS + 1);
  known_nodes_find(&known, 7)->follower = true;
  meet(8, "db8:7000", 0, 50 * DAY_MS);
  known_nodes_find(&known, 8)->peer = true;
  blockers(&q);
  ck_assert(verdict.may);
  q.peers = "db8:7000";
  ck_assert_str_eq(blockers(&q), "node 8 (db8:7000), which has not reported support for format 2");
}
END_TEST

START_TEST(a_peer_that_has_never_answered_holds_it_up) {
  struct upgrade_input q = question();
  known.count = 0;
  meet(8, "db8:7000", 2, 0);
  known_nodes_find(&known, 8)->peer = true;
  q.peers = "db8:7000, db8:70001";
  ck_assert_str_eq(blockers(&q), "the node at db8:70001, which has never responded");
  q.peers = "db8:700 db8:7000";
  ck_assert_str_eq(blockers(&q), "the node at db8:700, which has never responded");
  q.peers = "db8:7000";
  blockers(&q);
  ck_assert(verdict.may);
  q.peers = "db8:7000,db9:7000"; /* the same list on all nodes, this one included */
  q.listen = "db9:700";
  ck_assert_str_eq(blockers(&q), "the node at db9:7000, which has never responded");
  q.listen = "db9:7000";
  ck_assert_str_eq(blockers(&q), "");
  ck_assert_uint_eq(verdict.count, 1);
}
END_TEST

START_TEST(a_peer_that_has_connected_as_a_follower_has_responded) {
  struct upgrade_input q = question();
  known.count = 0;
  q.peers = "db8:7000";
  meet(8, "db8:40000", 2, 0);
  struct known_node *follower = known_nodes_find(&known, 8);
  follower->follower = true;
  snprintf(follower->listen, sizeof follower->listen, "db8:7000");
  ck_assert_str_eq(blockers(&q), "");
  meet(8, "db8:40000", 1, 0);
  ck_assert_str_eq(blockers(&q), "node 8 (db8:40000), which supports only formats up to 1");
  meet(8, "db8:40000", 1, DAY_MS + 1); /* The entry is too old to be checked, so it cannot stand for the peer. */
  ck_assert_str_eq(blockers(&q), "the node at db8:7000, which has never responded");
}
END_TEST

START_TEST(it_waits_where_followers_may_have_been_forgotten_and_for_nobody_once_somebody_says_finish) {
  struct upgrade_input q = question();
  known.count = 0;
  q.unsure = true;
  ck_assert_ptr_nonnull(strstr(blockers(&q), "possible unknown followers"));
  ck_assert(!verdict.may);
  meet(7, "", 0, 0);
  known_nodes_find(&known, 7)->follower = true;
  q.peers = "db9:1";
  q.finish = true;
  ck_assert_str_eq(blockers(&q), "");
  ck_assert(verdict.may);
  ck_assert_uint_eq(verdict.count, 2);
}
END_TEST

START_TEST(a_relay_holds_it_up_for_who_follows_it_but_reads_it_itself) {
  struct upgrade_input q = question();
  known.count = 0;
  meet(7, "db7:7000", 2, 0);
  known_nodes_find(&known, 7)->follower = true;
  known_nodes_find(&known, 7)->all_read = 1;
  ck_assert_str_eq(blockers(&q), "a follower of node 7 (db7:7000); see that node's status");
  ck_assert(!verdict.may);
  q.finish = true;
  blockers(&q);
  ck_assert(verdict.may);
  ck_assert_uint_eq(verdict.readers, 1); /* it acknowledges what comes next */
}
END_TEST

START_TEST(more_nodes_than_are_shown_are_counted) {
  struct upgrade_input q = question();
  known.count = 0;
  for (uint64_t i = 1; i <= KNOWN_NODES_MAX; i++) {
    meet(i, "", i > 100 ? 0 : 2, 0);
    known_nodes_find(&known, i)->follower = true;
  }
  blockers(&q);
  ck_assert_uint_eq(verdict.count, UPGRADE_NODES_MAX);
  ck_assert_uint_eq(verdict.blockers, KNOWN_NODES_MAX - 100);
  ck_assert(verdict.node[UPGRADE_NODES_MAX - 1].holds);
}
END_TEST

/* ---- the step ----------------------------------------------------------------------------------------------- */

static void setup(void) {
  engine_fixture_start();
  config.threads = true;
  config.store = store_mem();
  open_engine();
}

static dw_lsn written(void) {
  return at(e).tail.lsn;
}

static void answered(void *arg, int rc, dw_lsn lsn) {
  (void)lsn;
  ck_assert_int_eq(rc, DW_OK);
  __atomic_store_n((int *)arg, 1, __ATOMIC_RELEASE);
}

static void upgrade(void) {
  ck_assert_int_eq(engine_upgrade(e, false, NULL), DW_OK);
  ck_assert_uint_eq(engine_format(e), 2);
}

START_TEST(a_follower_that_has_not_said_what_it_reads_holds_the_step_up) {
  dw_lsn lsn = 99;
  put("k", "v");
  engine_known_follower(e, 7, NULL, "10.0.0.7:40000");
  ck_assert_int_eq(engine_upgrade(e, false, &lsn), DW_UNSUPPORTED);
  ck_assert_ptr_nonnull(strstr(dw_last_error(), "nothing was written"));
  ck_assert_ptr_nonnull(strstr(dw_last_error(), "node 7 (10.0.0.7:40000)"));
  ck_assert(lsn == 0 && written() == 1 && engine_format(e) == 1);
  engine_known_reads(e, 7, 2, 2);
  ck_assert_int_eq(engine_upgrade(e, false, &lsn), DW_OK);
  ck_assert(lsn == 2 && engine_format(e) == 2);
  engine_known_follower(e, 8, NULL, ""); /* too late to be asked */
  ck_assert_int_eq(engine_upgrade(e, false, &lsn), DW_OK);
  ck_assert(lsn == 0 && written() == 2);
}
END_TEST

/* It has no list of whom it has met; one of them is back, others may be away. */
START_TEST(a_directory_of_the_first_release_waits_as_long_as_log_is_kept) {
  char path[300];
  close_engine();
  snprintf(path, sizeof path, "%s/KNOWN", dir);
  ck_assert_int_eq(unlink(path), 0);
  options.listen = "127.0.0.1:0"; /* not bound by the engine alone */
  open_engine();
  engine_known_follower(e, 7, NULL, "10.0.0.7:40000");
  engine_known_reads(e, 7, 2, 2);
  ck_assert_int_eq(engine_upgrade(e, false, NULL), DW_UNSUPPORTED);
  close_engine(); /* which notes the one that came */
  open_engine();
  ck_assert_int_eq(engine_upgrade(e, false, NULL), DW_UNSUPPORTED);
  ck_assert_ptr_nonnull(strstr(dw_last_error(), "before this node kept a list of its followers"));
  e->tuned.retain_ms = 0;
  ck_assert_int_eq(engine_upgrade(e, false, NULL), DW_OK);
}
END_TEST

START_TEST(finish_asks_nobody) {
  engine_known_follower(e, 7, NULL, "10.0.0.7:40000");
  ck_assert_int_eq(dw_upgrade_finish(e, NULL), DW_OK);
  ck_assert_uint_eq(engine_format(e), 2);
  const uint64_t tag = e->value_tag;
  ck_assert_uint_ne(tag, 0);
  close_engine();
  open_engine();
  ck_assert_uint_eq(engine_format(e), 2);
  ck_assert_uint_eq(e->value_tag, tag);
}
END_TEST

static void *upgrade_too(void *rc) {
  *(int *)rc = engine_upgrade(e, false, NULL);
  return NULL;
}

START_TEST(whoever_needs_it_at_once_there_is_one_step) {
  pthread_t threads[8];
  int rcs[8];
  for (int i = 0; i < 8; i++) ck_assert_int_eq(pthread_create(&threads[i], NULL, upgrade_too, &rcs[i]), 0);
  for (int i = 0; i < 8; i++) {
    pthread_join(threads[i], NULL);
    ck_assert_int_eq(rcs[i], DW_OK);
  }
  ck_assert_uint_eq(written(), 1);
}
END_TEST

static atomic_uint_fast64_t stopped_at_ns; /* the engine's clock; 0: it runs */

static uint64_t stoppable_ns(struct env *env) {
  const uint64_t stopped = stopped_at_ns;
  return stopped ? stopped : env_posix()->ops->mono_ns(env);
}

static void *resume_clock_once_logged(void *arg) {
  AWAIT("the step to be logged", written() == 1);
  stopped_at_ns = 0;
  return arg;
}

/* It may be committed yet, and a second one would draw another tag. */
START_TEST(a_step_that_is_in_doubt_is_not_made_again) {
  static struct env_ops ops;
  static struct env env = {&ops};
  pthread_t resumer;
  dw_lsn lsn;
  close_engine();
  ops = *env_posix()->ops;
  ops.mono_ns = stoppable_ns;
  config.env = &env;
  options.mode = DW_SYNC;
  options.ack_timeout_ms = 50;
  open_engine();
  acks(e, 0, 0);
  stopped_at_ns = engine_now_ns(e);
  ck_assert_int_eq(pthread_create(&resumer, NULL, resume_clock_once_logged, NULL), 0);
  ck_assert_int_eq(engine_upgrade(e, false, &lsn), DW_TIMEOUT);
  pthread_join(resumer, NULL);
  ck_assert_uint_eq(lsn, 1);
  ck_assert_int_eq(engine_upgrade(e, false, &lsn), DW_STALE);
  ck_assert_uint_eq(written(), 1);
  acks(e, 1, 1);
  options.ack_timeout_ms = 30000; /* this wait must succeed */
  ck_assert_int_eq(engine_set_live_options(e, &options), DW_OK);
  ck_assert_int_eq(engine_upgrade(e, false, &lsn), DW_OK);
  ck_assert(written() == 1 && engine_format(e) == 2);
}
END_TEST

START_TEST(without_threads_the_step_is_queued_once) {
  int done = 0;
  close_engine();
  config.threads = false;
  open_engine();
  engine_known_follower(e, 7, NULL, "");
  ck_assert_int_eq(engine_upgrade_async(e, false, answered, &done), DW_UNSUPPORTED);
  engine_known_reads(e, 7, 2, 2);
  ck_assert_int_eq(engine_upgrade_async(e, false, answered, &done), DW_OK);
  ck_assert_int_eq(engine_upgrade_async(e, false, answered, &done), DW_STALE);
  while (engine_step(e)) continue;
  ck_assert(done && engine_format(e) == 2 && written() == 1);
  ck_assert_int_eq(engine_upgrade_async(e, false, answered, &done), DW_INVALID);
}
END_TEST

START_TEST(only_a_primary_that_reads_it_makes_the_step) {
  close_engine();
  config.reads = 1;
  open_engine();
  ck_assert_int_eq(dw_upgrade_finish(e, NULL), DW_UNSUPPORTED);
  ck_assert_ptr_nonnull(strstr(dw_last_error(), "this node supports only data formats up to 1"));
  close_engine();
  config.reads = 0;
  options.role = DW_FOLLOWER;
  memcpy(dir + strlen(dir), "-f", 3);
  open_engine();
  ck_assert_int_eq(dw_upgrade_finish(e, NULL), DW_READ_ONLY);
}
END_TEST

/* ---- what is written ---------------------------------------------------------------------------------------- */

static struct buf scratch;

/* The payload of the block that has this LSN, and its version. */
static unsigned logged(dw_lsn lsn, const uint8_t **raw, size_t *n) {
  struct wal_cursor *c;
  struct wal_block *b;
  const struct wal_pos from = at(e).oldest;
  unsigned version;
  ck_assert_int_eq(wal_cursor_open(engine_wal(e), &from, &c), DW_OK);
  for (;;) {
    ck_assert_int_eq(wal_cursor_next(c, UINT64_MAX, &b), DW_OK);
    if (b->h.kind == BLOCK_COMMITS && block_last_lsn(&b->h) >= lsn) break;
    wal_block_unref(b);
  }
  ck_assert_int_eq(wal_block_raw(b, &scratch, raw, n), DW_OK);
  if (*raw != scratch.data) {
    scratch.len = 0;
    ck_assert_int_eq(buf_append(&scratch, *raw, *n), DW_OK);
    *raw = scratch.data;
  }
  version = b->h.version;
  static const uint8_t reserved[] = {5,  8,  9,  10,  11,  15,  72,  73,  74,  75,  76,
                                     77, 78, 79, 112, 113, 114, 115, 116, 117, 118, 119};
  for (size_t i = 0; version == 1 && i < sizeof reserved; i++) ck_assert_uint_eq(b->bytes[reserved[i]], 0);
  wal_block_unref(b);
  wal_cursor_close(c);
  return version;
}

static void expect_logged(dw_lsn lsn, unsigned version, const void *bytes, size_t n) {
  const uint8_t *raw;
  size_t got;
  ck_assert_uint_eq(logged(lsn, &raw, &got), version);
  ck_assert_uint_eq(got, n);
  ck_assert_mem_eq(raw, bytes, n);
}
#define EXPECT_LOGGED(lsn, version, text) expect_logged(lsn, version, (text), sizeof(text) - 1)

/* Nothing that a call leaves unset is zero by chance. */
static void dirty_stack(void) {
  volatile char bytes[4096];
  for (size_t i = 0; i < sizeof bytes; i++) bytes[i] = (char)0xA5;
}

START_TEST(a_plain_commit_has_the_bytes_of_the_first_release) {
  dw_batch *b = dw_batch_create();
  for (dw_lsn first = 1; first < 8; first += 3) {
    put("key", "value");
    ck_assert_int_eq(dw_delete(e, NULL, "key", 3, NULL), DW_OK);
    dw_batch_clear(b);
    dw_batch_put(b, "a", 1, NULL, 0);
    dw_batch_delete(b, "b", 1);
    int done = 0;
    dirty_stack();
    ck_assert_int_eq(dw_write_async(e, NULL, b, answered, &done), DW_OK);
    ck_assert_int_eq(dw_drain(e, 60000), DW_OK);
    EXPECT_LOGGED(first, 1,
                  "\0\1\14"
                  "\1\4\1key\5value");
    EXPECT_LOGGED(first + 1, 1,
                  "\0\1\6"
                  "\0\4\1key");
    EXPECT_LOGGED(first + 2, 1,
                  "\0\2\11"
                  "\1\2\1a\0"
                  "\0\2\1b");
    if (first == 1) upgrade(), first++; /* and so they have behind the step */
  }
  dw_batch_destroy(b);
}
END_TEST

START_TEST(what_is_new_is_written_in_blocks_of_version_2_behind_the_step_only) {
  dw_batch *b = dw_batch_create();
  const dw_range range = {"b", 1, "c", 1};
  ck_assert_int_eq(batch_put_in(b, NS_DATABASE_1, "k", 1, "v", 1), DW_OK);
  ck_assert_int_eq(batch_extend(b, EXT_USER, "joe", 3), DW_OK);
  ck_assert_int_eq(batch_delete_range(b, NS_USER, &range), DW_OK);
  ck_assert_int_eq(batch_extend(b, EXT_TOKEN | EXT_MUST, "t", 1), DW_OK);
  ck_assert_int_eq(batch_extend(b, EXT_TOKEN, "t", 1), DW_INVALID);
  ck_assert_int_eq(batch_delete_range(b, NS_TOKENS, NULL), DW_OK);
  ck_assert_int_eq(batch_delete_in(b, NS_TOKENS, "x", 1), DW_OK);
  ck_assert_int_eq(dw_write(e, NULL, b, NULL), DW_UNSUPPORTED);
  ck_assert_ptr_nonnull(strstr(dw_last_error(), "nothing was written"));
  ck_assert_uint_eq(written(), 0);
  upgrade();
  ck_assert_int_eq(dw_write(e, NULL, b, NULL), DW_OK);
  EXPECT_LOGGED(2, 2,
                "\1\10"
                "\x81\1t"
                "\3\3joe"
                "\4\27"
                "\1\2\21k\1v"
                "\2\2\1b\2\1c"
                "\2\2\2\0\1\3"
                "\0\2\2x");
  dw_batch_destroy(b);
}
END_TEST

START_TEST(ranges_that_are_empty_add_nothing_and_wrong_ones_are_refused) {
  dw_batch *b = dw_batch_create();
  static const char long_key[DW_MAX_KEY_BYTES + 1];
  const dw_range none[] = {{"b", 1, "b", 1}, {"b", 1, "a", 1}, {"ab", 2, "a", 1}, {NULL, 0, "", 0}};
  for (size_t i = 0; i < sizeof none / sizeof *none; i++) {
    ck_assert_int_eq(batch_delete_range(b, NS_USER, &none[i]), DW_OK);
    ck_assert_uint_eq(dw_batch_count(b), 0);
  }
  ck_assert_int_eq(batch_delete_range(b, NS_USER, &(dw_range){"a", 1, long_key, sizeof long_key}), DW_INVALID);
  ck_assert_int_eq(batch_delete_range(b, NS_SYSTEM, NULL), DW_INVALID);
  ck_assert_int_eq(batch_put_in(b, NS_SYSTEM, "a", 1, "", 0), DW_INVALID);
  ck_assert_int_eq(batch_extend(b, EXT_RESULT, long_key, WAL_MAX_EXTENSION_BYTES), DW_INVALID);
  ck_assert_int_eq(batch_put_head(b, 0, NS_USER, "a", 1, &(struct value_head){0}, "", 0), DW_INVALID);
  ck_assert(b->body.len == 0 && b->kind == BATCH_PLAIN);
  dw_batch_destroy(b);
}
END_TEST

/* A user's value that begins with the tag. */
static size_t tricky(char *val, size_t n) {
  memset(val, 'x', n);
  memcpy(val, &(uint64_t){e->value_tag}, 8);
  return n;
}

static void expect_value(const char *key, const char *val, size_t n) {
  dw_value v;
  ck_assert_int_eq(dw_get(e, NULL, key, strlen(key), &v), DW_OK);
  ck_assert_uint_eq(v.size, n);
  ck_assert_mem_eq(v.data, val, n);
  dw_value_release(&v);
}

START_TEST(a_users_value_that_begins_with_the_tag_is_read_as_it_was_given) {
  static char val[LARGE_WRITE_BYTES + 1];
  const size_t sizes[] = {8, 9, 10, 30, 2000, sizeof val};
  dw_batch *b = dw_batch_create();
  upgrade();
  for (size_t i = 0; i < sizeof sizes / sizeof *sizes; i++) {
    const size_t n = tricky(val, sizes[i]);
    int done[3] = {0};
    ck_assert_int_eq(dw_put(e, NULL, "put", 3, val, n, NULL), DW_OK);
    dw_batch_clear(b);
    dw_batch_put(b, "plain", 5, "p", 1);
    dw_batch_put(b, "batch", 5, val, n);
    ck_assert_int_eq(dw_write(e, NULL, b, NULL), DW_OK);
    ck_assert_int_eq(dw_write_async(e, NULL, b, answered, &done[0]), DW_OK);
    dw_drain(e, 60000);
    expect_value("put", val, n);
    expect_value("batch", val, n);
    expect_value("plain", "p", 1);
    dw_batch_clear(b);
    dw_batch_put(b, "taken", 5, val, n);
    engine_write_ahead(e, b);
    ck_assert_int_eq(engine_write_taking(e, NULL, b, answered, &done[1]), DW_OK);
    dw_drain(e, 60000);
    expect_value("taken", val, n);
  }
  dw_batch_destroy(b);
}
END_TEST

START_TEST(a_header_is_written_in_front_of_the_value_and_beside_plain_ones) {
  const struct value_head head = {.deadline_ms = 0x0102030405060708};
  char val[12], bytes[100] = "\0\4\100"
                             "\1\2\1a\26";
  dw_batch *b = dw_batch_create();
  upgrade();
  const uint64_t tag = e->value_tag;
  tricky(val, sizeof val);
  dw_batch_put(b, "a", 1, val, sizeof val); /* before the batch knows the tag */
  ck_assert_int_eq(batch_put_head(b, tag, NS_USER, "h", 1, &head, "v", 1), DW_OK);
  dw_batch_put(b, "b", 1, val, sizeof val);
  dw_batch_put(b, "c", 1, "v", 1);
  ck_assert_int_eq(dw_write(e, NULL, b, NULL), DW_OK);
  const uint8_t *raw;
  size_t n;
  ck_assert_uint_eq(logged(2, &raw, &n), 1); /* by its grammar a plain one */
  memcpy(bytes + 8, &tag, 8);
  memcpy(bytes + 18, val, 12);
  static const uint8_t next[] = {1, 2, 1, 'h', 19}, rest[] = {0, 8, 8, 7, 6, 5, 4, 3, 2, 1, 'v'};
  memcpy(bytes + 30, next, sizeof next);
  memcpy(bytes + 35, &tag, 8);
  memcpy(bytes + 43, rest, sizeof rest);
  ck_assert_uint_eq(n, 54 + 27 + 6);
  bytes[2] = (char)(n - 3);
  ck_assert_mem_eq(raw, bytes, 54);
  expect_value("a", val, sizeof val);
  expect_value("b", val, sizeof val);
  expect_value("c", "v", 1);
  expect_value("h", "v", 1);
  b->tag++;
  ck_assert_int_eq(dw_write(e, NULL, b, NULL), DW_INVALID);
  dw_batch_destroy(b);
}
END_TEST

static void teardown(void) {
  buf_free(&scratch);
  engine_fixture_end();
}

int main(void) {
  Suite *s = suite_create("upgrade");
  TCase *t = tcase_create("judge");
  tcase_add_test(t, everybody_who_may_have_to_read_it_is_asked);
  tcase_add_test(t, who_is_away_for_longer_than_log_is_kept_is_not_asked_but_for_peers);
  tcase_add_test(t, a_peer_that_has_never_answered_holds_it_up);
  tcase_add_test(t, a_peer_that_has_connected_as_a_follower_has_responded);
  tcase_add_test(t, it_waits_where_followers_may_have_been_forgotten_and_for_nobody_once_somebody_says_finish);
  tcase_add_test(t, a_relay_holds_it_up_for_who_follows_it_but_reads_it_itself);
  tcase_add_test(t, more_nodes_than_are_shown_are_counted);
  suite_add_tcase(s, t);
  t = tcase_create("engine");
  tcase_add_checked_fixture(t, setup, teardown);
  tcase_add_test(t, a_follower_that_has_not_said_what_it_reads_holds_the_step_up);
  tcase_add_test(t, a_directory_of_the_first_release_waits_as_long_as_log_is_kept);
  tcase_add_test(t, finish_asks_nobody);
  tcase_add_test(t, whoever_needs_it_at_once_there_is_one_step);
  tcase_add_test(t, a_step_that_is_in_doubt_is_not_made_again);
  tcase_add_test(t, without_threads_the_step_is_queued_once);
  tcase_add_test(t, only_a_primary_that_reads_it_makes_the_step);
  tcase_add_test(t, a_plain_commit_has_the_bytes_of_the_first_release);
  tcase_add_test(t, what_is_new_is_written_in_blocks_of_version_2_behind_the_step_only);
  tcase_add_test(t, ranges_that_are_empty_add_nothing_and_wrong_ones_are_refused);
  tcase_add_test(t, a_users_value_that_begins_with_the_tag_is_read_as_it_was_given);
  tcase_add_test(t, a_header_is_written_in_front_of_the_value_and_beside_plain_ones);
  suite_add_tcase(s, t);
  return check_main(s);
}
