/* When may a checkpoint replace what a follower has, and what is there afterwards? */
#include <pthread.h>
#include <sched.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "tests/support/check_main.h"
#include "tests/support/fixtures/engine_fixture.h"
#include "wal/base/files/dir_handle.h"

/* The epoch that a manifest names becomes the log's; the store that came with it knows better. */
START_TEST(a_checkpoint_is_installed_only_at_the_boundary_that_its_store_names) {
  struct engine_checkpoint copy;
  struct hash128 cluster = {{7}};
  struct wal_pos pos = wal_genesis(&cluster);
  char incoming[400], store[420];
  options.role = DW_FOLLOWER;
  config = (struct engine_config){.store = store_mem()};
  open_engine();
  ck_assert_int_eq(engine_adopt_cluster(e, &cluster), DW_OK);
  replica_append(&pos, 3, NULL, 0);
  replica_append(&pos, 3, "\0\1\5\1\2\1k\0", 8);
  engine_replica_commit(e, 1);
  while (engine_step(e)) {
  }
  ck_assert_int_eq(engine_checkpoint_create(e, "c", &copy), DW_OK);
  ck_assert_uint_eq(copy.pos.epoch, 3);
  ck_assert_int_eq(engine_incoming(e, incoming, sizeof incoming), DW_OK);
  snprintf(store, sizeof store, "%s/store", incoming);
  ck_assert_int_eq(env_posix()->ops->rename(env_posix(), copy.path, store), DW_OK);
  copy.pos.epoch = 9;
  ck_assert_int_eq(engine_install(e, &cluster, &copy.pos), DW_CORRUPT);
  ck_assert_ptr_nonnull(strstr(dw_last_error(), "epoch"));
  static const char *const built[] = {"store-000002", "wal-000002"}; /* the next one needs the room */
  for (int i = 0; i < 2; i++) {
    bool there = true;
    snprintf(store, sizeof store, "%s/%s", dir, built[i]);
    ck_assert_int_eq(env_posix()->ops->exists(env_posix(), store, &there), DW_OK);
    ck_assert(!there);
  }
}
END_TEST

/* Two histories may have parted before the first commit, and the new primary has none yet. */
START_TEST(the_checkpoint_of_a_store_that_nothing_was_written_to_is_installed) {
  struct engine_checkpoint copy;
  struct hash128 cluster = {{7}};
  struct wal_pos pos;
  struct engine_positions p;
  char path[300], incoming[400], store[420];
  options.role = DW_FOLLOWER;
  config = (struct engine_config){.store = store_mem()};
  snprintf(path, sizeof path, "%s/from", dir);
  ck_assert_int_eq(engine_open(path, &options, &config, &e), DW_OK);
  ck_assert_int_eq(engine_adopt_cluster(e, &cluster), DW_OK);
  ck_assert_int_eq(engine_checkpoint_create(e, "c", &copy), DW_OK);
  ck_assert_uint_eq(copy.pos.lsn, 0);
  dw_engine *from = e;
  snprintf(path, sizeof path, "%s/to", dir);
  ck_assert_int_eq(engine_open(path, &options, &config, &e), DW_OK);
  adopt_and_append(&cluster, &pos, 1);
  engine_replica_commit(e, 1);
  while (engine_step(e)) {
  }
  struct wal_pos genesis = wal_genesis(&cluster);
  ck_assert_int_eq(engine_part(e, &(struct engine_parting){.at = genesis, .peer_id = 9, .rejoin = true}, NULL), DW_OK);
  ck_assert_int_eq(engine_incoming(e, incoming, sizeof incoming), DW_OK);
  snprintf(store, sizeof store, "%s/store", incoming);
  ck_assert_int_eq(env_posix()->ops->rename(env_posix(), copy.path, store), DW_OK);
  ck_assert_msg(engine_install(e, &cluster, &copy.pos) == DW_OK, "%s", dw_last_error());
  engine_positions(e, &p);
  ck_assert_uint_eq(p.applied.lsn, 0);
  ck_assert(hash128_eq(&p.tail.chain, &genesis.chain));
  ck_assert_int_eq(engine_close(from), DW_OK);
}
END_TEST

