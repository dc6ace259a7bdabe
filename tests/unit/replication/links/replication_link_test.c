/* Tests the source and the puller of a link between two engines, without sockets, and the C API of links. The engines
 * have no link service, so only the test drives the links. */
#include <stdio.h>

#include "dabbawal_merge.h"
#include "engine/collections/records.h"
#include "engine/commit/batch_v2.h"
#include "engine/conditional/long_write.h"
#include "engine/core/internal.h"
#include "engine/merge/state.h"
#include "replication/links/link_puller.h"
#include "replication/links/link_source.h"
#include "tests/support/await.h"
#include "tests/support/check_main.h"
#include "tests/support/fixtures/engine_fixture.h"

#define OK(call) ck_assert_msg((call) == DW_OK, "%s", dw_last_error())
#define MS 1000000ull

static const dw_link_options all_keys = {.remotes = "127.0.0.1:1"};
static dw_engine *east, *west;
static uint64_t now_ns = 1000 * MS;

static dw_engine *open_cluster(const char *name) {
  dw_engine *opened;
  char path[300];
  snprintf(path, sizeof path, "%s/%s", root, name);
  OK(engine_open(path, &options, &config, &opened));
  return opened;
}

static void setup(void) {
  engine_fixture_start();
  options.durability = DW_DURABILITY_OS;
  east = open_cluster("east");
  west = open_cluster("west");
}

static void teardown(void) {
  OK(engine_close(east));
  OK(engine_close(west));
  engine_fixture_end();
}

static dw_lsn set(dw_engine *engine, const char *key, const char *value) {
  dw_lsn lsn;
  OK(dw_put(engine, NULL, key, strlen(key), value, strlen(value), &lsn));
  return lsn;
}

static bool holds(dw_engine *engine, const char *key, const char *value) {
  dw_value v;
  if (dw_get(engine, NULL, key, strlen(key), &v) != DW_OK) return !value;
  const bool same = value && v.size == strlen(value) && memcmp(v.data, value, v.size) == 0;
  dw_value_release(&v);
  return same;
}

/* ---- driving a link -------------------------------------------------------------------------------- */

struct pipe {
  dw_engine *from, *to;
  link_admit_fn admit;
  struct link_source *source;
  struct link_puller *puller;
  struct link_report report;
  struct link_memory memory;
  bool answering;
};

static void disconnect(struct pipe *p) {
  link_puller_destroy(p->puller);
  link_source_destroy(p->source);
  *p = (struct pipe){.from = p->from, .to = p->to, .admit = p->admit, .report = p->report, .memory = p->memory};
  p->report.state = DW_LINK_CONNECTING;
}

/* Moves at most one message in each direction. */
static int exchange(struct pipe *p) {
  struct buf message = {0};
  now_ns += 10 * MS;
  if (!p->answering && link_puller_request(p->puller, &message) == DW_OK)
    link_source_request(p->source, message.data, message.len, now_ns);
  p->answering = link_source_next(p->source, now_ns, &message) != DW_NOT_FOUND;
  const int rc = message.len ? link_puller_receive(p->puller, message.data, message.len, now_ns) : DW_OK;
  buf_free(&message);
  return rc;
}

/* Returns true. Reconnects after an error. */
static bool turn(struct pipe *p) {
  const struct link_puller_options o = {.engine = p->to, .name = "link", .report = &p->report, .memory = &p->memory};
  uint64_t due_ns;
  if (!p->puller && link_puller_create(&o, &p->puller)) return true;
  if (!p->source) OK(link_source_create(p->from, p->admit, NULL, &p->source));
  if (!exchange(p) && !link_puller_step(p->puller, now_ns, &due_ns)) return true;
  ck_assert_msg(p->report.state != DW_LINK_STOPPED, "%s", dw_last_error());
  disconnect(p);
  return true;
}

