/* Tests that a read-only open shows exactly the committed data and changes nothing in the directory: alongside a
 * running writer, after a crash, and on read-only media. */
#include <fcntl.h>
#include <sched.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/mount.h>
#include <sys/wait.h>
#include <unistd.h>

#include "dabbawal.h"
#include "engine/lifecycle/identity.h"
#include "tests/support/await.h"
#include "tests/support/check_main.h"
#include "tests/support/fixtures/engine_fixture.h"

static dw_engine *reader;

static int look(void) {
  return dw_open_read_only(dir, &options, &reader);
}

static void open_reader(void) {
  int rc = look();
  ck_assert_msg(rc == DW_OK, "%s: %s", dw_rc_name(rc), dw_last_error());
}

static void close_reader(void) {
  ck_assert_int_eq(dw_close(reader), DW_OK);
  reader = NULL;
}

/* NULL: there is none. */
static void shows(const char *key, const char *val) {
  dw_engine *writer = e;
  e = reader;
  expect(key, val);
  e = writer;
}

/* Names, sizes, times, modes: of files that nobody writes to. */
static char *directory_as_it_is(void) {
  char cmd[900];
  size_t n = 0, cap = 1u << 20;
  char *text = calloc(1, cap);
  snprintf(cmd, sizeof cmd, "find %s -printf '%%P %%i %%s %%m %%T@ %%C@\\n' | sort", dir);
  FILE *f = popen(cmd, "r");
  ck_assert_ptr_nonnull(f);
  for (size_t got; (got = fread(text + n, 1, cap - 1 - n, f)) > 0;) n += got;
  ck_assert_int_eq(pclose(f), 0);
  return text;
}

/* ---- a writer in another process --------------------------------------------------------------------------------- */

/* Batch i puts i under "first", "last" and "n of i % KEYS", and deletes "n of (i + 1) % KEYS": half of them are there.
 */
enum { KEYS = 64 };

struct shared {
  atomic_int done; /* the last batch that was answered OK */
};

static void number_of(char key[16], int i) {
  snprintf(key, 16, "n%02d", i % KEYS);
}

static int write_batch(dw_engine *to, int i, const void *filler, size_t n) {
  char key[16];
  dw_batch *b = dw_batch_create();
  dw_batch_put(b, "first", 5, &i, sizeof i);
  number_of(key, i);
  dw_batch_put(b, key, strlen(key), &i, sizeof i);
  number_of(key, i + 1);
  dw_batch_delete(b, key, strlen(key));
  dw_batch_put(b, "filler", 6, filler, n);
  dw_batch_put(b, "last", 4, &i, sizeof i);
  int rc = dw_write(to, NULL, b, NULL);
  dw_batch_destroy(b);
  return rc;
}

/* Until it is killed, or has written `most`. */
static pid_t start_writer(struct shared *s, int most) {
  pid_t pid = fork();
  if (pid) return pid;
  static char filler[3000];
  for (size_t i = 0; i < sizeof filler; i++) filler[i] = (char)rand();
  if (engine_open(dir, &options, &config, &e)) _exit(2);
  for (int i = 1; i <= most; i++) {
    if (write_batch(e, i, filler, sizeof filler)) _exit(3);
    atomic_store(&s->done, i);
  }
  _exit(0);
}

static struct shared *share(void) {
  struct shared *s = mmap(NULL, sizeof *s, PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0);
  ck_assert(s != MAP_FAILED);
  return s;
}

static void end_writer(pid_t pid) {
  int status;
  kill(pid, SIGKILL);
  ck_assert_int_eq(waitpid(pid, &status, 0), pid);
  ck_assert_msg(!WIFEXITED(status) || WEXITSTATUS(status) == 0, "the writer ended with %d", WEXITSTATUS(status));
}

static int number_under(const char *key) {
  dw_value v;
  int i, rc = dw_get(reader, NULL, key, strlen(key), &v);
  if (rc == DW_NOT_FOUND) return 0;
  ck_assert_msg(rc == DW_OK, "%s: %s", key, dw_last_error());
  ck_assert_uint_eq(v.size, sizeof i);
  memcpy(&i, v.data, sizeof i);
  dw_value_release(&v);
  return i;
}

