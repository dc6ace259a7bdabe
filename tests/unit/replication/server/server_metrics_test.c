/* Tests the histograms in /metrics and /status, and the table in docs/reference/metrics.md.
 * tests/integration/server/metrics_test.py tests metrics with real daemons. */
#include <stdio.h>
#include <string.h>

#include "replication/server/status/latency_json.h"
#include "replication/server/metrics/metrics.h"
#include "tests/support/check_main.h"
#include "tests/support/await.h"
#include "tests/support/doc.h"
#include "tests/support/fixtures/store_fixture.h"

#define HEAD "| Name and additional labels | Type | Description |\n|---|---|---|\n"
#define BASE "{node=\"7\",region=\"\""

static struct node_view view;

/* A node that has all that any node can have. */
static void fill_view(void) {
  memset(&view, 0, sizeof view);
  view.status.node_id = 7;
  view.status.role = DW_FOLLOWER;
  view.status.tls = DW_TLS_REQUIRED;
  view.status.archive_state = DW_ARCHIVE_ACTIVE;
  view.status.apply_delay_ms = 1;
  view.status.follower_count = view.acks.count = 1;
  view.status.followers[0].node_id = view.acks.of[0].node_id = 11;
  view.epochs.node_forecast.disk = (struct disk_usage_report){.total_bytes = 1, .full = true};
  view.status.followers[0].state = DW_PEER_STREAMING;
  view.epochs.node_forecast.followers.count = 1;
  view.epochs.node_forecast.followers.at[0] = (struct follower_forecast){
      .node_id = 11, .lag = {.has_rates = true, .trend = LAG_CATCHES_UP}, .clock_heard = true, .clock_ahead_ms = -1500};
  view.status.last_failover = (dw_failover){.epoch = 1, .rto_ms = 1};
  view.epochs.facts.regions.count = 1;
  view.epochs.readiness.state = READINESS_NOT_READY;
  view.epochs.consumers.count = 1;
  view.epochs.links.known = true;
  view.epochs.links.count = 1;
  view.epochs.links.at[0].state = DW_LINK_STREAMING;
  view.epochs.shard.count = 1;
  view.has_failover = view.has_resp = true;
  view.resp.command_count = 1;
  view.resp.by_command[0].name = "get";
  view.start_time_s = view.cpu_s = 1;
  view.resident_bytes = view.virtual_bytes = view.open_fds = view.max_fds = view.threads = 1;
}

static char *metrics(void) {
  struct buf out = {0};
  ck_assert_int_eq(metrics_render(&view, &out), DW_OK);
  ck_assert_int_eq(buf_append(&out, "", 1), DW_OK);
  return (char *)out.data;
}

/* Two at a bound, one just above it, one beyond the last, one by a clock that went back. */
static void five_durations(struct latency_counts *counts) {
  struct latency l = {0};
  latency_add(&l, 5, 5 + 2500000, 2);
  latency_add(&l, 5, 5 + 2500001, 1);
  latency_add(&l, 0, 11000000000, 1);
  latency_add(&l, 9, 8, 1);
  latency_read(&l, counts);
}