static void catch_up(struct pipe *p) {
  const dw_lsn lsn = set(p->from, "marker", p->from == east ? "east" : "west");
  AWAIT("the link catches up", turn(p) && p->report.state == DW_LINK_STREAMING && p->report.merged_lsn >= lsn);
}

/* ---- tests ----------------------------------------------------------------------------------------- */

START_TEST(a_key_that_both_sides_write_does_not_come_back) {
  struct pipe westward = {.from = east, .to = west}, eastward = {.from = west, .to = east};
  OK(dw_link_add(west, NULL, "link", &all_keys));
  OK(dw_link_add(east, NULL, "link", &all_keys));
  catch_up(&westward);
  catch_up(&eastward);
  catch_up(&westward);
  const uint64_t before = westward.report.changes + eastward.report.changes;
  for (int i = 0; i < 10; i++) {
    catch_up(&eastward);
    catch_up(&westward);
  }
  ck_assert_uint_eq(westward.report.changes + eastward.report.changes, before + 20);
  disconnect(&westward);
  disconnect(&eastward);
}
END_TEST

START_TEST(what_arrived_before_a_pause_is_merged_only_after_it) {
  struct pipe p = {.from = east, .to = west};
  OK(dw_link_add(west, NULL, "link", &all_keys));
  catch_up(&p);
  const uint64_t before = p.report.changes;
  set(east, "key", "value");
  AWAIT("the change arrives", exchange(&p) == DW_OK && p.report.changes > before);
  OK(dw_link_pause(west, NULL, "link"));
  uint64_t due_ns;
  AWAIT("the write fails",
        link_puller_step(p.puller, 0, &due_ns) == DW_STALE); /* at time 0, only the write can notice the pause */
  disconnect(&p);
  ck_assert(holds(west, "key", NULL));
  OK(dw_link_resume(west, NULL, "link"));
  catch_up(&p);
  ck_assert(holds(west, "key", "value") && p.report.snapshots == 1);
  disconnect(&p);
}
END_TEST

START_TEST(a_rule_that_differs_holds_back_only_its_keys) {
  struct pipe p = {.from = east, .to = west};
  OK(dw_link_add(west, NULL, "link", &all_keys));
  catch_up(&p);
  const uint64_t before = p.report.changes;
  OK(dw_merge_set_rule(east, "n:", 2, "counter", 0));
  set(east, "n:1", "5");
  AWAIT("the refusal", exchange(&p) != DW_OK);
  ck_assert_msg(strstr(dw_last_error(), "the merge rules for the prefix \"n:\" differ"), "%s", dw_last_error());
  ck_assert(p.report.changes == before);
  disconnect(&p);
  set(east, "other", "1");
  catch_up(&p);
  ck_assert(holds(west, "other", "1") && holds(west, "n:1", NULL) && strstr(p.report.disagreement, "differ"));
  disconnect(&p);
  OK(dw_merge_set_rule(west, "n:", 2, "counter", 0));
  catch_up(&p);
  ck_assert(holds(west, "n:1", "5"));
  disconnect(&p);
}
END_TEST

START_TEST(a_record_that_is_on_its_way_is_not_merged_under_a_new_rule) {
  struct pipe p = {.from = east, .to = west};
  OK(dw_link_add(west, NULL, "link", &all_keys));
  catch_up(&p);
  uint64_t due_ns;
  const uint64_t before = p.report.changes, checked_ns = now_ns += 200 * MS;
  OK(link_puller_step(p.puller, checked_ns, &due_ns)); /* it does not look at the rules again at this time */
  set(east, "n:1", "text");
  AWAIT("the record", exchange(&p) == DW_OK && p.report.changes > before);
  OK(dw_merge_set_rule(west, "n:", 2, "hash", 0));
  AWAIT("the refusal of its write", link_puller_step(p.puller, checked_ns, &due_ns) == DW_STALE);
  disconnect(&p);
  OK(dw_merge_set_rule(west, "n:", 2, "none", 0));
  catch_up(&p);
  ck_assert(holds(west, "n:1", "text"));
  disconnect(&p);
}
END_TEST

