/* Tests that write pacing delays a bulk writer but not a light one, for Redis clients and for the C API. The memory
 * store never changes the rate, so the test sets it. */
#include <pthread.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "engine/commit/write.h"
#include "engine/store/store.h"
#include "engine/store/write_pacing.h"
#include "replication/server/resp/server.h"
#include "tests/support/await.h"
#include "tests/support/check_main.h"
#include "tests/support/fixtures/engine_fixture.h"
#include "tests/support/resp_talk.h"

#define WRITES 200 /* each takes a second while pacing lasts */

/* REDIS_REWRITE sends short commands that each log a long value. */
enum api { REDIS, REDIS_REWRITE, BLOCKING, ASYNCHRONOUS };

static char value[70001];
static int bulk;
static atomic_int done;

static void count(void *arg, int rc, dw_lsn lsn) {
  (void)arg, (void)lsn;
  if (rc == DW_OK) atomic_fetch_add(&done, 1);
}

static void *write_in_bulk(void *arg) {
  const enum api api = *(enum api *)arg;
  dw_batch *b = dw_batch_create();
  ck_assert_int_eq(dw_batch_put(b, "bulk", 4, value, strlen(value)), DW_OK);
  for (int i = 0; i < WRITES; i++) {
    if (api == REDIS) {
      talk_send(bulk, "*3\r\n$3\r\nSET\r\n$4\r\nbulk\r\n$70000\r\n");
      talk_send(bulk, value);
      talk(bulk, "\r\n", "+OK\r\n");
    }
    if (api == REDIS_REWRITE)
      talk(bulk, i % 2 ? "SETRANGE bulk 69999 a\r\n" : "SETRANGE bulk 69999 b\r\n", ":70000\r\n");
    if (api == ASYNCHRONOUS)
      ck_assert_int_eq(dw_write_async(e, NULL, b, count, NULL), DW_OK);
    else
      count(NULL, api == BLOCKING ? dw_write(e, NULL, b, NULL) : DW_OK, 0);
  }
  dw_batch_destroy(b);
  return NULL;
}

START_TEST(a_bulk_writer_waits_until_pacing_ends_and_light_writers_do_not) {
  enum api api = (enum api)_i;
  struct resp_server *server;
  pthread_t thread;
  memset(value, 'v', sizeof value - 1);
  atomic_store(&done, 0);
  config.store = store_mem();
  options.durability = DW_DURABILITY_OS;
  options.ack_timeout_ms = 60000;
  open_engine();
  ck_assert_int_eq(resp_server_start(e, &(struct resp_options){.listen = "127.0.0.1:0", .threads = 1}, &server), DW_OK);
  bulk = talk_connect(resp_server_port(server));
  const int light = talk_connect(resp_server_port(server));
  struct pacing *pacing = engine_pacing(e);

  atomic_store(&pacing->rate, 1);
  ck_assert_int_eq(pthread_create(&thread, NULL, write_in_bulk, &api), 0);
  AWAIT("the bulk writer to be delayed", atomic_load(&pacing->delays) > 0);
  for (int i = 0; i < WRITES; i++) {
    talk(light, "SET light 1\r\n", "+OK\r\n");
    put("light", "2");
  }
  ck_assert_int_lt(atomic_load(&done), WRITES / 2);

  atomic_store(&pacing->rate, 0);
  pthread_join(thread, NULL);
  AWAIT("all bulk writes", atomic_load(&done) == WRITES);
  close(bulk);
  close(light);
  resp_server_stop(server);
}
END_TEST

int main(void) {
  Suite *s = suite_create("paced writers");
  TCase *t = tcase_create("pacing");
  tcase_set_timeout(t, 120);
  tcase_add_checked_fixture(t, engine_fixture_start, engine_fixture_end);
  tcase_add_loop_test(t, a_bulk_writer_waits_until_pacing_ends_and_light_writers_do_not, REDIS, ASYNCHRONOUS + 1);
  suite_add_tcase(s, t);
  return check_main(s);
}
