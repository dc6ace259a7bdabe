/* Bytes that come from a coordinator: read, or refused. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "dabbawal.h"
#include "replication/failover/etcd_json.h"
#include "replication/failover/coordinator_health.h"
#include "replication/failover/keys.h"
#include "replication/failover/status.h"
#include "tests/support/check_main.h"
#include "wal/base/env.h"
#include "wal/base/status.h"

static const uint8_t *bytes(const char *s) {
  return (const uint8_t *)s;
}

/* ---- base64 and etcd's JSON ---------------------------------------------------------------------------- */

START_TEST(base64_is_the_one_of_rfc_4648) {
  static const char *const pairs[][2] = {{"", ""},
                                         {"f", "Zg=="},
                                         {"fo", "Zm8="},
                                         {"foo", "Zm9v"},
                                         {"foob", "Zm9vYg=="},
                                         {"fooba", "Zm9vYmE="},
                                         {"foobar", "Zm9vYmFy"}};
  for (size_t i = 0; i < sizeof pairs / sizeof *pairs; i++) {
    struct buf b = {0};
    uint8_t out[16];
    size_t n;
    ck_assert_int_eq(base64_encode(&b, pairs[i][0], strlen(pairs[i][0])), DW_OK);
    ck_assert_uint_eq(b.len, strlen(pairs[i][1]));
    ck_assert(b.len == 0 || memcmp(b.data, pairs[i][1], b.len) == 0);
    ck_assert_int_eq(base64_decode(pairs[i][1], sizeof out, out, &n), DW_OK);
    ck_assert_uint_eq(n, strlen(pairs[i][0]));
    ck_assert(memcmp(out, pairs[i][0], n) == 0);
    buf_free(&b);
  }
  static const char *const bad[] = {
      "Z", "Zg", "Zg=", "Zh==", "Zm9=", "Zm9v=", "Z===", "====", "Zm 9", "Zm9vZm9vZm9vZm9vZm9vZm9v"};
  for (size_t i = 0; i < sizeof bad / sizeof *bad; i++) {
    uint8_t out[16];
    size_t n;
    ck_assert_msg(base64_decode(bad[i], sizeof out, out, &n) == DW_CORRUPT, "%s", bad[i]);
  }
}
END_TEST

static int range(const char *text, struct coord_entries *l) {
  *l = (struct coord_entries){0};
  return etcd_get_range(bytes(text), strlen(text), 3, l);
}

START_TEST(a_listing_that_is_none_of_etcd_is_refused) {
  struct coord_entries l;
  ck_assert_int_eq(
      range(
          "{\"header\":{},\"kvs\":[{\"key\":\"L3QvYQ==\",\"value\":\"MQ==\",\"mod_revision\":\"9\",\"lease\":\"77\"}],"
          "\"count\":\"1\",\"more\":false}",
          &l),
      DW_OK);
  ck_assert_uint_eq(l.count, 1);
  ck_assert_str_eq(l.e[0].key, "a");
  ck_assert_str_eq(l.e[0].value, "1");
  ck_assert_int_eq(l.e[0].revision, 9);
  ck_assert_uint_eq(l.e[0].lease, 77);
  coord_entries_free(&l);
  ck_assert_int_eq(range("{\"header\":{}}", &l), DW_OK);
  ck_assert_uint_eq(l.count, 0);
  static const char *const bad[] = {
      "",
      "[]",
      "null",
      "{",
      "{\"kvs\":[]}",
      "{\"header\":{},\"kvs\":{}}",
      "{\"header\":{},\"kvs\":[1]}",
      "{\"header\":{},\"more\":true}",
      "{\"header\":{},\"kvs\":[{\"key\":\"L3QvYQ==\"}]}", /* no revision */
      "{\"header\":{},\"kvs\":[{\"key\":\"L3QvYQ==\",\"mod_revision\":9}]}",
      "{\"header\":{},\"kvs\":[{\"key\":\"L3QvYQ==\",\"mod_revision\":\"-9\"}]}",
      "{\"header\":{},\"kvs\":[{\"key\":\"L3QvYQ==\",\"mod_revision\":\"99999999999999999999\"}]}",
      "{\"header\":{},\"kvs\":[{\"key\":\"L3Q=\",\"mod_revision\":\"9\"}]}",     /* shorter than the prefix */
      "{\"header\":{},\"kvs\":[{\"key\":\"L3QvYQA=\",\"mod_revision\":\"9\"}]}", /* a zero byte */
      "{\"header\":{},\"kvs\":[{\"key\":\"L3QvYQ==\",\"value\":7,\"mod_revision\":\"9\"}]}",
      "<html>busy</html>"};
  for (size_t i = 0; i < sizeof bad / sizeof *bad; i++) {
    ck_assert_msg(range(bad[i], &l) == DW_CORRUPT, "%s", bad[i]);
    coord_entries_free(&l);
  }
}
END_TEST