static atomic_bool has_lock, keeps_lock;

static int hold_lock(void *key, struct write_view *v, dw_batch *out) {
  struct value_head head;
  struct buf value = {0};
  (void)out;
  int rc = keyspace_get(&(struct keyspace){.log = v}, NS_USER, (struct slice){key, strlen(key)}, &head, &value);
  buf_free(&value);
  for (has_lock = rc == DW_OK; rc == DW_OK && keeps_lock; poll(NULL, 0, 1)) rc = write_view_step(v);
  return rc;
}

static int decide_lock(void *key, struct write_view *v, dw_batch *out) {
  if (write_view_begin_short(v)) (void)write_view_expect_long(v);
  return write_view_end_short(v) ? write_view_run_long(v, out, hold_lock, key) : DW_OK;
}

static void *lock_in_west(void *key) {
  (void)conditional_write(west, NULL, NULL, &(struct conditional_write){decide_lock, key}, NULL);
  return NULL;
}

static size_t lock_waiters(void) {
  engine_lock(west);
  const size_t count = west->writers.lock_waits.list.count;
  engine_unlock(west);
  return count;
}

/* Sets a key in the source, and waits until one more write of the link waits in the puller's cluster. */
static void send_to_lock(struct pipe *p, const char *key) {
  const size_t before = lock_waiters();
  const uint64_t changes = p->report.changes;
  set(p->from, key, "new");
  AWAIT("the write to wait", turn(p) && p->report.changes > changes && lock_waiters() > before);
}

/* The old connection's write is logged, so the new one's first write is refused. Its second must be refused too. */
START_TEST(a_write_of_an_earlier_connection_does_not_stand_in_for_a_refused_one) {
  struct pipe p = {.from = east, .to = west};
  pthread_t locker;
  OK(dw_link_add(west, NULL, "link", &all_keys));
  set(east, "locked", "old");
  catch_up(&p);
  has_lock = false;
  keeps_lock = true;
  ck_assert_int_eq(pthread_create(&locker, NULL, lock_in_west, "locked"), 0);
  AWAIT("the lock", has_lock && lock_waiters()); /* the locking write waits there for its worker */
  send_to_lock(&p, "locked");
  disconnect(&p);
  send_to_lock(&p, "first");
  send_to_lock(&p, "second");
  keeps_lock = false;
  pthread_join(locker, NULL);
  AWAIT("the writes to end", !lock_waiters());
  catch_up(&p);
  ck_assert(holds(west, "locked", "new") && holds(west, "second", "new"));
  ck_assert(holds(west, "first", "new"));
  disconnect(&p);
}
END_TEST

static int decide_slowly(void *arg, struct write_view *v, dw_batch *out) {
  (void)arg, (void)v, (void)out;
  for (has_lock = true; keeps_lock;) poll(NULL, 0, 1);
  return DW_OK;
}

static void *hold_log_in_west(void *arg) {
  (void)conditional_write(west, NULL, NULL, &(struct conditional_write){decide_slowly, arg}, NULL);
  return NULL;
}

/* Sets a key in the source, and starts the link's write of it. At time 0, the puller starts no other write. */
static void start_write(struct pipe *p, const char *key, uint64_t changes) {
  uint64_t due_ns;
  set(p->from, key, "new");
  AWAIT("the change", exchange(p) == DW_OK && p->report.changes == changes);
  OK(link_puller_step(p->puller, 0, &due_ns));
}

