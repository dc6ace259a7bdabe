/* Tests that an open data directory keeps referring to the same directory, that no file gets a standard descriptor, and
 * which permissions other users of the machine have. */
#include <errno.h>
#include <fcntl.h>
#include <linux/filter.h>
#include <linux/seccomp.h>
#include <poll.h>
#include <pthread.h>
#include <sched.h>
#include <stddef.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mount.h>
#include <sys/prctl.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <sys/xattr.h>
#include <unistd.h>

#include "tests/support/check_main.h"
#include "wal/base/env.h"
#include "wal/base/files/dir_handle.h"
#include "wal/base/files/file_perms.h"
#include "wal/base/process/standard_fds.h"
#include "wal/base/status.h"

static char root[300];

static void setup(void) {
  const char *tmp = getenv("TMPDIR");
  snprintf(root, sizeof root, "%s/dw-directory-XXXXXX", tmp ? tmp : "/tmp");
  ck_assert_ptr_nonnull(mkdtemp(root));
  ck_assert_int_eq(chdir(root), 0);
}
static void teardown(void) {
  ck_assert_int_eq(chdir("/"), 0);
  env_remove_tree(env_posix(), root);
}

static void write_file(const char *dir, const char *name) {
  ck_assert_int_eq(env_write_file_atomic(env_posix(), dir, name, "x", 1), DW_OK);
}

static mode_t mode_of(const char *path) {
  struct stat st;
  ck_assert_msg(lstat(path, &st) == 0, "%s is not there", path);
  return st.st_mode & 07777;
}

/* ---- the same directory -------------------------------------------------------------------------- */

START_TEST(a_held_directory_is_reached_after_chdir_and_after_another_took_its_name) {
  char *path;
  ck_assert_int_eq(mkdir("data", 0700), 0);
  ck_assert_int_eq(dir_handle_open("./data", &path), DW_OK);
  ck_assert_int_eq(chdir("/"), 0);
  write_file(path, "one");
  ck_assert_int_eq(chdir(root), 0);
  ck_assert_int_eq(access("data/one", F_OK), 0);
  ck_assert_int_eq(rename("data", "old"), 0);
  ck_assert_int_eq(mkdir("data", 0700), 0);
  write_file(path, "two");
  ck_assert_int_eq(access("old/two", F_OK), 0);
  ck_assert_int_ne(access("data/two", F_OK), 0);
  dir_handle_close(path);
}
END_TEST

START_TEST(messages_name_a_held_directory_as_people_know_it) {
  char *path, text[512], expected[800];
  struct env_file *f;
  ck_assert_int_eq(mkdir("data", 0700), 0);
  ck_assert_int_eq(dir_handle_open("data", &path), DW_OK);
  snprintf(text, sizeof text, "%s/a", path);
  ck_assert_int_eq(env_posix()->ops->open(env_posix(), text, ENV_READ, &f), DW_NOT_FOUND);
  dw_error_copy(text, sizeof text);
  snprintf(expected, sizeof expected, "%s/data/a: no such file", root);
  ck_assert_str_eq(text, expected);
  dw_fail(DW_IO, "rename %s/a to %s/b, not /proc/thread-self/fd/99999/c", path, path);
  dw_error_copy(text, sizeof text);
  snprintf(expected, sizeof expected, "rename %s/data/a to %s/data/b, not /proc/thread-self/fd/99999/c", root, root);
  ck_assert_str_eq(text, expected);
  snprintf(text, 40, "%s", path); /* a name that does not fit is cut */
  dir_handle_restore_names(text, 30);
  ck_assert_uint_eq(strlen(text), 29);
  dir_handle_close(path);
}
END_TEST

/* In a child; the result is its exit code. */
static int in_child(int (*fn)(void)) {
  int status;
  fflush(NULL);
  pid_t pid = fork();
  if (pid == 0) _exit(fn());
  ck_assert_int_eq(waitpid(pid, &status, 0), pid);
  return WIFEXITED(status) ? WEXITSTATUS(status) : 255;
}

#define NOT_ALLOWED 77

static int write_without_proc(void) {
  char *path;
  if (unshare(CLONE_NEWNS | (geteuid() ? CLONE_NEWUSER : 0)) || mount("none", "/", NULL, MS_REC | MS_PRIVATE, NULL) ||
      mount("none", "/proc", "tmpfs", 0, NULL))
    return NOT_ALLOWED;
  if (dir_handle_open("data", &path) || chdir("/")) return 1;
  return env_write_file_atomic(env_posix(), path, "file", "x", 1) ? 2 : 0;
}

