/* Tests how much `dabbawal load` sends to a server that is slow to reply. */
#include <arpa/inet.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/wait.h>
#include <unistd.h>

#include "replication/cli/commands.h"
#include "tests/support/check_main.h"

#define RECORDS 24u
#define RECORD_BYTES ((size_t)1 << 20)
#define IN_FLIGHT ((size_t)8 << 20)
#define QUIET_MS 300 /* if more is on its way this test misses a bug, it does not invent one */

static char path[300];

static void make_input(void) {
  const char *tmp = getenv("TMPDIR");
  snprintf(path, sizeof path, "%s/dw-flight-XXXXXX", tmp ? tmp : "/tmp");
  FILE *f = fdopen(mkstemp(path), "w");
  ck_assert_ptr_nonnull(f);
  for (unsigned i = 0; i < RECORDS; i++) {
    fprintf(f, "%u\t", i);
    for (size_t n = 0; n < RECORD_BYTES; n++) putc('x', f);
    putc('\n', f);
  }
  ck_assert_int_eq(fclose(f), 0);
}

/* The loader, as a process of its own; its end of the connection. */
static int start(pid_t *pid) {
  struct sockaddr_in at = {.sin_family = AF_INET, .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
  socklen_t n = sizeof at;
  char address[40];
  const int fd = socket(AF_INET, SOCK_STREAM, 0);
  ck_assert_int_eq(bind(fd, (struct sockaddr *)&at, sizeof at), 0);
  ck_assert_int_eq(listen(fd, 1), 0);
  ck_assert_int_eq(getsockname(fd, (struct sockaddr *)&at, &n), 0);
  snprintf(address, sizeof address, "127.0.0.1:%u", ntohs(at.sin_port));
  fflush(NULL);
  *pid = fork();
  ck_assert_int_ge(*pid, 0);
  if (!*pid) {
    char *argv[] = {(char[]){"load"}, address, path, (char[]){"--format"}, (char[]){"tsv"}, NULL};
    exit(cli_run("load", 5, argv));
  }
  const int client = accept(fd, NULL, NULL);
  ck_assert_int_ge(client, 0);
  const int probe = accept(fd, NULL, NULL); /* it asks whether the server is a shard */
  ck_assert_int_gt(recv(probe, address, sizeof address, 0), 0);
  ck_assert_int_eq(send(probe, "$-1\r\n", 5, 0), 5);
  close(probe);
  close(fd);
  return client;
}

/* What is owed, however long it takes, and then until nothing comes any more. */
static size_t take(int fd, size_t owed) {
  static char bytes[1 << 20];
  size_t all = 0;
  while (poll(&(struct pollfd){.fd = fd, .events = POLLIN}, 1, all < owed ? -1 : QUIET_MS) > 0) {
    const ssize_t n = recv(fd, bytes, sizeof bytes, 0);
    if (n <= 0) break;
    all += (size_t)n;
  }
  return all;
}

START_TEST(of_large_records_few_are_in_flight) {
  pid_t pid;
  int status = -1;
  make_input();
  const int fd = start(&pid);
  ck_assert_int_eq(send(fd, "+OK\r\n", 5, 0), 5); /* for DW.BULK */
  size_t answered = 0, came = 0;
  while (answered < RECORDS) {
    came += take(fd, (answered + 1) * RECORD_BYTES - came);
    ck_assert_uint_le(came, answered * (RECORD_BYTES + 100) + IN_FLIGHT);
    const size_t whole = came / RECORD_BYTES; /* a command is a little larger than its value */
    ck_assert_uint_gt(whole, answered);
    for (; answered < whole; answered++) ck_assert_int_eq(send(fd, "+OK\r\n", 5, 0), 5);
  }
  ck_assert_int_eq(waitpid(pid, &status, 0), pid);
  ck_assert_int_eq(status, 0);
  close(fd);
  unlink(path);
}
END_TEST

int main(void) {
  Suite *s = suite_create("cmd_load_flight");
  TCase *t = tcase_create("a slow server");
  tcase_set_timeout(t, 60);
  tcase_add_test(t, of_large_records_few_are_in_flight);
  suite_add_tcase(s, t);
  return check_main(s);
}