/* After a restart, a link can read its place before the last write of the earlier process is applied. */
START_TEST(a_write_from_before_a_restart_does_not_stand_in_for_a_refused_one) {
  struct pipe before = {.from = east, .to = west}, after = before;
  pthread_t holder;
  OK(dw_link_add(west, NULL, "link", &all_keys));
  catch_up(&before);
  set(west, "applied", "with all earlier writes");
  OK(link_source_create(east, NULL, NULL, &after.source));
  OK(link_puller_create(
      &(struct link_puller_options){.engine = west, .name = "link", .report = &after.report, .memory = &after.memory},
      &after.puller));
  start_write(&before, "earlier", before.report.changes + 1);
  AWAIT("the earlier write", holds(west, "earlier", "new"));
  disconnect(&before);
  has_lock = false;
  keeps_lock = true;
  ck_assert_int_eq(pthread_create(&holder, NULL, hold_log_in_west, NULL), 0);
  AWAIT("the log to be held", has_lock);
  start_write(&after, "first", 2);
  start_write(&after, "second", 3);
  keeps_lock = false;
  pthread_join(holder, NULL);
  set(west, "applied", "with both writes of the link");
  catch_up(&after);
  ck_assert(holds(west, "first", "new") && holds(west, "second", "new"));
  disconnect(&after);
}
END_TEST

/* The conflict log gets the large values, so the write ends before the last commit. Other links of a mesh rely on the
 * reported position. */
START_TEST(a_batch_that_is_merged_in_part_does_not_count_as_merged) {
  static char large[7u << 20];
  const char *keys[] = {"a", "b", "c"};
  struct pipe p = {.from = east, .to = west};
  uint64_t due_ns;
  OK(dw_merge_set_name(east, "east"));
  OK(dw_merge_set_rule(east, "", 0, "prefer:east", 0));
  OK(dw_merge_set_rule(west, "", 0, "prefer:east", 0));
  OK(dw_link_add(west, NULL, "link", &all_keys));
  catch_up(&p);
  for (size_t i = 0; i < 3; i++) OK(dw_put(west, NULL, keys[i], 1, large, sizeof large, NULL));
  const uint64_t before = p.report.changes;
  for (size_t i = 0; i < 3; i++) set(east, keys[i], "preferred");
  const dw_lsn lsn = set(east, "last", "value");
  AWAIT("the changes", exchange(&p) == DW_OK && p.report.changes == before + 4);
  /* At time 0, the puller does not check the stored place. */
  AWAIT("the write to end", link_puller_step(p.puller, 0, &due_ns) == DW_STALE || p.report.merged_lsn >= lsn);
  ck_assert(holds(west, "a", "preferred") && holds(west, "last", NULL));
  ck_assert_uint_lt(p.report.merged_lsn, lsn);
  disconnect(&p);
  catch_up(&p);
  ck_assert(holds(west, "last", "value"));
  disconnect(&p);
}
END_TEST

static enum { PERMITTED, REVOKED_AFTER_CHECK, REVOKED } permission = PERMITTED;

static int check_permission(void *arg, const struct link_message *hello, const struct link_prefixes *prefixes) {
  (void)arg, (void)hello, (void)prefixes;
  if (permission == REVOKED) return dw_fail(DW_INVALID, "the permission was revoked");
  if (permission == REVOKED_AFTER_CHECK) {
    permission = REVOKED;
    set(east, "secret", "value");
  }
  return DW_OK;
}

START_TEST(a_commit_right_after_the_loss_of_the_permission_is_not_sent) {
  struct pipe p = {.from = east, .to = west, .admit = check_permission};
  OK(dw_link_add(west, NULL, "link", &all_keys));
  catch_up(&p);
  const uint64_t changes = p.report.changes;
  permission = REVOKED_AFTER_CHECK;
  AWAIT("the refusal", exchange(&p) != DW_OK);
  ck_assert_int_eq(p.report.state, DW_LINK_STOPPED);
  ck_assert_uint_eq(p.report.changes, changes);
  disconnect(&p);
}
END_TEST

/* Does what garbage collection does. */
static void drop_record(dw_engine *engine, const char *record_key, size_t n) {
  dw_batch *b = dw_batch_create();
  OK(batch_delete_in(b, NS_MERGE_STATE, record_key, n));
  OK(dw_write(engine, NULL, b, NULL));
  dw_batch_destroy(b);
}

