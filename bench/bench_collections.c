/* Measures the commands of hashes, lists, sets, sorted sets and streams. bench/README.md describes the cases. */
#include <stdarg.h>
#include <stdio.h>
#include <string.h>

#include "bench/support/records.h"
#include "bench/support/trials.h"
#include "replication/server/resp/protocol/codec.h"

#define CLIENTS 50
#define PIPELINE 16
#define TURNS 10
#define NAMES 100000u
#define FEW_ELEMENTS 10000u
#define BULK 100u /* elements in one command that fills or drains a collection */
#define COUNT(array) (sizeof(array) / sizeof *(array))

static int many_elements = 10000000, jobs = 100000000;
static uint64_t random_state, names, serial;

typedef int (*operation_fn)(struct buf *, uint64_t index);

/* ---- commands -------------------------------------------------------------------------------- */

static uint64_t random_name(void) {
  return rnd_next(&random_state) % names;
}

static void put_number(struct buf *out, uint64_t number) {
  char digits[20], *at = digits + sizeof digits;
  do *--at = (char)('0' + number % 10);
  while (number /= 10);
  resp_bulk(out, at, (size_t)(digits + sizeof digits - at));
}

static void put_name(struct buf *out, uint64_t number) {
  char name[] = "item:00000000000";
  for (char *digit = name + 15; number; number /= 10) *digit-- = (char)('0' + number % 10);
  resp_bulk(out, name, 16);
}

/* The first half of a value is random. */
static void put_value(struct buf *out) {
  static char value[(1 << 20) + 8]; /* the limit of --value-bytes */
  const size_t n = (size_t)bench.value_bytes;
  for (size_t i = 0; i < n / 2; i += 8) memcpy(value + i, &(uint64_t){rnd_next(&random_state)}, 8);
  resp_bulk(out, value, n);
}

/* Appends a command. Each letter of `form` is an argument: s takes a string, n a number, m the number of a member, and
 * v is a new value. Returns 1, the number of commands. */
static int command(struct buf *out, const char *form, ...) {
  va_list ap;
  va_start(ap, form);
  resp_array(out, strlen(form));
  for (; *form; form++) {
    if (*form == 's')
      resp_bulk_str(out, va_arg(ap, const char *));
    else if (*form == 'v')
      put_value(out);
    else
      (*form == 'n' ? put_number : put_name)(out, va_arg(ap, uint64_t));
  }
  va_end(ap);
  return 1;
}

#define OPERATION(name) static int name(struct buf *out, uint64_t index __attribute__((unused)))

OPERATION(lpush) {
  return command(out, "ssv", "LPUSH", "list");
}
OPERATION(lpop) {
  return command(out, "ss", "LPOP", "list");
}
OPERATION(lrange) {
  return command(out, "ssss", "LRANGE", "list", "0", "99");
}
OPERATION(hset) {
  return command(out, "ssmv", "HSET", "hash", random_name());
}
OPERATION(hget) {
  return command(out, "ssm", "HGET", "hash", random_name());
}
OPERATION(sadd) { /* always a new member, because adding an existing one writes nothing */
  return command(out, "ssm", "SADD", "set", ++serial * 2654435761u % 99999999977u);
}
OPERATION(zadd) {
  return command(out, "ssnm", "ZADD", "zset", random_name(), names + ++serial);
}
OPERATION(zpopmin) {
  return command(out, "ss", "ZPOPMIN", "zset");
}
OPERATION(xadd) {
  return command(out, "ssssv", "XADD", "stream", "*", "job");
}

/* These keep the size of the collection. */
OPERATION(push_and_pop) {
  lpush(out, index);
  return 1 + command(out, "ss", "RPOP", "list");
}
OPERATION(sadd_and_srem) {
  const uint64_t member = random_name();
  command(out, "ssm", "SREM", "set", member);
  return 1 + command(out, "ssm", "SADD", "set", member);
}
OPERATION(zadd_and_pop) {
  serial++;
  command(out, "ssnm", "ZADD", "zset", serial + random_name(), names + serial);
  return 1 + zpopmin(out, index);
}
OPERATION(xadd_and_trim) {
  return command(out, "sssnssv", "XADD", "stream", "MAXLEN", names, "*", "job");
}

