/* See raw_peer.h. */
#include "tests/support/models/raw_peer.h"

#include <arpa/inet.h>
#include <check.h>
#include <poll.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

void raw_dial(struct raw_peer *r, struct cluster_node *to, uint64_t node_id) {
  dw_status s;
  struct sockaddr_in at = {
      .sin_family = AF_INET, .sin_port = htons(to->port), .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
  node_status(to, &s);
  *r = (struct raw_peer){.fd = socket(AF_INET, SOCK_STREAM, 0), .me = {.epoch = s.epoch, .node_id = node_id}};
  memcpy(r->cluster_id.b, s.cluster_id, 16);
  frame_reader_init(&r->in, UINT32_MAX);
  ck_assert_int_eq(connect(r->fd, (struct sockaddr *)&at, sizeof at), 0);
}

void raw_hang_up(struct raw_peer *r) {
  close(r->fd);
  frame_reader_free(&r->in);
}

void raw_say(struct raw_peer *r, struct buf *b) {
  ck_assert_int_eq(send(r->fd, b->data, b->len, MSG_NOSIGNAL), (ssize_t)b->len);
  buf_free(b);
}

struct msg_hello raw_hello(const struct raw_peer *r, const struct wal_pos *tail) {
  return (struct msg_hello){.version_min = 1,
                            .version_max = 1,
                            .role = DW_FOLLOWER,
                            .heartbeat_ms = MSG_MAX_HEARTBEAT_MS, /* it never says anything by itself */
                            .cluster_id = r->cluster_id,
                            .node_id = r->me.node_id,
                            .incarnation = {{(uint8_t)r->me.node_id, 1}},
                            .tail = *tail,
                            .applied = *tail,
                            .at = *tail};
}

bool raw_hear(struct raw_peer *r, struct frame *f) {
  for (uint64_t until = now_ms() + AWAIT_MS; now_ms() < until;) {
    int rc = frame_reader_next(&r->in, f);
    if (rc == DW_OK && f->h.type != MSG_HEARTBEAT) {
      if (f->h.type == MSG_WELCOME) r->in.version = 1;
      return true;
    }
    ck_assert_msg(rc == DW_OK || rc == DW_NOT_FOUND, "%s", r->in.error);
    if (rc == DW_OK) continue;
    char bytes[65536];
    struct pollfd p = {.fd = r->fd, .events = POLLIN};
    if (poll(&p, 1, 100) <= 0) continue;
    ssize_t n = recv(r->fd, bytes, sizeof bytes, 0);
    if (n <= 0) return false;
    ck_assert_int_eq(frame_reader_feed(&r->in, bytes, (size_t)n), DW_OK);
  }
  ck_abort_msg("neither an answer nor the connection's end came");
}

struct msg_fenced raw_fence(struct raw_peer *r, const struct msg_fence *ask) {
  struct msg_fence m = *ask;
  struct msg_fenced answer;
  struct frame f;
  struct buf b = {0};
  m.version_min = m.version_max = 1;
  m.cluster_id = r->cluster_id;
  m.node_id = r->me.node_id;
  m.id = ++r->question;
  ck_assert_int_eq(msg_put_fence(&b, &r->me, &m), DW_OK);
  raw_say(r, &b);
  ck_assert(raw_hear(r, &f));
  ck_assert_int_eq(f.h.type, MSG_FENCED);
  ck_assert_int_eq(msg_get_fenced(&f, &answer), DW_OK);
  return answer;
}
