/* Tests how a follower applies, recovers and reads version 2 blocks: values with headers, range deletes, namespaces and
 * extensions. Content from a newer release must leave the node intact. The tests build the log by hand, in the format
 * of wal/format.h. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "engine/core/internal.h"
#include "engine/core/store_ref.h"
#include "engine/format/format_key.h"
#include "engine/format/value_header.h"
#include "engine/lifecycle/applied_lsn_file.h"
#include "tests/support/await.h"
#include "tests/support/check_main.h"
#include "tests/support/fixtures/engine_fixture.h"
#include "tests/support/fixtures/store_fixture.h"
#include "wal/base/status.h"

static const uint64_t tag = 0x1122334455667788u;
static struct hash128 cluster = {{7}};
static struct wal_pos end; /* of the log */
static dw_lsn committed;   /* as the next block says */
static char value[32768];
static size_t padding; /* of random values, behind a number */

/* ---- writing the log ------------------------------------------------------------------------------------- */

static struct buf body, payload;
static uint32_t ops, commits;

static void bytes(struct buf *b, const void *p, size_t n) {
  ck_assert_int_eq(buf_append(b, p, n), DW_OK);
}
static void number(struct buf *b, uint32_t v) {
  uint8_t out[5];
  bytes(b, out, varint32_put(out, v));
}
static void key(uint8_t ns, const char *name) {
  number(&body, (uint32_t)strlen(name) + 1);
  bytes(&body, &ns, 1);
  bytes(&body, name, strlen(name));
}

static void op_put(uint8_t ns, const char *name, const void *val, size_t n) {
  bytes(&body, &(uint8_t){OP_PUT}, 1);
  key(ns, name);
  number(&body, (uint32_t)n);
  bytes(&body, val, n);
  ops++;
}
static void op_delete(uint8_t ns, const char *name) {
  bytes(&body, &(uint8_t){OP_DELETE}, 1);
  key(ns, name);
  ops++;
}
/* to "": the namespace's end. */
static void op_range(uint8_t ns, const char *from, const char *to) {
  bytes(&body, &(uint8_t){OP_DELETE_RANGE}, 1);
  key(ns, from);
  key(*to ? ns : (uint8_t)(ns + 1), to);
  ops++;
}

static void commit_extended(const void *ext, size_t n) {
  bytes(&payload, &(uint8_t){n ? COMMIT_EXTENDED : 0}, 1);
  if (n) number(&payload, (uint32_t)n);
  if (n) bytes(&payload, ext, n);
  number(&payload, ops);
  number(&payload, (uint32_t)body.len);
  bytes(&payload, body.data, body.len);
  body.len = 0;
  ops = 0;
  commits++;
}
static void commit(void) {
  commit_extended(NULL, 0);
}

/* What was committed so far becomes a block, which the follower gets. */
static void ship_as(uint8_t version, uint64_t sealed_with) {
  const struct block_header like = {.version = version,
                                    .kind = BLOCK_COMMITS,
                                    .need = {.mode = 1, .ack = 2, .durability = 1},
                                    .commit_count = commits,
                                    .epoch = 1,
                                    .first_lsn = end.lsn + 1,
                                    .commit_lsn = committed};
  struct wal_block *b;
  const uint8_t seal[WAL_SEAL_BYTES] = {0};
  if (sealed_with) bytes(&payload, seal, sizeof seal);
  ck_assert_int_eq(wal_block_create(&like, payload.data, payload.len, !sealed_with, &b), DW_OK);
  if (sealed_with) {
    b->h.flags = BLOCK_SEALED;
    b->h.key_id = sealed_with;
    b->h.raw_bytes -= WAL_SEAL_BYTES;
  }
  block_header_seal(&b->h, &end.chain, b->bytes);
  end = (struct wal_pos){block_last_lsn(&b->h), 1, b->h.chain};
  int rc = engine_replica_append(e, &b, 1);
  ck_assert_msg(rc == DW_OK, "append: %s", dw_last_error());
  wal_block_unref(b);
  payload.len = 0;
  commits = 0;
}
static void ship(void) {
  ship_as(2, 0);
}

static void apply(void) {
  engine_replica_commit(e, end.lsn);
  if (config.threads)
    AWAIT("it is applied", at(e).applied.lsn == end.lsn);
  else
    while (engine_step(e)) {
    }
  ck_assert_uint_eq(at(e).applied.lsn, end.lsn);
}

