/* See fencer.h. */
#include "replication/election/fencer.h"

void fencer_init(struct fencer *f, const struct msg_sender *me, const struct hash128 *cluster_id) {
  *f = (struct fencer){.me = *me};
  peer_request_init(&f->q, cluster_id, MSG_FENCED);
}

void fencer_free(struct fencer *f) {
  peer_request_free(&f->q);
}

void fencer_ask(struct fencer *f, const struct msg_fence *ask) {
  if (f->q.state != PEER_REQUEST_IDLE) return;
  struct msg_fence m = *ask;
  struct buf b = {0};
  m.version_min = MSG_VERSION_MIN;
  m.version_max = MSG_VERSION_MAX;
  m.cluster_id = f->q.cluster_id;
  m.node_id = f->me.node_id;
  m.id = ++f->q.id;
  peer_request_put(&f->q, msg_put_fence(&b, &f->me, &m), &b);
}

static int on_fenced(void *arg, const struct frame *frame) {
  struct fencer *f = arg;
  struct msg_fenced m;
  int rc = msg_get_fenced(frame, &m);
  if (rc == DW_OK) rc = peer_request_check(&f->q, m.id, &m.cluster_id);
  if (rc) return rc;
  f->answer = m;
  f->q.state = PEER_REQUEST_ANSWERED;
  return DW_OK;
}

void fencer_input(struct fencer *f, const void *p, size_t n) {
  peer_request_input(&f->q, p, n, on_fenced, f);
}

void fencer_eof(struct fencer *f, const char *why) {
  peer_request_eof(&f->q, why);
}

const struct msg_fenced *fencer_take(struct fencer *f) {
  f->q.state = PEER_REQUEST_IDLE;
  return &f->answer;
}