START_TEST(leases_and_transactions_likewise) {
  uint64_t lease, ttl;
  bool done;
#define TRY(fn, text, ...) fn(bytes(text), strlen(text), __VA_ARGS__)
  ck_assert_int_eq(TRY(etcd_get_grant, "{\"ID\":\"7\",\"TTL\":\"5\"}", &lease, &ttl), DW_OK);
  ck_assert_uint_eq(lease, 7);
  ck_assert_uint_eq(ttl, 5000);
  ck_assert_int_eq(TRY(etcd_get_grant, "{\"ID\":\"7\"}", &lease, &ttl), DW_CORRUPT);
  ck_assert_int_eq(TRY(etcd_get_grant, "{\"ID\":\"0\",\"TTL\":\"5\"}", &lease, &ttl), DW_CORRUPT);
  ck_assert_int_eq(TRY(etcd_get_grant, "{\"ID\":\"7\",\"TTL\":\"99999999\"}", &lease, &ttl), DW_CORRUPT);
  ck_assert_int_eq(TRY(etcd_get_keepalive, "{\"result\":{\"ID\":\"7\",\"TTL\":\"5\"}}", &ttl), DW_OK);
  ck_assert_int_eq(TRY(etcd_get_keepalive, "{\"result\":{\"ID\":\"7\"}}", &ttl), DW_NOT_FOUND);
  ck_assert_int_eq(TRY(etcd_get_keepalive, "{\"ID\":\"7\",\"TTL\":\"5\"}", &ttl), DW_CORRUPT);
  ck_assert_int_eq(TRY(etcd_get_txn, "{\"header\":{},\"succeeded\":true}", &done), DW_OK);
  ck_assert(done);
  ck_assert_int_eq(TRY(etcd_get_txn, "{\"header\":{}}", &done), DW_OK);
  ck_assert(!done);
  ck_assert_int_eq(TRY(etcd_get_txn, "{\"succeeded\":true}", &done), DW_CORRUPT);
  ck_assert_int_eq(TRY(etcd_get_txn, "{\"header\":{},\"succeeded\":\"yes\"}", &done), DW_CORRUPT);
  ck_assert_int_eq(TRY(etcd_get_error, "{\"error\":\"etcdserver: requested lease not found\",\"code\":5}", 404),
                   DW_NOT_FOUND);
  ck_assert_int_eq(TRY(etcd_get_error, "{\"error\":\"etcdserver: no leader\",\"code\":14}", 503), DW_IO);
  ck_assert_int_eq(TRY(etcd_get_error, "404 page not found", 404), DW_IO);
  ck_assert_ptr_nonnull(strstr(dw_last_error(), "enable-grpc-gateway"));
}
END_TEST

