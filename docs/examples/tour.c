/* Shows the common calls of the C API, from one node to a failover. It logs lost connections to stderr, and prints:
 *
 * > LSN 1: Mumbai
 * > user:1 is Anna
 * > user:2 is Ravi
 * > 98 seats left
 * > request 1: DW_OK
 * > paid: 100
 */
#include <dabbawal.h>
#include <errno.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

static void check(int rc) { /* a real program would handle the error instead of exiting */
  if (rc == DW_OK) return;
  fprintf(stderr, "%s: %s\n", dw_rc_name(rc), dw_last_error());
  exit(1);
}

static dw_engine *open_alone(const char *dir) {
  dw_engine *db;
  check(dw_open(dir, NULL, &db)); /* NULL selects the default options, here and in other calls */
  return db;
}

/* Pass the LSN to a read on another node to make it wait for the write. Threads that write at the same time share one
 * sync. */
static void write_and_read(dw_engine *db) {
  dw_lsn lsn; /* receives the log sequence number of the write */
  check(dw_put(db, NULL, "city", 4, "Mumbai", 6, &lsn));

  dw_value city;
  int rc = dw_get(db, NULL, "city", 4, &city);
  if (rc == DW_NOT_FOUND) return;
  check(rc);
  printf("LSN %llu: %.*s\n", (unsigned long long)lsn, (int)city.size, city.data);
  dw_value_release(&city);
}

/* An iterator reads from a snapshot, so it does not see later writes. */
static void print_users(dw_engine *db) {
  dw_iter *users;
  check(dw_iter_create_prefix(db, NULL, "user:", 5, &users));
  for (dw_iter_seek_first(users); dw_iter_valid(users); dw_iter_next(users)) {
    size_t klen, vlen;
    const char *key = dw_iter_key(users, &klen), *value = dw_iter_value(users, &vlen);
    printf("%.*s is %.*s\n", (int)klen, key, (int)vlen, value);
  }
  check(dw_iter_status(users)); /* tells an error apart from the end of the keys */
  dw_iter_destroy(users);
}

/* A batch is one commit with one sync. dw_get_many reads several keys from one snapshot. */
static void add_users(dw_engine *db) {
  dw_batch *both = dw_batch_create();
  if (!both) check(DW_NO_MEMORY);
  check(dw_batch_put(both, "user:1", 6, "Anna", 4));
  check(dw_batch_put(both, "user:2", 6, "Ravi", 4));
  check(dw_write(db, NULL, both, NULL));
  dw_batch_destroy(both);
}

/* Counters need no lock. A reservation is refunded after dw_cancel, or when its time runs out. */
static void sell(dw_engine *db) {
  int64_t left;
  check(dw_put(db, NULL, "seats", 5, "100", 3, NULL)); /* a counter is stored as decimal text */
  check(dw_add(db, NULL, "seats", 5, -2, &(dw_bounds){0, INT64_MAX}, &left,
               NULL)); /* DW_CONFLICT if fewer than 2 are left */
  printf("%lld seats left\n", (long long)left);

  dw_token order;
  check(dw_token_make(&order));
  check(dw_reserve(db, NULL, &order, "seats", 5, 3, 600000, NULL)); /* hold 3 seats for ten minutes */
  check(dw_confirm(db, NULL, &order, NULL));                        /* make the sale final */
}

/* dw_write_try does not block, and calls back on a thread of the engine. A pipe passes the result to the event loop.
 * Reads wait for the disk only if the data is not in memory. */
struct answer {
  const char *request; /* identifies the request to the event loop */
  int rc;
  dw_lsn lsn;
};
static int answers[2]; /* a pipe; writes of this size are atomic */

static void answered(void *request, int rc, dw_lsn lsn) {
  struct answer a = {request, rc, lsn};
  while (write(answers[1], &a, sizeof a) < 0 && errno == EINTR) {
  }
}

