/* Runs clients that count, transfer and reserve on the current primary, and one client that reads all accounts on
 * each node in turn. */
#include <check.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdio.h>

#include "tests/failover/failover.h"
#include "tests/support/checkers/exact_clients.h"

#define EXACT_WRITERS 4
#define PATIENCE_MS 700

static struct exact_client clients[EXACT_WRITERS + 1]; /* the last one reads */
static pthread_t threads[EXACT_WRITERS + 1];
static atomic_bool over;

static bool connect_next(struct exact_client *c) {
  c->node = (c->node + 1) % NODES;
  return wire_open_to(&c->wire, node[c->node].host, node[c->node].resp_port, PATIENCE_MS);
}

static void *run(void *arg) {
  exact_run(arg, &over, connect_next, settings.pause_ms);
  return NULL;
}

void exact_start(void) {
  for (int i = 0; i <= EXACT_WRITERS; i++) {
    exact_init(&clients[i], now_us() ^ (uint64_t)i << 32, i == EXACT_WRITERS);
    ck_assert_int_eq(pthread_create(&threads[i], NULL, run, &clients[i]), 0);
  }
}

void exact_stop(void) {
  exact_await_enough(clients, EXACT_WRITERS + 1);
  atomic_store(&over, true);
  for (int i = 0; i <= EXACT_WRITERS; i++) pthread_join(threads[i], NULL);
}

bool exact_verdict(int primary) {
  char why[600];
  struct wire wire = WIRE_INIT;
  if (!wire_open_to(&wire, node[primary].host, node[primary].resp_port, 60000))
    give_up("node %d can't be reached", primary + 1);
  bool good = exact_judge(clients, EXACT_WRITERS + 1, &wire, why, sizeof why);
  if (!good) fprintf(stderr, "failover: %s\n", why);
  wire_free(&wire);
  return good;
}
