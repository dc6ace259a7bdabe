/* Encodes and decodes NEWS and NEWS_TAKEN, which carry the Pub/Sub stream described in pubsub_item.h. */
#include "replication/protocol/message.h"

int msg_put_news(struct buf *b, const struct msg_sender *s, const struct msg_news *m) {
  uint8_t p[4 + PUBSUB_PIECE];
  put_u32(p, (uint32_t)m->bytes);
  memcpy(p + 4, m->piece, m->bytes);
  return msg_put(b, s, MSG_NEWS, p, 4 + m->bytes);
}

int msg_get_news(const struct frame *f, struct msg_news *m) {
  *m = (struct msg_news){.piece = f->body + 4, .bytes = get_u32(f->body)};
  if (!m->bytes || m->bytes > PUBSUB_PIECE || m->bytes > f->h.body_len - 4)
    return dw_fail(DW_CORRUPT, "invalid NEWS (Pub/Sub) message: invalid length");
  return DW_OK;
}

int msg_put_news_taken(struct buf *b, const struct msg_sender *s, uint64_t bytes) {
  uint8_t p[8];
  put_u64(p, bytes);
  return msg_put(b, s, MSG_NEWS_TAKEN, p, sizeof p);
}

uint64_t msg_get_news_taken(const struct frame *f) {
  return get_u64(f->body);
}