/* A reader waits only briefly for the node to note what it has applied. */
static dw_engine *open_beside(void) {
  dw_engine *beside;
  struct wal_pos noted;
  AWAIT("the note for readers", applied_lsn_file_read(env_posix(), dir, &noted) && noted.lsn == end.lsn);
  ck_assert_int_eq(dw_open_read_only(dir, &options, &beside), DW_OK);
  return beside;
}

static void op_format(uint32_t format) {
  uint8_t record[CLUSTER_FORMAT_BYTES] = {0};
  put_u32(record, format);
  memcpy(record + 8, &tag, sizeof tag);
  op_put(NS_CLUSTER, CLUSTER_FORMAT_KEY, record, sizeof record);
}

static void op_headed(const char *name, const char *val) {
  uint8_t stored[200];
  size_t n = value_head_put(tag, &(struct value_head){.deadline_ms = 99}, stored);
  const int more = snprintf((char *)stored + n, sizeof stored - n, "%s", val);
  op_put(NS_USER, name, stored, n + (size_t)more);
}

static void setup(void) {
  engine_fixture_start();
  options.role = DW_FOLLOWER;
  body.len = payload.len = 0;
  ops = commits = 0;
  committed = 0;
  padding = 0;
}

static void begin(void) {
  open_engine();
  ck_assert_int_eq(engine_adopt_cluster(e, &cluster), DW_OK);
  end = wal_genesis(&cluster);
  replica_append(&end, 1, NULL, 0);
}

/* In memory, without threads: closing it is a crash, which the log makes up for. */
static void begin_forgetful(void) {
  config.threads = false;
  config.store = store_mem();
  begin();
}

/* What is in the store now. */
static uint32_t marker_version(void) {
  struct engine_checkpoint copy;
  struct store *s;
  const struct store_options so = {.env = e->env, .read_only = true, .must_exist = true};
  char *val;
  size_t n;
  ck_assert_int_eq(engine_checkpoint_create(e, "copy", &copy), DW_OK);
  ck_assert_int_eq(store_rocksdb()->open(copy.path, &so, &s), DW_OK);
  ck_assert_int_eq(store_get_copy(s, STORE_MARKER_KEY, STORE_MARKER_KEY_BYTES, &val, &n), DW_OK);
  const uint32_t version = get_u32((const uint8_t *)val);
  store_free_copy(val);
  s->ops->close(s);
  return version;
}

/* ---- headers --------------------------------------------------------------------------------------------- */

static void expect_everywhere(dw_engine *from, const char *name, const char *val) {
  const size_t klen = strlen(name), n = strlen(val);
  dw_value v;
  char into[64];
  size_t got = 0;
  int rcs[1];
  ck_assert_int_eq(dw_get(from, NULL, name, klen, &v), DW_OK);
  ck_assert(v.size == n && memcmp(v.data, val, n) == 0);
  dw_value_release(&v);
  ck_assert_int_eq(dw_get_into(from, NULL, name, klen, into, sizeof into, &got), DW_OK);
  ck_assert(got == n && memcmp(into, val, n) == 0);
  ck_assert_int_eq(dw_get_many(from, NULL, 1, (const void *[]){name}, &klen, &v, rcs), DW_OK);
  ck_assert(rcs[0] == DW_OK && v.size == n && memcmp(v.data, val, n) == 0);
  dw_value_release(&v);
  dw_snapshot *snap;
  dw_iter *it[2];
  ck_assert_int_eq(dw_snapshot_create(from, NULL, &snap), DW_OK);
  ck_assert_int_eq(dw_snapshot_get(snap, name, klen, &v), DW_OK);
  ck_assert(v.size == n && memcmp(v.data, val, n) == 0);
  dw_value_release(&v);
  ck_assert_int_eq(dw_snapshot_iter(snap, NULL, &it[0]), DW_OK);
  ck_assert_int_eq(dw_iter_create(from, NULL, &it[1]), DW_OK);
  for (int i = 0; i < 2; i++) {
    dw_iter_seek(it[i], name, klen);
    const char *seen = dw_iter_value(it[i], &got);
    ck_assert(seen && got == n && memcmp(seen, val, n) == 0);
    dw_iter_destroy(it[i]);
  }
  dw_snapshot_destroy(snap);
}

