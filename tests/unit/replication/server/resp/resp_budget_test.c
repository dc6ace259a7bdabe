/* Tests the accounting and the default of the clients' shared memory limit, and that a refused command is skipped
 * correctly wherever its input is split. */
#include "replication/server/resp/memory_budget.h"
#include "replication/server/process/process_memory_limit.h"
#include "replication/server/resp/protocol/discard.h"

#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "tests/support/check_main.h"
#include "wal/base/status.h"

#define MB ((size_t)1 << 20)

START_TEST(test_a_connection_gets_what_is_left_and_no_more) {
  struct budget b = {.limit = 10 * MB};
  size_t one = 0, two = 0;
  ck_assert(budget_ask(&b, &one, 6 * MB, BUDGET_KEEP_ALL));
  ck_assert(!budget_ask(&b, &two, 4 * MB + 1, BUDGET_KEEP_ALL));
  ck_assert_uint_eq(two, 0);
  ck_assert(budget_ask(&b, &two, 4 * MB, BUDGET_KEEP_ALL));
  ck_assert(budget_is_used_up(&b));
  ck_assert(budget_ask(&b, &one, 5 * MB, BUDGET_KEEP_ALL)); /* it has more already, and keeps it */
  ck_assert_uint_eq(one, 6 * MB);
  ck_assert(!budget_ask(&b, &one, 6 * MB + 1, BUDGET_KEEP_ALL));
  budget_update(&b, &two, 0);
  ck_assert(budget_ask(&b, &one, 10 * MB, BUDGET_KEEP_ALL));
  budget_update(&b, &one, 0);
  ck_assert_uint_eq(b.used, 0);
}
END_TEST

START_TEST(test_a_little_costs_nothing_and_is_never_refused) {
  struct budget b = {.limit = MB};
  size_t one = 0, two = 0;
  budget_update(&b, &one, 3 * MB); /* it has come to that: others get nothing before it is less */
  ck_assert_uint_eq(b.used, 3 * MB);
  ck_assert(budget_ask(&b, &two, BUDGET_FREE, BUDGET_KEEP_ALL));
  ck_assert_uint_eq(two, 0);
  ck_assert(!budget_ask(&b, &two, BUDGET_FREE + 1, BUDGET_KEEP_ALL));
  budget_update(&b, &one, BUDGET_FREE);
  ck_assert_uint_eq(b.used, 0);
  ck_assert(budget_ask(&b, &two, BUDGET_FREE + 1, BUDGET_KEEP_ALL));
  ck_assert_uint_eq(b.used, BUDGET_FREE + 1);
}
END_TEST

START_TEST(test_of_two_that_give_up_the_second_gets_what_the_first_has_yielded) {
  struct budget b = {.limit = 25 * MB};
  size_t one = 0, two = 0;
  ck_assert(budget_ask(&b, &one, 11 * MB, BUDGET_KEEP_ALL) && budget_ask(&b, &two, 10 * MB, BUDGET_KEEP_ALL));
  ck_assert(!budget_ask(&b, &one, 21 * MB, MB)); /* and has not come round to freeing anything yet */
  ck_assert_uint_eq(one, MB);
  ck_assert(budget_ask(&b, &two, 20 * MB, 0));
  ck_assert_uint_eq(b.used, 21 * MB);
  ck_assert(!budget_ask(&b, &one, 21 * MB, 2 * MB)); /* a no never brings more */
  ck_assert_uint_eq(b.used, 21 * MB);
}
END_TEST

static void *take_and_give(void *arg) {
  struct budget *b = arg;
  size_t held = 0;
  for (size_t i = 1; i <= 20000; i++) {
    (void)budget_ask(b, &held, (i * 2654435761u) % (4 * MB), BUDGET_KEEP_ALL);
    if (atomic_load(&b->used) > b->limit) return NULL;
    if (i % 3 == 0) budget_update(b, &held, 0);
  }
  budget_update(b, &held, 0);
  return b;
}

START_TEST(test_threads_that_ask_at_once_stay_within_the_limit) {
  struct budget b = {.limit = 9 * MB};
  pthread_t threads[4];
  for (int i = 0; i < 4; i++) ck_assert_int_eq(pthread_create(&threads[i], NULL, take_and_give, &b), 0);
  for (int i = 0; i < 4; i++) {
    void *kept;
    pthread_join(threads[i], &kept);
    ck_assert_ptr_eq(kept, &b);
  }
  ck_assert_uint_eq(b.used, 0);
}
END_TEST

START_TEST(test_the_default_is_a_quarter_and_takes_the_largest_command) {
  ck_assert_uint_eq(budget_default(8192 * MB), 2048 * MB);
  ck_assert_uint_eq(budget_default(256 * MB), BUDGET_DEFAULT_MIN);
  ck_assert_uint_gt(BUDGET_DEFAULT_MIN, RESP_MAX_COMMAND + 65536);
  ck_assert_uint_gt(budget_default(UINT64_MAX), 1u << 30);
  ck_assert_uint_gt(memory_limit(), MB);
}
END_TEST

static char dir[64];
static void file(const char *name, const char *text) {
  char path[200];
  snprintf(path, sizeof path, "%s/%s", dir, name);
  for (char *at = path + strlen(dir) + 1; (at = strchr(at, '/')); *at++ = '/') {
    *at = 0;
    mkdir(path, 0700);
  }
  FILE *f = fopen(path, "w");
  ck_assert_ptr_nonnull(f);
  fputs(text, f);
  fclose(f);
}

static uint64_t limit_for(const char *groups) {
  char self[100], root[100];
  file("self", groups);
  snprintf(self, sizeof self, "%s/self", dir);
  snprintf(root, sizeof root, "%s/cg", dir);
  return memory_limit_cgroup(self, root);
}

