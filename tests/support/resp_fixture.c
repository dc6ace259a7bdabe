#include "tests/support/resp_fixture.h"

#include <check.h>
#include <unistd.h>

#include "tests/support/resp_talk.h"

#define USUAL                                                                                                          \
  { .listen = "127.0.0.1:0", .threads = 2 }

struct cluster cluster;
struct resp_options server_options = USUAL;
struct resp_server *server;
int fd;

void start_server(void) {
  ck_assert_int_eq(resp_server_start(cluster.node[0].e, &server_options, &server), DW_OK);
  fd = talk_connect(resp_server_port(server));
}

void stop_server(void) {
  close(fd);
  resp_server_stop(server);
}

void resp_fixture_start(void) {
  cluster_init(&cluster);
  cluster.node[0].opt.durability = DW_DURABILITY_OS;
  node_open(&cluster.node[0]);
  start_server();
}

void resp_fixture_end(void) {
  stop_server();
  cluster_free(&cluster);
  server_options = (struct resp_options)USUAL;
}