static void apply_all(dw_lsn lsn) {
  engine_replica_commit(e, lsn);
  while (engine_step(e)) {
  }
}

/* An older primary judges by the number of the epoch, and sends a checkpoint of a history in which it is another one.
 */
START_TEST(a_checkpoint_of_another_epoch_of_the_same_number_is_refused_until_what_is_here_is_kept) {
  struct engine_checkpoint copy;
  struct hash128 cluster = {{7}};
  struct wal_pos pos, common;
  char path[300], incoming[400], store[420];
  options.role = DW_FOLLOWER;
  config = (struct engine_config){.store = store_mem()};
  snprintf(path, sizeof path, "%s/from", dir);
  ck_assert_int_eq(engine_open(path, &options, &config, &e), DW_OK);
  adopt_and_append(&cluster, &pos, 2);
  replica_append(&pos, 2, NULL, 0);
  for (int i = 0; i < 5; i++) replica_append(&pos, 2, "\0\1\5\1\2\1k\0", 8);
  apply_all(7);
  ck_assert_int_eq(engine_checkpoint_create(e, "c", &copy), DW_OK);
  dw_engine *from = e;
  snprintf(path, sizeof path, "%s/to", dir);
  ck_assert_int_eq(engine_open(path, &options, &config, &e), DW_OK);
  adopt_and_append(&cluster, &pos, 1);
  common = pos;
  replica_append(&pos, 2, NULL, 0);
  replica_append(&pos, 2, "\0\1\5\1\2\1k\0", 8);
  apply_all(2);
  ck_assert_int_eq(engine_incoming(e, incoming, sizeof incoming), DW_OK);
  snprintf(store, sizeof store, "%s/store", incoming);
  ck_assert_int_eq(env_posix()->ops->rename(env_posix(), copy.path, store), DW_OK);
  ck_assert_int_eq(engine_install(e, &cluster, &copy.pos), DW_DIVERGED);
  ck_assert_ptr_nonnull(strstr(dw_last_error(), "data up to LSN 2 (epoch 2) has not been saved"));
  expect("k", "");
  ck_assert_int_eq(engine_part(e, &(struct engine_parting){.at = common, .peer_id = 9, .rejoin = true}, NULL), DW_OK);
  ck_assert_int_eq(engine_checkpoint_create(from, "c", &copy), DW_OK);
  ck_assert_int_eq(env_posix()->ops->rename(env_posix(), copy.path, store), DW_OK);
  ck_assert_msg(engine_install(e, &cluster, &copy.pos) == DW_OK, "%s", dw_last_error());
  ck_assert_uint_eq(at(e).applied.lsn, 7);
  ck_assert_int_eq(engine_close(from), DW_OK);
}
END_TEST

START_TEST(a_follower_without_a_log_installs_a_checkpoint_although_there_is_nothing_to_scrub) {
  struct engine_checkpoint copy;
  struct hash128 cluster = {{7}};
  struct wal_pos pos = wal_genesis(&cluster);
  struct engine_positions p = {0};
  char path[300], incoming[400], store[420], name[20];
  options.role = DW_FOLLOWER;
  config = (struct engine_config){.store = store_mem(), .threads = true};
  for (int i = 0; i < 10; i++) {
    dw_engine *from;
    snprintf(path, sizeof path, "%s/from%d", dir, i);
    ck_assert_int_eq(engine_open(path, &options, &config, &e), DW_OK);
    ck_assert_int_eq(engine_adopt_cluster(e, &cluster), DW_OK);
    pos = wal_genesis(&cluster);
    replica_append(&pos, 3, NULL, 0);
    replica_append(&pos, 3, "\0\1\5\1\2\1k\0", 8);
    engine_replica_commit(e, 1);
    for (p.applied.lsn = 0; p.applied.lsn < 1;) engine_positions(e, &p);
    snprintf(name, sizeof name, "c%d", i);
    ck_assert_int_eq(engine_checkpoint_create(e, name, &copy), DW_OK);
    from = e;
    snprintf(path, sizeof path, "%s/to%d", dir, i);
    ck_assert_int_eq(engine_open(path, &options, &config, &e), DW_OK);
    ck_assert_int_eq(engine_incoming(e, incoming, sizeof incoming), DW_OK);
    snprintf(store, sizeof store, "%s/store", incoming);
    ck_assert_int_eq(env_posix()->ops->rename(env_posix(), copy.path, store), DW_OK);
    ck_assert_msg(engine_install(e, &cluster, &copy.pos) == DW_OK, "%s", dw_last_error());
    expect("k", "");
    close_engine();
    ck_assert_int_eq(engine_close(from), DW_OK);
  }
}
END_TEST

