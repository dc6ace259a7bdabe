/* Tests writer threads that take over the network loop briefly to send their own blocks. */
#include <stdatomic.h>
#include <stdlib.h>

#include "replication/node/node.h"
#include "tests/support/await.h"
#include "tests/support/check_main.h"
#include "tests/support/cluster.h"

static struct cluster c;
static struct cluster_node *const p = &c.node[0], *const f = &c.node[1];

static void setup(void) {
  cluster_init(&c);
  node_open(p);
  node_open(f);
  await_streaming(p, 1);
}
static void teardown(void) {
  cluster_free(&c);
}

/* More than is read of the log at once, by writers who wake nobody. */
static void write_quietly(struct node *n, unsigned *seed) {
  static char value[200000];
  const dw_write_options wo = {.mode = DW_ASYNC, .durability = DW_DURABILITY_OS};
  for (size_t i = 0; i < sizeof value; i++) value[i] = (char)rand_r(seed);
  atomic_store(&n->collecting, true);
  for (int i = 0; i < 3; i++) ck_assert_int_eq(dw_put(p->e, &wo, "k", 1, value, sizeof value, NULL), DW_OK);
}

/* Or the writer's own block, the last one, waits for whatever wakes the loop next. If the loop is awake anyway this
 * test misses a bug, it does not invent one. */
START_TEST(a_writer_says_so_if_there_is_more_to_send_than_he_has_sent) {
  struct node *n = engine_replication(p->e);
  struct ship_action a;
  unsigned seed = 1;
  for (int round = 0; round < 10; round++) {
    write_quietly(n, &seed);
    if (!serve_ship(n)) {
      node_wake(n, WAKE_GREW);
    } else if (transport_turn(n->t)) {
      const bool more = shipper_next_read(n->peers->ship, &a);
      transport_turn_end(n->t);
      ck_assert(!more);
    }
    await_same(p, f);
  }
}
END_TEST

static void *write_on(void *count) {
  const dw_write_options wo = {.mode = DW_SYNC, .acks = 1, .timeout_ms = 200};
  int rc = DW_OK;
  while (rc != DW_CLOSED) {
    rc = dw_put(p->e, &wo, "k", 1, "v", 1, NULL);
    if (rc == DW_OK) atomic_fetch_add((atomic_uint *)count, 1);
  }
  return NULL;
}

START_TEST(followers_come_and_go_and_the_node_closes_while_writers_send) {
  pthread_t writer[3];
  atomic_uint written = 0;
  for (int i = 0; i < 3; i++) ck_assert_int_eq(pthread_create(&writer[i], NULL, write_on, &written), 0);
  for (int round = 0; round < 5; round++) {
    const unsigned before = atomic_load(&written);
    AWAIT("writes go on", atomic_load(&written) > before + 10);
    node_reopen(f);
  }
  dw_stop(p->e);
  for (int i = 0; i < 3; i++) pthread_join(writer[i], NULL);
  node_close(p);
}
END_TEST

int main(void) {
  Suite *s = suite_create("replication_ship");
  TCase *t = tcase_create("ship");
  tcase_add_checked_fixture(t, setup, teardown);
  tcase_set_timeout(t, 60);
  tcase_add_test(t, a_writer_says_so_if_there_is_more_to_send_than_he_has_sent);
  tcase_add_test(t, followers_come_and_go_and_the_node_closes_while_writers_send);
  suite_add_tcase(s, t);
  return check_main(s);
}
