/* See peer_request.h. */
#include "replication/protocol/peer_request.h"

#include <stdio.h>

#include "wal/base/status.h"

static void fail(struct peer_request *q, int code, const char *why) {
  if (q->state == PEER_REQUEST_FAILED) return;
  snprintf(q->text, sizeof q->text, "%s", *why ? why : "the peer gave no reason"); /* A REFUSE may have no text. */
  q->code = code;
  q->state = PEER_REQUEST_FAILED;
}

void peer_request_init(struct peer_request *q, const struct hash128 *cluster_id, uint16_t answer) {
  *q = (struct peer_request){.cluster_id = *cluster_id, .answer = answer};
  frame_reader_init(&q->in, MSG_BIT(answer) | MSG_BIT(MSG_REFUSE) | MSG_BIT(MSG_HEARTBEAT));
}

void peer_request_free(struct peer_request *q) {
  frame_reader_free(&q->in);
  outq_free(&q->out);
}

void peer_request_put(struct peer_request *q, int rc, struct buf *b) {
  q->state = PEER_REQUEST_ASKED;
  if (rc || outq_push_buf(&q->out, b)) fail(q, DW_NO_MEMORY, "out of memory while building a request");
  buf_free(b);
}

void peer_request_input(struct peer_request *q, const void *p, size_t n, peer_request_take_fn take, void *arg) {
  if (q->state == PEER_REQUEST_FAILED) return;
  if (frame_reader_feed(&q->in, p, n)) fail(q, DW_NO_MEMORY, "out of memory while receiving from the peer");
  struct frame frame;
  while (q->state == PEER_REQUEST_ASKED || q->state == PEER_REQUEST_IDLE) {
    int rc = frame_reader_next(&q->in, &frame);
    if (rc == DW_NOT_FOUND) return;
    struct msg_refuse m;
    if (rc == DW_OK && frame.h.type == q->answer) rc = take(arg, &frame);
    if (rc == DW_OK && frame.h.type == MSG_REFUSE && (rc = msg_get_refuse(&frame, &m)) == DW_OK) {
      q->refuser = frame.h.sender;
      q->refuser_epoch = frame.h.epoch;
      q->removal = m.removal;
      fail(q, m.code, m.text);
    }
    if (!rc) continue;
    const struct dw_message why = dw_error_keep();
    fail(q, rc, why.text);
  }
}

void peer_request_eof(struct peer_request *q, const char *why) {
  fail(q, DW_IO, why && *why ? why : "the peer closed the connection without answering");
}

int peer_request_check(const struct peer_request *q, uint64_t id, const struct hash128 *cluster_id) {
  if (q->state != PEER_REQUEST_ASKED || id != q->id)
    return dw_fail(DW_CORRUPT, "the peer sent a response that matches no request");
  if (!hash128_eq(cluster_id, &q->cluster_id)) return dw_fail(DW_DIVERGED, "the peer belongs to a different cluster");
  return DW_OK;
}