/* Gets hold no reference to the store that they read: an install has to wait for them. Iterators hold one. */
struct install_reader {
  pthread_t thread;
  atomic_bool stop;
  atomic_uint_fast64_t reads;
  bool wrong;
};

static void *read_beside_installs(void *arg) {
  struct install_reader *r = arg;
  dw_read_options ro = {.consistency = DW_SESSION, .min_lsn = 1};
  while (!atomic_load(&r->stop)) {
    dw_value v = {0};
    dw_iter *it = NULL;
    if (dw_get(e, &ro, "k", 1, &v) != DW_OK || v.size != 0) r->wrong = true;
    dw_value_release(&v);
    if (dw_iter_create(e, &ro, &it) != DW_OK) r->wrong = true;
    if (it) dw_iter_seek_first(it);
    if (!it || !dw_iter_valid(it)) r->wrong = true;
    dw_iter_destroy(it);
    atomic_fetch_add(&r->reads, 1);
  }
  return NULL;
}

START_TEST(reads_go_on_while_checkpoints_replace_the_store) {
  static struct install_reader readers[3];
  struct engine_checkpoint copy;
  struct hash128 cluster = {{7}};
  struct wal_pos pos = wal_genesis(&cluster);
  struct engine_positions p = {0};
  char incoming[400], store[420];
  options.role = DW_FOLLOWER;
  config = (struct engine_config){.store = store_mem(), .threads = true};
  open_engine();
  ck_assert_int_eq(engine_adopt_cluster(e, &cluster), DW_OK);
  replica_append(&pos, 3, NULL, 0);
  replica_append(&pos, 3, "\0\1\5\1\2\1k\0", 8);
  engine_replica_commit(e, 1);
  while (p.applied.lsn < 1) engine_positions(e, &p);
  for (int i = 0; i < 3; i++) {
    readers[i] = (struct install_reader){.wrong = false};
    ck_assert_int_eq(pthread_create(&readers[i].thread, NULL, read_beside_installs, &readers[i]), 0);
  }
  for (int i = 0; i < 30; i++) {
    uint_fast64_t before = atomic_load(&readers[i % 3].reads);
    ck_assert_int_eq(engine_checkpoint_create(e, "c", &copy), DW_OK);
    ck_assert_int_eq(engine_incoming(e, incoming, sizeof incoming), DW_OK);
    snprintf(store, sizeof store, "%s/store", incoming);
    ck_assert_int_eq(env_posix()->ops->rename(env_posix(), copy.path, store), DW_OK);
    ck_assert_msg(engine_install(e, &cluster, &copy.pos) == DW_OK, "%s", dw_last_error());
    while (atomic_load(&readers[i % 3].reads) == before) sched_yield(); /* it reads from the new one */
  }
  for (int i = 0; i < 3; i++) {
    atomic_store(&readers[i].stop, true);
    pthread_join(readers[i].thread, NULL);
    ck_assert(!readers[i].wrong);
  }
}
END_TEST

/* ---- one that lacks what this node has --------------------------------------------------------- */