/* Exactly what there is after batch `first`, by gets and by an iterator. Returns its number. */
static int judge(void) {
  const int n = number_under("first");
  ck_assert_int_eq(number_under("last"), n);
  dw_iter *it;
  ck_assert_int_eq(dw_iter_create(reader, NULL, &it), DW_OK);
  dw_iter_seek(it, "n", 1);
  for (int k = 0; k < KEYS; k++) {
    const int last = n - (n - k + KEYS) % KEYS; /* the last batch up to n that puts under k */
    const int want = last <= 0 || (n + 1) % KEYS == k ? 0 : last;
    char key[16];
    size_t klen, vlen;
    int got;
    number_of(key, k);
    ck_assert_msg(number_under(key) == want, "after batch %d %s has %d, not %d", n, key, number_under(key), want);
    if (!want) continue;
    ck_assert_msg(dw_iter_valid(it), "%s is missing after batch %d", key, n);
    const char *at = dw_iter_key(it, &klen);
    ck_assert(klen == strlen(key) && memcmp(at, key, klen) == 0);
    memcpy(&got, dw_iter_value(it, &vlen), sizeof got);
    ck_assert_int_eq(got, want);
    dw_iter_next(it);
  }
  ck_assert(!dw_iter_valid(it));
  ck_assert_int_eq(dw_iter_status(it), DW_OK);
  dw_iter_destroy(it);
  return n;
}

START_TEST(beside_a_writer_under_load_each_look_shows_one_point_no_older_than_its_beginning) {
  struct shared *s = share();
  options.segment_bytes = options.memtable_bytes = 65536; /* files come and go all the time */
  options.durability = _i ? DW_DURABILITY_DISK : DW_DURABILITY_OS;
  pid_t pid = start_writer(s, INT32_MAX);
  AWAIT("the first batches", atomic_load(&s->done) > 100 || waitpid(pid, NULL, WNOHANG) == pid);
  int last = 0;
  for (int looks = 0; looks < 25; looks++) {
    const int done = atomic_load(&s->done);
    open_reader();
    const int n = judge();
    ck_assert_int_ge(n, done);
    ck_assert_int_ge(n, last);
    last = n;
    close_reader();
  }
  end_writer(pid);
  char *before = directory_as_it_is();
  for (int looks = 0; looks < 2; looks++) { /* nothing is healed, so it is the same again */
    open_reader();
    ck_assert_int_ge(judge(), atomic_load(&s->done));
    close_reader();
  }
  char *after = directory_as_it_is();
  ck_assert_str_eq(before, after);
  free(before);
  free(after);
  munmap(s, sizeof *s);
}
END_TEST

/* ---- in one process ------------------------------------------------------------------------------------------------
 */

START_TEST(a_reader_keeps_its_point_while_the_files_it_came_from_are_replaced) {
  char filler[3000] = "";
  int i = 1;
  options.segment_bytes = options.memtable_bytes = 65536;
  open_engine();
  for (; i <= 500; i++) ck_assert_int_eq(write_batch(e, i, filler, sizeof filler), DW_OK);
  open_reader();
  dw_status then, now;
  dw_status_get(reader, &then);
  ck_assert_uint_eq(then.applied_lsn, 500);
  do {
    ck_assert_int_eq(write_batch(e, i++, filler, sizeof filler), DW_OK);
    dw_status_get(e, &now);
  } while (now.oldest_lsn <= 600 && i < 200000);
  ck_assert_int_eq(judge(), 500);
  close_engine();
  ck_assert_int_eq(judge(), 500);
  close_reader();
  open_reader(); /* a log that was closed */
  ck_assert_int_eq(judge(), i - 1);
  close_reader();
}
END_TEST

static int written;

