/* The TLS layer: two ends in one thread, with real certificates in files. */
#include <stdio.h>
#include <unistd.h>

#include "replication/tls/tls.h"
#include "tests/support/certs.h"
#include "tests/support/check_main.h"
#include "wal/base/env.h"

struct end {
  char dir[64];
  long serial;
  struct tls_context *context;
  struct tls *tls;
  struct buf plain, wire;
  char why[512];
};

static char root[32];
static struct test_authority *ours, *theirs;
static struct end server, dialler;
static const struct test_cert node_a = {.name = "a", .kind = CERT_NODE}, node_b = {.name = "b", .kind = CERT_NODE},
                              alice = {.name = "alice", .kind = CERT_CLIENT};

#define ck_says(text, part) ck_assert_msg(strstr(text, part), "\"%s\" lacks \"%s\"", text, part)

static void set_up(void) {
  ck_assert_ptr_nonnull(mkdtemp(strcpy(root, "/tmp/dw-tls-XXXXXX"))); /* NOLINT */
  ours = certs_authority("A", NULL), theirs = certs_authority("B", NULL);
  server = dialler = (struct end){0};
  snprintf(server.dir, sizeof server.dir, "%s/server", root);
  snprintf(dialler.dir, sizeof dialler.dir, "%s/dialler", root);
  server.serial = certs_issue(ours, &node_a, server.dir);
  dialler.serial = certs_issue(ours, &node_b, dialler.dir);
}

static void hang_up(struct end *e) {
  tls_free(e->tls);
  buf_free(&e->plain), buf_free(&e->wire);
  e->tls = NULL, e->why[0] = 0;
}

static void tear_down(void) {
  hang_up(&server), hang_up(&dialler);
  tls_context_close(server.context), tls_context_close(dialler.context);
  certs_free(ours), certs_free(theirs);
  env_remove_tree(env_posix(), root);
}

static const char *file_of(const struct end *e, const char *name) {
  static char path[100];
  snprintf(path, sizeof path, "%s/%s", e->dir, name);
  return path;
}

static void begin(struct end *e, enum tls_role role, const char *nodes) {
  const struct tls_settings settings = {.dir = e->dir, .nodes = nodes, .anonymous = e == &dialler};
  hang_up(e);
  if (!e->context) ck_assert_msg(tls_context_open(&settings, &e->context) == DW_OK, "%s", dw_last_error());
  ck_assert_int_eq(
      tls_new(e->context, role, e == &server ? "10.0.0.2" : "10.0.0.1", e == &server ? NULL : "127.0.0.1", &e->tls),
      DW_OK);
}

static void hear(struct end *e, const void *bytes, size_t n) {
  if (!e->why[0] && tls_input(e->tls, bytes, n, &e->plain, &e->wire))
    snprintf(e->why, sizeof e->why, "%s", dw_last_error());
}

static void carry(struct end *from, struct end *to, size_t step) {
  for (size_t at = 0; at < from->wire.len; at += step)
    hear(to, from->wire.data + at, from->wire.len - at < step ? from->wire.len - at : step);
  from->wire.len = 0;
}

/* True: both ends are content. */
static bool meet(bool as_nodes, const char *nodes, size_t step) {
  begin(&server, as_nodes ? TLS_FROM_NODE : TLS_FROM_CLIENT, nodes);
  begin(&dialler, as_nodes ? TLS_TO_NODE : TLS_TO_SERVER, nodes);
  hear(&dialler, NULL, 0);
  while (dialler.wire.len) carry(&dialler, &server, step), carry(&server, &dialler, step);
  return tls_ready(server.tls) && tls_ready(dialler.tls) && !server.why[0] && !dialler.why[0];
}

static bool nodes_meet(void) {
  return meet(true, NULL, 1u << 20);
}

static void say(struct end *from, struct end *to, const char *text) {
  const struct iovec iov = {(void *)text, strlen(text)};
  size_t taken;
  to->plain.len = 0;
  ck_assert_int_eq(tls_encrypt(from->tls, &iov, 1, SIZE_MAX, &from->wire, &taken), DW_OK);
  ck_assert_ptr_null(memmem(from->wire.data, from->wire.len, text, iov.iov_len));
  carry(from, to, 1u << 20);
  ck_assert_uint_eq(to->plain.len, iov.iov_len);
  ck_assert_mem_eq(to->plain.data, text, iov.iov_len);
}