/* Adds BULK elements, each made as `form` says for `command`. */
static int add_bulk(struct buf *out, const char *name, const char *key, const char *form, uint64_t index) {
  put_command(out, name, 1 + BULK * strlen(form));
  resp_bulk_str(out, key);
  for (uint64_t i = index * BULK; i < (index + 1) * BULK; i++)
    for (const char *f = form; *f; f++) *f == 'v' ? put_value(out) : (*f == 'n' ? put_number : put_name)(out, i);
  return 1;
}

OPERATION(fill_list) {
  return add_bulk(out, "LPUSH", "list", "v", index);
}
OPERATION(fill_hash) {
  return add_bulk(out, "HSET", "hash", "mv", index);
}
OPERATION(fill_set) {
  return add_bulk(out, "SADD", "set", "m", index);
}
OPERATION(fill_zset) {
  return add_bulk(out, "ZADD", "zset", "nm", index);
}
OPERATION(fill_stream) {
  for (unsigned i = 0; i < BULK; i++) xadd(out, index);
  return BULK;
}
OPERATION(pass_through_list) {
  add_bulk(out, "LPUSH", "list", "m", index);
  return 1 + command(out, "ssn", "RPOP", "list", (uint64_t)BULK);
}
OPERATION(pass_through_zset) {
  fill_zset(out, index + names / BULK);
  return 1 + command(out, "ssn", "ZPOPMIN", "zset", (uint64_t)BULK);
}

/* ---- cases ----------------------------------------------------------------------------------- */

static void begin(struct trial *t, uint64_t name_count, const char *conditions) {
  random_state = 0x9e3779b97f4a7c15u;
  names = name_count;
  serial = 0;
  snprintf(t->conditions, sizeof t->conditions, "%d clients, values of %d B, %s", CLIENTS, bench.value_bytes,
           conditions);
  server_start(&t->server);
}

static void run_bulk(struct trial *t, operation_fn next, uint64_t elements) {
  struct stream load = {.next = next, .batch = 5, .overlap = 10, .limit = elements / BULK};
  traffic_run(&t->server, &(struct traffic){.load = &load});
}

static void commands(struct trial *t) {
  static const struct {
    const char *name[2];
    operation_fn next;
    bool reads, pops; /* a pop ends when it has removed as many elements as the write before it has added */
  } all[] = {
#define NAMED(name) {name ", 1 in flight", name ", 16 in flight"}
      {NAMED("LPUSH"), lpush, false, false}, {NAMED("LRANGE 100"), lrange, true, false},
      {NAMED("LPOP"), lpop, false, true},    {NAMED("HSET"), hset, false, false},
      {NAMED("HGET"), hget, true, false},    {NAMED("SADD"), sadd, false, false},
      {NAMED("ZADD"), zadd, false, false},   {NAMED("ZPOPMIN"), zpopmin, false, true},
      {NAMED("XADD"), xadd, false, false}};
  uint64_t added = 0;
  begin(t, NAMES, t->server.synced ? "a sync before each reply" : "no sync");
  run_bulk(t, fill_hash, NAMES);
  for (int pipelined = 0; pipelined < 2; pipelined++) {
    for (size_t i = 0; i < COUNT(all); i++) {
      if (all[i].reads && t->server.synced) continue;
      struct stream load = {
          .next = all[i].next, .clients = CLIENTS, .batch = pipelined ? PIPELINE : 1, .limit = all[i].pops ? added : 0};
      struct stream warm_up = load;
      if (all[i].reads) traffic_run(&t->server, &(struct traffic){.load = &warm_up, .seconds = 2 * bench.seconds});
      trial_measure(t, all[i].name[pipelined], (struct traffic){.load = &load, .seconds = bench.seconds});
      if (load.nils) bench_die("%s lost elements in %s", server_names[t->server.kind], all[i].name[pipelined]);
      if (!all[i].reads) added = load.sent;
    }
  }
}

static void synced(struct trial *t) {
  t->server.synced = true;
  commands(t);
}

/* One of two servers whose speed is compared, with the state of its operations. */
struct contender {
  struct trial *trial;
  uint64_t names, serial;
};

static struct contender start_contender(struct trial *t, uint64_t name_count, const char *conditions) {
  if (t->server.pid) server_remove(&t->server);
  t->server = (struct server){.kind = DABBAWAL};
  begin(t, name_count, conditions);
  return (struct contender){t, name_count, 0};
}