/* Until the log, as it was, is gone. */
static void go_on(void *arg) {
  char filler[3000] = "";
  dw_status now;
  const int before = written;
  (void)arg;
  do {
    ck_assert_int_eq(write_batch(e, ++written, filler, sizeof filler), DW_OK);
    dw_status_get(e, &now);
  } while (now.oldest_lsn <= (dw_lsn)before && written < 200000);
}

START_TEST(a_log_that_is_trimmed_before_it_is_read_makes_it_look_again) {
  options.segment_bytes = options.memtable_bytes = 65536;
  options.durability = DW_DURABILITY_OS;
  written = 0;
  open_engine();
  for (unsigned nth = 1; nth <= 3; nth++) { /* NODE, LOCK, the log */
    go_on(NULL);
    const int before = written;
    const struct engine_config beside = {.read_only = true, .env = fault_env_env(faults)};
    fault_env_meanwhile(faults, FAULT_OPEN, nth, go_on, NULL);
    int rc = engine_open(dir, &options, &beside, &reader);
    ck_assert_msg(rc == DW_OK, "%s", dw_last_error());
    ck_assert_int_gt(written, before);
    ck_assert_int_ge(judge(), before);
    close_reader();
  }
}
END_TEST

START_TEST(it_reads_as_any_engine_does_and_refuses_to_write_with_the_reason) {
  open_engine();
  put("a", "1");
  put("b", "2");
  open_reader();
  put("b", "3"); /* later */
  shows("a", "1");
  shows("b", "2");
  shows("c", NULL);
  dw_lsn lsn = 7;
  ck_assert_int_eq(dw_put(reader, NULL, "c", 1, "4", 1, &lsn), DW_READ_ONLY);
  ck_assert_uint_eq(lsn, 0);
  ck_assert_msg(strstr(dw_last_error(), dir) && strstr(dw_last_error(), "reading only"), "%s", dw_last_error());
  ck_assert_int_eq(dw_delete(reader, NULL, "a", 1, NULL), DW_READ_ONLY);
  ck_assert_int_eq(dw_promote(reader, NULL), DW_READ_ONLY);
  ck_assert_int_eq(dw_follow(reader, "127.0.0.1:1"), DW_READ_ONLY);
  ck_assert_int_eq(dw_rejoin(reader, NULL), DW_READ_ONLY);
  ck_assert_int_eq(dw_forget(reader, 1), DW_READ_ONLY);
  ck_assert_int_eq(dw_upgrade_finish(reader, NULL), DW_READ_ONLY);
  ck_assert_int_eq(dw_wait(reader, 2, NULL), DW_OK);
  ck_assert_int_eq(dw_wait(reader, 3, &(dw_write_options){.timeout_ms = 1}), DW_TIMEOUT);
  dw_value v;
  dw_read_options ro = {.consistency = DW_SESSION, .min_lsn = 2, .wait_ms = 60000};
  ck_assert_int_eq(dw_get(reader, &ro, "a", 1, &v), DW_OK);
  dw_value_release(&v);
  const double began_s = mono_s();
  ro.min_lsn = 3; /* will never be there: nobody waits for it */
  ck_assert_int_eq(dw_get(reader, &ro, "a", 1, &v), DW_STALE);
  ro.consistency = DW_STRONG;
  ck_assert_int_eq(dw_get(reader, &ro, "a", 1, &v), DW_STALE);
  ck_assert_double_lt(mono_s() - began_s, ro.wait_ms / 1000.0);
  dw_status s;
  dw_status_get(reader, &s);
  ck_assert_uint_eq(s.applied_lsn, 2);
  ck_assert_uint_eq(s.node_id, at(e).applied.lsn ? s.node_id : 0);
  ck_assert_uint_eq(s.approximate_keys, 2);
  ck_assert_uint_eq(dw_problems(reader, NULL, 0), 0);
  close_reader();
}
END_TEST

