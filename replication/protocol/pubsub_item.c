/* See pubsub_item.h. */
#include "replication/protocol/pubsub_item.h"

#include "wal/base/status.h"

int pubsub_item_check(const struct pubsub_item *m) {
  if (m->channel_n > PUBSUB_CHANNEL_MAX)
    return dw_fail(DW_INVALID, "the channel name is too long; the limit is %u bytes", PUBSUB_CHANNEL_MAX);
  if (m->text_n > PUBSUB_TEXT_MAX)
    return dw_fail(DW_INVALID, "the message is too long; the limit is %u bytes", PUBSUB_TEXT_MAX);
  return DW_OK;
}

int pubsub_item_put(struct buf *items, const struct pubsub_item *m) {
  const size_t bytes = PUBSUB_HEAD_BYTES + m->channel_n + m->text_n;
  int rc = buf_reserve(items, bytes);
  if (rc) return rc;
  uint8_t *p = items->data + items->len;
  put_u64(p, m->lsn);
  put_u32(p + 8, (uint32_t)m->text_n);
  put_u16(p + 12, (uint16_t)m->channel_n);
  p[14] = m->hops;
  p[15] = 0;
  if (m->channel_n) memcpy(p + PUBSUB_HEAD_BYTES, m->channel, m->channel_n);
  if (m->text_n) memcpy(p + PUBSUB_HEAD_BYTES + m->channel_n, m->text, m->text_n);
  items->len += bytes;
  return DW_OK;
}

bool pubsub_item_offer(struct buf *items, const struct pubsub_item *m) {
  return items->len < PUBSUB_WAITING_MAX && pubsub_item_put(items, m) == DW_OK;
}

int pubsub_item_next(const struct buf *items, size_t *at, struct pubsub_item *m) {
  const size_t left = items->len - *at;
  if (left < PUBSUB_HEAD_BYTES) return DW_NOT_FOUND;
  const uint8_t *p = items->data + *at;
  *m = (struct pubsub_item){.lsn = get_u64(p), .text_n = get_u32(p + 8), .channel_n = get_u16(p + 12), .hops = p[14]};
  if (m->text_n > PUBSUB_TEXT_MAX || m->channel_n > PUBSUB_CHANNEL_MAX || p[15])
    return dw_fail(DW_CORRUPT, "received an invalid Pub/Sub message in a NEWS frame");
  if (left - PUBSUB_HEAD_BYTES < m->channel_n + m->text_n) return DW_NOT_FOUND;
  m->channel = p + PUBSUB_HEAD_BYTES;
  m->text = m->channel + m->channel_n;
  *at += PUBSUB_HEAD_BYTES + m->channel_n + m->text_n;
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

bool pubsub_out_offer(struct pubsub_out *o, const struct pubsub_item *m) {
  return o->items.len - o->at < PUBSUB_WAITING_MAX && pubsub_item_put(&o->items, m) == DW_OK;
}

size_t pubsub_out_piece(const struct pubsub_out *o, const uint8_t **piece) {
  const size_t left = o->items.len - o->at, n = left < PUBSUB_PIECE ? left : PUBSUB_PIECE;
  if (!n || o->sent - o->taken + n > PUBSUB_WINDOW) return 0;
  *piece = o->items.data + o->at;
  return n;
}

void pubsub_out_sent(struct pubsub_out *o, size_t n) {
  o->sent += n;
  o->at += n;
  o->at -= compact(&o->items, o->at);
}

int pubsub_out_taken(struct pubsub_out *o, uint64_t bytes) {
  if (bytes < o->taken || bytes > o->sent)
    return dw_fail(DW_CORRUPT, "protocol error: NEWS_TAKEN acknowledges Pub/Sub data that is not outstanding");
  o->taken = bytes;
  return DW_OK;
}

void pubsub_out_free(struct pubsub_out *o) {
  buf_free(&o->items);
}

/* ---- receiving ----------------------------------------------------------------------------- */

int pubsub_in_piece(struct pubsub_in *in, const uint8_t *piece, size_t n) {
  struct pubsub_item m;
  in->got += n;
  if (in->got - in->taken > PUBSUB_WINDOW)
    return dw_fail(DW_CORRUPT, "protocol error: the peer sent more Pub/Sub data than the flow control window allows");
  if (in->discarding) return DW_OK;
  int rc = buf_append(&in->items, piece, n);
  in->discarding = rc != DW_OK;
  while (rc == DW_OK) rc = pubsub_item_next(&in->items, &in->whole, &m);
  return rc == DW_NOT_FOUND ? DW_OK : rc;
}

/* Only complete items count against the window. Otherwise a large item could never arrive. */
bool pubsub_in_confirm(struct pubsub_in *in) {
  if (in->discarding || in->got - in->taken < PUBSUB_WINDOW / 4 || in->whole - in->at >= PUBSUB_WINDOW) return false;
  in->taken = in->got;
  return true;
}

bool pubsub_in_due(struct pubsub_in *in, dw_lsn applied, struct buf *items) {
  const size_t gone = compact(&in->items, in->at), from = in->at - gone;
  struct pubsub_item m;
  in->whole -= gone;
  in->at = from;
  for (size_t at = from; at < in->whole && pubsub_item_next(&in->items, &at, &m) == DW_OK && m.lsn <= applied;)
    in->at = at;
  if (in->at == from) return false;
  *items = (struct buf){.data = in->items.data + from, .len = in->at - from};
  return true;
}

void pubsub_in_free(struct pubsub_in *in) {
  buf_free(&in->items);
  *in = (struct pubsub_in){0};
}