START_TEST(bytes_arrive_whole_however_they_are_cut) {
  static const size_t steps[] = {1, 1000, 1u << 20};
  static uint8_t bytes[100000];
  for (size_t i = 0; i < sizeof bytes; i++) bytes[i] = (uint8_t)(i * 7 + i / 251);
  ck_assert_msg(meet(true, NULL, steps[_i]), "%s%s", server.why, dialler.why);
  ck_assert_str_eq(tls_peer(server.tls)->who.name, "b");
  ck_assert_str_eq(tls_peer(dialler.tls)->who.cluster, "A");
  ck_assert_int_eq(strtol(tls_peer(dialler.tls)->serial, NULL, 16), server.serial);
  const struct iovec iov[] = {{bytes, 10}, {bytes + 10, 0}, {bytes + 10, 50000}, {bytes + 50010, 49990}};
  size_t taken;
  ck_assert_int_eq(tls_encrypt(server.tls, iov, 4, 90000, &server.wire, &taken), DW_OK);
  ck_assert_uint_eq(taken, 90000);
  ck_assert_uint_eq(server.wire.len, 90000 + 6 * 22);
  carry(&server, &dialler, steps[_i]);
  ck_assert_uint_eq(dialler.plain.len, 90000);
  ck_assert_mem_eq(dialler.plain.data, bytes, 90000);
  tls_shutdown(dialler.tls, &dialler.wire);
  carry(&dialler, &server, steps[_i]);
  ck_assert_int_eq(tls_failure(server.tls), TLS_PEER_CLOSED);
  say(&server, &dialler, "its last answer");
}
END_TEST

static const struct {
  struct test_cert cert;
  bool foreign;
  const char *nodes, *here, *there;
} refusals[] = {
    {{.name = "b", .kind = CERT_NODE, .cluster = "A"},
     true,
     NULL,
     "10.0.0.2 is signed by a CA that is not trusted",
     "does not trust the CA"},
    {{.name = "b", .kind = CERT_NODE}, true, NULL, "it is for cluster B, not for A", NULL},
    {{.name = "b", .kind = CERT_NODE, .cluster = "C"},
     false,
     NULL,
     "the certificate of 10.0.0.2 is for cluster C, not for A",
     NULL},
    {{.name = "b", .kind = CERT_NODE, .days = -2},
     false,
     NULL,
     "the certificate of 10.0.0.2 expired on 20",
     "it has expired"},
    {{.name = "alice", .kind = CERT_CLIENT},
     false,
     NULL,
     "is a client certificate (\"alice\"), but a node certificate is required",
     "The peer's log has the reason"},
    {{.name = "b", .kind = CERT_CLIENT, .usage = "serverAuth,clientAuth"},
     false,
     "a,b",
     "a node certificate is required",
     "The peer's log has the reason"},
    {{.name = "b", .kind = CERT_NODE},
     false,
     "a,bb",
     "\"b\", which is not listed in --tls-nodes",
     "The peer's log has the reason"},
    {{.name = "b"}, false, "a", "not listed in --tls-nodes", "The peer's log has the reason"},
    {{.name = "b", .usage = "clientAuth"},
     false,
     "a,b",
     "must allow both serverAuth and clientAuth",
     "The peer's log has the reason"},
    {{.name = "b", .kind = CERT_NODE, .usage = "serverAuth"},
     false,
     NULL,
     "does not allow this TLS role",
     "does not allow this TLS role"},
    {{.name = "b", .names = "URI:dabbawal:A/nodes/b"},
     false,
     "a,b",
     "URI, or more than one",
     "The peer's log has the reason"},
    {{.name = "b", .kind = CERT_CLIENT, .names = "URI:dabbawal:A/node/b"},
     false,
     "a,b",
     "URI, or more than one",
     "The peer's log has the reason"},
};

START_TEST(a_certificate_that_will_not_do_gets_a_sentence) {
  certs_issue(refusals[_i].foreign ? theirs : ours, &refusals[_i].cert, dialler.dir);
  certs_trust_too(ours, dialler.dir);
  if (!refusals[_i].there) { /* who dials judges first, so each has to dial once */
    ck_assert(!nodes_meet());
    ck_says(dialler.why, "the certificate of 10.0.0.1 is for cluster A, not for ");
    const struct end swap = server;
    server = dialler, dialler = swap;
    ck_assert(!nodes_meet());
    ck_says(dialler.why, strstr(refusals[_i].here, "is for"));
    return;
  }
  ck_assert(!meet(true, refusals[_i].nodes, 1u << 20));
  ck_assert(!tls_ready(server.tls));
  ck_assert_int_eq(tls_failure(server.tls), TLS_WE_REFUSE);
  ck_says(server.why, refusals[_i].here);
  ck_assert_int_eq(tls_failure(dialler.tls), TLS_PEER_REFUSES);
  ck_says(dialler.why, refusals[_i].there);
}
END_TEST