START_TEST(many_keys_ranges_and_snapshots_are_read_at_its_point) {
  open_engine();
  put("a", "1");
  put("b", "2");
  open_reader();
  put("b", "3");
  dw_value v[3];
  int rc[3];
  ck_assert_int_eq(dw_get_many(reader, NULL, 3, (const void *[]){"b", "a", "c"}, (size_t[]){1, 1, 1}, v, rc), DW_OK);
  ck_assert(rc[0] == DW_OK && *v[0].data == '2' && rc[1] == DW_OK && *v[1].data == '1' && rc[2] == DW_NOT_FOUND);
  for (int i = 0; i < 3; i++) dw_value_release(&v[i]);
  dw_snapshot *snap;
  ck_assert_int_eq(dw_snapshot_create(reader, NULL, &snap), DW_OK);
  ck_assert_uint_eq(dw_snapshot_lsn(snap), 2);
  ck_assert_int_eq(dw_snapshot_get(snap, "b", 1, v), DW_OK);
  ck_assert_int_eq(*v->data, '2');
  dw_value_release(v);
  dw_iter *it;
  ck_assert_int_eq(dw_snapshot_iter(snap, &(dw_range){.from = "b", .from_len = 1}, &it), DW_OK);
  dw_iter_seek_first(it);
  size_t n;
  ck_assert(dw_iter_valid(it) && *dw_iter_value(it, &n) == '2');
  dw_iter_next(it);
  ck_assert(!dw_iter_valid(it));
  dw_iter_destroy(it);
  dw_snapshot_destroy(snap);
  ck_assert_int_eq(dw_iter_create_prefix(reader, NULL, "a", 1, &it), DW_OK);
  dw_iter_seek_last(it);
  ck_assert(dw_iter_valid(it) && *dw_iter_value(it, &n) == '1');
  dw_iter_destroy(it);
  close_reader();
}
END_TEST

/* ---- what is in doubt ----------------------------------------------------------------------------------------------
 */

static void ignore(void *arg, int rc, dw_lsn lsn) {
  (void)arg, (void)rc, (void)lsn;
}

static bool reader_shows(dw_lsn lsn) {
  dw_status s;
  open_reader();
  dw_status_get(reader, &s);
  close_reader();
  return s.applied_lsn >= lsn;
}

START_TEST(a_write_that_waits_for_followers_is_not_shown_before_it_is_known_to_be_committed) {
  const dw_write_options sync = {.mode = DW_SYNC, .acks = 1, .timeout_ms = 60000};
  open_engine();
  put("a", "1");
  acks(e, 1, 1);
  ck_assert_int_eq(put_async(&sync, "s", ignore, NULL), DW_OK);
  AWAIT("its block", at(e).tail.lsn == 2);
  ck_assert_int_eq(put_async(NULL, "behind", ignore, NULL), DW_OK);
  AWAIT("the block behind", at(e).tail.lsn == 3);
  open_reader();
  shows("a", "1");
  shows("s", NULL);
  shows("behind", NULL); /* it commits with the one before */
  close_reader();
  acks(e, 3, 3);
  AWAIT("both", at(e).applied.lsn == 3); /* and nothing follows in the log that would say so */
  AWAIT("the reader", reader_shows(3));
}
END_TEST

START_TEST(once_the_writer_is_gone_it_shows_the_semi_sync_writes_that_the_next_open_does) {
  const dw_write_options semi = {.mode = DW_SEMI_SYNC, .acks = 1, .timeout_ms = 600000};
  struct shared *s = share();
  pid_t pid = fork();
  if (pid == 0) {
    if (engine_open(dir, &options, &config, &e) || put_async(&semi, "s", ignore, NULL)) _exit(2);
    while (at(e).tail.lsn < 1) usleep(1000);
    atomic_store(&s->done, 1);
    pause();
  }
  AWAIT("its block", atomic_load(&s->done) || waitpid(pid, NULL, WNOHANG) == pid);
  ck_assert(!reader_shows(1));
  end_writer(pid);
  ck_assert(reader_shows(1));
  open_engine();
  ck_assert_uint_eq(at(e).applied.lsn, 1);
  munmap(s, sizeof *s);
}
END_TEST

