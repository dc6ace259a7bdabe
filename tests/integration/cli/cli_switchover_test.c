/* `dabbawal switchover` when the handover fails: in the end somebody is primary, or the operator is told that nobody
 * is. The nodes are scripts, since real ones fail between a promise and an epoch only by a rare accident. */
#include <arpa/inet.h>
#include <pthread.h>
#include <stdio.h>
#include <string.h>
#include <sys/socket.h>
#include <time.h>
#include <unistd.h>

#include "replication/cli/commands.h"
#include "replication/server/config/config.h"
#include "tests/preload/clock.h"
#include "tests/support/await.h"
#include "tests/support/check_main.h"
#include "tests/support/fixtures/thread_state.h"

#define LINES 5
#define TIMEOUT_MS 900

struct line {
  const char *asked, *answer; /* words as they are sent; a reply without its end, NULL: none, until the asker goes */
};
struct node {
  const struct line *line; /* up to one without words */
  int fd, port;
  size_t heard;
  bool other; /* it heard something else */
  pthread_t thread;
};

/* All of one command, its words parted by blanks. */
static bool hear(int fd, char *words, size_t cap) {
  char text[1000] = "";
  size_t n = 0;
  int parts = 0, have = 0;
  words[0] = 0;
  do {
    ssize_t got = recv(fd, text + n, sizeof text - 1 - n, 0);
    if (got <= 0) return false;
    text[n += (size_t)got] = 0;
    parts = 1 + 2 * atoi(text + 1);
    have = 0;
    for (const char *p = text; (p = strstr(p, "\r\n")); p += 2) have++;
  } while (have < parts);
  char *save = NULL;
  int i = 0;
  for (char *part = strtok_r(text, "\r\n", &save); part; part = strtok_r(NULL, "\r\n", &save), i++)
    if (i && i % 2 == 0) snprintf(words + strlen(words), cap - strlen(words), "%s%s", *words ? " " : "", part);
  return true;
}

static void *play(void *arg) {
  struct node *n = arg;
  char words[500], reply[500];
  for (;;) {
    int fd = accept(n->fd, NULL, NULL);
    if (fd < 0) return NULL;
    if (hear(fd, words, sizeof words)) {
      const struct line *l = &n->line[n->heard];
      char *timeout = strstr(words, " TIMEOUT "); /* of how long, nobody here knows exactly */
      if (timeout) timeout[strlen(" TIMEOUT")] = 0;
      n->other |= !l->asked || strcmp(l->asked, words) != 0;
      if (!n->other && !l->answer) {
        n->heard++;
        AWAIT("the command to wait for the reply", thread_is_blocked_in(getpid(), SYS_poll));
        test_clock_skip_ms(TIMEOUT_MS);
        while (recv(fd, words, sizeof words, 0) > 0) {
        }
        close(fd);
        continue;
      }
      int len = snprintf(reply, sizeof reply, "%s\r\n", n->other ? "-ERR not in the script" : l->answer);
      ck_assert_int_eq(send(fd, reply, (size_t)len, MSG_NOSIGNAL), len);
      n->heard += !n->other;
    }
    close(fd);
  }
}