START_TEST(no_reader_sees_the_header_of_a_value) {
  begin();
  op_put(NS_USER, "old", "plain", 5);
  commit();
  ship_as(WAL_BLOCK_PLAIN, 0);
  apply();
  ck_assert_uint_eq(engine_format(e), 1);
  op_format(2);
  commit();
  op_headed("new", "value");
  op_headed("empty", "");
  commit();
  ship(); /* both in one store write */
  apply();
  ck_assert_uint_eq(engine_format(e), 2);
  ck_assert_uint_eq(atomic_load(&e->value_tag), tag);
  for (int round = 0; round < 3; round++) {
    expect_everywhere(e, "old", "plain");
    expect_everywhere(e, "new", "value");
    expect_everywhere(e, "empty", "");
    dw_engine *beside = open_beside(); /* round 0: from the log, then from files */
    expect_everywhere(beside, "old", "plain");
    expect_everywhere(beside, "new", "value");
    ck_assert_int_eq(engine_close(beside), DW_OK);
    close_engine();
    open_engine();
    ck_assert_uint_eq(engine_format(e), 2);
  }
}
END_TEST

START_TEST(from_format_2_on_the_store_says_so_to_older_releases) {
  begin();
  op_put(NS_USER, "a", "1", 1);
  commit();
  ship(); /* of version 2, but nothing in it changes how the store is read */
  apply();
  ck_assert_uint_eq(marker_version(), 1);
  op_format(2);
  commit();
  ship();
  apply();
  ck_assert_uint_eq(marker_version(), 2);
  op_put(NS_USER, "a", "2", 1);
  commit();
  ship_as(WAL_BLOCK_PLAIN, 0);
  apply();
  ck_assert_uint_eq(marker_version(), 2);
}
END_TEST

/* ---- ranges ---------------------------------------------------------------------------------------------- */

#define KEYS 40
static const uint8_t spaces[] = {NS_USER, NS_TOKENS};
static int model[2][KEYS]; /* 0: not there */
static unsigned seed;

static int below(int n) {
  return (int)((unsigned)rand_r(&seed) % (unsigned)n);
}
static const char *name(int k) {
  static char text[4][8];
  static int turn;
  char *t = text[turn++ % 4];
  snprintf(t, sizeof text[0], "k%02d", k);
  return t;
}

static void random_op(void) {
  const int ns = below(2), k = below(KEYS);
  switch (below(8)) {
  case 0:
    op_delete(spaces[ns], name(k));
    model[ns][k] = 0;
    break;
  case 1: {
    const int to = k + 1 + below(KEYS / 2);
    op_range(spaces[ns], name(k), to < KEYS ? name(to) : "");
    for (int i = k; i < to && i < KEYS; i++) model[ns][i] = 0;
    break;
  }
  default: {
    const int v = 1 + below(1000000);
    memcpy(value, &v, sizeof v);
    op_put(spaces[ns], name(k), value, sizeof v + padding);
    model[ns][k] = v;
  }
  }
}

static void random_block(void) {
  for (int c = 1 + below(4); c > 0; c--) {
    for (int n = 1 + below(6); n > 0; n--) random_op();
    commit();
  }
  ship();
}

static void compare(dw_engine *with) {
  struct store *s = with->store->store;
  for (int ns = 0; ns < 2; ns++) {
    struct store_iter *it;
    ck_assert_int_eq(s->ops->iter_create(s, spaces[ns], &it), DW_OK);
    it->ops->iter_first(it);
    for (int k = 0; k < KEYS; k++) {
      size_t n;
      if (!model[ns][k]) continue;
      ck_assert_msg(it->ops->iter_valid(it), "seed %u: %s is missing", seed, name(k));
      const char *at_key = it->ops->iter_key(it, &n);
      ck_assert_msg(n == 3 && memcmp(at_key, name(k), 3) == 0, "%.*s where %s should be", (int)n, at_key, name(k));
      ck_assert(memcmp(it->ops->iter_value(it, &n), &model[ns][k], sizeof(int)) == 0);
      it->ops->iter_next(it);
    }
    size_t n; /* what a test puts besides comes behind them */
    ck_assert(!it->ops->iter_valid(it) || *it->ops->iter_key(it, &n) == 'l');
    it->ops->iter_destroy(it);
  }
}