/* Runs the operation on both sides in turn, once compactions have ended, and records the ratio of its times. */
static void compare_sides(struct trial *t, const char *name, operation_fn next, struct contender sides[2]) {
  double seconds[2] = {0}, operations[2] = {0};
  for (int turn = 0; turn < 2 * TURNS; turn++) {
    struct contender *side = &sides[turn % 2];
    struct stream load = {.next = next, .clients = CLIENTS};
    if (turn < 2) server_await_idle(&side->trial->server);
    names = side->names;
    serial = side->serial;
    seconds[turn % 2] +=
        traffic_run(&side->trial->server, &(struct traffic){.load = &load, .seconds = bench.seconds / TURNS});
    operations[turn % 2] += (double)load.sent;
    side->serial = serial;
  }
  struct measured *m = trial_record(t, name, "times", seconds[1] / operations[1] / (seconds[0] / operations[0]));
  measured_extra(m, "baseline_us", seconds[0] * 1e6 / operations[0]);
}

static struct trial baseline;

static void size(struct trial *t) {
  static const struct {
    const char *name;
    operation_fn fill, next; /* fill NULL: use the collection of the row before */
  } all[] = {{"LPUSH and RPOP", fill_list, push_and_pop},
             {"LRANGE 100", NULL, lrange},
             {"HSET", fill_hash, hset},
             {"HGET", NULL, hget},
             {"SREM and SADD", fill_set, sadd_and_srem},
             {"ZADD and ZPOPMIN", fill_zset, zadd_and_pop},
             {"XADD with MAXLEN", fill_stream, xadd_and_trim}};
  struct contender sides[2] = {0};
  char conditions[80];
  snprintf(conditions, sizeof conditions, "no sync, %d against %u elements", many_elements, FEW_ELEMENTS);
  for (size_t i = 0; i < COUNT(all); i++) {
    for (int large = 0; all[i].fill && large < 2; large++) {
      sides[large] = start_contender(large ? t : &baseline, large ? (uint64_t)many_elements : FEW_ELEMENTS, conditions);
      run_bulk(sides[large].trial, all[i].fill, names);
    }
    bench_progress("%s", all[i].name);
    compare_sides(t, all[i].name, all[i].next, sides);
  }
  server_remove(&baseline.server);
  baseline.server.pid = 0;
}

static void queue(struct trial *t) {
  struct contender sides[2];
  char conditions[80];
  snprintf(conditions, sizeof conditions, "no sync, after %d jobs against a new key", jobs);
  for (int used = 0; used < 2; used++) {
    sides[used] = start_contender(used ? t : &baseline, FEW_ELEMENTS, conditions);
    run_bulk(sides[used].trial, fill_list, names);
    run_bulk(sides[used].trial, fill_zset, names);
  }
  run_bulk(t, pass_through_list, (uint64_t)jobs);
  run_bulk(t, pass_through_zset, (uint64_t)jobs / 20);
  sides[1].serial = (uint64_t)jobs / 20;
  compare_sides(t, "LPUSH and RPOP", push_and_pop, sides);
  compare_sides(t, "ZADD and ZPOPMIN, a twentieth of the jobs", zadd_and_pop, sides);
  server_remove(&baseline.server);
  baseline.server.pid = 0;
}

int main(int argc, char **argv) {
  const struct bench_flag flags[] = {
      {"elements", BENCH_INT, &many_elements, "size of the large collections in the case `size`"},
      {"jobs", BENCH_INT, &jobs, "jobs that pass through the list in the case `queue`"},
      {"peers", BENCH_TEXT, &trial_options.peers, "servers to compare with"},
      {"peer-dir", BENCH_TEXT, &server_options.peer_dir, "directory of the peers, instead of PATH"},
      {"bin", BENCH_TEXT, &server_options.bin_dir, "directory of dabbawal's daemons, instead of this program's"},
      {NULL, BENCH_INT, NULL, NULL}};
  bench.rounds = 1;
  bench_init(argc, argv, "bench_collections",
             "how fast are hashes, lists, sets, sorted sets and streams?\nCases: commands, synced, size, queue", flags,
             NULL);
  if (many_elements < (int)BULK || jobs < 20 * (int)BULK)
    bench_die("--elements must be at least %u, and --jobs at least %u", BULK, 20 * BULK);
  trials_run("commands", commands, trials_use_peer(KVROCKS), false);
  trials_run("synced", synced, false, trials_use_peer(VALKEY));
  trials_run("size", size, false, false);
  trials_run("queue", queue, false, false);
  return bench_end();
}