static void begin(struct node *n, const struct line *line) {
  struct sockaddr_in at = {.sin_family = AF_INET, .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
  socklen_t len = sizeof at;
  *n = (struct node){.line = line, .fd = socket(AF_INET, SOCK_STREAM, 0)};
  ck_assert_int_eq(bind(n->fd, (struct sockaddr *)&at, sizeof at), 0);
  ck_assert_int_eq(listen(n->fd, 5), 0);
  ck_assert_int_eq(getsockname(n->fd, (struct sockaddr *)&at, &len), 0);
  n->port = ntohs(at.sin_port);
  ck_assert_int_eq(pthread_create(&n->thread, NULL, play, n), 0);
}

/* Everything in its script was asked, and nothing else. */
static void end(struct node *n) {
  shutdown(n->fd, SHUT_RDWR);
  pthread_join(n->thread, NULL);
  close(n->fd);
  ck_assert_msg(!n->other && !n->line[n->heard].asked, "line %zu of its script", n->heard);
}

#define STATUS(fields) "+{\"role\":\"primary\"," fields "}"
#define LEADS                                                                                                          \
  { "DW.STATUS", STATUS("\"writable\":true,\"fenced\":false") }
#define FENCED                                                                                                         \
  { "DW.STATUS", STATUS("\"writable\":false,\"fenced\":true") }
#define FOLLOWS                                                                                                        \
  { "DW.STATUS", "+{\"role\":\"follower\"}" }
#define HANDOVER(answer)                                                                                               \
  { "DW.PROMOTE HANDOVER", answer }

START_TEST(a_switchover_that_fails_leaves_no_cluster_without_a_primary) {
  static const struct {
    int code;
    struct line from[LINES], to[LINES];
  } cases[] = {{EXIT_OK, {LEADS}, {FOLLOWS, HANDOVER("+OK epoch=2")}},
               {EXIT_RUNTIME, {LEADS, LEADS}, {FOLLOWS, HANDOVER("-ERR DW_TIMEOUT: not caught up in time")}},
               {EXIT_OK, {LEADS, FENCED}, {FOLLOWS, HANDOVER("-ERR too few promises"), {"DW.PROMOTE", "+OK epoch=3"}}},
               {EXIT_RUNTIME,
                {LEADS, FENCED, {"DW.FOLLOW NOBODY", "+OK"}, {"DW.PROMOTE", "+OK epoch=3"}},
                {FOLLOWS, HANDOVER("-STALE has 1 commit more"), {"DW.PROMOTE", "-STALE has 1 commit more"}}},
               {EXIT_RUNTIME,
                {LEADS, {"DW.STATUS", STATUS("\"writable\":false,\"fenced\":true,\"coordinator\":{}")}},
                {FOLLOWS, HANDOVER("-ERR too few promises")}},
               {EXIT_RUNTIME,
                {LEADS, {"DW.STATUS", "+{\"role\":\"follower\"}"}},
                {FOLLOWS, HANDOVER("-ERR the answer was lost")}}};
  for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
    struct node from, to;
    char a[20], b[20], *argv[] = {(char[]){"switchover"}, a, b, NULL};
    begin(&from, cases[i].from);
    begin(&to, cases[i].to);
    snprintf(a, sizeof a, "%d", from.port);
    snprintf(b, sizeof b, "%d", to.port);
    ck_assert_msg(cli_run("switchover", 3, argv) == cases[i].code, "case %zu", i);
    end(&from);
    end(&to);
  }
}
END_TEST

/* What it says on stderr. */
static int timed_switchover(int from, int to, char *said, size_t cap) {
  char a[20], b[20], ms[20], *argv[] = {(char[]){"switchover"}, a, b, (char[]){"--timeout"}, ms, NULL};
  snprintf(a, sizeof a, "%d", from);
  snprintf(b, sizeof b, "%d", to);
  snprintf(ms, sizeof ms, "%d", TIMEOUT_MS);
  FILE *f = tmpfile();
  int old = dup(STDERR_FILENO);
  ck_assert(f && old >= 0 && dup2(fileno(f), STDERR_FILENO) >= 0);
  int code = cli_run("switchover", 5, argv);
  dup2(old, STDERR_FILENO);
  close(old);
  rewind(f);
  said[fread(said, 1, cap - 1, f)] = 0;
  fclose(f);
  return code;
}

START_TEST(a_node_that_hangs_costs_no_more_than_the_timeout_and_the_state_is_told) {
  static const struct {
    struct line from[LINES], to[LINES];
    const char *says;
  } cases[] = {
      {{LEADS}, {{"DW.STATUS", NULL}}, "nothing was changed: "},
      {{{"DW.STATUS", NULL}}, {{0}}, "nothing was changed. If the primary is down"},
      {{LEADS, LEADS},
       {FOLLOWS, {"DW.PROMOTE HANDOVER TIMEOUT", NULL}},
       "is still the primary, but the target node may yet take over"},
  };
  test_clock_start();
  test_clock_slow_down(50); /* only the request that a node leaves unanswered may time out */
  for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
    struct node from, to;
    struct timespec start, now;
    char said[1000];
    begin(&from, cases[i].from);
    begin(&to, cases[i].to);
    clock_gettime(CLOCK_MONOTONIC, &start);
    int code = timed_switchover(from.port, to.port, said, sizeof said);
    clock_gettime(CLOCK_MONOTONIC, &now);
    ck_assert_int_eq(code, EXIT_RUNTIME);
    ck_assert_msg(strstr(said, cases[i].says) != NULL, "case %zu: %s", i, said);
    const long took_ms = (now.tv_sec - start.tv_sec) * 1000 + (now.tv_nsec - start.tv_nsec) / 1000000;
    ck_assert_msg(took_ms < 3L * TIMEOUT_MS, "case %zu took %ld ms", i, took_ms);
    end(&from);
    end(&to);
  }
}
END_TEST

int main(void) {
  Suite *s = suite_create("switchover");
  TCase *t = tcase_create("switchover");
  tcase_add_checked_fixture(t, NULL, test_clock_end);
  tcase_add_test(t, a_switchover_that_fails_leaves_no_cluster_without_a_primary);
  tcase_add_test(t, a_node_that_hangs_costs_no_more_than_the_timeout_and_the_state_is_told);
  suite_add_tcase(s, t);
  return check_main(s);
}