START_TEST(test_the_least_limit_of_a_control_group_and_those_above_it_holds) {
  strcpy(dir, "/tmp/dw-limit-XXXXXX");
  ck_assert_ptr_nonnull(mkdtemp(dir));
  file("cg/a/b/memory.max", "max\n");
  file("cg/a/memory.max", "300\n");
  file("cg/memory.max", "500\n");
  file("cg/memory/old/memory.limit_in_bytes", "200\n");
  ck_assert_uint_eq(limit_for("0::/a/b\n"), 300);
  ck_assert_uint_eq(limit_for("0::/\n"), 500);
  ck_assert_uint_eq(limit_for("0::/the/hosts/own\n"), 500); /* a container that sees only itself */
  ck_assert_uint_eq(limit_for("4:cpu,cpuacct:/old\n3:memory:/old\n0::/a\n"), 200);
  ck_assert_uint_eq(limit_for("3:cpu:/old\nnonsense\n"), UINT64_MAX);
  ck_assert_uint_eq(memory_limit_cgroup("/nonexistent", "/nonexistent"), UINT64_MAX);
  char rm[100];
  snprintf(rm, sizeof rm, "rm -r %s", dir);
  ck_assert_int_eq(system(rm), 0);
}
END_TEST

/* ---- skipping ------------------------------------------------------------------------------------- */

/* The parser refuses them with the first bytes that say why. */
static const char *const commands[] = {"*1048577\r\n$1\r\na\r\n", "*3\r\n$3\r\nSET\r\n$67108865\r\n",
                                       "*2\r\n$67108865\r\n"};

/* Takes it in pieces of this size. Returns the bytes used until the end, SIZE_MAX after an error, 0: more is to come.
 */
static size_t skip(struct resp_skip *s, const char *in, size_t n, size_t piece) {
  for (size_t at = 0; at < n;) {
    size_t used, part = n - at < piece ? n - at : piece;
    enum resp_result r = resp_skip(s, (const uint8_t *)in + at, part, &used);
    at += used;
    if (r == RESP_COMMAND) return at;
    if (r == RESP_ERROR) return SIZE_MAX;
    ck_assert_uint_eq(used, part);
  }
  return 0;
}

START_TEST(test_skipping_begins_where_the_parser_stands) {
  for (size_t i = 0; i < sizeof commands / sizeof *commands; i++) {
    struct resp_parser p;
    struct resp_skip s;
    size_t used;
    const char *error;
    resp_parser_init(&p);
    ck_assert_int_eq(resp_parse(&p, (const uint8_t *)commands[i], strlen(commands[i]), &used, &error), RESP_ERROR);
    ck_assert(p.skippable);
    size_t head = resp_skip_begin(&s, &p);
    ck_assert_uint_eq(head, i == 0 ? 10 : strlen(commands[i]));
    ck_assert_uint_eq(s.args, i == 0 ? 1048577 : 2);
    ck_assert_uint_eq(s.body, i == 0 ? 0 : 67108867);
    resp_parser_free(&p);
  }
}
END_TEST

START_TEST(test_a_skipped_command_ends_where_it_ends_however_it_is_cut) {
  static const char rest[] = "abc\r\n$0\r\n\r\n$12\r\n$1\r\n*1\r\n$4\r\n\r\n*1\r\n$4\r\nPING\r\n";
  for (size_t piece = 1; piece < sizeof rest; piece++) {
    struct resp_skip s = {.args = 3, .body = 5};
    ck_assert_uint_eq(skip(&s, rest, sizeof rest - 1, piece), 30);
    ck_assert_uint_eq(s.args, 0);
    s = (struct resp_skip){.args = 4, .body = 5};
    ck_assert_uint_eq(skip(&s, rest, sizeof rest - 1, piece), SIZE_MAX); /* "*1" is no argument */
  }
}
END_TEST

START_TEST(test_what_is_no_argument_or_too_long_ends_the_skipping) {
  static const char *const bad[] = {
      "$-1\r\n",         "$\r\n", "$1x\r\n", "$1\n", "$99999999999999999999\r\n", "$000000000000000000000000",
      "$17179869185\r\n"};
  for (size_t i = 0; i < sizeof bad / sizeof *bad; i++) {
    struct resp_skip s = {.args = 2};
    ck_assert_msg(skip(&s, bad[i], strlen(bad[i]), 3) == SIZE_MAX, "%s", bad[i]);
  }
  struct resp_skip s = {.args = 2, .skipped = RESP_SKIP_MAX};
  ck_assert_uint_eq(skip(&s, "$1", 2, 2), SIZE_MAX);
}
END_TEST

int main(void) {
  Suite *s = suite_create("cmd_resp_budget");
  TCase *t = tcase_create("budget");
  tcase_add_test(t, test_a_connection_gets_what_is_left_and_no_more);
  tcase_add_test(t, test_a_little_costs_nothing_and_is_never_refused);
  tcase_add_test(t, test_of_two_that_give_up_the_second_gets_what_the_first_has_yielded);
  tcase_add_test(t, test_threads_that_ask_at_once_stay_within_the_limit);
  tcase_add_test(t, test_the_default_is_a_quarter_and_takes_the_largest_command);
  tcase_add_test(t, test_the_least_limit_of_a_control_group_and_those_above_it_holds);
  suite_add_tcase(s, t);
  t = tcase_create("skipping");
  tcase_add_test(t, test_skipping_begins_where_the_parser_stands);
  tcase_add_test(t, test_a_skipped_command_ends_where_it_ends_however_it_is_cut);
  tcase_add_test(t, test_what_is_no_argument_or_too_long_ends_the_skipping);
  suite_add_tcase(s, t);
  return check_main(s);
}