START_TEST(a_snapshot_deletes_what_the_source_has_forgotten_and_keeps_what_it_never_saw) {
  struct pipe p = {.from = east, .to = west};
  set(east, "gone", "value");
  OK(dw_link_add(west, NULL, "link", &all_keys));
  catch_up(&p);
  disconnect(&p);
  ck_assert(holds(west, "gone", "value"));
  OK(dw_link_remove(west, NULL, "link"));
  OK(dw_delete(east, NULL, "gone", 4, NULL));
  drop_record(east, "\0gone\0\0", 7);
  set(west, "local", "value");
  OK(dw_link_add(west, NULL, "link", &all_keys));
  catch_up(&p);
  ck_assert(holds(west, "gone", NULL) && holds(west, "local", "value"));
  disconnect(&p);
}
END_TEST

static int decide_drop(void *key, struct write_view *v, dw_batch *out) {
  struct merge *m;
  bool changed;
  int rc = merge_begin(v, &m);
  if (rc == DW_OK) rc = merge_key_load(m, v, &(struct merge_key){.key = {key, strlen(key)}});
  if (rc == DW_OK) rc = merge_key_drop(m, out, &changed);
  return rc ? rc : merge_save_progress(m, out);
}

/* North gets a key directly from east, but can get its delete only through west, which never has a record of it. */
START_TEST(a_link_does_not_pass_a_snapshot_that_skipped_a_delete) {
  dw_engine *north = open_cluster("north");
  struct pipe direct = {.from = east, .to = north}, first = {.from = east, .to = west},
              second = {.from = west, .to = north};
  set(east, "gone", "value");
  OK(dw_link_add(north, NULL, "link", &all_keys));
  catch_up(&direct);
  disconnect(&direct);
  OK(dw_link_remove(north, NULL, "link"));
  OK(dw_link_add(north, NULL, "link", &all_keys));
  catch_up(&second);
  OK(dw_delete(east, NULL, "gone", 4, NULL));
  OK(conditional_write(east, NULL, NULL, &(struct conditional_write){decide_drop, "gone"}, NULL));
  OK(dw_link_add(west, NULL, "link", &all_keys));
  catch_up(&first);
  catch_up(&second);
  ck_assert(holds(north, "gone", NULL) && second.report.snapshots == 2);
  disconnect(&first);
  disconnect(&second);
  OK(engine_close(north));
}
END_TEST

START_TEST(an_interrupted_snapshot_copies_only_the_rest) {
  static char value[1000];
  struct pipe p = {.from = east, .to = west};
  char key[16];
  memset(value, 'v', sizeof value - 1);
  for (int i = 0; i < 1000; i++) {
    snprintf(key, sizeof key, "k%04d", i);
    set(east, key, value);
  }
  OK(dw_link_add(west, NULL, "link", &all_keys));
  AWAIT("a part of the snapshot", turn(&p) && p.report.changes >= 300);
  disconnect(&p);
  AWAIT("the first key", holds(west, "k0000", value));
  set(west, "barrier", "value"); /* the link's last writes are applied before this one */
  uint64_t missing = 0;
  for (int i = 0; i < 1000; i++) {
    snprintf(key, sizeof key, "k%04d", i);
    missing += holds(west, key, NULL);
  }
  ck_assert_uint_gt(missing, 0);
  const uint64_t before = p.report.changes;
  catch_up(&p);
  ck_assert(holds(west, "k0999", value) && p.report.snapshots >= 2);
  ck_assert_uint_eq(p.report.changes - before, missing + 1); /* and the marker of catch_up */
  disconnect(&p);
}
END_TEST

