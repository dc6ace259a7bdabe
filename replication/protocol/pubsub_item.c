/* See pubsub_item.h. */
#include "replication/protocol/pubsub_item.h"

#include "wal/base/status.h"

int news_check(const struct news *m) {
  if (m->channel_n > NEWS_CHANNEL_MAX)
    return dw_fail(DW_INVALID, "the channel name is too long; the limit is %u bytes", NEWS_CHANNEL_MAX);
  if (m->text_n > NEWS_TEXT_MAX)
    return dw_fail(DW_INVALID, "the message is too long; the limit is %u bytes", NEWS_TEXT_MAX);
  return DW_OK;
}

int news_put(struct buf *items, const struct news *m) {
  const size_t bytes = NEWS_HEAD_BYTES + m->channel_n + m->text_n;
  int rc = buf_reserve(items, bytes);
  if (rc) return rc;
  uint8_t *p = items->data + items->len;
  put_u64(p, m->lsn);
  put_u32(p + 8, (uint32_t)m->text_n);
  put_u16(p + 12, (uint16_t)m->channel_n);
  p[14] = m->hops;
  p[15] = 0;
  if (m->channel_n) memcpy(p + NEWS_HEAD_BYTES, m->channel, m->channel_n);
  if (m->text_n) memcpy(p + NEWS_HEAD_BYTES + m->channel_n, m->text, m->text_n);
  items->len += bytes;
  return DW_OK;
}

bool news_offer(struct buf *items, const struct news *m) {
  return items->len < NEWS_WAITING_MAX && news_put(items, m) == DW_OK;
}

int news_next(const struct buf *items, size_t *at, struct news *m) {
  const size_t left = items->len - *at;
  if (left < NEWS_HEAD_BYTES) return DW_NOT_FOUND;
  const uint8_t *p = items->data + *at;
  *m = (struct news){.lsn = get_u64(p), .text_n = get_u32(p + 8), .channel_n = get_u16(p + 12), .hops = p[14]};
  if (m->text_n > NEWS_TEXT_MAX || m->channel_n > NEWS_CHANNEL_MAX || p[15])
    return dw_fail(DW_CORRUPT, "received an invalid Pub/Sub message in a NEWS frame");
  if (left - NEWS_HEAD_BYTES < m->channel_n + m->text_n) return DW_NOT_FOUND;
  m->channel = p + NEWS_HEAD_BYTES;
  m->text = m->channel + m->channel_n;
  *at += NEWS_HEAD_BYTES + m->channel_n + m->text_n;
  return DW_OK;
}

/* Discards the first `done` bytes once they make up half of the buffer, so that bytes are rarely moved. Returns the
 * number discarded. */
static size_t compact(struct buf *items, size_t done) {
  if (!done || done < items->len - done) return 0;
  if (done == items->len)
    buf_free(items);
  else
    buf_consume(items, done);
  return done;
}

/* ---- sending ------------------------------------------------------------------------------- */

bool news_out_offer(struct news_out *o, const struct news *m) {
  return o->items.len - o->at < NEWS_WAITING_MAX && news_put(&o->items, m) == DW_OK;
}

size_t news_out_piece(const struct news_out *o, const uint8_t **piece) {
  const size_t left = o->items.len - o->at, n = left < NEWS_PIECE ? left : NEWS_PIECE;
  if (!n || o->sent - o->taken + n > NEWS_WINDOW) return 0;
  *piece = o->items.data + o->at;
  return n;
}

void news_out_sent(struct news_out *o, size_t n) {
  o->sent += n;
  o->at += n;
  o->at -= compact(&o->items, o->at);
}

int news_out_taken(struct news_out *o, uint64_t bytes) {
  if (bytes < o->taken || bytes > o->sent)
    return dw_fail(DW_CORRUPT, "protocol error: NEWS_TAKEN acknowledges Pub/Sub data that is not outstanding");
  o->taken = bytes;
  return DW_OK;
}

void news_out_free(struct news_out *o) {
  buf_free(&o->items);
}

/* ---- receiving ----------------------------------------------------------------------------- */

int news_in_piece(struct news_in *in, const uint8_t *piece, size_t n) {
  struct news m;
  in->got += n;
  if (in->got - in->taken > NEWS_WINDOW)
    return dw_fail(DW_CORRUPT, "protocol error: the peer sent more Pub/Sub data than the flow control window allows");
  if (in->deaf) return DW_OK;
  int rc = buf_append(&in->items, piece, n);
  in->deaf = rc != DW_OK;
  while (rc == DW_OK) rc = news_next(&in->items, &in->whole, &m);
  return rc == DW_NOT_FOUND ? DW_OK : rc;
}

/* Only complete items count against the window. Otherwise a large item could never arrive. */
bool news_in_confirm(struct news_in *in) {
  if (in->deaf || in->got - in->taken < NEWS_WINDOW / 4 || in->whole - in->at >= NEWS_WINDOW) return false;
  in->taken = in->got;
  return true;
}

bool news_in_due(struct news_in *in, dw_lsn applied, struct buf *items) {
  const size_t gone = compact(&in->items, in->at), from = in->at - gone;
  struct news m;
  in->whole -= gone;
  in->at = from;
  for (size_t at = from; at < in->whole && news_next(&in->items, &at, &m) == DW_OK && m.lsn <= applied;) in->at = at;
  if (in->at == from) return false;
  *items = (struct buf){.data = in->items.data + from, .len = in->at - from};
  return true;
}

void news_in_free(struct news_in *in) {
  buf_free(&in->items);
  *in = (struct news_in){0};
}