START_TEST(ranges_delete_what_is_there_at_their_place_in_the_log) {
  begin_forgetful();
  memset(model, 0, sizeof model);
  for (seed = 1; seed < 400; seed++) {
    const unsigned round = seed;
    for (int blocks = below(12); blocks >= 0; blocks--) random_block(); /* one store write */
    apply();
    compare(e);
    seed = round;
    if (round % 50 == 0) {
      close_engine(); /* forgets what was applied, or what came since a flush */
      open_engine();
      apply();
      compare(e);
    }
    if (round % 70 == 0) ck_assert_int_eq(e->store->store->ops->flush(e->store->store, true), DW_OK);
  }
}
END_TEST

START_TEST(readers_beside_the_node_see_what_ranges_left) {
  begin();
  memset(model, 0, sizeof model);
  for (seed = 1000; seed < 1012; seed++) {
    const unsigned round = seed;
    for (int blocks = 20; blocks > 0; blocks--) random_block();
    apply();
    compare(e);
    dw_engine *beside = open_beside();
    compare(beside);
    ck_assert_int_eq(engine_close(beside), DW_OK);
    seed = round;
    if (round % 4 == 0) ck_assert_int_eq(e->store->store->ops->flush(e->store->store, true), DW_OK);
  }
}
END_TEST

/* At open two threads make batches ready side by side, files for the store among them, and put them there in order. */
START_TEST(a_replay_in_batches_deletes_ranges_in_their_order) {
  config.threads = false; /* nothing is applied before the log is opened again */
  config.replay_bytes = 256u << 10;
  begin();
  memset(model, 0, sizeof model);
  for (seed = 1; seed <= 80;) {
    const unsigned round = seed;
    padding = round % 10 == 0 ? 10 : 30000; /* some are not worth a file */
    random_block();
    seed = round + 1;
  }
  /* The last batch has the step itself; or a second thread makes it ready before that with the step is in the store. */
  for (int batch = 0; batch < 2; batch++) {
    if (batch == 1 - _i) {
      op_format(2);
      op_headed("last", "value");
    }
    for (int i = 0; i < 8; i++) op_put(NS_DATABASE_1, name(i), value, sizeof value);
    commit();
    ship();
  }
  const dw_lsn last = committed = end.lsn;
  op_put(NS_USER, "pending", "", 0);
  commit();
  ship();
  ck_assert_uint_eq(at(e).applied.lsn, 0);
  close_engine();
  config.threads = _i;
  open_engine();
  ck_assert_uint_eq(at(e).applied.lsn, last);
  expect("last", "value");
  compare(e);
  ck_assert_uint_eq(marker_version(), 2);
}
END_TEST

/* ---- what this release does not know ------------------------------------------------------------------------ */

/* Who reads beside it, or instead of it, sees the same, and why there is no more. */
static void check_beside(void) {
  dw_engine *beside, *node = e;
  struct engine_condition c;
  ck_assert_int_eq(dw_open_read_only(dir, &options, &beside), DW_OK);
  engine_condition(beside, &c);
  ck_assert(c.newer && strstr(c.why, "LSN 2"));
  e = beside;
  expect("a", "1");
  expect("b", NULL);
  e = node;
  ck_assert_int_eq(engine_close(beside), DW_OK);
}

static void check_whole(void) {
  struct engine_condition c;
  expect("a", "1");
  expect("b", NULL);
  engine_condition(e, &c);
  ck_assert(c.newer && !c.damaged && !c.stopped && !c.store_rc);
  ck_assert_msg(strstr(c.why, "LSN 2") != NULL, "%s", c.why);
  ck_assert_uint_eq(at(e).applied.lsn, 1);
  ck_assert_uint_eq(at(e).tail.lsn, end.lsn); /* nothing was cut */
  ck_assert_int_eq(engine_sound(e), DW_UNSUPPORTED);
}

START_TEST(a_follower_that_does_not_know_what_comes_next_shows_what_it_has) {
  static const uint8_t must[] = {EXT_MUST | 99, 1, 'x'};
  begin();
  op_put(NS_USER, "a", "1", 1);
  commit();
  ship();
  op_put(NS_USER, "b", "2", 1);
  switch (_i) {
  case 0: commit_extended(must, sizeof must); break;
  case 1:
    op_format(ENGINE_READS + 1);
    commit();
    break;
  default: commit();
  }
  ship_as(2, _i == 2 ? 5 : 0);
  engine_replica_commit(e, end.lsn);
  struct engine_condition c;
  AWAIT("it says so", (engine_condition(e, &c), c.newer));
  check_whole();
  op_put(NS_USER, "c", "3", 1);
  commit();
  committed = end.lsn;
  ship(); /* its log goes on, and is acknowledged */
  engine_replica_commit(e, end.lsn);
  check_whole();
  close_engine();
  open_engine(); /* meets it in its replay */
  check_whole();
  check_beside();
  close_engine();
  options.role = DW_PRIMARY;
  ck_assert_int_eq(engine_open(dir, &options, &config, &e), DW_UNSUPPORTED);
  ck_assert_ptr_nonnull(strstr(dw_last_error(), "LSN 2"));
  options.role = DW_FOLLOWER;
  open_engine();
  check_whole();
}
END_TEST