START_TEST(settings_are_checked_and_limited) {
  static dw_link links[DW_MAX_LINKS];
  const dw_bytes prefixes[] = {{"b", 1}, {"a\0", 2}, {"bc", 2}};
  const dw_link_options filtered = {.remotes = "127.0.0.1:1,[::1]:2",
                                    .prefixes = prefixes,
                                    .prefix_count = 3,
                                    .user = "u",
                                    .credentials = "c",
                                    .bytes_per_s = 7,
                                    .priority = DW_LINK_LOW};
  char name[16];
  size_t count;
  ck_assert_int_eq(dw_link_add(west, NULL, "x", NULL), DW_INVALID);
  ck_assert_int_eq(dw_link_add(west, NULL, "x", &(dw_link_options){.remotes = "127.0.0.1"}), DW_INVALID);
  ck_assert_int_eq(dw_link_add(west, NULL, "x", &(dw_link_options){.remotes = "127.0.0.1:1", .user = "u"}), DW_INVALID);
  ck_assert_int_eq(dw_link_remove(west, NULL, "x"), DW_NOT_FOUND);
  OK(dw_link_add(west, NULL, "a", &filtered));
  for (unsigned i = 1; i <= DW_MAX_LINKS; i++) {
    snprintf(name, sizeof name, "link%u", i);
    ck_assert_int_eq(dw_link_add(west, NULL, name, &filtered), i < DW_MAX_LINKS ? DW_OK : DW_INVALID);
  }
  OK(dw_link_remove(west, NULL, "link1"));
  OK(dw_link_add(west, NULL, name, &filtered));
  OK(dw_link_pause(west, NULL, "a"));
  OK(dw_link_list(west, NULL, links, 1, &count));
  ck_assert(count == DW_MAX_LINKS && links->state == DW_LINK_PAUSED && links->bytes_per_s == 7);
  ck_assert(links->prefix_count == 2 && links->prefixes[0].size == 2 && links->priority == DW_LINK_LOW);
  ck_assert_str_eq(links->remotes, filtered.remotes);
}
END_TEST

START_TEST(a_lower_priority_gets_a_tenth_of_the_time) {
  const unsigned normal_behind = 1u << DW_LINK_NORMAL;
  unsigned receives = 0;
  for (uint64_t t = 0; t < 1000 * MS; t += MS) {
    receives += !link_yield_until_ns(DW_LINK_LOW, normal_behind, t);
    ck_assert(!link_yield_until_ns(DW_LINK_NORMAL, normal_behind | 1u << DW_LINK_LOW, t));
    ck_assert(!link_yield_until_ns(DW_LINK_HIGH, ~0u, t));
  }
  ck_assert_uint_eq(receives, 100);
}
END_TEST

int main(void) {
  Suite *s = suite_create("link");
  TCase *t = tcase_create("link");
  tcase_set_timeout(t, 120);
  tcase_add_checked_fixture(t, setup, teardown);
  tcase_add_test(t, a_key_that_both_sides_write_does_not_come_back);
  tcase_add_test(t, what_arrived_before_a_pause_is_merged_only_after_it);
  tcase_add_test(t, a_snapshot_deletes_what_the_source_has_forgotten_and_keeps_what_it_never_saw);
  tcase_add_test(t, a_link_does_not_pass_a_snapshot_that_skipped_a_delete);
  tcase_add_test(t, a_rule_that_differs_holds_back_only_its_keys);
  tcase_add_test(t, a_record_that_is_on_its_way_is_not_merged_under_a_new_rule);
  tcase_add_test(t, a_write_of_an_earlier_connection_does_not_stand_in_for_a_refused_one);
  tcase_add_test(t, a_write_from_before_a_restart_does_not_stand_in_for_a_refused_one);
  tcase_add_test(t, a_batch_that_is_merged_in_part_does_not_count_as_merged);
  tcase_add_test(t, a_commit_right_after_the_loss_of_the_permission_is_not_sent);
  tcase_add_test(t, an_interrupted_snapshot_copies_only_the_rest);
  tcase_add_test(t, settings_are_checked_and_limited);
  tcase_add_test(t, a_lower_priority_gets_a_tenth_of_the_time);
  suite_add_tcase(s, t);
  return check_main(s);
}
