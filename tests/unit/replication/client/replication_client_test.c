/* The client's reply parser, its reading of INFO, and the search for the primary. */
#include <stdio.h>

#include "replication/client/node_info.h"
#include "replication/client/primary_search.h"
#include "replication/client/reply_scan.h"
#include "tests/support/check_main.h"

/* Scans a copy of the text as it grows by one byte at a time. The reply is valid until the next call. */
static int scan(enum reply_dialect dialect, const char *text, struct scanned_reply *reply) {
  static uint8_t bytes[100];
  const struct reply_limits limits = {.dialect = dialect, .line_bytes = 30, .length = 40, .reply_bytes = 60};
  struct reply_scan s = {0};
  int rc = DW_WOULD_BLOCK;
  size_t n = 0;
  memcpy(bytes, text, strlen(text) + 1);
  while (n <= strlen(text) && (rc = reply_scan(&s, &limits, bytes, n, reply)) == DW_WOULD_BLOCK) n++;
  if (rc == DW_OK) ck_assert(n == strlen(text) && reply->size == n && !s.at);
  return rc;
}

static const struct {
  enum reply_dialect dialect;
  char kind;
  const char *reply, *text; /* a NULL text means the whole reply */
} good[] = {
    {REPLY_STRINGS, '-', "-ERR x\r\n", "ERR x"},
    {REPLY_STRINGS, '$', "$4\r\n\r\n@1\r\n", "\r\n@1"},
    {REPLY_STRINGS, '$', "$0\r\n\r\n", ""},
    {REPLY_RESP2, ':', ":-7\r\n", "-7"},
    {REPLY_RESP2, '_', "*-1\r\n", "-1"},
    {REPLY_RESP2, '*', "*0\r\n", NULL},
    {REPLY_RESP2, '*', "*1\r\n*-1\r\n", NULL},
    {REPLY_RESP2, '*', "*3\r\n$0\r\n\r\n*2\r\n:1\r\n$-1\r\n-ERR x\r\n", NULL},
    {REPLY_ROUTED, '@', "@17\r\n", "17"},
    {REPLY_ROUTED, '!', "!no\r\n", "no"},
    {REPLY_ROUTED, '*', "*4\r\n%1\r\n+a\r\n_\r\n$4\r\n\r\n@1\r\n*-1\r\n!no\r\n",
     "*4\r\n%1\r\n+a\r\n_\r\n$4\r\n\r\n@1\r\n*-1\r\n-no\r\n"},
    {REPLY_ROUTED, '>', ">4\r\n~1\r\n#t\r\n,1.5\r\n(12\r\n=5\r\ntxt:a\r\n", NULL},
};

START_TEST(a_reply_ends_at_the_same_byte_however_it_arrives) {
  const char *text = good[_i].text ? good[_i].text : good[_i].reply;
  struct scanned_reply reply = {.text = {"", 0}};
  ck_assert_int_eq(scan(good[_i].dialect, good[_i].reply, &reply), DW_OK);
  ck_assert_int_eq(reply.kind, good[_i].kind);
  ck_assert(reply.text.size == strlen(text) && memcmp(reply.text.data, text, reply.text.size) == 0);
}
END_TEST

START_TEST(malformed_and_oversized_replies_are_refused) {
  static const char *const bad[] = {"H",
                                    "+OK\n",
                                    "$x\r\n",
                                    "$\r\n",
                                    "$-2\r\n",
                                    "*-2\r\n",
                                    "$1\r\nab\r\n",
                                    "$41\r\n",
                                    "$000000000000000000001\r\nx\r\n",
                                    "$99999999999999999999999\r\n",
                                    "+a line of thirty bytes so far",
                                    "*40\r\n*40\r\n"};
  struct scanned_reply reply;
  for (size_t i = 0; i < sizeof bad / sizeof *bad; i++) {
    ck_assert_msg(scan(REPLY_RESP2, bad[i], &reply) == DW_CORRUPT, "%s", bad[i]);
    ck_assert_msg(scan(REPLY_ROUTED, bad[i], &reply) == DW_CORRUPT, "%s", bad[i]);
  }
  ck_assert_int_eq(scan(REPLY_STRINGS, "*", &reply), DW_CORRUPT);
  ck_assert_int_eq(scan(REPLY_RESP2, "*1\r\n!", &reply), DW_CORRUPT);
}
END_TEST

#define OURS "0123456789abcdef0123456789abcdef"
#define INFO(text) ((dw_bytes){"# Replication\r\n" text, sizeof "# Replication\r\n" text - 1})

