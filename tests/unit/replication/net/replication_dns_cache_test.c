/* Tests host name resolution when the name server hangs, gives wrong answers or is down. This file defines its own
 * getaddrinfo, which libcurl also calls, and its own clock_gettime. */
#include <arpa/inet.h>
#include <check.h>
#include <netdb.h>
#include <poll.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <unistd.h>

#include "dabbawal.h"
#include "replication/archive/bucket/s3/s3_http.h"
#include "replication/archive/bucket/s3/s3_next_hop.h"
#include "replication/failover/coordinator.h"
#include "replication/links/link_socket.h"
#include "replication/net/dns_cache.h"
#include "replication/net/transport.h"
#include "tests/support/await.h"
#include "tests/support/check_main.h"
#include "tests/support/fixtures/thread_state.h"
#include "wal/base/env.h"
#include "wal/base/status.h"

static pthread_mutex_t mu = PTHREAD_MUTEX_INITIALIZER;
static pthread_cond_t woken = PTHREAD_COND_INITIALIZER;
static bool hangs;             /* mu */
static int hanging;            /* mu: threads that wait for an answer */
static atomic_uint answer = 1; /* "db" is 127.0.0.<answer>; 0: there is no such name */
static atomic_uint asked;
static atomic_int failure = EAI_NONAME; /* returned if `answer` is 0 */
static atomic_uint skipped_s;

int clock_gettime(clockid_t clock, struct timespec *now) {
  const int rc = (int)syscall(SYS_clock_gettime, clock, now);
  if (rc == 0) now->tv_sec += skipped_s;
  return rc;
}

int getaddrinfo(const char *host, const char *port, const struct addrinfo *hints, struct addrinfo **out) {
  struct in_addr a;
  unsigned last = 0;
  if (!(hints->ai_flags & AI_NUMERICHOST) && !inet_aton(host, &a)) {
    asked++;
    pthread_mutex_lock(&mu);
    hanging++;
    while (hangs) pthread_cond_wait(&woken, &mu);
    hanging--;
    pthread_mutex_unlock(&mu);
    last = answer;
  } else if (inet_aton(host, &a)) {
    last = ntohl(a.s_addr) & 255;
  }
  if (!last) return failure;
  struct {
    struct addrinfo info;
    struct sockaddr_in at;
  } *found = calloc(1, sizeof *found);
  found->at.sin_family = AF_INET;
  found->at.sin_port = htons((uint16_t)atoi(port));
  found->at.sin_addr.s_addr = htonl(0x7f000000 | last);
  found->info.ai_family = AF_INET;
  found->info.ai_socktype = SOCK_STREAM;
  found->info.ai_addrlen = sizeof found->at;
  found->info.ai_addr = (struct sockaddr *)&found->at;
  *out = &found->info;
  return 0;
}
void freeaddrinfo(struct addrinfo *found) {
  free(found);
}

static void hang(bool on) {
  pthread_mutex_lock(&mu);
  hangs = on;
  pthread_cond_broadcast(&woken);
  pthread_mutex_unlock(&mu);
}
static int waiting(void) {
  pthread_mutex_lock(&mu);
  int n = hanging;
  pthread_mutex_unlock(&mu);
  return n;
}
static uint64_t now_ms(void) {
  return env_posix()->ops->mono_ns(env_posix()) / 1000000;
}

static const struct dns_policy eager = {20, 0}, patient = {20, 600000};
static struct dns_answer found;
static void setup(void) {
  hang(false);
  answer = 1;
  asked = 0;
  failure = EAI_NONAME;
}
static void teardown(void) {
  hang(false);
  AWAIT("all lookups to end", waiting() == 0);
}

static int resolve(const char *name, unsigned wait_ms) {
  return dns_wait(name, eager, wait_ms, NULL, &found);
}

/* The last byte of the one address. */
static unsigned found_byte(void) {
  ck_assert_uint_eq(found.count, 1);
  const struct sockaddr_in *at = &found.at[0].v4;
  ck_assert_uint_eq(ntohs(at->sin_port), 70);
  return ntohl(at->sin_addr.s_addr) & 255;
}

/* Returns 0 if the name has no address. */
static unsigned find(const char *name, unsigned wait_ms) {
  return resolve(name, wait_ms) ? 0 : found_byte();
}

