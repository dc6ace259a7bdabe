/* Measures how many records a restore replays per second.
 *
 * A node writes one record per commit, with memtables so large that nothing is flushed. Its log is archived to a
 * directory and restored from the first commit. The time includes fetching, verifying, replaying and flushing. The
 * baseline opens a copy of the node's directory, which replays the same log from the local disk.
 */
#include <stdio.h>

#include "bench/support/bench.h"
#include "bench/support/load.h"
#include "engine/core/engine.h"
#include "replication/archive/backup/restore.h"

static int records, in_flight = 1000;
static char unflushed[BENCH_PATH_BYTES];
static struct bucket *bucket;
static struct hash128 cluster;

static void must(int rc) {
  if (rc) bench_die("%s", dw_last_error());
}

static void put_object(struct object_builder *object) {
  object_finish(object);
  must(bucket_put(bucket, object_name(&object->h).text, object->bytes.data, object->bytes.len));
  const struct wal_pos end = object->h.to;
  must(object_begin(object, &cluster, &end));
}

static int archive_block(void *arg, const char *path, uint64_t off, const struct wal_block *b) {
  (void)path, (void)off;
  if (!object_takes(arg, &b->h, OBJECT_CLOSE_BYTES)) put_object(arg);
  must(object_add(arg, &b->h, b->bytes));
  return 0;
}

static void prepare(void) {
  char dir[BENCH_PATH_BYTES], folder[BENCH_PATH_BYTES], text[BENCH_PATH_BYTES + 16];
  struct object_builder object = {0};
  struct wal_inspect_report seen;
  struct engine_identity id;
  struct load_result written;
  dw_options o;
  if (bucket) return;
  engine_options_init(&o);
  o.memtable_bytes = 16ull << 30;
  o.durability = DW_DURABILITY_OS;
  bench_fresh(dir, "node");
  dw_engine *e = engine_open_or_die(dir, &o);
  load_async(e, NULL, in_flight, 0, (uint64_t)records, RECORD_HALF, &written);
  engine_identity(e, &id);
  cluster = id.cluster_id;
  bench_fresh(unflushed, "unflushed");
  bench_await_rest();
  bench_copy(dir, unflushed);
  engine_close_or_die(e);
  bench_remove(dir);

  bench_fresh(folder, "archive");
  snprintf(text, sizeof text, "file://%s", folder);
  must(bucket_open(env_posix(), text, &bucket));
  must(bucket_begin(bucket));
  const struct wal_pos genesis = wal_genesis(&cluster);
  must(object_begin(&object, &cluster, &genesis));
  snprintf(text, sizeof text, "%s/wal-000001", unflushed);
  must(wal_inspect(env_posix(), text, &(struct wal_inspect){.on_block = archive_block, .arg = &object}, &seen));
  put_object(&object);
  buf_free(&object.bytes);
}

static void restoring(const void *arg, struct measured *m) {
  char dir[BENCH_PATH_BYTES];
  struct restore_report report;
  (void)arg;
  prepare();
  bench_fresh(dir, "restored");
  const double start = bench_s();
  must(restore_run(env_posix(), bucket, dir, &(struct restore_options){.cluster = cluster}, &report));
  m->value = (double)report.lsn / (bench_s() - start);
  if (report.lsn < (dw_lsn)records) bench_die("only %llu records are there", (unsigned long long)report.lsn);
  measured_extra(m, "log_mib", (double)report.log_bytes / (1 << 20));
  bench_remove(dir);
}

static void opening(const void *arg, struct measured *m) {
  char dir[BENCH_PATH_BYTES];
  dw_options o;
  (void)arg;
  prepare();
  bench_fresh(dir, "opened");
  bench_copy(unflushed, dir);
  engine_options_init(&o);
  const double start = bench_s();
  dw_engine *e = engine_open_or_die(dir, &o);
  m->value = records / (bench_s() - start);
  engine_close_or_die(e);
  bench_remove(dir);
}

int main(int argc, char **argv) {
  static const struct bench_flag flags[] = {
      {"records", BENCH_INT, &records, "in the log; 0: 250,000 for each of --seconds"},
      {"in-flight", BENCH_INT, &in_flight, "as they were written: 1 makes a block of each"},
      {0}};
  bench_init(argc, argv, "bench_restore", "how many records does a restore replay in a second?", flags, NULL);
  if (!records) records = (int)(250000 * bench.seconds);
  if (records < 1 || in_flight < 1) bench_die("--records, --in-flight: at least 1");
  bench_compare(&(struct bench_case){.line = "",
                                     .name = "records restored",
                                     .unit = "records/s",
                                     .ours = {"restore", restoring, NULL},
                                     .theirs = {"opening, from the node's log", opening, NULL},
                                     .reach = 1e6,
                                     .reach_value = true});
  bucket_close(bucket);
  return bench_end();
}
