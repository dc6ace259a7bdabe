/* Measures the cost of TLS between nodes. A primary and a follower run in separate processes, with and without TLS.
 *
 * Both use one self-signed certificate from `openssl req`, because the issuer does not affect an established
 * connection.
 */
#include <stdio.h>
#include <stdlib.h>

#include "bench/support/bench.h"
#include "bench/support/cluster.h"
#include "bench/support/load.h"

#define SEALED "DW_BENCH_TLS" /* tells the follower where the files are */

struct setting {
  int threads;
  bool tls;
};

static char cert[BENCH_PATH_BYTES];

static void use_tls(dw_options *o) {
  o->tls_ca = o->tls_cert = o->tls_key = getenv(SEALED);
}

static void make_certificate(void) {
  bench_fresh(cert, "node.pem");
  setenv(SEALED, cert, 1);
  const char *command =
      "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -noenc -days 60 -subj /CN=bench -keyout - -out - "
      "-addext subjectAltName=URI:dabbawal:bench/node/bench,IP:127.0.0.1 >\"$" SEALED "\" 2>/dev/null";
  if (system(command) != 0) bench_die("`openssl req` makes no certificate: is it installed?");
}

static int follower(int fd, char **args) {
  char address[32], line[64];
  dw_options o;
  engine_options_init(&o);
  snprintf(address, sizeof address, "127.0.0.1:%s", args[1]);
  o.role = DW_FOLLOWER;
  o.primary = address;
  use_tls(&o);
  dw_engine *e = engine_open_or_die(args[0], &o);
  while (line_read(fd, line, sizeof line) >= 0) continue;
  engine_close_or_die(e);
  return 0;
}

static void commits(const void *arg, struct measured *m) {
  static struct cluster cluster;
  const struct setting *s = arg;
  struct load_result r;
  dw_options o;
  engine_options_init(&o);
  if (s->tls)
    setenv(SEALED, cert, 1);
  else
    unsetenv(SEALED);
  use_tls(&o);
  cluster_open(&cluster, 1, &o);
  struct engine_put put = {cluster.primary,
                           {.mode = DW_SYNC, .ack = DW_ACK_DURABLE, .acks = 1, .durability = DW_DURABILITY_DISK}};
  load_threads(s->threads, bench.seconds, RECORD_HALF, put_engine, &put, &r);
  cluster_close(&cluster);
  m->value = (double)r.done / r.seconds;
  histogram_merge(&m->latency, &r.latency);
}

static void compare(const char *name, int threads, double reach) {
  const struct setting with = {threads, true}, without = {threads, false};
  bench_compare(&(struct bench_case){.line = "",
                                     .name = name,
                                     .unit = "commits/s",
                                     .ours = {"with TLS", commits, &with},
                                     .theirs = {"without", commits, &without},
                                     .reach = reach});
}

int main(int argc, char **argv) {
  static const struct bench_flag flags[] = {{0}};
  static const struct child_role roles[] = {{"follower", follower}, {0}};
  bench_init(argc, argv, "bench_tls", "what does TLS between nodes cost?", flags, roles);
  make_certificate();
  compare("sync, DISK, 32 clients", 32, 0.9);
  compare("sync, DISK, 1 client", 1, 0);
  return bench_end();
}