/* Returns with no lookup running. `find` starts another one if the answer is old by the time that it wakes up. */
static unsigned find_and_settle(const char *name) {
  return dns_wait(name, patient, 60000, NULL, &found) ? 0 : found_byte();
}

static bool still(unsigned last) {
  ck_assert_uint_eq(find("db:70", 0), last);
  return true;
}

START_TEST(a_name_keeps_its_last_good_address_while_the_name_server_fails) {
  ck_assert_uint_eq(find("db:70", 60000), 1);
  answer = 2;
  AWAIT("the new address", find("db:70", 0) == 2);
  answer = 0;
  unsigned before = asked;
  AWAIT("it to be asked for again", still(2) && asked > before + 1);
  hang(true);
  AWAIT("a lookup to hang", still(2) && waiting() == 1);
  before = asked;
  for (int i = 0; i < 20; i++) {
    ck_assert_uint_eq(find("db:70", 600000), 2); /* at once: the test's time limit is less than that */
    poll(NULL, 0, 2);
  }
  ck_assert_uint_eq(asked, before); /* and no more of them */
  answer = 3;
  hang(false);
  AWAIT("the answer", find("db:70", 0) == 3);
}
END_TEST

/* Skips time, and returns the result once a lookup has ended with this error. */
static int resolve_after(unsigned seconds, int error) {
  failure = error;
  skipped_s += seconds;
  return dns_wait("db:70", (struct dns_policy){1000, 600000}, 60000, NULL, &found);
}

START_TEST(a_name_that_stays_deleted_loses_its_address) {
  const unsigned limit_s = DNS_DELETED_MS / 1000;
  ck_assert_uint_eq(find("db:70", 60000), 1);
  answer = 0;
  ck_assert_int_eq(resolve_after(limit_s, EAI_NONAME), DW_OK);
  for (int i = 0; i < 2; i++) ck_assert_int_eq(resolve_after(limit_s, EAI_AGAIN), DW_OK);
  ck_assert_int_eq(resolve_after(limit_s, EAI_NONAME), DW_OK); /* the failures have restarted the time */
  ck_assert_int_eq(resolve_after(limit_s / 2, EAI_NONAME), DW_OK);
  ck_assert_int_eq(resolve_after(limit_s / 2, EAI_NONAME), DW_INVALID);
  answer = 2;
  ck_assert_int_eq(resolve_after(1, EAI_NONAME), DW_OK);
  answer = 0;
  ck_assert_int_eq(resolve_after(1, EAI_NONAME), DW_OK);
}
END_TEST

START_TEST(a_name_that_was_never_resolved_is_waited_for_no_longer_than_allowed) {
  hang(true);
  ck_assert_int_eq(resolve("db:70", 0), DW_TIMEOUT);
  uint64_t began = now_ms();
  ck_assert_int_eq(resolve("db:70", 30), DW_TIMEOUT);
  ck_assert(strstr(dw_last_error(), "db:70") != NULL);
  ck_assert_uint_ge(now_ms() - began, 30);
  ck_assert_uint_eq(find("127.0.0.9:70", 0), 9); /* numbers need no server */
  hang(false);
  ck_assert_uint_eq(find("db:70", 60000), 1);
  answer = 0;
  ck_assert_int_eq(resolve("nobody:70", 60000), DW_INVALID);
  ck_assert(strstr(dw_last_error(), "nobody:70") != NULL);
  ck_assert_int_eq(resolve("a:b:c", 0), DW_INVALID);
}
END_TEST

START_TEST(a_changed_address_is_used_at_the_first_attempt) {
  ck_assert_uint_eq(find_and_settle("db:70"), 1);
  answer = 2;
  skipped_s++; /* the answer is old */
  ck_assert_int_eq(dns_wait("db:71", patient, 60000, NULL, &found), DW_OK);
  ck_assert_uint_eq(ntohl(found.at[0].v4.sin_addr.s_addr) & 255, 2);
  ck_assert_uint_eq(ntohs(found.at[0].v4.sin_port), 71);
}
END_TEST