/* Up to 3.5 the text is in "error", from 3.6 on in "message"; a stream's is one object further in. */
START_TEST(errors_of_all_versions_say_why) {
  static const char full[] = "etcdserver: mvcc: database space exceeded";
  static const struct {
    const char *json;
    int rc;
    const char *says;
  } t[] = {
      {"{\"error\":\"%s\",\"message\":\"%s\",\"code\":8}", DW_NO_SPACE, full},
      {"{\"code\":8,\"message\":\"%s\",\"details\":[]}", DW_NO_SPACE, full},
      {"{\"error\":{\"grpc_code\":8,\"http_code\":429,\"message\":\"%s\"}}", DW_NO_SPACE, full},
      {"{\"code\":8,\"message\":\"etcdserver: too many requests\",\"details\":[]}", DW_IO, "too many requests"},
      {"{\"code\":5,\"message\":\"etcdserver: requested lease not found\",\"details\":[]}", DW_NOT_FOUND, "lease"},
      {"{\"code\":11,\"message\":\"etcdserver: mvcc: required revision has been compacted\"}", DW_STALE, "compacted"},
      {"{\"error\":7,\"message\":[],\"code\":\"x\"}", DW_IO, "no reason given"},
      {"{\"error\":{\"error\":{}}}", DW_IO, "no reason given"}};
  for (size_t i = 0; i < sizeof t / sizeof *t; i++) {
    char json[400];
    snprintf(json, sizeof json, t[i].json, full, full);
    ck_assert_msg(TRY(etcd_get_error, json, 429) == t[i].rc, "%s", json);
    ck_assert_msg(strstr(dw_last_error(), t[i].says) != NULL, "%s: %s", json, dw_last_error());
  }
  uint64_t ttl;
  ck_assert_int_eq(TRY(etcd_get_keepalive, "{\"error\":{\"code\":14,\"message\":\"no leader\"}}", &ttl), DW_IO);
}
END_TEST

START_TEST(a_lease_tells_its_age_in_whole_seconds) {
  static const struct {
    const char *json;
    int rc;
    uint64_t idle_ms;
  } t[] = {{"{\"ID\":\"7\",\"TTL\":\"4\",\"grantedTTL\":\"5\"}", DW_OK, 0},
           {"{\"ID\":\"7\",\"TTL\":\"3\",\"grantedTTL\":\"5\"}", DW_OK, 1000},
           {"{\"ID\":\"7\",\"grantedTTL\":\"5\"}", DW_OK, 4000},
           {"{\"ID\":\"7\",\"TTL\":\"7\",\"grantedTTL\":\"5\"}", DW_OK, 0}, /* after an election */
           {"{\"ID\":\"7\",\"TTL\":\"-1\"}", DW_NOT_FOUND, 9},
           {"{\"ID\":\"7\",\"TTL\":\"-2\",\"grantedTTL\":\"5\"}", DW_CORRUPT, 9},
           {"{}", DW_CORRUPT, 9},
           {"[]", DW_CORRUPT, 9}};
  for (size_t i = 0; i < sizeof t / sizeof *t; i++) {
    uint64_t idle = 9;
    ck_assert_msg(TRY(etcd_get_age, t[i].json, &idle) == t[i].rc && idle == t[i].idle_ms, "%s", t[i].json);
  }
  struct coord_survey s;
  ck_assert_int_eq(
      TRY(etcd_get_status,
          "{\"header\":{},\"dbSize\":\"20\",\"dbSizeQuota\":\"30\",\"errors\":[\"memberID:1 alarm:NOSPACE \"]}", &s),
      DW_OK);
  ck_assert(s.full && s.used_bytes == 20 && s.quota_bytes == 30);
  ck_assert_int_eq(TRY(etcd_get_status, "{\"header\":{},\"dbSize\":\"20\",\"errors\":7}", &s), DW_OK);
  ck_assert(!s.full && s.quota_bytes == 0);
  ck_assert(!s.drops_leases && !s.version[0]); /* it does not tell */
  static const struct {
    const char *version;
    bool drops;
  } v[] = {{"3.4.37", true}, {"3.4.38", false}, {"3.5.22", true},       {"3.5.23", false}, {"3.6.4", true},
           {"3.6.5", false}, {"3.7.0", false},  {"3.6.0-rc.1", true},   {"3.3.99", true},  {"2.3.8", true},
           {"4.0.0", false}, {"next", false},   {"99999999999", false}, {"", false}};
  for (size_t i = 0; i < sizeof v / sizeof *v; i++) {
    char json[100];
    snprintf(json, sizeof json, "{\"header\":{},\"version\":\"%s\"}", v[i].version);
    ck_assert_int_eq(TRY(etcd_get_status, json, &s), DW_OK);
    ck_assert_msg(s.drops_leases == v[i].drops, "%s", v[i].version);
  }
  ck_assert_int_eq(TRY(etcd_get_status, "{\"header\":{},\"dbSize\":\"-20\"}", &s), DW_CORRUPT);
}
END_TEST