static void serve(dw_engine *db) {
  if (pipe(answers)) exit(1);
  dw_batch *one = dw_batch_create();
  if (!one) check(DW_NO_MEMORY);
  check(dw_batch_put(one, "visits", 6, "1", 1));
  check(dw_write_try(db, NULL, one, answered, "request 1")); /* on DW_WOULD_BLOCK, retry after the next callback */
  dw_batch_destroy(one);                                     /* the engine has copied the batch */

  struct pollfd watched = {.fd = answers[0], .events = POLLIN};
  struct answer a;
  if (poll(&watched, 1, -1) != 1 || read(answers[0], &a, sizeof a) != sizeof a) exit(1);
  printf("%s: %s\n", a.request, dw_rc_name(a.rc));
}

/* A transaction takes no locks, and commits only if the keys and ranges that it read are unchanged. Otherwise
 * dw_transact runs it again until the timeout. A condition or bound that does not hold returns DW_CONFLICT at once. */
static int remove_user(void *key, dw_txn *txn) { /* removes a user, unless it is the last one */
  dw_iter *users;
  int n = 0, rc = dw_txn_iter(txn, &(dw_range){"user:", 5, "user;", 5}, &users);
  if (rc) return rc;
  for (dw_iter_seek_first(users); dw_iter_valid(users); dw_iter_next(users)) n++;
  rc = dw_iter_status(users);
  dw_iter_destroy(users);
  if (rc) return rc;
  return n > 1 ? dw_txn_delete(txn, key, 6) : DW_NOT_FOUND; /* dw_transact passes an error on to its caller */
}

/* A follower serves reads. DW_SESSION waits for an LSN, and DW_BOUNDED limits the age of the data to max_staleness_ms.
 */
static dw_engine *open_member(const char *dir, dw_role role, const char *listen, const char *other) {
  dw_options options;
  dw_options_init(&options);
  options.role = role; /* for a new directory; an existing one takes its role from its data */
  options.listen = listen;
  options.peers = other; /* with three nodes, list both others: "db2:7400,db3:7400" */
  options.primary = role == DW_FOLLOWER ? other : NULL;
  options.mode = DW_SYNC;  /* DW_OK means on this node's disk and on a follower's */
  options.auto_rejoin = 1; /* a former primary that restarts follows the new primary */
  dw_engine *db;
  check(dw_open(dir, &options, &db));
  return db;
}

/* The former primary rejoins as a follower. A third node would follow the new primary automatically. */
static void lose_the_primary(void) {
  dw_engine *first = open_member("first", DW_PRIMARY, "127.0.0.1:7400", "127.0.0.1:7401");
  dw_engine *second = open_member("second", DW_FOLLOWER, "127.0.0.1:7401", "127.0.0.1:7400");

  dw_lsn lsn;
  int rc;
  while ((rc = dw_put(first, NULL, "paid", 4, "100", 3, &lsn)) == DW_NOT_ENOUGH_FOLLOWERS)
    poll(NULL, 0, 10); /* nothing was written: the follower has not connected yet */
  check(rc);
  check(dw_close(first));

  check(dw_promote(second, NULL)); /* fails if a peer has a longer log, or if too few peers respond */
  first = open_member("first", DW_PRIMARY, "127.0.0.1:7400", "127.0.0.1:7401");
  dw_read_options strong = {.consistency = DW_STRONG, .wait_ms = 60000}; /* sees every acknowledged write */
  dw_value paid;
  check(dw_get(second, &strong, "paid", 4, &paid));
  printf("paid: %.*s\n", (int)paid.size, paid.data);
  dw_value_release(&paid);
  check(dw_close(first));
  check(dw_close(second));
}

int main(void) {
  dw_engine *db = open_alone("alone");
  write_and_read(db);
  add_users(db);
  print_users(db);
  sell(db);
  serve(db);
  check(dw_transact(db, NULL, remove_user, "user:2", NULL));
  lose_the_primary();
  check(dw_drain(db, 10000));
  check(dw_close(db));
  return 0;
}