START_TEST(only_a_current_primary_of_the_cluster_is_accepted) {
  const dw_bytes primary = INFO("role:master\r\nmaster_replid:" OURS "00000000\r\ndw_epoch:5\r\n");
  char cluster[DW_CLUSTER_ID_BYTES] = "";
  ck_assert_int_eq(node_info_standing(INFO("role:slave\r\nmaster_replid:other\r\n"), cluster, 0), NODE_IS_FOLLOWER);
  ck_assert_int_eq(node_info_standing(primary, cluster, 6), NODE_IS_REPLACED);
  ck_assert_str_eq(cluster, "");
  ck_assert_int_eq(node_info_standing(primary, cluster, 5), NODE_IS_PRIMARY);
  ck_assert_str_eq(cluster, OURS);
  ck_assert_int_eq(node_info_standing(INFO("role:master\r\nmaster_replid:x\r\n"), cluster, 0), NODE_IN_OTHER_CLUSTER);
  ck_assert_int_eq(node_info_standing(INFO("role:master\r\n"), cluster, 0), NODE_IN_OTHER_CLUSTER);
}
END_TEST

START_TEST(fields_and_followers_are_read) {
  const dw_bytes info = INFO("slave0:ip=::1,port=7,state=online\r\nslave1:ip=,port=0\r\nslave2:ip=127.0.0.1,port=8\r\n"
                             "dw_gap_epoch:3\r\ndw_region:\r\ndw_staleness_ms:-1\r\n");
  char address[ADDRESS_BYTES];
  unsigned i = 0;
  ck_assert(node_info_next_follower(info, &i, address) && strcmp(address, "[::1]:7") == 0);
  ck_assert(node_info_next_follower(info, &i, address) && strcmp(address, "127.0.0.1:8") == 0);
  ck_assert(!node_info_next_follower(info, &i, address));
  ck_assert(node_info_number(info, "epoch") == 0 && node_info_number(info, "dw_staleness_ms") == UINT64_MAX);
  ck_assert(node_info_value(info, "dw_region").data && !node_info_value(info, "role").data);
}
END_TEST

START_TEST(the_time_offset_is_zero_only_for_an_older_release) {
  ck_assert_uint_eq(node_info_time_offset(INFO("dw_id_time_ms:500\r\n"), 700) + 710, 510);
  ck_assert_uint_eq(node_info_time_offset(INFO("role:master\r\n"), 700), 0);
}
END_TEST

/* The nodes are named by digits. Each has one letter: P is the primary, a digit is a follower that names that node,
 * '-' does not answer, and '!' makes the caller give up. */
static const struct {
  const char *nodes;
  size_t seeds, first;
  unsigned max_hops;
  int rc;
  const char *asked;
} searches[] = {{"P--", 3, 4, 0, DW_OK, "120"},          {"2-P", 2, 0, 0, DW_IO, "01"},
                {"2-P", 2, 0, 1, DW_OK, "02"},           {"2P-", 2, 0, 4, DW_OK, "021"},
                {"10", 2, 0, 2, DW_READ_ONLY, "010101"}, {"-!P", 3, 0, 1, DW_TIMEOUT, "01"},
                {"P", 0, 0, 1, DW_INVALID, ""}};

struct fake_cluster {
  const char *nodes;
  char asked[20];
};

static int ask_fake(void *arg, struct primary_search *s) {
  struct fake_cluster *c = arg;
  const size_t index = s->hops ? (size_t)(s->address[0] - '0') : s->seed;
  const char node = c->nodes[index];
  c->asked[strlen(c->asked)] = (char)('0' + index);
  s->give_up = node == '!';
  if (node < '0' || node > '9') return node == 'P' ? DW_OK : node == '!' ? DW_TIMEOUT : DW_IO;
  snprintf(s->hint, sizeof s->hint, "%c", node);
  return DW_READ_ONLY;
}

START_TEST(seeds_are_asked_in_turn_and_hints_only_as_far_as_allowed) {
  struct fake_cluster c = {.nodes = searches[_i].nodes};
  struct primary_search s = {
      .seeds = searches[_i].seeds, .first = searches[_i].first, .max_hops = searches[_i].max_hops};
  ck_assert_int_eq(primary_search_run(&s, ask_fake, &c), searches[_i].rc);
  ck_assert_str_eq(c.asked, searches[_i].asked);
}
END_TEST

int main(void) {
  Suite *s = suite_create("client");
  TCase *t = tcase_create("replies");
  tcase_set_timeout(t, 60);
  tcase_add_loop_test(t, a_reply_ends_at_the_same_byte_however_it_arrives, 0, sizeof good / sizeof *good);
  tcase_add_test(t, malformed_and_oversized_replies_are_refused);
  tcase_add_test(t, only_a_current_primary_of_the_cluster_is_accepted);
  tcase_add_test(t, fields_and_followers_are_read);
  tcase_add_test(t, the_time_offset_is_zero_only_for_an_older_release);
  tcase_add_loop_test(t, seeds_are_asked_in_turn_and_hints_only_as_far_as_allowed, 0,
                      sizeof searches / sizeof *searches);
  suite_add_tcase(s, t);
  return check_main(s);
}