/* An unapplied tail is another matter: it may go, but not before it is in a file. */
START_TEST(a_checkpoint_that_lacks_what_is_applied_is_refused_until_that_is_kept) {
  struct hash128 cluster = {{7}};
  struct wal_pos pos = wal_genesis(&cluster), behind_1;
  struct engine_parted kept = {0};
  options.role = DW_FOLLOWER;
  config = (struct engine_config){.store = store_mem()};
  open_engine();
  adopt_and_append(&cluster, &pos, 1);
  behind_1 = pos;
  replica_append(&pos, 1, "\0\1\5\1\2\1k\0", 8);
  engine_replica_commit(e, 2);
  while (engine_step(e)) {
  }
  ck_assert_int_eq(engine_install(e, &cluster, &behind_1), DW_DIVERGED);
  ck_assert_ptr_nonnull(
      strstr(dw_last_error(), "has applied LSN 2, and its commits after the checkpoint's LSN 1 have not been saved"));
  ck_assert_int_eq(engine_part(e, &(struct engine_parting){.at = behind_1, .peer_id = 9, .rejoin = true}, &kept),
                   DW_OK);
  ck_assert(kept.commits == 1 && kept.complete);
  dw_status s;
  dw_status_get(e, &s);
  ck_assert(s.diverged_files == 1 && s.diverged_commits == 1);
  int rc = engine_install(e, &cluster, &behind_1); /* there is none in DIR/incoming: that is what it says now */
  ck_assert(rc != DW_OK && rc != DW_DIVERGED);
  replica_append(&pos, 1, "\0\1\5\1\2\1k\0", 8); /* what came since was not kept */
  ck_assert_int_eq(engine_install(e, &cluster, &behind_1), DW_DIVERGED);
}
END_TEST

/* A new primary's commit mark lags: its checkpoint may be older than the parting. This node may have acknowledged what
 * lies between them. */
START_TEST(an_older_checkpoint_does_not_cost_the_log_what_both_histories_have) {
  struct engine_checkpoint copy;
  struct hash128 cluster = {{7}};
  struct wal_pos pos, behind_2;
  struct engine_positions p;
  char path[300], incoming[400], store[420];
  options.role = DW_FOLLOWER;
  config = (struct engine_config){.store = store_mem()};
  snprintf(path, sizeof path, "%s/from", dir);
  ck_assert_int_eq(engine_open(path, &options, &config, &e), DW_OK);
  adopt_and_append(&cluster, &pos, 1);
  engine_replica_commit(e, 1);
  while (engine_step(e)) {
  }
  ck_assert_int_eq(engine_checkpoint_create(e, "c", &copy), DW_OK);
  dw_engine *from = e;
  snprintf(path, sizeof path, "%s/to", dir);
  ck_assert_int_eq(engine_open(path, &options, &config, &e), DW_OK);
  adopt_and_append(&cluster, &pos, 2);
  behind_2 = pos;
  replica_append(&pos, 1, "\0\1\5\1\2\1k\0", 8);
  engine_replica_commit(e, 3);
  while (engine_step(e)) {
  }
  ck_assert_int_eq(engine_part(e, &(struct engine_parting){.at = behind_2, .peer_id = 9, .rejoin = true}, NULL), DW_OK);
  ck_assert_int_eq(engine_incoming(e, incoming, sizeof incoming), DW_OK);
  snprintf(store, sizeof store, "%s/store", incoming);
  ck_assert_int_eq(env_posix()->ops->rename(env_posix(), copy.path, store), DW_OK);
  ck_assert_msg(engine_install(e, &cluster, &copy.pos) == DW_OK, "%s", dw_last_error());
  for (int again = 0; again < 2; again++) {
    engine_positions(e, &p);
    ck_assert_uint_eq(p.applied.lsn, 1);
    ck_assert_uint_eq(p.tail.lsn, 2);
    ck_assert_uint_eq(p.durable_lsn, 2);
    ck_assert_uint_eq(p.epoch, 1);
    ck_assert(hash128_eq(&p.tail.chain, &behind_2.chain));
    close_engine();
    ck_assert_int_eq(engine_open(path, &options, &config, &e), DW_OK);
  }
  pos = behind_2;
  replica_append(&pos, 2, NULL, 0); /* it goes on from there */
  replica_append(&pos, 2, "\0\1\5\1\2\1k\0", 8);
  engine_replica_commit(e, 3);
  while (engine_step(e)) {
  }
  engine_positions(e, &p);
  ck_assert_uint_eq(p.applied.lsn, 3);
  close_engine();
  ck_assert_int_eq(engine_close(from), DW_OK);
}
END_TEST