START_TEST(the_host_that_was_dialled_has_to_be_named) {
  certs_issue(ours, &(struct test_cert){.name = "127.0.0.1", .kind = CERT_NODE, .names = "IP:10.1.1.1,DNS:db1"},
              server.dir);
  ck_assert(!meet(_i, NULL, 1u << 20));
  ck_says(dialler.why, "is not valid for the host");
}
END_TEST

START_TEST(a_client_needs_no_certificate_and_a_node_does) {
  unlink(file_of(&dialler, "tls.crt")), unlink(file_of(&dialler, "tls.key"));
  ck_assert(meet(false, "a", 100));
  ck_assert_int_eq(tls_peer(server.tls)->who.kind, CERT_NONE);
  say(&dialler, &server, "PING PING PING");
  ck_assert(!meet(true, "a", 100));
  ck_says(server.why, "10.0.0.2 presented no TLS certificate");
  ck_says(dialler.why, "requires a TLS certificate");
  certs_issue(ours, &alice, dialler.dir);
  ck_assert_int_eq(tls_context_refresh(dialler.context), DW_OK);
  ck_assert(meet(false, NULL, 100));
  ck_assert_int_eq(tls_peer(server.tls)->who.kind, CERT_CLIENT);
  ck_assert_str_eq(tls_peer(server.tls)->who.name, "alice");
}
END_TEST

/* There it could ask a follower to take over. */
START_TEST(a_node_that_is_not_listed_is_none_at_the_ports_of_clients) {
  ck_assert(!meet(false, "a,c", 500));
  ck_says(server.why, "\"b\", which is not listed in --tls-nodes");
}
END_TEST

START_TEST(an_existing_authority_works_with_a_list_of_nodes) {
  struct test_authority *department = certs_authority("", theirs);
  certs_issue(department, &(struct test_cert){.name = "db1.example.com"}, server.dir);
  certs_issue(department, &(struct test_cert){.name = "db2.example.com"}, dialler.dir);
  certs_free(department);
  ck_assert_msg(meet(true, "db1.example.com,db2.example.com", 500), "%s%s", server.why, dialler.why);
  ck_assert_int_eq(tls_peer(server.tls)->who.kind, CERT_NODE);
  ck_assert_str_eq(tls_peer(server.tls)->who.name, "db2.example.com");
}
END_TEST

START_TEST(a_revoked_certificate_ends_what_stands_and_begins_nothing) {
  ck_assert(nodes_meet());
  certs_revoke(ours, 12345, -3, server.dir);
  ck_assert_int_eq(tls_context_refresh(server.context), DW_OK);
  ck_assert_int_eq(tls_recheck(server.tls), DW_OK);
  ck_assert_msg(nodes_meet(), "a list that is out of date stops nobody: %s", server.why);
  unlink(file_of(&server, "ca.crl"));
  ck_assert_int_ne(tls_context_refresh(server.context), DW_OK);
  certs_revoke(ours, dialler.serial, _i ? -3 : 3, server.dir);
  ck_assert_int_eq(tls_context_refresh(server.context), DW_OK);
  ck_assert_int_eq(tls_recheck(server.tls), DW_INVALID);
  ck_assert_str_eq(dw_last_error(), "the certificate of 10.0.0.2 is revoked");
  ck_assert(!nodes_meet());
  ck_says(server.why, "is revoked");
  ck_says(dialler.why, "10.0.0.1 refuses our certificate: it is revoked");
}
END_TEST

START_TEST(files_are_read_again_and_bad_ones_change_nothing) {
  struct tls_info facts;
  ck_assert(nodes_meet());
  certs_issue(ours, &(struct test_cert){.name = "renewed", .kind = CERT_NODE, .days = 12}, server.dir);
  ck_assert_int_eq(tls_context_refresh(server.context), DW_OK);
  ck_assert_int_eq(tls_recheck(server.tls), DW_OK);
  say(&server, &dialler, "the old connection goes on");
  char key[100];
  snprintf(key, sizeof key, "%s", file_of(&dialler, "tls.key"));
  ck_assert_int_eq(rename(key, file_of(&server, "tls.key")), 0);
  ck_assert_int_eq(tls_context_refresh(server.context), DW_INVALID);
  tls_context_info(server.context, &facts);
  ck_says(facts.problem, "stay in use");
  ck_says(facts.problem, "tls.key is not the private key for");
  ck_assert_int_eq(facts.days_left, 12);
  ck_assert(nodes_meet());
  ck_assert_str_eq(tls_peer(dialler.tls)->who.name, "renewed");
  certs_issue(ours, &(struct test_cert){.name = "a", .kind = CERT_NODE, .days = -1}, server.dir);
  ck_assert_int_eq(tls_context_refresh(server.context), DW_INVALID);
  tls_context_info(server.context, &facts);
  ck_says(facts.problem, "the new certificate is rejected, and the previous one stays in use: it, or its CA, expired");
  ck_assert_int_eq(facts.days_left, 12);
  ck_assert(nodes_meet());
  hang_up(&server);
  tls_context_close(server.context);
  server.context = NULL;
  ck_assert(!nodes_meet()); /* after a restart there is no previous certificate */
  tls_context_info(server.context, &facts);
  ck_assert_str_eq(facts.problem, "");
  ck_assert_int_eq(facts.days_left, -1);
}
END_TEST

