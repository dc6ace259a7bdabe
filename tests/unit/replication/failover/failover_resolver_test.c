/* Tests host name resolution when the name server hangs, gives wrong answers or is down. This file defines its own
 * getaddrinfo, which libcurl also calls. */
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
#include <unistd.h>

#include "dabbawal.h"
#include "replication/failover/coordinator.h"
#include "replication/failover/connect/resolver.h"
#include "tests/support/await.h"
#include "tests/support/check_main.h"
#include "wal/base/env.h"
#include "wal/base/status.h"

static pthread_mutex_t mu = PTHREAD_MUTEX_INITIALIZER;
static pthread_cond_t woken = PTHREAD_COND_INITIALIZER;
static bool hangs;             /* mu */
static int hanging;            /* mu: threads that wait for an answer */
static atomic_uint answer = 1; /* "db" is 127.0.0.<answer>; 0: there is no such name */
static atomic_uint asked;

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
  if (!last) return EAI_NONAME;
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

static struct resolver *resolver;
static struct name_addresses found;
static void setup(void) {
  hang(false);
  answer = 1;
  asked = 0;
  resolver = resolver_create(20);
  ck_assert_ptr_nonnull(resolver);
}
static void teardown(void) {
  resolver_destroy(resolver);
  hang(false);
  AWAIT("all lookups to end", waiting() == 0);
}

/* The last byte of the one address; 0: none. */
static unsigned find(const char *name, unsigned wait_ms) {
  if (resolver_find(resolver, name, wait_ms, &found)) return 0;
  ck_assert_uint_eq(found.count, 1);
  const struct sockaddr_in *at = (struct sockaddr_in *)&found.at[0];
  ck_assert_uint_eq(ntohs(at->sin_port), 70);
  return ntohl(at->sin_addr.s_addr) & 255;
}

static bool still(unsigned last) {
  ck_assert_uint_eq(find("db:70", 0), last);
  return true;
}

START_TEST(a_name_keeps_its_last_good_address_whatever_the_name_server_does) {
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

START_TEST(a_name_that_was_never_resolved_is_waited_for_no_longer_than_allowed) {
  hang(true);
  ck_assert_int_eq(resolver_find(resolver, "db:70", 0, &found), DW_TIMEOUT);
  uint64_t began = now_ms();
  ck_assert_int_eq(resolver_find(resolver, "db:70", 30, &found), DW_TIMEOUT);
  ck_assert(strstr(dw_last_error(), "db:70") != NULL);
  ck_assert_uint_ge(now_ms() - began, 30);
  ck_assert_uint_eq(find("127.0.0.9:70", 0), 9); /* numbers need no server */
  hang(false);
  ck_assert_uint_eq(find("db:70", 60000), 1);
  answer = 0;
  ck_assert_int_eq(resolver_find(resolver, "nobody:70", 60000, &found), DW_INVALID);
  ck_assert(strstr(dw_last_error(), "nobody:70") != NULL);
  ck_assert_int_eq(resolver_find(resolver, "a:b:c", 0, &found), DW_INVALID);
}
END_TEST

/* More names than fit: whoever was not asked for the longest makes room, but not while its lookup is out. */
START_TEST(many_names_make_room_for_each_other) {
  char name[20];
  for (int i = 0; i < 100; i++) {
    snprintf(name, sizeof name, "db%d:70", i);
    ck_assert_uint_eq(find(name, 60000), 1);
  }
  hang(true);
  for (int i = 0; i < 40; i++) {
    snprintf(name, sizeof name, "x%d:70", i);
    ck_assert_int_eq(resolver_find(resolver, name, 0, &found), DW_TIMEOUT);
  }
  AWAIT("as many as there are places", waiting() == 32);
}
END_TEST

/* Nobody listens at either address: what counts is that the name server costs the call no more than its time. */
START_TEST(an_etcd_whose_name_server_hangs_costs_no_more_than_the_time_out) {
  struct coordinator *c;
  bool done;
  hang(true);
  ck_assert_int_eq(coordinator_open("etcd://e1:1,127.0.0.1:1", &c), DW_OK);
  struct coord_change change = {.key = "/t/a", .value = "2"};
  ck_assert_int_eq(c->ops->txn(c, NULL, 0, &change, 1, 2000, &done), DW_IO); /* the second one refuses */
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

/* Each call is a new connection, the second one while the name server hangs. */
START_TEST(an_etcd_is_called_by_its_name_at_its_last_good_address) {
  struct sockaddr_in at = {.sin_family = AF_INET, .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
  socklen_t n = sizeof at;
  struct coordinator *c;
  char url[40];
  pthread_t thread;
  bool done;
  int fd = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
  ck_assert(bind(fd, (struct sockaddr *)&at, n) == 0 && listen(fd, 16) == 0);
  ck_assert_int_eq(getsockname(fd, (struct sockaddr *)&at, &n), 0);
  pthread_create(&thread, NULL, answer_once, &fd);
  snprintf(url, sizeof url, "etcd://e1:%d", ntohs(at.sin_port));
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

int main(void) {
  Suite *s = suite_create("names");
  TCase *t = tcase_create("names");
  tcase_add_checked_fixture(t, setup, teardown);
  tcase_set_timeout(t, 120);
  tcase_add_test(t, a_name_keeps_its_last_good_address_whatever_the_name_server_does);
  tcase_add_test(t, a_name_that_was_never_resolved_is_waited_for_no_longer_than_allowed);
  tcase_add_test(t, many_names_make_room_for_each_other);
  tcase_add_test(t, an_etcd_whose_name_server_hangs_costs_no_more_than_the_time_out);
  tcase_add_test(t, an_etcd_is_called_by_its_name_at_its_last_good_address);
  suite_add_tcase(s, t);
  return check_main(s);
}
