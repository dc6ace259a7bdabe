/* Kills a backup or a restore with SIGKILL before each step that renames a file, or syncs or removes a directory. An
 * incomplete result must never look complete, and repeating the call must succeed. The killed process is a second
 * instance of this program. */
#include <signal.h>
#include <spawn.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/wait.h>
#include <unistd.h>

#include "tests/support/fixtures/backup_fixture.h"
#include "tests/support/check_main.h"
#include "tests/support/patience.h"

#define STRIDE (PATIENCE > 1 ? 9 : 1) /* a sanitized process takes long to start */

/* ---- the victim ------------------------------------------------------------------------------- */

static atomic_long steps_left = -1;

static const struct env_ops *step(void) {
  if (atomic_fetch_sub(&steps_left, 1) == 0) raise(SIGKILL);
  return env_posix()->ops;
}

static int mortal_rename(struct env *env, const char *from, const char *to) {
  return step()->rename(env, from, to);
}

static int mortal_sync_dir(struct env *env, const char *path) {
  return step()->sync_dir(env, path);
}

static int mortal_rmdir(struct env *env, const char *path) {
  return step()->rmdir(env, path);
}

/* Its disk is the page cache, which outlives it. */
static int unsynced(struct env_file *f) {
  (void)f;
  return DW_OK;
}

static int restore(struct env *env, struct bucket *from, const char *into) {
  struct restore_options how = {.target = {TIMELINE_TO_LSN, 7, 0}, .round_bytes = 1};
  struct restore_report report;
  size_t n;
  const int rc = catalog_clusters(from, &how.cluster, 1, &n);
  return rc ? rc : restore_run(env, from, into, &how, &report);
}

/* backup|restore URL DIR STEPS */
static int victim(char **args) {
  struct env_ops ops = *env_posix()->ops;
  struct env env = {&ops};
  ops.rename = mortal_rename;
  ops.sync_dir = mortal_sync_dir;
  ops.rmdir = mortal_rmdir;
  ops.fdatasync = unsynced;
  const bool backs_up = strcmp(args[0], "backup") == 0;
  dw_options_init(&options);
  options.role = DW_FOLLOWER;
  int rc = bucket_open(&env, args[1], &bucket);
  if (rc == DW_OK && backs_up) rc = engine_open(args[2], &options, &(struct engine_config){.env = &env}, &e);
  steps_left = strtol(args[3], NULL, 10);
  if (rc == DW_OK) rc = backs_up ? backup_of_engine(e, bucket, NULL, NULL) : restore(&env, bucket, args[2]);
  if (rc) fprintf(stderr, "%s\n", dw_last_error());
  _exit(rc != DW_OK);
}

/* ---- the tests -------------------------------------------------------------------------------- */

static char target[256];

/* False: it came to its end. */
static bool killed(const char *what, const char *path, int steps) {
  char number[16];
  snprintf(number, sizeof number, "%d", steps);
  char *args[] = {"victim", (char *)what, archive_url, (char *)path, number, NULL};
  pid_t pid;
  int status;
  ck_assert_int_eq(posix_spawn(&pid, "/proc/self/exe", NULL, NULL, args, environ), 0);
  ck_assert_int_eq(waitpid(pid, &status, 0), pid);
  ck_assert_msg(status == 0 || (WIFSIGNALED(status) && WTERMSIG(status) == SIGKILL), "step %d: status %d", steps,
                status);
  return status != 0;
}

static void setup(void) {
  backup_fixture_start();
  snprintf(target, sizeof target, "%s/restored", root);
}

static int count_entry(void *arg, const char *name, bool is_dir) {
  (void)is_dir;
  *(int *)arg += strcmp(name, "LOCK") != 0;
  return 0;
}

/* Each victim starts over in what the one before has left. */
START_TEST(a_killed_restore_leaves_nothing_that_opens_and_can_be_repeated) {
  int refused = 0;
  write_block(2);
  back_up();
  write_block(2);
  write_block(5);
  archive_log(false);
  for (int steps = 0; killed("restore", target, steps); steps += STRIDE) {
    dw_engine *half = NULL;
    int entries = 0;
    OK(env_posix()->ops->list(env_posix(), target, count_entry, &entries));
    ck_assert_int_gt(entries, 0);
    if (dw_open_read_only(target, NULL, &half) == DW_OK) {
      OK(dw_close(half));
      break;
    }
    ck_assert_int_eq(dw_open(target, NULL, &half), DW_INVALID);
    refused++;
  }
  ck_assert_int_gt(refused, 20 / STRIDE);
  expect_data(target, 7);
  OK(env_remove_tree(env_posix(), target));
  ck_assert(killed("restore", target, 15));
  OK(restore(env_posix(), bucket, target));
  expect_data(target, 7);
}
END_TEST

START_TEST(a_killed_backup_leaves_no_base_but_a_whole_one_and_can_be_repeated) {
  struct bases bases = {0};
  int steps = 0;
  write_block(7);
  close_engine();
  open_engine(); /* its epoch's record says that they are committed: the victim opens as a follower */
  close_engine();
  for (; killed("backup", dir, steps); steps += STRIDE) {
    OK(bases_list(bucket, &cluster_id, NULL, NULL, &bases));
    ck_assert_uint_eq(bases.unread, 0);
    for (size_t i = 0; i < bases.count; i++) OK(bases_check_readable(bucket, &bases.all[i], 0, NULL));
    bases_free(&bases);
  }
  ck_assert_int_gt(steps, 4);
  OK(restore(env_posix(), bucket, target));
  expect_data(target, 7);
}
END_TEST

int main(int argc, char **argv) {
  if (argc == 5) return victim(argv + 1);
  Suite *s = suite_create("backup_kill");
  TCase *t = tcase_create("backup_kill");
  tcase_set_timeout(t, 500);
  tcase_add_checked_fixture(t, setup, backup_fixture_end);
  tcase_add_test(t, a_killed_restore_leaves_nothing_that_opens_and_can_be_repeated);
  tcase_add_test(t, a_killed_backup_leaves_no_base_but_a_whole_one_and_can_be_repeated);
  suite_add_tcase(s, t);
  return check_main(s);
}
