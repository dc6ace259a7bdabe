#include "tests/support/s3_servers.h"

#include <arpa/inet.h>
#include <check.h>
#include <fcntl.h>
#include <signal.h>
#include <stdlib.h>
#include <string.h>
#include <sys/wait.h>
#include <unistd.h>

void s3_use_only(const char *home, int port) {
  char name[256], url[64];
  for (size_t i = 0; environ[i];) {
    snprintf(name, sizeof name, "%.*s", (int)strcspn(environ[i], "="), environ[i]);
    if (strncmp(name, "AWS_", 4) == 0 || strncmp(name, "DABBAWAL_S3_", 12) == 0 || strcasestr(name, "_proxy"))
      unsetenv(name), i = 0;
    else
      i++;
  }
  snprintf(url, sizeof url, "http://127.0.0.1:%d", port);
  setenv("HOME", home, 1);
  setenv("AWS_ENDPOINT_URL", url, 1);
  setenv("AWS_REGION", "ap-south-1", 1);
  setenv("AWS_ACCESS_KEY_ID", "test:tester", 1);
  setenv("AWS_SECRET_ACCESS_KEY", "testing", 1);
}

void swift_start(struct swift *s, const char *dir) {
  int in[2] = {-1, -1}, out[2] = {-1, -1};
  char line[16] = "";
  ck_assert(pipe2(in, O_CLOEXEC) == 0 && pipe2(out, O_CLOEXEC) == 0);
  s->pid = fork();
  if (s->pid == 0) {
    dup2(in[0], 0), dup2(out[1], 1);
    execl("/usr/bin/python3", "/usr/bin/python3", "-I", DW_SOURCE_DIR "/tests/support/swift_s3.py", dir, NULL);
    _exit(127);
  }
  close(in[0]), close(out[1]);
  s->input = in[1];
  ck_assert_msg(read(out[0], line, sizeof line - 1) > 0, "Swift has not started: is python3-swift installed?");
  s->port = (int)strtol(line, NULL, 10);
  close(out[0]);
}

void swift_stop(struct swift *s) {
  kill(s->pid, SIGKILL);
  waitpid(s->pid, NULL, 0);
  close(s->input);
}

/* ---- the mock ---- */

static void read_request(int fd, char *head, size_t cap) {
  char byte;
  for (size_t n = 0; n + 1 < cap && !strstr(head, "\r\n\r\n") && recv(fd, &head[n], 1, 0) == 1;) n++;
  const char *length = strcasestr(head, "content-length:");
  for (long left = length ? strtol(length + 15, NULL, 10) : 0; left > 0 && recv(fd, &byte, 1, 0) == 1;) left--;
}

static void answer(int fd, const char *reply) {
  char text[4096] = "HTTP/1.1 ";
  const char *body = strstr(reply, "\n\n") + 2;
  size_t n = strlen(text);
  for (const char *at = reply; at < body - 1; text[n++] = *at++)
    if (*at == '\n') text[n++] = '\r';
  if (!strstr(reply, "Content-Length"))
    n += (size_t)snprintf(text + n, sizeof text - n, "Content-Length: %zu\r\n", strlen(body));
  n += (size_t)snprintf(text + n, sizeof text - n, "Connection: close\r\n\r\n%s", body);
  send(fd, text, n, MSG_NOSIGNAL);
}

static void *serve(void *arg) {
  struct s3_mock *m = arg;
  const char *const *next = m->replies;
  char byte;
  for (int fd; m->asked < S3_MOCK_REQUESTS && (fd = accept(m->listener, NULL, NULL)) >= 0; close(fd)) {
    const char *reply = *next ? *next++ : "418\n\nthe test has expected no further request";
    read_request(fd, m->heads[m->asked], sizeof m->heads[0]);
    m->asked++;
    if (strcmp(reply, S3_MOCK_SILENT) == 0)
      (void)recv(fd, &byte, 1, 0);
    else if (reply[0])
      answer(fd, reply);
  }
  return NULL;
}

void s3_mock_start(struct s3_mock *m, const char *const *replies) {
  struct sockaddr_in at = {.sin_family = AF_INET, .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
  socklen_t size = sizeof at;
  *m = (struct s3_mock){.replies = replies, .listener = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0)};
  ck_assert(bind(m->listener, (struct sockaddr *)&at, size) == 0 && listen(m->listener, 8) == 0);
  ck_assert(getsockname(m->listener, (struct sockaddr *)&at, &size) == 0);
  m->port = ntohs(at.sin_port);
  ck_assert_int_eq(pthread_create(&m->thread, NULL, serve, m), 0);
}

void s3_mock_stop(struct s3_mock *m) {
  shutdown(m->listener, SHUT_RDWR);
  pthread_join(m->thread, NULL);
  close(m->listener);
}