/* ---- how it does ------------------------------------------------------------------------------------------- */

static char said[4000];
static unsigned lines;
static void note(void *arg, dw_log_level level, const char *text) {
  (void)arg, (void)level;
  lines++;
  snprintf(said, sizeof said, "%s", text);
}

START_TEST(a_trouble_is_one_line_at_each_end_and_a_state_between) {
  struct coordinator_health h = {.log = note};
  struct failover_report r = {0};
  lines = 0;
  coordinator_health_report(&h, &r);
  ck_assert(!r.reachable);
  coordinator_health_record(&h, FO_LOOK, DW_OK, "");
  for (int i = 0; i < 20; i++) { /* full: renewals go on */
    coordinator_health_record(&h, FO_PUBLISH, DW_NO_SPACE, "database space exceeded");
    coordinator_health_record(&h, FO_RENEW, DW_OK, "");
    coordinator_health_record(&h, FO_RESIGN, DW_OK, "");
    coordinator_health_report(&h, &r);
    ck_assert(r.reachable && !r.writable);
  }
  ck_assert_uint_eq(lines, 1);
  ck_assert_ptr_nonnull(strstr(said, "failover is not possible"));
  coordinator_health_record(&h, FO_PUBLISH, DW_OK, "");
  ck_assert_uint_eq(lines, 2);
  for (int i = 0; i < 20; i++) { /* gone altogether, and it is a write that finds out */
    coordinator_health_record(&h, FO_PUBLISH, DW_IO, "refused");
    coordinator_health_record(&h, FO_LOOK, DW_IO, "refused");
    coordinator_health_record(&h, FO_PROBE, DW_OK, "");
    coordinator_health_report(&h, &r);
    ck_assert(!r.reachable && !r.writable);
  }
  ck_assert_uint_eq(lines, 3);
  ck_assert_str_eq(said, "coordinator: refused");
  coordinator_health_record(&h, FO_LOOK, DW_OK, "");
  ck_assert_uint_eq(lines, 4);
  for (int i = 0; i < 20; i++) { /* only what has to reach its disk is not answered */
    coordinator_health_record(&h, FO_TAKE, DW_TIMEOUT, "time-out");
    coordinator_health_record(&h, FO_LOOK, DW_OK, "");
  }
  ck_assert_uint_eq(lines, 5);
  ck_assert_ptr_nonnull(strstr(said, "rejects writes"));
  coordinator_health_record(&h, FO_GRANT, DW_OK, "");
  coordinator_health_report(&h, &r);
  ck_assert(lines == 6 && r.reachable && r.writable);
}
END_TEST

START_TEST(a_coordinator_that_nobody_compacts_is_warned_of_once) {
  struct coordinator_health h = {.log = note};
  struct coord_survey s = {.never_compacted = true, .used_bytes = 1000};
  lines = 0;
  for (int i = 0; i < 5; i++) coordinator_health_surveyed(&h, &s);
  ck_assert_uint_eq(lines, 1);
  ck_assert_ptr_nonnull(strstr(said, "--auto-compaction-mode=periodic"));
  s = (struct coord_survey){.used_bytes = 80, .quota_bytes = 99};
  for (int i = 0; i < 5; i++) coordinator_health_surveyed(&h, &s);
  ck_assert_uint_eq(lines, 2);
  ck_assert_ptr_nonnull(strstr(said, "Compact it"));
  s.full = true;
  for (int i = 0; i < 5; i++) coordinator_health_surveyed(&h, &s);
  ck_assert_uint_eq(lines, 3);
  s = (struct coord_survey){.used_bytes = 10, .quota_bytes = 99};
  for (int i = 0; i < 5; i++) coordinator_health_surveyed(&h, &s);
  ck_assert_uint_eq(lines, 4);
  ck_assert_str_eq(said, "coordinator: etcd accepts writes again");
  s.drops_leases = true;
  strcpy(s.version, "3.4.23");
  for (int i = 0; i < 5; i++) coordinator_health_surveyed(&h, &s);
  ck_assert_uint_eq(lines, 5);
  ck_assert_ptr_nonnull(strstr(said, "etcd 3.4.23 may drop a lease"));
}
END_TEST