START_TEST(without_proc_a_change_of_the_working_directory_does_no_harm) {
  ck_assert_int_eq(mkdir("data", 0700), 0);
  int code = in_child(write_without_proc);
  if (code == NOT_ALLOWED) {
    fprintf(stderr, "skipped: hiding /proc needs mounts, which are not permitted here\n");
    return;
  }
  ck_assert_int_eq(code, 0);
  ck_assert_int_eq(access("data/file", F_OK), 0);
}
END_TEST

static char *held;

/* /proc/self leads nowhere once the main thread has ended. */
static void *outlive_main(void *arg) {
  while (access("/proc/self/cwd/data", F_OK) == 0) poll(NULL, 0, 1);
  _exit(env_write_file_atomic(env_posix(), held, "file", "x", 1) ? 2 : 0);
  return arg;
}

static int end_main(void) {
  pthread_t t;
  if (dir_handle_open("data", &held) || pthread_create(&t, NULL, outlive_main, NULL)) return 1;
  pthread_exit(NULL);
}

START_TEST(a_held_directory_is_reached_when_the_main_thread_has_ended) {
  ck_assert_int_eq(mkdir("data", 0700), 0);
  ck_assert_int_eq(in_child(end_main), 0);
  ck_assert_int_eq(access("data/file", F_OK), 0);
}
END_TEST

/* ---- standard descriptors ------------------------------------------------------------------------ */

static int nothing_goes_into_files(void) {
  char *path;
  struct env_file *f;
  for (int fd = 0; fd < 3; fd++) close(fd);
  if (dir_handle_open(root, &path)) return 1;
  if (env_posix()->ops->open(env_posix(), "file", ENV_CREATE, &f)) return 2;
  for (int fd = 0; fd < 3; fd++)
    if (write(fd, "printed", 7) >= 0) return 3;
  uint64_t size;
  if (env_posix()->ops->size(f, &size) || size) return 4;
  env_posix()->ops->close(f);
  int null = open("/dev/null", O_RDWR); /* the program gets itself an output after all */
  if (null < 3 || dup2(null, 1) != 1) return 5;
  dir_handle_close(path);
  if (fcntl(0, F_GETFD) >= 0 || fcntl(2, F_GETFD) >= 0) return 6; /* as before */
  return write(1, "printed", 7) == 7 ? 0 : 7;
}

START_TEST(no_file_gets_the_number_of_a_closed_standard_descriptor) {
  ck_assert_int_eq(in_child(nothing_goes_into_files), 0);
}
END_TEST

/* ---- other users ---------------------------------------------------------------------------------- */

/* As RocksDB makes its files. */
static void make_openly(const char *path) {
  int fd = open(path, O_WRONLY | O_CREAT | O_CLOEXEC, 0644);
  ck_assert_int_ge(fd, 0);
  close(fd);
}

static bool knows_acls(void) {
  const bool knows = getxattr(root, "system.posix_acl_default", NULL, 0) >= 0 || errno == ENODATA;
  if (!knows) fprintf(stderr, "skipped: this file system has no access control lists\n");
  return knows;
}

START_TEST(a_new_directory_is_for_its_owner_alone_whatever_the_umask) {
  bool changed;
  mode_t before = umask(0);
  ck_assert_int_eq(env_posix()->ops->mkdir(env_posix(), "data"), DW_OK);
  ck_assert_int_eq(file_perms_restrict_dir("data", true, &changed), DW_OK);
  ck_assert(!changed);
  write_file("data", "ours");
  make_openly("data/theirs");
  ck_assert_int_eq(mkdir("data/folder", 0777), 0);
  umask(before);
  ck_assert_uint_eq(mode_of("data"), 0700);
  ck_assert_uint_eq(mode_of("data/ours") & 07137, 0);
  if (!knows_acls()) return;
  ck_assert_uint_eq(mode_of("data/theirs"), 0600);
  ck_assert_uint_eq(mode_of("data/folder"), 0700);
}
END_TEST

