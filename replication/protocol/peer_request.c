/* See peer_request.h. */
#include "replication/protocol/peer_request.h"

#include <stdio.h>

#include "wal/base/status.h"

static void fail(struct inquiry *q, int code, const char *why) {
  if (q->state == INQUIRY_FAILED) return;
  snprintf(q->text, sizeof q->text, "%s", *why ? why : "the peer gave no reason"); /* A REFUSE may have no text. */
  q->code = code;
  q->state = INQUIRY_FAILED;
}

void inquiry_init(struct inquiry *q, const struct hash128 *cluster_id, uint16_t answer) {
  *q = (struct inquiry){.cluster_id = *cluster_id, .answer = answer};
  frame_reader_init(&q->in, MSG_BIT(answer) | MSG_BIT(MSG_REFUSE) | MSG_BIT(MSG_HEARTBEAT));
}

void inquiry_free(struct inquiry *q) {
  frame_reader_free(&q->in);
  outq_free(&q->out);
}

void inquiry_put(struct inquiry *q, int rc, struct buf *b) {
  q->state = INQUIRY_ASKED;
  if (rc || outq_push_buf(&q->out, b)) fail(q, DW_NO_MEMORY, "out of memory while building a request");
  buf_free(b);
}

void inquiry_input(struct inquiry *q, const void *p, size_t n, inquiry_take_fn take, void *arg) {
  if (q->state == INQUIRY_FAILED) return;
  if (frame_reader_feed(&q->in, p, n)) fail(q, DW_NO_MEMORY, "out of memory while receiving from the peer");
  struct frame frame;
  while (q->state == INQUIRY_ASKED || q->state == INQUIRY_IDLE) {
    int rc = frame_reader_next(&q->in, &frame);
    if (rc == DW_NOT_FOUND) return;
    struct msg_refuse m;
    if (rc == DW_OK && frame.h.type == q->answer) rc = take(arg, &frame);
    if (rc == DW_OK && frame.h.type == MSG_REFUSE && (rc = msg_get_refuse(&frame, &m)) == DW_OK) {
      q->refuser = frame.h.sender;
      fail(q, m.code, m.text);
    }
    if (!rc) continue;
    const struct dw_message why = dw_error_keep();
    fail(q, rc, why.text);
  }
}

void inquiry_eof(struct inquiry *q, const char *why) {
  fail(q, DW_IO, why && *why ? why : "the peer closed the connection without answering");
}

int inquiry_check(const struct inquiry *q, uint64_t id, const struct hash128 *cluster_id) {
  if (q->state != INQUIRY_ASKED || id != q->id)
    return dw_fail(DW_CORRUPT, "the peer sent a response that matches no request");
  if (!hash128_eq(cluster_id, &q->cluster_id)) return dw_fail(DW_DIVERGED, "the peer belongs to a different cluster");
  return DW_OK;
}
