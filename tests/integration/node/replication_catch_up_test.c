/* A follower needs log that the primary has trimmed. It reads that log from the archive, or copies a checkpoint if the
 * archive cannot supply it. */
#include <stdio.h>

#include "replication/archive/log/catalog.h"
#include "tests/support/await.h"
#include "tests/support/check_main.h"
#include "tests/support/cluster.h"
#include "tests/support/s3_servers.h"

#define OK(call) ck_assert_msg((call) == DW_OK, "%s", dw_last_error())

static struct cluster c;
static struct cluster_node *p, *away, *other;
static char url[400];
static dw_lsn left_at;

/* All three have the same, and `away` has left. A primary keeps no log but what is not archived. */
static void setup(void) {
  cluster_init(&c);
  p = &c.node[0], away = &c.node[1], other = &c.node[2];
  snprintf(url, sizeof url, "file://%s/archive", c.root);
  for (struct cluster_node *n = p; n <= other; n++) {
    n->opt.segment_bytes = n->opt.memtable_bytes = 65536;
    n->opt.retain_ms = 1;
    n->opt.zstd_level = 0;
    n->opt.archive_ms = 50;
  }
  p->opt.archive = url;
  other->opt.listen = other->listen;
  node_open(p), node_open(away), node_open(other);
  left_at = node_fill(p, 0, 100, 100);
  await_applied(away, left_at), await_applied(other, left_at);
  node_close(away);
  away->opt.archive = url;
}

static void teardown(void) {
  cluster_free(&c);
}

static bool has_archived(struct cluster_node *n, const dw_status *s, uint64_t lsn) {
  (void)n;
  return s->archived_lsn >= lsn;
}

static void write_until_trimmed(struct cluster_node *primary, unsigned from) {
  dw_status s;
  const uint64_t until = now_ms() + AWAIT_MS;
  do {
    const dw_lsn lsn = node_fill(primary, from += 200, 200, 600);
    if (primary->opt.archive) await_status(primary, "all archived", has_archived, lsn);
    node_status(primary, &s);
    ck_assert_msg(now_ms() < until, "the log is not trimmed");
  } while (s.oldest_lsn <= left_at + 1);
}

static void await_stream(struct cluster_node *primary, unsigned checkpoints) {
  dw_status s;
  await_primary_state(away, DW_PEER_STREAMING);
  node_put(primary, "after", "it came back");
  await_same(primary, away);
  assert_equal_data(primary, away);
  await_bootstraps(away, checkpoints);
  node_status(away, &s);
  ck_assert_uint_eq(s.bootstraps, checkpoints);
}

static void come_back(struct cluster_node *primary, unsigned checkpoints) {
  node_follow(away, primary);
  node_open(away);
  await_stream(primary, checkpoints);
}

static void promote_other(void) {
  OK(dw_promote(other->e, &(dw_promote_options){.force = 1, .timeout_ms = AWAIT_MS}));
}

START_TEST(it_reads_the_archive_and_then_the_stream) {
  write_until_trimmed(p, 0);
  come_back(p, 0);
  await_log(away, "from the archive");
}

START_TEST(it_reads_over_a_failover_and_not_what_was_left_behind) {
  node_close(other);
  await_status(p, "all archived", has_archived, node_fill(p, 900000, 50, 100));
  node_close(p);
  other->opt.archive = url;
  node_open(other);
  promote_other();
  write_until_trimmed(other, 0);
  come_back(other, 0);
}

START_TEST(a_history_that_the_primary_does_not_continue_is_not_taken) {
  node_close(other);
  await_status(p, "all archived", has_archived, node_fill(p, 900000, 50, 100));
  node_close(p);
  node_open(other); /* it archives nothing, so what was left behind is the newest there */
  promote_other();
  write_until_trimmed(other, 0);
  node_follow(away, other);
  node_open(away);
  const char *unconfirmed = "did not confirm that its log continues from there";
  AWAIT("either answer of the primary", node_logged(away, unconfirmed) || node_logged(away, "has the log after that"));
  ck_assert(node_logged(away, unconfirmed));
  await_stream(other, 1);
}