START_TEST(names_make_room_for_each_other_but_not_while_they_are_looked_up) {
  char name[20];
  for (unsigned i = 0; i < DNS_NAMES + 10; i++) {
    snprintf(name, sizeof name, "db%u:70", i);
    ck_assert_uint_eq(find_and_settle(name), 1);
  }
  hang(true);
  for (unsigned i = 0; i < DNS_NAMES + 10; i++) {
    snprintf(name, sizeof name, "x%u:70", i);
    ck_assert_int_eq(resolve(name, 0), DW_TIMEOUT);
  }
  AWAIT("as many lookups as there are entries", waiting() == DNS_NAMES);
}
END_TEST

START_TEST(a_wait_can_be_stopped) {
  const atomic_bool stop = true;
  hang(true);
  ck_assert_int_eq(dns_wait("db:70", eager, 600000, &stop, &found), DW_CLOSED);
}
END_TEST

#ifndef __SANITIZE_THREAD__ /* ThreadSanitizer allows no threads in the child of a process that has threads */
START_TEST(a_forked_child_does_not_wait_for_its_parents_lookup) {
  int status;
  hang(true);
  dns_prefetch("db:70");
  AWAIT("the lookup to hang", waiting() == 1);
  const pid_t child = fork();
  if (child == 0) {
    hangs = false;
    _exit(resolve("db:70", 20000));
  }
  ck_assert_int_eq(waitpid(child, &status, 0), child);
  ck_assert_int_eq(status, 0);
}
END_TEST
#endif

