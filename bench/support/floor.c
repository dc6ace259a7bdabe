#include "bench/support/floor.h"

#include <arpa/inet.h>
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#include "bench/support/bench.h"
#include "bench/support/tcp.h"

#define FILE_BYTES (8u << 20)
#define APPEND_BYTES 256u /* a record of 16 + 100 bytes with its block's header, about */
#define ANSWER_BYTES 64u

/* False: the other side has gone. */
static bool read_all(int fd, char *p, size_t n) {
  while (n) {
    ssize_t r = read(fd, p, n);
    if (r < 0 && errno == EINTR) continue;
    if (r <= 0) return false;
    p += r;
    n -= (size_t)r;
  }
  return true;
}

/* Says its port, then answers until the connection ends. */
int floor_echo_main(int fd, char **args) {
  (void)args;
  unsigned port;
  const int listener = tcp_listen(&port);
  line_write(fd, "%u", port);
  const int conn = tcp_accept(listener);
  char message[APPEND_BYTES];
  while (read_all(conn, message, sizeof message)) bytes_write(conn, message, ANSWER_BYTES);
  return 0;
}

static void make_file(struct floor *f) {
  char path[BENCH_PATH_BYTES];
  bench_fresh(path, "floor");
  char *zeros = calloc(1, FILE_BYTES);
  f->file = open(path, O_RDWR | O_CREAT | O_EXCL | O_CLOEXEC, 0600);
  if (!zeros || f->file < 0 || pwrite(f->file, zeros, FILE_BYTES, 0) != FILE_BYTES || fdatasync(f->file))
    bench_die("%s: %s", path, strerror(errno));
  free(zeros);
  unlink(path);
}

void floor_open(struct floor *f, uint16_t (*route)(uint16_t port)) {
  memset(f, 0, sizeof *f);
  make_file(f);
  char port[16];
  child_start(&f->echo, "echo", NULL);
  child_answer(&f->echo, port, sizeof port);
  const uint16_t echo = (uint16_t)strtoul(port, NULL, 10);
  struct sockaddr_in a = {
      .sin_family = AF_INET, .sin_port = htons(route ? route(echo) : echo), .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
  f->tcp = tcp_socket();
  if (connect(f->tcp, (struct sockaddr *)&a, sizeof a)) bench_die("connect: %s", strerror(errno));
}

void floor_run(struct floor *f, double seconds) {
  char message[APPEND_BYTES] = "a small message";
  const uint64_t start = bench_ns(), end = start + (uint64_t)(seconds * 1e9);
  for (uint64_t before = start; before < end;) {
    memcpy(message, &before, sizeof before);
    if (pwrite(f->file, message, sizeof message, (off_t)f->at) != sizeof message || fdatasync(f->file))
      bench_die("sync: %s", strerror(errno));
    f->at = (f->at + sizeof message) % FILE_BYTES;
    uint64_t synced = bench_ns();
    bytes_write(f->tcp, message, sizeof message);
    if (!read_all(f->tcp, message, ANSWER_BYTES)) bench_die("the echo has ended");
    uint64_t after = bench_ns();
    histogram_add(&f->sync, synced - before);
    histogram_add(&f->trip, after - synced);
    histogram_add(&f->both, after - before);
    before = after;
  }
}

void floor_close(struct floor *f) {
  close(f->tcp);
  close(f->file);
  child_stop(&f->echo);
}