START_TEST(an_old_directory_loses_what_others_may_do_and_nothing_else) {
  bool changed;
  mode_t before = umask(022);
  ck_assert_int_eq(mkdir("data", 0755), 0);
  ck_assert_int_eq(mkdir("data/store", 0755), 0);
  make_openly("outside");
  make_openly("data/LOCK");
  make_openly("data/store/table");
  ck_assert_int_eq(symlink("../outside", "data/link"), 0);
  ck_assert_int_eq(file_perms_restrict_dir("data", false, &changed), DW_OK);
  ck_assert(changed);
  make_openly("data/store/later");
  umask(before);
  ck_assert_uint_eq(mode_of("data"), 0750);
  ck_assert_uint_eq(mode_of("data/store"), 0750);
  ck_assert_uint_eq(mode_of("data/store/table"), 0640);
  ck_assert_uint_eq(mode_of("outside"), 0644);
  if (knows_acls()) ck_assert_uint_eq(mode_of("data/store/later"), 0640);
  ck_assert_int_eq(file_perms_restrict_dir("data", false, &changed), DW_OK);
  ck_assert(!changed);
}
END_TEST

/* As systemd's RestrictSUIDSGID does, for the calling process. */
static bool forbid_chmod_with_setgid(void) {
  struct sock_filter code[] = {BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(struct seccomp_data, nr)),
                               BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, SYS_fchmod, 0, 3),
                               BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(struct seccomp_data, args[1])),
                               BPF_JUMP(BPF_JMP | BPF_JSET | BPF_K, S_ISUID | S_ISGID, 0, 1),
                               BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ERRNO | EPERM),
                               BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ALLOW)};
  const struct sock_fprog program = {sizeof code / sizeof *code, code};
  return prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0) == 0 && prctl(PR_SET_SECCOMP, SECCOMP_MODE_FILTER, &program) == 0;
}

START_TEST(a_setgid_directory_is_closed_to_others_under_the_systemd_unit) {
  ck_assert(mkdir("data", 0700) == 0 && mkdir("data/store", 0700) == 0);
  ck_assert(chmod("data", 02775) == 0 && chmod("data/store", 02755) == 0);
  const pid_t child = fork();
  bool changed;
  if (!child) _exit(!forbid_chmod_with_setgid() ? 2 : file_perms_restrict_dir("data", false, &changed) != DW_OK);
  int status;
  struct stat data, store;
  ck_assert_int_eq(waitpid(child, &status, 0), child);
  ck_assert_int_eq(status, 0);
  ck_assert(stat("data", &data) == 0 && stat("data/store", &store) == 0);
  const mode_t setgid = knows_acls() ? S_ISGID : 0;
  ck_assert_uint_eq(data.st_mode & 07777, setgid | 0770);
  ck_assert_uint_eq(store.st_mode & 07777, setgid | 0750);
}
END_TEST

START_TEST(what_is_no_regular_file_keeps_its_mode) {
  int null = open("/dev/null", O_WRONLY | O_CLOEXEC), file;
  mode_t before = mode_of("/dev/null");
  ck_assert(!file_perms_restrict_file(null));
  ck_assert_uint_eq(mode_of("/dev/null"), before);
  close(null);
  make_openly("log");
  ck_assert_int_eq(chmod("log", 0666), 0);
  file = open("log", O_WRONLY | O_CLOEXEC);
  ck_assert(file_perms_restrict_file(file));
  ck_assert_uint_eq(mode_of("log"), 0660);
  close(file);
}
END_TEST

int main(void) {
  Suite *s = suite_create("the directory and its process");
  TCase *c = tcase_create("directory");
  tcase_add_checked_fixture(c, setup, teardown);
  tcase_add_test(c, a_held_directory_is_reached_after_chdir_and_after_another_took_its_name);
  tcase_add_test(c, messages_name_a_held_directory_as_people_know_it);
  tcase_add_test(c, without_proc_a_change_of_the_working_directory_does_no_harm);
  tcase_add_test(c, a_held_directory_is_reached_when_the_main_thread_has_ended);
  tcase_add_test(c, no_file_gets_the_number_of_a_closed_standard_descriptor);
  tcase_add_test(c, a_new_directory_is_for_its_owner_alone_whatever_the_umask);
  tcase_add_test(c, an_old_directory_loses_what_others_may_do_and_nothing_else);
  tcase_add_test(c, a_setgid_directory_is_closed_to_others_under_the_systemd_unit);
  tcase_add_test(c, what_is_no_regular_file_keeps_its_mode);
  suite_add_tcase(s, c);
  return check_main(s);
}