START_TEST(of_a_follower_it_shows_what_its_primary_has_committed) {
  struct hash128 cluster = {{1}};
  struct wal_pos pos;
  options.role = DW_FOLLOWER;
  open_engine();
  open_reader(); /* it has met nobody yet */
  shows("k", NULL);
  close_reader();
  adopt_and_append(&cluster, &pos, 3);
  open_reader();
  shows("k", NULL);
  close_reader();
  engine_replica_commit(e, 2);
  AWAIT("the reader", reader_shows(2));
  open_reader();
  shows("k", "");
  close_reader();
  close_engine();
  ck_assert(reader_shows(2) && !reader_shows(3));
}
END_TEST

/* ---- places
 * ----------------------------------------------------------------------------------------------------------- */

START_TEST(what_is_no_data_directory_is_refused_and_stays_as_it_is) {
  char name[300], *before, *after;
  ck_assert_int_eq(look(), DW_NOT_FOUND); /* empty */
  snprintf(name, sizeof name, "%s/letter.txt", dir);
  fclose(fopen(name, "w"));
  before = directory_as_it_is();
  ck_assert_int_eq(look(), DW_INVALID);
  ck_assert_msg(strstr(dw_last_error(), "letter.txt"), "%s", dw_last_error());
  after = directory_as_it_is();
  ck_assert_str_eq(before, after);
  free(before);
  free(after);
  snprintf(name, sizeof name, "%s/nowhere", dir);
  ck_assert_int_eq(dw_open_read_only(name, NULL, &reader), DW_NOT_FOUND);
  ck_assert_int_ne(access(name, F_OK), 0);
  ck_assert_int_eq(dw_open_read_only("", NULL, &reader), DW_INVALID);
}
END_TEST

/* Fails the child if it can't be done here. */
static int make_read_only(void) {
  if (unshare(CLONE_NEWNS) || mount(NULL, "/", NULL, MS_REC | MS_PRIVATE, NULL)) return 77;
  if (mount(dir, dir, NULL, MS_BIND, NULL)) return 77;
  return mount(NULL, dir, NULL, MS_REMOUNT | MS_BIND | MS_RDONLY, NULL) ? 77 : 0;
}

static void write_and_die(int batches) {
  struct shared *s = share();
  int status;
  ck_assert_int_gt(waitpid(start_writer(s, batches), &status, 0), 0);
  ck_assert_int_eq(status, 0);
  munmap(s, sizeof *s);
}

START_TEST(on_media_that_cannot_be_written_everything_is_there) {
  int status;
  write_and_die(300);
  pid_t pid = fork();
  if (pid == 0) {
    if (make_read_only()) _exit(77);
    if (engine_open(dir, &options, &config, &e) == DW_OK) _exit(3);
    if (look()) {
      fprintf(stderr, "%s\n", dw_last_error());
      _exit(4);
    }
    _exit(judge() == 300 && dw_close(reader) == DW_OK ? 0 : 5);
  }
  ck_assert_int_eq(waitpid(pid, &status, 0), pid);
  ck_assert(WIFEXITED(status));
  if (WEXITSTATUS(status) == 77)
    fprintf(stderr, "skipped: a read-only mount is not permitted here\n");
  else
    ck_assert_int_eq(WEXITSTATUS(status), 0);
}
END_TEST

static const enum fault_op writing[] = {FAULT_PWRITEV, FAULT_FDATASYNC, FAULT_ALLOCATE, FAULT_TRUNCATE,
                                        FAULT_RENAME,  FAULT_UNLINK,    FAULT_SYNC_DIR};

START_TEST(no_call_that_writes_is_made) {
  write_and_die(300);
  config = (struct engine_config){.read_only = true, .env = fault_env_env(faults)};
  options.role = DW_FOLLOWER;
  int rc = engine_open(dir, &options, &config, &reader);
  ck_assert_msg(rc == DW_OK, "%s", dw_last_error());
  ck_assert_int_eq(judge(), 300);
  close_reader();
  for (size_t i = 0; i < sizeof writing / sizeof *writing; i++)
    ck_assert_uint_eq(fault_env_calls(faults, writing[i]), 0);
}
END_TEST

/* ---- damage
 * ------------------------------------------------------------------------------------------------------------ */