START_TEST(a_bucket_has_all_up_to_its_bound) {
  static const char *const lines[] = {
      "\ndabbawal_commit_duration_seconds_bucket" BASE ",mode=\"semi-sync\",le=\"1e-05\"} 1\n",
      "\ndabbawal_commit_duration_seconds_bucket" BASE ",mode=\"semi-sync\",le=\"0.001\"} 1\n",
      "\ndabbawal_commit_duration_seconds_bucket" BASE ",mode=\"semi-sync\",le=\"0.0025\"} 3\n",
      "\ndabbawal_commit_duration_seconds_bucket" BASE ",mode=\"semi-sync\",le=\"0.005\"} 4\n",
      "\ndabbawal_commit_duration_seconds_bucket" BASE ",mode=\"semi-sync\",le=\"10\"} 4\n",
      "\ndabbawal_commit_duration_seconds_bucket" BASE ",mode=\"semi-sync\",le=\"+Inf\"} 5\n",
      "\ndabbawal_commit_duration_seconds_sum" BASE ",mode=\"semi-sync\"} 11.007500001\n",
      "\ndabbawal_commit_duration_seconds_count" BASE ",mode=\"semi-sync\"} 5\n",
      "\ndabbawal_commit_duration_seconds_count" BASE ",mode=\"sync\"} 0\n",
      "\ndabbawal_follower_ack_duration_seconds_count" BASE
      ",follower=\"11\",follower_region=\"\",ack=\"applied\"} 5\n"};
  fill_view();
  five_durations(&view.meters.commits[DW_SEMI_SYNC - DW_ASYNC]);
  five_durations(&view.acks.of[0].levels[DW_ACK_APPLIED - DW_ACK_RECEIVED]);
  char *m = metrics();
  for (size_t i = 0; i < sizeof lines / sizeof *lines; i++) ck_assert_msg(strstr(m, lines[i]) != NULL, "%s", lines[i]);
  free(m);
}
END_TEST

START_TEST(the_status_has_all_modes_together) {
  size_t n = 0;
  fill_view();
  five_durations(&view.meters.commits[0]);
  five_durations(&view.meters.commits[2]);
  char *json = latency_json_join(strdup("{\"a\":1}"), &view.meters, NULL, &n);
  ck_assert_uint_eq(n, strlen(json));
  ck_assert_ptr_eq(strstr(json, "{\"a\":1,\"write_saturation_percent\":0,\"overload_refusals\":0,"
                                "\"latency\":{\"bounds_us\":[10,25,50,100,250,500,1000,2500,5000,10000,25000,"
                                "50000,100000,250000,500000,1000000,2500000,5000000,10000000],\"commit\":{\"count\":10,"
                                "\"sum_us\":22015000,\"buckets\":[2,2,2,2,2,2,2,6,8,8,8,8,8,8,8,8,8,8,8]},\"sync\":{"),
                   json);
  ck_assert_ptr_nonnull(strstr(json, "\"read\":{\"count\":0,"));
  free(json);
}
END_TEST

START_TEST(the_status_and_the_metrics_have_every_digit_of_a_field) {
  fill_view();
  view.epochs.consumers.at[0].retain_bytes = INT64_MAX;
  char *json = status_json(&view.status, &view.uncounted, &view.epochs, NULL), *m = metrics();
  ck_assert_ptr_nonnull(strstr(json, "\"retain_bytes\":9223372036854775807,"));
  ck_assert_ptr_nonnull(strstr(m, "_consumer_retain_bytes" BASE ",consumer=\"\"} 9223372036854775807\n"));
  free(json);
  free(m);
}
END_TEST

START_TEST(a_members_own_lag_limit_is_exported_and_bounds_its_readiness) {
  fill_view();
  view.epochs.membership.count = 2;
  view.epochs.membership.member[0] = (dw_member_info){.node_id = 11, .state = DW_MEMBER_VOTER, .max_lag_ms = 300000};
  view.epochs.membership.member[1] = (dw_member_info){.node_id = 7, .state = DW_MEMBER_VOTER, .max_lag_ms = 1500};
  char *m = metrics();
  ck_assert_ptr_nonnull(strstr(m, "\ndabbawal_max_lag_seconds" BASE "} 1.500\n"));
  ck_assert_ptr_nonnull(strstr(m, "\ndabbawal_follower_max_lag_seconds" BASE ",follower=\"11\"} 300.000\n"));
  free(m);
  ck_assert_uint_eq(node_staleness_bound(&view, 0), 0); /* a delayed follower */
  view.status.apply_delay_ms = 0;
  ck_assert_uint_eq(node_staleness_bound(&view, 0), 1500);
  ck_assert_uint_eq(node_staleness_bound(&view, 9000), 1500);
  ck_assert_uint_eq(node_staleness_bound(&view, 200), 200);
  view.epochs.membership.count = 1;
  ck_assert_uint_eq(node_staleness_bound(&view, 9000), 9000);
}
END_TEST

