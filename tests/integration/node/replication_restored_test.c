/* A primary's directory is replaced by an older copy, and a disconnected follower holds the only copy of the later
 * writes. When the follower returns, the primary's log is already trimmed past them, so only the epochs reveal the
 * divergence. The tests use real sockets and disks. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "replication/node/node.h"
#include "tests/support/check_main.h"
#include "tests/support/cluster.h"

static struct cluster c;
static struct cluster_node *p, *f;

/* The step to the next epoch is no matter of luck here. */
static uint32_t draw;
static int drawn(struct env *env, void *buf, size_t n) {
  if (n != sizeof draw) return env_posix()->ops->random(env, buf, n);
  memcpy(buf, &draw, n);
  return DW_OK;
}

static void setup(void) {
  cluster_init(&c);
  p = &c.node[0];
  f = &c.node[1];
  for (int i = 0; i < 2; i++) {
    c.node[i].opt.segment_bytes = 65536;
    c.node[i].opt.memtable_bytes = 65536;
    c.node[i].opt.retain_bytes = 65536;
  }
}
static void teardown(void) {
  cluster_free(&c);
}

static void open_primary(uint32_t step) {
  static struct env_ops ops;
  static struct env env = {&ops};
  ops = *env_posix()->ops;
  ops.random = drawn;
  draw = step;
  struct engine_config config = {.threads = true, .env = &env};
  char listen[64];
  snprintf(listen, sizeof listen, "%s", p->listen);
  p->opt.listen = listen;
  ck_assert_msg(node_open_engine(p->dir, &p->opt, &config, &p->e) == DW_OK, "%s", dw_last_error());
  p->opt.listen = p->listen;
}

static void copy(const char *from, const char *to) {
  char command[1000];
  snprintf(command, sizeof command, "rm -rf '%s' && cp -a '%s' '%s'", to, from, to);
  ck_assert_int_eq(system(command), 0);
}

static void put_back(uint32_t step_before, uint32_t step_after) {
  char backup[420];
  snprintf(backup, sizeof backup, "%s.backup", p->dir);
  node_open(p);
  node_open(f);
  node_put(p, "old", "1");
  await_same(p, f);
  node_close(p);
  copy(p->dir, backup);
  open_primary(step_before);
  node_fill(p, 0, 20, 100);
  await_same(p, f);
  node_close(f);
  node_close(p);
  copy(backup, p->dir);
  open_primary(step_after);
  dw_status s;
  unsigned from = 1000;
  do {
    node_fill(p, from += 50, 50, 4000);
    node_status(p, &s);
  } while (s.oldest_lsn < 30);
}

static bool refused(struct cluster_node *n, const dw_status *s, uint64_t arg) {
  (void)n, (void)arg;
  return s->primary_state == DW_PEER_REFUSED;
}

static bool keeps(struct cluster_node *n, const dw_status *s, uint64_t commits) {
  (void)n;
  return s->diverged_commits == commits && s->primary_state == DW_PEER_STREAMING;
}

static const struct {
  uint32_t before, after;
} steps[] = {{7, 7}, {7, 3}, {3, 7}}; /* the same number; the follower's is the higher one; the lower one */

START_TEST(the_only_copy_of_newer_writes_is_refused_and_goes_to_files_by_command) {
  put_back(steps[_i].before, steps[_i].after);
  node_open(f);
  await_status(f, "refused", refused, 0);
  dw_status s;
  node_status(f, &s);
  ck_assert_uint_eq(s.diverged_commits, 0);
  ck_assert_str_ne(node_get(f, NULL, "k00000019"), "DW_NOT_FOUND");
  int rc = dw_rejoin(f->e, p->listen);
  ck_assert_msg(rc == DW_OK, "%s: %s", dw_rc_name(rc), dw_last_error());
  await_status(f, "20 commits are kept", keeps, 20);
  await_same(p, f);
  assert_equal_data(p, f);
}
END_TEST

START_TEST(with_auto_rejoin_it_goes_to_files_by_itself) {
  put_back(steps[_i].before, steps[_i].after);
  f->opt.auto_rejoin = 1;
  node_open(f);
  await_status(f, "20 commits are kept", keeps, 20);
  await_same(p, f);
  assert_equal_data(p, f);
}
END_TEST

int main(void) {
  Suite *s = suite_create("restored");
  TCase *t = tcase_create("restored");
  tcase_set_timeout(t, 60 * PATIENCE);
  tcase_add_checked_fixture(t, setup, teardown);
  tcase_add_loop_test(t, the_only_copy_of_newer_writes_is_refused_and_goes_to_files_by_command, 0, 3);
  tcase_add_loop_test(t, with_auto_rejoin_it_goes_to_files_by_itself, 0, 1);
  suite_add_tcase(s, t);
  return check_main(s);
}