START_TEST(an_address_of_etcd_is_checked) {
  ck_assert_int_eq(coordinator_check("etcd://127.0.0.1:2379"), DW_OK);
  ck_assert_int_eq(coordinator_check("etcd://a:1,b:2,[::1]:3"), DW_OK);
  ck_assert_int_eq(coordinator_check("etcd://a:1, b:2 , [::1]:3"), DW_OK);
  static const char *const bad[] = {"",           "etcd://",     "http://a:1", "etcd://a",
                                    "etcd://a:0", "etcd://a:1,", "etcd://*:1", "etcd://a:1/x"};
  for (size_t i = 0; i < sizeof bad / sizeof *bad; i++)
    ck_assert_msg(coordinator_check(bad[i]) == DW_INVALID, "%s", bad[i]);
}
END_TEST

/* ---- keys ------------------------------------------------------------------------------------------------ */

static struct coord_entry e[8];
static struct failover_view v;
static unsigned bad_members;

static int parse(size_t n) {
  struct coord_entries l = {e, n};
  return failover_view_parse(&l, &v, &bad_members);
}

START_TEST(a_record_of_the_regions_that_cannot_be_read_counts_as_missing) {
  const struct region_record r = {.since = 3, .term = 4, .epoch = 1ull << 63, .lsn = 6, .in_sync = {2, {"a", "b\""}}};
  char *json = failover_regions_json(&r);
  e[0] = (struct coord_entry){"regions", json, 10, 0};
  ck_assert_int_eq(parse(1), DW_OK);
  ck_assert(v.regions.revision == 10 && v.regions.since == 3 && v.regions.term == 4 && v.regions.lsn == 6);
  ck_assert(v.regions.epoch == r.epoch && region_names_equal(&v.regions.in_sync, &r.in_sync));
  json[strlen(json) / 2] = 0;
  ck_assert_int_eq(parse(1), DW_OK);
  ck_assert(v.regions.revision == 10 && !v.regions.since && !v.regions.in_sync.count);
  free(json);
}
END_TEST

