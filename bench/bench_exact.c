/* Compares writes that depend on existing data with writes that do not.
 *
 *   conditions     each put requires that its key is absent; compared with plain puts
 *   one hot key    32 clients increment one counter and wait for a follower; compared with one counter per client
 *   transactions   two keys are read and written; compared with RocksDB's OptimisticTransactionDB and a synced WAL
 */
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "bench/support/bench.h"
#include "bench/support/cluster.h"
#include "bench/support/load.h"
#include "bench/support/rocks.h"
#include "engine/conditional/conditional_write.h"
#include "wal/format.h"

static int records = 100000;

static void measure(int threads, put_fn put, void *ctx, struct measured *m) {
  struct load_result r;
  const double cpu = bench_cpu_s(CLOCK_PROCESS_CPUTIME_ID);
  load_threads(threads, bench.seconds, RECORD_HALF, put, ctx, &r);
  m->value = (double)r.done / r.seconds;
  measured_extra(m, "cpu_us", (bench_cpu_s(CLOCK_PROCESS_CPUTIME_ID) - cpu) * 1e6 / (double)r.done);
  histogram_merge(&m->latency, &r.latency);
}

/* ---- conditions ------------------------------------------------------------------------------------ */

static void put_if_absent(void *ctx, const struct record *r) {
  static _Thread_local dw_batch *b;
  const struct engine_put *p = ctx;
  if (!b && !(b = dw_batch_create())) bench_die("no memory");
  dw_batch_clear(b);
  int rc = dw_batch_put(b, r->key, r->klen, r->val, r->vlen);
  if (rc == DW_OK) rc = dw_batch_if_absent(b, r->key, r->klen);
  if (rc == DW_OK) rc = dw_write(p->engine, &p->options, b, NULL);
  if (rc) bench_die("conditional put: %s: %s", dw_rc_name(rc), dw_last_error());
}

static void puts_alone(const void *put, struct measured *m) {
  char dir[BENCH_PATH_BYTES];
  dw_options o;
  engine_options_init(&o);
  bench_fresh(dir, "puts");
  struct engine_put p = {engine_open_or_die(dir, &o), {.durability = DW_DURABILITY_DISK}};
  measure(8, *(const put_fn *)put, &p, m);
  engine_close_or_die(p.engine);
  bench_remove(dir);
}

/* ---- one hot key ----------------------------------------------------------------------------------- */

struct counting {
  struct engine_put put;
  const char *key; /* NULL: each thread has its own */
};

static int see_number(void *arg, const struct value_head *head, const char *val, size_t n) {
  (void)head;
  if (n == sizeof(uint64_t)) memcpy(arg, val, n);
  return DW_OK;
}

static int count_up(void *key, struct write_view *v, dw_batch *out) {
  uint64_t n = 0;
  int rc = write_view_get(v, NS_USER, key, strlen(key), see_number, &n);
  if (rc && rc != DW_NOT_FOUND) return rc;
  n++;
  return dw_batch_put(out, key, strlen(key), &n, sizeof n);
}

static void count(void *ctx, const struct record *r) {
  const struct counting *c = ctx;
  static _Thread_local char own[32];
  (void)r;
  if (!own[0]) snprintf(own, sizeof own, "%lx", (unsigned long)pthread_self());
  char key[32];
  snprintf(key, sizeof key, "%s", c->key ? c->key : own);
  int rc = conditional_write(c->put.engine, &c->put.options, NULL, &(struct conditional_write){count_up, key}, NULL);
  if (rc) bench_die("counting: %s: %s", dw_rc_name(rc), dw_last_error());
}

static void counters(const void *key, struct measured *m) {
  static struct cluster cluster;
  cluster_open(&cluster, 1, NULL);
  struct counting c = {{cluster.primary, {.mode = DW_SYNC, .acks = 1, .durability = DW_DURABILITY_DISK}}, key};
  measure(32, count, &c, m);
  cluster_close(&cluster);
}

/* ---- transactions ---------------------------------------------------------------------------------- */

/* Two records out of those that are there get a new value each. */
struct pick {
  struct record_source one, other;
  bool there;
};

static void pick_two(const struct record *r, const struct record **a, const struct record **b) {
  static _Thread_local struct pick p;
  uint64_t state;
  if (!p.there) source_init(&p.one, RECORD_HALF, 0), source_init(&p.other, RECORD_HALF, 0), p.there = true;
  memcpy(&state, r->key, sizeof state); /* random */
  *a = source_at(&p.one, rnd_next(&state) % (uint64_t)records);
  *b = source_at(&p.other, rnd_next(&state) % (uint64_t)records);
}