static struct store_health health_of(struct store_fixture *f) {
  struct store_health h = {0};
  f->ops->health(f->store, &h);
  return h;
}

START_TEST(the_backlog_is_what_waits_to_be_merged) {
  struct store_fixture f;
  fixture_init(&f, FIXTURE_ROCKSDB);
  f.opt.loading = true; /* merges nothing */
  fixture_open(&f);
  for (dw_lsn i = 1; i <= STORE_MERGE_FILES + 2; i++) {
    ck_assert_int_eq(history_write(&f, i, 1000), DW_OK);
    ck_assert_int_eq(f.ops->flush(f.store, true), DW_OK);
    const struct store_health h = health_of(&f);
    ck_assert_uint_eq(h.unmerged_files, i);
    ck_assert_uint_eq(h.merge_backlog_bytes, i < STORE_MERGE_FILES ? 0 : h.sst_bytes);
  }
  f.opt.loading = false;
  fixture_reopen(&f);
  AWAIT("the merge", health_of(&f).unmerged_files == 0);
  ck_assert_uint_eq(health_of(&f).merge_backlog_bytes, 0);
  fixture_free(&f);
}
END_TEST

/* Of the sample that begins here. */
static void write_labels(FILE *f, const char *sample) {
  const char *at = strstr(sample, BASE), *end = strchr(sample, '\n');
  ck_assert_msg(at && at < end, "no node and region: %.80s", sample);
  bool any = false;
  for (at += strlen(BASE); *at == ',' && strncmp(at, ",le=", 4) != 0; any = true) {
    const int n = (int)strcspn(at + 1, "=");
    fprintf(f, "%c%.*s", any ? ',' : '{', n, at + 1);
    at = strchr(at + n + 3, '"') + 1;
  }
  if (any) fputc('}', f);
}

START_TEST(the_page_has_every_metric) {
  char *text = doc_read("reference/metrics.md"), *should = NULL;
  size_t n = 0;
  const char *head = strstr(text, HEAD);
  ck_assert_ptr_nonnull(head);
  FILE *f = open_memstream(&should, &n);
  fprintf(f, "%.*s" HEAD, (int)(head - text), text);
  fill_view();
  char *m = metrics();
  for (const char *at = m; (at = strstr(at, "# HELP "));) {
    char name[100], help[300], type[20];
    int used = 0;
    ck_assert_int_eq(sscanf(at, "# HELP %99s %299[^\n] # TYPE %*s %19s %n", name, help, type, &used), 3);
    at += used;
    fprintf(f, "| `%s", name);
    ck_assert_msg(*at != '#', "%s has no sample here: fill_view has to give it a reason", name);
    write_labels(f, at);
    fprintf(f, "` | %s | ", type);
    doc_cell(f, help);
    fputs(" |\n", f);
  }
  fclose(f);
  doc_check("reference/metrics.md", should);
  free(m);
  free(should);
  free(text);
}
END_TEST

int main(void) {
  Suite *s = suite_create("metrics");
  TCase *t = tcase_create("metrics");
  tcase_add_test(t, a_bucket_has_all_up_to_its_bound);
  tcase_add_test(t, the_status_has_all_modes_together);
  tcase_add_test(t, the_status_and_the_metrics_have_every_digit_of_a_field);
  tcase_add_test(t, a_members_own_lag_limit_is_exported_and_bounds_its_readiness);
  tcase_add_test(t, the_backlog_is_what_waits_to_be_merged);
  tcase_add_test(t, the_page_has_every_metric);
  suite_add_tcase(s, t);
  return check_main(s);
}