static bool asked;
static const char *peer_name(void *ctx, size_t peer) {
  (void)ctx, (void)peer;
  return "peer";
}
static int peer_fetch(void *ctx, size_t peer, const struct block_ask *ask, const atomic_bool *stop,
                      struct wal_block ***blocks, size_t *n) {
  (void)ctx, (void)peer, (void)ask, (void)stop, (void)blocks;
  asked = true;
  *n = 0;
  return DW_OK;
}

static struct hash128 log_bytes(const char *log) {
  char path[500];
  uint8_t *data;
  size_t n;
  snprintf(path, sizeof path, "%s/00000000000000000001-00000001.wal", log);
  ck_assert_int_eq(env_read_file(env_posix(), path, SIZE_MAX / 2, &data, &n), DW_OK);
  const struct hash128 hash = hash128(data, n);
  free(data);
  return hash;
}

/* A directory that a newer program has written to. */
START_TEST(a_log_that_ends_in_a_newer_block_is_left_as_it_is) {
  const struct block_source peers = {.count = 1, .name = peer_name, .fetch = peer_fetch};
  begin();
  op_put(NS_USER, "a", "1", 1);
  commit();
  ship();
  apply();
  op_put(NS_USER, "b", "2", 1);
  commit();
  ship_as(WAL_BLOCK_VERSION + 1, 0);
  close_engine();
  char log[300];
  snprintf(log, sizeof log, "%s/wal-000001", dir);
  const struct hash128 before = log_bytes(log);
  config.source = &peers;
  asked = false;
  ck_assert_int_eq(engine_open(dir, &options, &config, &e), DW_UNSUPPORTED);
  ck_assert_msg(strstr(dw_last_error(), ".wal") && strstr(dw_last_error(), "LSN 2"), "%s", dw_last_error());
  ck_assert(!asked);
  check_beside();
  struct wal_inspect how = {0};
  struct wal_inspect_report report;
  ck_assert_int_eq(wal_inspect(env_posix(), log, &how, &report), DW_UNSUPPORTED);
  ck_assert_ptr_nonnull(strstr(dw_last_error(), "LSN 2"));
  struct wal_damage *damage = NULL;
  size_t n = 0;
  ck_assert_int_eq(wal_list_damage(&(struct wal_find){.env = env_posix(), .dir = log}, &damage, &n), DW_UNSUPPORTED);
  ck_assert_uint_eq(n, 0);
  free(damage);
  const struct hash128 after = log_bytes(log);
  ck_assert(hash128_eq(&before, &after));
}
END_TEST

START_TEST(extensions_that_are_not_known_are_passed_over) {
  static const uint8_t may[] = {EXT_TOKEN, 1, 't', 99, 2, 'x', 'y'};
  begin_forgetful();
  op_put(NS_USER, "a", "1", 1);
  commit_extended(may, sizeof may);
  ship();
  apply();
  expect("a", "1");
}
END_TEST

int main(void) {
  Suite *s = suite_create("blocks of version 2");
  TCase *t = tcase_create("newer");
  tcase_add_checked_fixture(t, setup, engine_fixture_end);
  tcase_add_test(t, no_reader_sees_the_header_of_a_value);
  tcase_add_test(t, from_format_2_on_the_store_says_so_to_older_releases);
  tcase_add_test(t, ranges_delete_what_is_there_at_their_place_in_the_log);
  tcase_add_test(t, readers_beside_the_node_see_what_ranges_left);
  tcase_add_loop_test(t, a_replay_in_batches_deletes_ranges_in_their_order, 0, 2);
  tcase_add_loop_test(t, a_follower_that_does_not_know_what_comes_next_shows_what_it_has, 0, 3);
  tcase_add_test(t, a_log_that_ends_in_a_newer_block_is_left_as_it_is);
  tcase_add_test(t, extensions_that_are_not_known_are_passed_over);
  suite_add_tcase(s, t);
  return check_main(s);
}