START_TEST(what_a_node_writes_others_read) {
  struct failover_leader l = {.node_id = UINT64_MAX, .epoch = 1ull << 63, .address = "h:1", .client = "h:2"};
  struct failover_member m = {.node_id = 5,
                              .epoch = 9,
                              .durable_lsn = UINT64_MAX,
                              .lag_ms = UINT64_MAX,
                              .priority = 3,
                              .load = 250,
                              .healthy = true,
                              .by_lease = true,
                              .space = FO_SPACE_LOW,
                              .cluster.b = {0x01, 0xfe, [15] = 0x9a},
                              .region = "r \"q\"",
                              .address = "h:1"};
  struct failover_record r = {
      .term = 4, .epoch = 8, .node_id = 5, .count = 2, .stamps_ms = {1700000000001ull, 1700000000002ull}};
  r.members_version = 9;
  e[0] = (struct coord_entry){"leader", failover_leader_json(&l), 10, 77};
  e[1] = (struct coord_entry){"members/5", failover_member_json(&m), 11, 78};
  e[2] = (struct coord_entry){"epoch", failover_record_json(&r), 12, 0};
  e[3] = (struct coord_entry){"pause", "", 13, 0};
  e[4] = (struct coord_entry){"something-newer", "{", 14, 0};
  e[5] = (struct coord_entry){"cluster", failover_cluster_json(&m.cluster), 15, 0};
  ck_assert_int_eq(parse(6), DW_OK);
  ck_assert(hash128_eq(&v.cluster, &m.cluster) && v.cluster_revision == 15);
  ck_assert(hash128_eq(&v.members[0].cluster, &m.cluster));
  free(e[5].value);
  ck_assert(v.has_leader && v.has_record && v.paused);
  ck_assert_uint_eq(v.record.members_version, 9);
  ck_assert_uint_eq(v.leader.node_id, UINT64_MAX);
  ck_assert_uint_eq(v.leader.epoch, 1ull << 63);
  ck_assert_uint_eq(v.leader.lease, 77);
  ck_assert_int_eq(v.leader.revision, 10);
  ck_assert_str_eq(v.leader.client, "h:2");
  ck_assert_uint_eq(v.member_count, 1);
  m.revision = 11;
  ck_assert_uint_eq(v.members[0].durable_lsn, UINT64_MAX);
  ck_assert_uint_eq(v.members[0].lag_ms, UINT64_MAX);
  ck_assert_uint_eq(v.members[0].load, 250);
  ck_assert(v.members[0].by_lease);
  ck_assert_int_eq(v.members[0].space, FO_SPACE_LOW);
  ck_assert_str_eq(v.members[0].region, "r \"q\"");
  ck_assert(v.members[0].healthy && !v.members[0].primary && !v.members[0].has_data);
  ck_assert_uint_eq(v.record.term, 4);
  ck_assert_uint_eq(v.record.count, 2);
  ck_assert_uint_eq(v.record.stamps_ms[1], 1700000000002ull);
  for (int i = 0; i < 3; i++) free(e[i].value);
}
END_TEST

START_TEST(a_leader_or_record_that_can_not_be_read_stops_decisions_a_member_is_left_out) {
  static char *const leaders[] = {"",
                                  "{}",
                                  "7",
                                  "{\"node\":\"0\",\"epoch\":\"1\",\"address\":\"h:1\",\"client\":\"\"}",
                                  "{\"node\":1,\"epoch\":\"1\",\"address\":\"h:1\",\"client\":\"\"}",
                                  "{\"node\":\"1\",\"epoch\":\"1\",\"address\":\"\",\"client\":\"\"}",
                                  "{\"node\":\"1\",\"epoch\":\"1\",\"address\":\"a\\nb\",\"client\":\"\"}"};
  for (size_t i = 0; i < sizeof leaders / sizeof *leaders; i++) {
    e[0] = (struct coord_entry){"leader", leaders[i], 10, 77};
    ck_assert_msg(parse(1) == DW_CORRUPT, "%s", leaders[i]);
  }
  e[0] = (struct coord_entry){"epoch", "{\"term\":\"1\",\"epoch\":\"1\",\"node\":\"1\",\"failovers_ms\":[-1]}", 10, 0};
  ck_assert_int_eq(parse(1), DW_CORRUPT);
  static char *const clusters[] = {"{}", "{\"cluster\":7}", "{\"cluster\":\"0123456789abcdef0123456789abcde\"}",
                                   "{\"cluster\":\"00000000000000000000000000000000\"}",
                                   "{\"cluster\":\"0123456789abcdef0123456789abcdeg\"}"};
  for (size_t i = 0; i < sizeof clusters / sizeof *clusters; i++) {
    e[0] = (struct coord_entry){"cluster", clusters[i], 10, 0};
    ck_assert_msg(parse(1) == DW_CORRUPT, "%s", clusters[i]);
  }
  struct failover_member five = {.node_id = 5};
  char *json = failover_member_json(&five);
  ck_assert_ptr_null(strstr(json, "by_lease")); /* as an older version writes it */
  ck_assert_ptr_null(strstr(json, "cluster"));
  e[0] = (struct coord_entry){"members/6", json, 10, 77}; /* under another's name */
  e[1] = (struct coord_entry){"members/x", "{", 10, 77};
  ck_assert_int_eq(parse(2), DW_OK);
  ck_assert_uint_eq(v.member_count, 0);
  ck_assert_uint_eq(bad_members, 2);
  free(json);
  char prefix[COORD_KEY_BYTES];
  ck_assert_int_eq(failover_prefix("a-b_c.9", prefix), DW_OK);
  ck_assert_str_eq(prefix, "/dabbawal/a-b_c.9/");
  ck_assert_int_eq(failover_prefix("a/b", prefix), DW_INVALID);
  ck_assert_int_eq(failover_prefix("", prefix), DW_INVALID);
}
END_TEST

