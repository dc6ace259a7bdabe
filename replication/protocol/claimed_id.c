/* See claimed_id.h. */
#include "replication/protocol/claimed_id.h"

#include "wal/base/status.h"

static bool is_claim(const struct frame_header *h) {
  if (h->type == MSG_REFUSE) return h->sender != 0;
  return h->type == MSG_HELLO || h->type == MSG_WELCOME || h->type == MSG_FENCE || h->type == MSG_FENCED;
}

static int take_header(struct claims *c, claim_fn judge, void *arg) {
  struct frame_header h;
  const int rc = frame_header_decode(c->header, &h);
  if (rc) return rc;
  c->have = 0;
  c->skip = h.body_len;
  return is_claim(&h) ? judge(arg, (enum msg_type)h.type, h.sender) : DW_OK;
}

int claims_scan(struct claims *c, const void *bytes, size_t n, claim_fn judge, void *arg) {
  const uint8_t *p = bytes;
  int rc = DW_OK;
  while (!rc && n) {
    const size_t lacks = c->skip ? c->skip : MSG_HEADER_BYTES - c->have, step = lacks < n ? lacks : n;
    if (c->skip) {
      c->skip -= step;
    } else {
      memcpy(c->header + c->have, p, step);
      c->have += step;
      if (step == lacks) rc = take_header(c, judge, arg);
    }
    p += step, n -= step;
  }
  return rc;
}