/* The objects with the first commit that `away` lacks. */
static void damage_what_it_needs(void) {
  struct bucket *bucket;
  struct catalog all = {0};
  struct hash128 cluster;
  struct buf bytes = {0};
  size_t clusters;
  OK(bucket_open(env_posix(), url, &bucket));
  OK(catalog_clusters(bucket, &cluster, 1, &clusters));
  OK(catalog_load(&all, bucket, &cluster, 0));
  for (size_t i = 0; i < all.object_count; i++) {
    if (!all.objects[i].usable || all.objects[i].h.from.lsn > left_at || all.objects[i].h.to.lsn <= left_at) continue;
    OK(catalog_get(&all, i, &bytes));
    bytes.data[OBJECT_HEADER_BYTES + 20] ^= 1;
    OK(bucket_put(bucket, object_name(&all.objects[i].h).text, bytes.data, bytes.len));
  }
  buf_free(&bytes);
  catalog_free(&all);
  bucket_close(bucket);
}

START_TEST(a_damaged_object_is_named_and_a_checkpoint_taken) {
  write_until_trimmed(p, 0);
  node_close(p);
  damage_what_it_needs();
  p->opt.archive = NULL;
  node_open(p);
  come_back(p, 1);
  await_log(away, "is damaged");
}

START_TEST(an_archive_that_is_away_does_not_keep_it_from_a_checkpoint) {
  static char nowhere[420];
  snprintf(nowhere, sizeof nowhere, "file://%s/not/mounted", c.root);
  away->opt.archive = nowhere;
  write_until_trimmed(p, 0);
  come_back(p, 1);
  await_log(away, "will copy a checkpoint");
}

static bool looks_into_the_archive(struct cluster_node *n, const dw_status *s, uint64_t unused) {
  (void)n, (void)unused;
  return s->primary_state == DW_PEER_BOOTSTRAPPING && strstr(s->error, "searching the archive");
}

/* It has to come before the nodes' threads: they read the environment. */
static struct s3_mock store;
static void start_silent_store(void) {
  static const char *const replies[] = {S3_MOCK_SILENT, S3_MOCK_SILENT, S3_MOCK_SILENT, S3_MOCK_SILENT, NULL};
  s3_mock_start(&store, replies);
  s3_use_only("/nonexistent", store.port);
}
static void stop_store(void) {
  s3_mock_stop(&store);
}

START_TEST(a_store_that_hangs_keeps_no_node_from_changing_its_role) {
  away->opt.archive = "s3://silent";
  write_until_trimmed(p, 0);
  node_open(away);
  await_status(away, "it waits for the store", looks_into_the_archive, 0);
  OK(dw_follow(away->e, NULL));
  ck_assert(!node_logged(away, "cannot catch up from the archive"));
}

int main(void) {
  Suite *s = suite_create("catch up");
  TCase *t = tcase_create("folder"), *hangs = tcase_create("hangs");
  tcase_add_checked_fixture(t, setup, teardown);
  tcase_add_test(t, it_reads_the_archive_and_then_the_stream);
  tcase_add_test(t, it_reads_over_a_failover_and_not_what_was_left_behind);
  tcase_add_test(t, a_history_that_the_primary_does_not_continue_is_not_taken);
  tcase_add_test(t, a_damaged_object_is_named_and_a_checkpoint_taken);
  tcase_add_test(t, an_archive_that_is_away_does_not_keep_it_from_a_checkpoint);
  suite_add_tcase(s, t);
  tcase_add_checked_fixture(hangs, start_silent_store, stop_store);
  tcase_add_checked_fixture(hangs, setup, teardown);
  tcase_add_test(hangs, a_store_that_hangs_keeps_no_node_from_changing_its_role);
  suite_add_tcase(s, hangs);
  return check_main(s);
}