static void transact(void *ctx, const struct record *r) {
  const struct engine_put *p = ctx;
  const struct record *two[2];
  pick_two(r, &two[0], &two[1]);
  for (int rc = DW_CONFLICT; rc == DW_CONFLICT;) {
    dw_txn *t;
    dw_value v[2];
    if (dw_txn_begin(p->engine, NULL, &t)) bench_die("transaction: %s", dw_last_error());
    for (int i = 0; i < 2; i++)
      if (dw_txn_get(t, two[i]->key, two[i]->klen, &v[i])) bench_die("get in a transaction: %s", dw_last_error());
    for (int i = 0; i < 2; i++)
      if (dw_txn_put(t, two[i]->key, two[i]->klen, r->val, v[i].size)) bench_die("put: %s", dw_last_error());
    rc = dw_txn_commit(t, &p->options, NULL);
    if (rc && rc != DW_CONFLICT) bench_die("commit: %s: %s", dw_rc_name(rc), dw_last_error());
    dw_value_release(&v[0]), dw_value_release(&v[1]);
    dw_txn_destroy(t);
  }
}

static void transact_rocks(void *ctx, const struct record *r) {
  static _Thread_local rocksdb_transaction_t
      *t; /* used again, which is quicker. The thread lives as long as the database is open */
  const struct rocks *db = ctx;
  const struct record *two[2];
  pick_two(r, &two[0], &two[1]);
  rocksdb_optimistictransaction_options_t *o = rocksdb_optimistictransaction_options_create();
  for (bool conflict = true; conflict;) {
    char *val[2], *err = NULL;
    size_t n[2];
    t = rocksdb_optimistictransaction_begin(db->transactions, db->write, o, t);
    for (int i = 0; i < 2; i++) {
      val[i] = rocksdb_transaction_get_for_update(t, db->read, two[i]->key, two[i]->klen, &n[i], 1, &err);
      rocks_check("get in a transaction", val[i] ? err : "no such key");
    }
    for (int i = 0; i < 2; i++) {
      rocksdb_transaction_put(t, two[i]->key, two[i]->klen, r->val, n[i], &err);
      rocks_check("put in a transaction", err);
      rocksdb_free(val[i]);
    }
    rocksdb_transaction_commit(t, &err);
    conflict = err;
    if (err && !strstr(err, "busy")) rocks_check("commit", err);
    rocksdb_free(err);
  }
  rocksdb_optimistictransaction_options_destroy(o);
}

static void ours(const void *arg, struct measured *m) {
  char dir[BENCH_PATH_BYTES];
  dw_options o;
  (void)arg;
  engine_options_init(&o);
  bench_fresh(dir, "transactions");
  struct engine_put p = {engine_open_or_die(dir, &o), {.durability = DW_DURABILITY_DISK}};
  load_fixed(p.engine, 0, (uint64_t)records);
  measure(8, transact, &p, m);
  engine_close_or_die(p.engine);
  bench_remove(dir);
}

static void theirs(const void *arg, struct measured *m) {
  char dir[BENCH_PATH_BYTES];
  struct rocks r;
  (void)arg;
  bench_fresh(dir, "rocksdb");
  rocks_open_transactions(&r, dir, true);
  rocks_load_fixed(&r, (uint64_t)records);
  measure(8, transact_rocks, &r, m);
  rocks_close(&r);
  bench_remove(dir);
}

int main(int argc, char **argv) {
  static const struct bench_flag flags[] = {
      {"records", BENCH_INT, &records, "in the store, for transactions"},
      {0},
  };
  static const struct child_role roles[] = {FOLLOWER_ROLE, {0}};
  static const put_fn plain = put_engine, conditional = put_if_absent;
  bench_init(argc, argv, "bench_exact", "what do writes cost that rest on what is there?", flags, roles);
  if (records < 1000) bench_die("--records at least 1000");
  bench_compare(&(struct bench_case){.line = "s",
                                     .name = "conditional puts, DISK, 8 threads",
                                     .unit = "commits/s",
                                     .ours = {"if absent", puts_alone, &conditional},
                                     .theirs = {"plain", puts_alone, &plain},
                                     .reach = 0.85});
  bench_compare(&(struct bench_case){.line = "t",
                                     .name = "one counter, sync, 32 clients",
                                     .unit = "commits/s",
                                     .ours = {"one key", counters, "visits"},
                                     .theirs = {"32 keys", counters, NULL},
                                     .reach = 0.9});
  bench_compare(&(struct bench_case){.line = "u",
                                     .name = "transactions of 2 reads and 2 writes, DISK, 8 threads",
                                     .unit = "commits/s",
                                     .ours = {"dabbawal", ours, NULL},
                                     .theirs = {"RocksDB, optimistic", theirs, NULL},
                                     .reach = 1.5});
  return bench_end();
}