struct place {
  char path[300];
  uint64_t off;
  dw_lsn lsn;
};

static int find_block(void *arg, const char *path, uint64_t off, const struct wal_block *b) {
  struct place *p = arg;
  if (b->h.first_lsn != p->lsn || b->h.kind == BLOCK_EPOCH) return 0;
  snprintf(p->path, sizeof p->path, "%s", path);
  p->off = off;
  return 1;
}

START_TEST(a_hole_in_the_log_is_damage_unless_a_power_cut_explains_it) {
  struct place p = {.lsn = 280}; /* in the newest segment, however they grow: the smallest hold 80 */
  struct wal_inspect how = {.on_block = find_block, .arg = &p};
  struct wal_inspect_report rep;
  char wal[300];
  options.durability = DW_DURABILITY_OS;
  options.sync_interval_ms = 3600000;
  write_and_die(300);
  snprintf(wal, sizeof wal, "%s/wal-000001", dir);
  ck_assert_int_eq(wal_inspect(env_posix(), wal, &how, &rep), DW_OK);
  ck_assert_uint_gt(p.off, 0);
  int fd = open(p.path, O_WRONLY);
  ck_assert_int_eq(pwrite(fd, "rot", 3, (off_t)p.off + 30), 3);
  close(fd);
  ck_assert_int_eq(look(), DW_CORRUPT);
  ck_assert_msg(strstr(dw_last_error(), "LSN 280"), "%s", dw_last_error());
  config = (struct engine_config){.read_only = true, .env = fault_env_env(faults)};
  fault_env_boot(faults, 2);
  int rc = engine_open(dir, &options, &config, &reader);
  ck_assert_msg(rc == DW_OK, "%s", dw_last_error());
  ck_assert_int_eq(judge(), 279);
  close_reader();
}
END_TEST

START_TEST(a_store_without_its_log_is_refused) {
  char cmd[900];
  open_engine();
  put("a", "1");
  close_engine();
  snprintf(cmd, sizeof cmd, "mv %s/wal-000001 %s/gone", dir, root);
  ck_assert_int_eq(system(cmd), 0);
  ck_assert_int_eq(look(), DW_CORRUPT);
  snprintf(cmd, sizeof cmd, "mv %s/gone %s/wal-000001 && rm -r %s/store-000001", root, dir, dir);
  ck_assert_int_eq(system(cmd), 0);
  ck_assert_int_eq(look(), DW_CORRUPT);
}
END_TEST

int main(void) {
  Suite *s = suite_create("reading only");
  TCase *t = tcase_create("reading only");
  tcase_set_timeout(t, 120);
  tcase_add_checked_fixture(t, engine_fixture_start, engine_fixture_end);
  tcase_add_loop_test(t, beside_a_writer_under_load_each_look_shows_one_point_no_older_than_its_beginning, 0, 2);
  tcase_add_test(t, a_reader_keeps_its_point_while_the_files_it_came_from_are_replaced);
  tcase_add_test(t, a_log_that_is_trimmed_before_it_is_read_makes_it_look_again);
  tcase_add_test(t, it_reads_as_any_engine_does_and_refuses_to_write_with_the_reason);
  tcase_add_test(t, many_keys_ranges_and_snapshots_are_read_at_its_point);
  tcase_add_test(t, a_write_that_waits_for_followers_is_not_shown_before_it_is_known_to_be_committed);
  tcase_add_test(t, once_the_writer_is_gone_it_shows_the_semi_sync_writes_that_the_next_open_does);
  tcase_add_test(t, of_a_follower_it_shows_what_its_primary_has_committed);
  tcase_add_test(t, what_is_no_data_directory_is_refused_and_stays_as_it_is);
  tcase_add_test(t, on_media_that_cannot_be_written_everything_is_there);
  tcase_add_test(t, no_call_that_writes_is_made);
  tcase_add_test(t, a_hole_in_the_log_is_damage_unless_a_power_cut_explains_it);
  tcase_add_test(t, a_store_without_its_log_is_refused);
  suite_add_tcase(s, t);
  return check_main(s);
}
