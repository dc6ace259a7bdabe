/* Does failover keep its promises whatever happens, in whatever order? Many lives of a cluster of three around a model
 * of etcd, with trouble drawn from a seed; DW_FAILOVER_SEED=N runs one life alone. */
#include <check.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "tests/support/check_main.h"
#include "tests/support/models/failover_sim.h"

static struct fsim s;

static void trouble(uint64_t *pauses) {
  int i = (int)fsim_random(&s, (uint32_t)s.count);
  struct fsim_node *n = &s.n[i];
  switch (fsim_random(&s, 12)) {
  case 0: n->up ? fsim_kill(&s, i) : fsim_start(&s, i); break;
  case 1:
    if (n->up) n->stopped = !n->stopped;
    *pauses += n->stopped;
    break;
  case 2: n->cut_coordinator = !n->cut_coordinator; break;
  case 3: n->cut_nodes = !n->cut_nodes; break;
  case 4: s.coordinator_down = !s.coordinator_down; break;
  case 5: s.loss_percent = fsim_random(&s, 30); break;
  case 6: { /* whoever leads */
    int l = fsim_leader(&s);
    if (l >= 0) fsim_kill(&s, l);
    break;
  }
  case 7: s.kv.paused = !s.kv.paused; break;
  case 8: s.slow_ms = fsim_random(&s, 1500); break;
  case 9: s.full = !s.full; break;
  case 10: fsim_hang(&s, i, !n->hung_at); break;
  case 11: fsim_drop_lease(&s); break;
  default: break;
  }
}

static void calm(void) {
  s.loss_percent = 0;
  s.coordinator_down = s.kv.paused = s.full = false; /* and it may be slow for ever */
  for (int i = 0; i < s.count; i++) {
    struct fsim_node *n = &s.n[i];
    n->stopped = n->cut_coordinator = n->cut_nodes = false;
    fsim_hang(&s, i, false);
    if (!n->up) fsim_start(&s, i);
  }
}

/* One life of a cluster. The clocks differ by up to 10 % each way. */
static void life(uint64_t seed, bool keep, uint64_t *failovers, uint64_t *pauses) {
  fsim_init(&s, seed);
  for (int i = 0; i < FSIM_NODES; i++) {
    s.n[i].rate = 0.9 + 0.01 * fsim_random(&s, 21);
    s.n[i].opt.keep = keep;
  }
  for (int i = 0; i < FSIM_NODES; i++) fsim_start(&s, i);
  ck_assert_msg(fsim_run_until_acks(&s, 10, 10000), "seed %llu: does not start", (unsigned long long)seed);
  if (seed % 2) { /* somebody gives another cluster the same name */
    fsim_run(&s, 1000);
    fsim_stranger(&s, 1 + fsim_random(&s, FSIM_NODES + 1));
  }
  for (int k = 0; k < 40 && !s.violation[0]; k++) {
    trouble(pauses);
    fsim_run(&s, 50 + fsim_random(&s, 3000));
  }
  calm();
  fsim_run(&s, 20000);
  ck_assert_msg(!s.violation[0], "seed %llu: %s", (unsigned long long)seed, s.violation);
  ck_assert_msg(fsim_run_until_acks(&s, 100, 5000), "seed %llu: nobody acknowledges in the end",
                (unsigned long long)seed);
  for (int i = 0; i < FSIM_NODES; i++) *failovers += s.n[i].promotions;
}

#ifdef __SANITIZE_THREAD__ /* it has little to say about one thread, and takes a minute and a half for it */
#define LIVES 50u
#else
#define LIVES 500u
#endif

static void lives(bool keep) {
  const char *one = getenv("DW_FAILOVER_SEED");
  uint64_t failovers = 0, pauses = 0, from = one ? strtoull(one, NULL, 10) : 1, to = one ? from : LIVES;
  for (uint64_t seed = from; seed <= to; seed++) {
    life(seed, keep, &failovers, &pauses);
    fsim_free(&s);
  }
  memset(&s, 0, sizeof s);
  printf("%llu lives: %llu promotions, %llu stopped processes\n", (unsigned long long)(to - from + 1),
         (unsigned long long)failovers, (unsigned long long)pauses);
  if (!one) ck_assert_uint_gt(failovers, 2 * LIVES);
}

START_TEST(never_two_nodes_may_acknowledge_and_in_the_end_one_does) {
  lives(false);
}
END_TEST

START_TEST(with_keep_nothing_acknowledged_is_lost_and_in_the_end_one_acknowledges) {
  lives(true);
}
END_TEST

int main(void) {
  Suite *suite = suite_create("failover_random");
  TCase *t = tcase_create("trouble");
  tcase_set_timeout(t, 120);
  tcase_add_test(t, never_two_nodes_may_acknowledge_and_in_the_end_one_does);
  tcase_add_test(t, with_keep_nothing_acknowledged_is_lost_and_in_the_end_one_acknowledges);
  suite_add_tcase(suite, t);
  return check_main(suite);
}