static int bind_to_loopback(unsigned *port) {
  struct sockaddr_in at = {.sin_family = AF_INET, .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
  socklen_t n = sizeof at;
  const int fd = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
  ck_assert_int_eq(bind(fd, (struct sockaddr *)&at, n), 0);
  ck_assert_int_eq(getsockname(fd, (struct sockaddr *)&at, &n), 0);
  *port = ntohs(at.sin_port);
  return fd;
}

#define ETCD_TIMEOUT_S 600u

/* The main thread sleeps only while it waits for the lookup. The first endpoint gets half of the timeout. */
static void *use_up_first_share(void *arg) {
  AWAIT("the wait for the lookup", thread_is_blocked_in(getpid(), SYS_clock_nanosleep));
  skipped_s += ETCD_TIMEOUT_S / 2;
  return arg;
}

/* Nobody listens at either address: what counts is that the name server costs the call no more than its time. */
START_TEST(an_etcd_whose_name_server_hangs_costs_no_more_than_the_time_out) {
  struct coordinator *c;
  bool done;
  char url[64];
  pthread_t skipper;
  unsigned port;
  const int fd = bind_to_loopback(&port);
  snprintf(url, sizeof url, "etcd://e1:%u,127.0.0.1:%u", port, port);
  hang(true);
  ck_assert_int_eq(coordinator_open(url, &c), DW_OK);
  ck_assert_int_eq(pthread_create(&skipper, NULL, use_up_first_share, NULL), 0);
  struct coord_change change = {.key = "/t/a", .value = "2"};
  ck_assert_int_eq(c->ops->txn(c, NULL, 0, &change, 1, ETCD_TIMEOUT_S * 1000, &done), DW_IO); /* the second refuses */
  pthread_join(skipper, NULL);
  close(fd);
  c->ops->destroy(c);
  AWAIT("the abandoned lookup to hang", waiting() == 1);
}
END_TEST

static char heard[4096];
static void *answer_once(void *arg) {
  static const char ok[] = "HTTP/1.1 200 OK\r\nContent-Length: 2\r\nConnection: close\r\n\r\n{}";
  for (int i = 0, fd; i < 2 && (fd = accept(*(int *)arg, NULL, NULL)) >= 0; i++, close(fd))
    if (recv(fd, heard, sizeof heard - 1, 0) > 0) (void)!send(fd, ok, sizeof ok - 1, MSG_NOSIGNAL);
  return NULL;
}

static int listen_on_loopback(unsigned *port) {
  const int fd = bind_to_loopback(port);
  ck_assert_int_eq(listen(fd, 16), 0);
  return fd;
}

/* Resolves "db", and returns when its next lookup hangs. */
static void begin_outage(void) {
  ck_assert_uint_eq(find("db:70", 60000), 1);
  hang(true);
  AWAIT("a lookup to hang", still(1) && waiting() == 1);
}

struct dials {
  struct transport *t;
  char known[40];
  struct tp_conn *to_known, *to_unknown[8]; /* more than libuv has workers */
  bool connected;
};

static void on_connected(void *arg, const char *why) {
  struct dials *d = arg;
  ck_assert_msg(!why, "%s", why);
  d->connected = true;
}

static void dial_and_finish(void *arg) {
  static const struct conn_events events = {.connected = on_connected};
  struct dials *d = arg;
  if (!d->to_known) {
    for (size_t i = 0; i < 8; i++) d->to_unknown[i] = transport_connect(d->t, "new:70", &events, d);
    d->to_known = transport_connect(d->t, d->known, &events, d);
  }
  if (!d->connected) return;
  for (size_t i = 0; i < 8; i++) conn_close(d->to_unknown[i]);
  conn_close(d->to_known);
  transport_finish(d->t);
}

START_TEST(the_event_loop_connects_and_ends_while_lookups_hang) {
  struct dials d = {0};
  unsigned port;
  const int fd = listen_on_loopback(&port);
  snprintf(d.known, sizeof d.known, "db:%u", port);
  begin_outage();
  ck_assert_int_eq(transport_create(&(struct transport_events){.ctx = &d, .pump = dial_and_finish}, &d.t), DW_OK);
  ck_assert_int_eq(transport_start(d.t), DW_OK);
  transport_destroy(d.t);
  ck_assert(d.connected);
  AWAIT("one lookup for each name", waiting() == 2);
  close(fd);
}
END_TEST

static bool has_connected(struct link_socket *s, int listener) {
  ck_assert_int_eq(link_socket_wait(s, true, 0), DW_OK);
  return poll(&(struct pollfd){.fd = listener, .events = POLLIN}, 1, 0) == 1;
}

START_TEST(a_link_or_two_phase_commit_never_blocks_in_a_lookup) {
  const struct link_login login = {.credentials = "", .user = ""};
  struct link_socket s;
  char address[40];
  unsigned port;
  const int fd = listen_on_loopback(&port);
  begin_outage();
  snprintf(address, sizeof address, "db:%u", port);
  ck_assert_int_eq(link_socket_connect(&s, env_posix(), &login, address, 0, -1), DW_OK);
  AWAIT("the last good address to be used", has_connected(&s, fd));
  close(accept(fd, NULL, NULL));
  link_socket_close(&s);
  snprintf(address, sizeof address, "new:%u", port);
  ck_assert_int_eq(link_socket_connect(&s, env_posix(), &login, address, 0, -1), DW_OK);
  ck_assert(!has_connected(&s, fd));
  hang(false);
  AWAIT("the first answer to be used", has_connected(&s, fd));
  link_socket_close(&s);
  close(fd);
}
END_TEST

static void use_proxy(const char *proxy, const char *exempt) {
  static const char *const others[] = {"NO_PROXY", "all_proxy", "ALL_PROXY", "https_proxy", "HTTPS_PROXY"};
  for (size_t i = 0; i < sizeof others / sizeof *others; i++) unsetenv(others[i]);
  setenv("http_proxy", proxy, 1);
  setenv("no_proxy", exempt, 1);
}

START_TEST(s3_and_its_proxy_are_reached_at_their_last_good_address) {
  static struct bucket owner;
  struct s3_http *http = NULL;
  struct s3_http_answer reply;
  char url[40], hop[ADDRESS_BYTES];
  struct s3_http_request request = {.method = "GET", .url = url, .headers = &(struct buf){0}, .ca_bundle = ""};
  pthread_t thread;
  unsigned port;
  int fd = listen_on_loopback(&port);
  snprintf(url, sizeof url, "http://db:%u/", port);
  use_proxy("", "");
  pthread_create(&thread, NULL, answer_once, &fd);
  begin_outage();
  ck_assert_msg(s3_http_exchange(&http, &owner, &request, &reply) == DW_OK, "%s", dw_last_error());
  s3_http_close(http);
  http = NULL;
  use_proxy(url, ".inside, other");
  request.url = "http://outside/key";
  ck_assert_msg(s3_http_exchange(&http, &owner, &request, &reply) == DW_OK, "%s", dw_last_error());
  pthread_join(thread, NULL);
  ck_assert_ptr_nonnull(strstr(heard, "GET http://outside/key"));
  ck_assert_int_eq(waiting(), 1);
  ck_assert_int_eq(s3_next_hop("http://s3.inside/key", true, hop), S3_HOP_SERVER);
  ck_assert_str_eq(hop, "s3.inside:80");
  ck_assert_int_eq(s3_next_hop("https://outside/key", true, hop), S3_HOP_SERVER);
  ck_assert_str_eq(hop, "outside:443");
  ck_assert_int_eq(s3_next_hop("http://bucket.localhost:1/", false, hop), S3_HOP_NONE);
  request.url = "http://other/key";
  bucket_cancel(&owner);
  ck_assert_int_eq(s3_http_exchange(&http, &owner, &request, &reply), DW_CLOSED);
  s3_http_close(http);
  close(fd);
}
END_TEST

/* Each call is a new connection, the second one while the name server hangs. */
START_TEST(an_etcd_is_called_by_its_name_at_its_last_good_address) {
  unsigned port;
  struct coordinator *c;
  char url[40];
  pthread_t thread;
  bool done;
  int fd = listen_on_loopback(&port);
  pthread_create(&thread, NULL, answer_once, &fd);
  snprintf(url, sizeof url, "etcd://e1:%u", port);
  ck_assert_int_eq(coordinator_open(url, &c), DW_OK);
  for (int i = 0; i < 2; i++) {
    memset(heard, 0, sizeof heard);
    struct coord_change change = {.key = "/t/a", .value = "2"};
    int rc = c->ops->txn(c, NULL, 0, &change, 1, 60000, &done);
    ck_assert_msg(rc == DW_CORRUPT, "%s", dw_last_error()); /* "{}" is no answer of etcd */
    ck_assert_msg(strstr(heard, url + strlen("etcd://")) != NULL, "%s", heard);
    hang(true);
  }
  ck_assert_uint_eq(asked, 1); /* libcurl asks nobody */
  pthread_join(thread, NULL);
  c->ops->destroy(c);
  close(fd);
}
END_TEST

/* A restarted container has a new address, and the lease would expire before the regular lookup. */
START_TEST(an_etcd_that_does_not_respond_is_looked_up_again_early) {
  struct coordinator *c;
  struct coord_change change = {.key = "/t/a", .value = "2"};
  char url[40];
  unsigned port;
  bool done;
  const int fd = bind_to_loopback(&port);
  snprintf(url, sizeof url, "etcd://moved:%u", port);
  ck_assert_int_eq(coordinator_open(url, &c), DW_OK);
  for (int i = 0; i < 2; i++, skipped_s += 2)
    ck_assert_int_eq(c->ops->txn(c, NULL, 0, &change, 1, 60000, &done), DW_IO);
  AWAIT("a second lookup", asked >= 2);
  c->ops->destroy(c);
  close(fd);
}
END_TEST

int main(void) {
  Suite *s = suite_create("names");
  TCase *t = tcase_create("names");
  tcase_add_checked_fixture(t, setup, teardown);
  tcase_set_timeout(t, 120);
  tcase_add_test(t, a_name_keeps_its_last_good_address_while_the_name_server_fails);
  tcase_add_test(t, a_name_that_stays_deleted_loses_its_address);
  tcase_add_test(t, a_name_that_was_never_resolved_is_waited_for_no_longer_than_allowed);
  tcase_add_test(t, a_changed_address_is_used_at_the_first_attempt);
  tcase_add_test(t, names_make_room_for_each_other_but_not_while_they_are_looked_up);
  tcase_add_test(t, a_wait_can_be_stopped);
  tcase_add_test(t, the_event_loop_connects_and_ends_while_lookups_hang);
  tcase_add_test(t, a_link_or_two_phase_commit_never_blocks_in_a_lookup);
  tcase_add_test(t, s3_and_its_proxy_are_reached_at_their_last_good_address);
#ifndef __SANITIZE_THREAD__
  tcase_add_test(t, a_forked_child_does_not_wait_for_its_parents_lookup);
#endif
  tcase_add_test(t, an_etcd_whose_name_server_hangs_costs_no_more_than_the_time_out);
  tcase_add_test(t, an_etcd_is_called_by_its_name_at_its_last_good_address);
  tcase_add_test(t, an_etcd_that_does_not_respond_is_looked_up_again_early);
  suite_add_tcase(s, t);
  return check_main(s);
}