static void put_big(struct wal_pos *pos) { /* two fill a segment */
  static uint8_t raw[40000] = {0, 1};
  size_t n = 2 + varint32_put(raw + 2, 39006);
  n += varint32_put(raw + n, 1); /* OP_PUT */
  memcpy(raw + n, "\2\1k", 3);
  n += 3;
  n += varint32_put(raw + n, 38999);
  replica_append(pos, 1, (const char *)raw, n + 38999);
}

/* Then what both have can't go along: only a command takes that. */
START_TEST(an_older_checkpoint_is_refused_without_a_command_where_the_log_was_trimmed) {
  struct engine_checkpoint copy;
  struct hash128 cluster = {{7}};
  struct wal_pos pos, common;
  dw_lsn oldest;
  char incoming[400], store[420];
  options.role = DW_FOLLOWER;
  options.segment_bytes = 65536;
  config = (struct engine_config){.store = store_mem()};
  open_engine();
  adopt_and_append(&cluster, &pos, 1);
  engine_replica_commit(e, 1);
  while (engine_step(e)) {
  }
  ck_assert_int_eq(engine_checkpoint_create(e, "c", &copy), DW_OK);
  for (int i = 0; i < 4; i++) put_big(&pos);
  common = pos;
  for (int i = 0; i < 2; i++) put_big(&pos);
  engine_replica_commit(e, 7);
  while (engine_step(e)) {
  }
  ck_assert_int_eq(wal_trim(engine_wal(e), 4, &oldest), DW_OK);
  ck_assert_uint_gt(oldest, 2);
  ck_assert_int_eq(engine_incoming(e, incoming, sizeof incoming), DW_OK);
  snprintf(store, sizeof store, "%s/store", incoming);
  struct engine_parting parting = {.at = common, .peer_id = 9, .rejoin = true};
  for (int command = 0; command < 2; command++) {
    parting.incomplete_will_do = command;
    ck_assert_int_eq(engine_part(e, &parting, NULL), DW_OK);
    char cp[5000];
    snprintf(cp, sizeof cp, "cp -a %s %s", copy.path, store);
    dir_handle_restore_names(cp, sizeof cp); /* another process has other descriptors */
    ck_assert_int_eq(system(cp), 0);
    ck_assert_int_eq(engine_install(e, &cluster, &copy.pos), command ? DW_OK : DW_DIVERGED);
    if (!command) ck_assert_ptr_nonnull(strstr(dw_last_error(), "trimmed the log between them"));
  }
  /* Others count on this node for what is gone: until it has come again it may not speak for it. */
  struct engine_positions p;
  for (int again = 0; again < 2; again++) {
    engine_positions(e, &p);
    ck_assert(p.applied.lsn == 1 && p.tail.lsn == 1 && p.lacks);
    close_engine();
    open_engine();
  }
  pos = copy.pos;
  for (int i = 0; i < 4; i++) {
    engine_positions(e, &p);
    ck_assert(p.lacks);
    put_big(&pos);
  }
  ck_assert(hash128_eq(&pos.chain, &common.chain));
  engine_positions(e, &p);
  ck_assert(!p.lacks);
}
END_TEST

int main(void) {
  Suite *s = suite_create("install");
  TCase *t = tcase_create("install");
  tcase_set_timeout(t, 60);
  tcase_add_checked_fixture(t, engine_fixture_start, engine_fixture_end);
  tcase_add_test(t, a_checkpoint_is_installed_only_at_the_boundary_that_its_store_names);
  tcase_add_test(t, the_checkpoint_of_a_store_that_nothing_was_written_to_is_installed);
  tcase_add_test(t, a_checkpoint_of_another_epoch_of_the_same_number_is_refused_until_what_is_here_is_kept);
  tcase_add_test(t, a_follower_without_a_log_installs_a_checkpoint_although_there_is_nothing_to_scrub);
  tcase_add_test(t, reads_go_on_while_checkpoints_replace_the_store);
  tcase_add_test(t, a_checkpoint_that_lacks_what_is_applied_is_refused_until_that_is_kept);
  tcase_add_test(t, an_older_checkpoint_does_not_cost_the_log_what_both_histories_have);
  tcase_add_test(t, an_older_checkpoint_is_refused_without_a_command_where_the_log_was_trimmed);
  suite_add_tcase(s, t);
  return check_main(s);
}