/* etcd lists a key once, but it is not we who say what comes over the line; and 05 is another key than 5. */
START_TEST(what_comes_twice_counts_once_or_stops_decisions) {
  struct failover_leader l = {.node_id = 3, .epoch = 1, .address = "h:1", .client = "a-long-name:2"};
  struct failover_record r = {.term = 4, .epoch = 8, .node_id = 5, .count = 1, .stamps_ms = {1700000000001ull}};
  struct failover_member m = {.node_id = 5, .address = "h:1"};
  char *leader = failover_leader_json(&l), *record = failover_record_json(&r), *member = failover_member_json(&m);
  e[0] = e[1] = (struct coord_entry){"leader", leader, 10, 77};
  ck_assert_int_eq(parse(2), DW_CORRUPT);
  e[0] = e[1] = (struct coord_entry){"epoch", record, 10, 0};
  ck_assert_int_eq(parse(2), DW_CORRUPT);
  e[0] = (struct coord_entry){"members/5", member, 10, 77};
  e[1] = (struct coord_entry){"members/05", member, 10, 78};
  ck_assert_int_eq(parse(2), DW_OK);
  ck_assert_uint_eq(v.member_count, 1);
  ck_assert_uint_eq(bad_members, 1);
  free(leader);
  free(record);
  free(member);
}
END_TEST

START_TEST(the_status_gets_one_more_object) {
  struct failover_report r = {
      .state = FO_LEADING, .lease_left_ms = 3999, .has_leader = true, .leader_node = 7, .term = 2};
  snprintf(r.decision, sizeof r.decision, "promoted: \"x\" \x01");
  size_t n;
  char *json = failover_json_join(strdup("{\"role\":\"primary\"}"), &r, &n);
  ck_assert_ptr_nonnull(json);
  ck_assert_uint_eq(n, strlen(json));
  ck_assert(strncmp(json, "{\"role\":\"primary\",\"coordinator\":{\"state\":\"leading\"", 49) == 0);
  ck_assert(strstr(json, "\"lease_left_ms\":3999,\"term\":2,\"leader\":\"7\"") != NULL);
  ck_assert(strstr(json, "promoted: \\\"x\\\" ?") != NULL);
  ck_assert_str_eq(json + n - 2, "}}");
  free(json);
}
END_TEST

int main(void) {
  Suite *s = suite_create("coordinator");
  TCase *t = tcase_create("bytes");
  tcase_add_test(t, base64_is_the_one_of_rfc_4648);
  tcase_add_test(t, a_listing_that_is_none_of_etcd_is_refused);
  tcase_add_test(t, leases_and_transactions_likewise);
  tcase_add_test(t, errors_of_all_versions_say_why);
  tcase_add_test(t, a_lease_tells_its_age_in_whole_seconds);
  tcase_add_test(t, a_trouble_is_one_line_at_each_end_and_a_state_between);
  tcase_add_test(t, a_coordinator_that_nobody_compacts_is_warned_of_once);
  tcase_add_test(t, an_address_of_etcd_is_checked);
  tcase_add_test(t, what_a_node_writes_others_read);
  tcase_add_test(t, a_record_of_the_regions_that_cannot_be_read_counts_as_missing);
  tcase_add_test(t, a_leader_or_record_that_can_not_be_read_stops_decisions_a_member_is_left_out);
  tcase_add_test(t, what_comes_twice_counts_once_or_stops_decisions);
  tcase_add_test(t, the_status_gets_one_more_object);
  suite_add_tcase(s, t);
  return check_main(s);
}