START_TEST(what_is_no_handshake_is_refused_at_once) {
  begin(&server, TLS_FROM_CLIENT, NULL);
  hear(&server, "*", 1);
  ck_assert_str_eq(server.why, "10.0.0.2 sent unencrypted data to a port that requires TLS");
  begin(&server, TLS_FROM_CLIENT, NULL);
  hear(&server, "\x16\x03\x01\x00\x20\x01\x01\x00\x00", 9);
  ck_says(server.why, "longer than 16 KiB");
  for (int alert = 0; alert < 2; alert++) {
    begin(&dialler, TLS_TO_SERVER, NULL);
    hear(&dialler, NULL, 0);
    hear(&dialler, alert ? TLS_NOT_HERE : "-ERR no", TLS_NOT_HERE_BYTES);
    ck_says(dialler.why, "10.0.0.1 does not use TLS on this port");
    ck_assert_int_eq(tls_failure(dialler.tls), TLS_PEER_IS_PLAIN);
  }
}
END_TEST

START_TEST(a_record_that_was_changed_gives_nothing) {
  ck_assert(nodes_meet());
  const struct iovec iov = {"pay 100", 7};
  size_t taken;
  ck_assert_int_eq(tls_encrypt(dialler.tls, &iov, 1, SIZE_MAX, &dialler.wire, &taken), DW_OK);
  dialler.wire.data[9] ^= 1;
  carry(&dialler, &server, 100);
  ck_assert_uint_eq(server.plain.len, 0);
  ck_assert_int_eq(tls_failure(server.tls), TLS_BROKEN);
}
END_TEST

START_TEST(marks_hold_any_name_and_nothing_else) {
  static const char *const bad[] = {"dabbawal:A/node/",     "dabbawal:/node/a",    "dabbawal:A/node/a/b",
                                    "dabbawal:A/node/a%00", "dabbawal:A/node/a%0", "dabbawal:A/admin/a",
                                    "dabbawal:A",           "dabbawal:A/node/%FF"};
  char mark[CERT_URI_BYTES];
  struct cert_name who;
  ck_assert_int_eq(cert_uri_format("Z\xc3\xbcrich 1", CERT_CLIENT, "x/node/a,b", mark), DW_OK);
  ck_assert_str_eq(mark, "dabbawal:Z%C3%BCrich%201/client/x%2Fnode%2Fa%2Cb");
  ck_assert(cert_uri_parse(mark, strlen(mark), &who));
  ck_assert_str_eq(who.name, "x/node/a,b");
  ck_assert_int_eq(who.kind, CERT_CLIENT);
  for (size_t i = 0; i < sizeof bad / sizeof *bad; i++)
    ck_assert_msg(!cert_uri_parse(bad[i], strlen(bad[i]), &who), "%s", bad[i]);
}
END_TEST

int main(void) {
  Suite *s = suite_create("tls");
  TCase *c = tcase_create("layer");
  tcase_add_checked_fixture(c, set_up, tear_down);
  tcase_add_loop_test(c, bytes_arrive_whole_however_they_are_cut, 0, 3);
  tcase_add_loop_test(c, a_certificate_that_will_not_do_gets_a_sentence, 0, sizeof refusals / sizeof *refusals);
  tcase_add_loop_test(c, the_host_that_was_dialled_has_to_be_named, 0, 2);
  tcase_add_test(c, a_client_needs_no_certificate_and_a_node_does);
  tcase_add_test(c, a_node_that_is_not_listed_is_none_at_the_ports_of_clients);
  tcase_add_test(c, an_existing_authority_works_with_a_list_of_nodes);
  tcase_add_loop_test(c, a_revoked_certificate_ends_what_stands_and_begins_nothing, 0, 2);
  tcase_add_test(c, files_are_read_again_and_bad_ones_change_nothing);
  tcase_add_test(c, what_is_no_handshake_is_refused_at_once);
  tcase_add_test(c, a_record_that_was_changed_gives_nothing);
  tcase_add_test(c, marks_hold_any_name_and_nothing_else);
  suite_add_tcase(s, c);
  return check_main(s);
}
