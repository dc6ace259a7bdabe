/* See link_compression.h. */
#include "replication/links/link_compression.h"

#include "wal/base/status.h"

#define MIN_BYTES 512u
#define LEVEL 1

void link_compression_free(struct link_compression *c) {
  ZSTD_freeCCtx(c->compressor);
  ZSTD_freeDCtx(c->decompressor);
}

void link_compress(struct link_compression *c, struct buf *message) {
  const size_t room = message->len - message->len / 16;
  struct buf frame = {0};
  if (message->len < MIN_BYTES) return;
  if (!c->compressor) c->compressor = ZSTD_createCCtx();
  if (!c->compressor || buf_reserve(&frame, room)) return;
  const size_t n = ZSTD_compressCCtx(c->compressor, frame.data, room, message->data, message->len, LEVEL);
  if (!ZSTD_isError(n)) {
    message->len = 0; /* so it has room */
    (void)link_message_encode(&(struct link_message){.type = LINK_COMPRESSED, .frame = {frame.data, n}}, message);
  }
  buf_free(&frame);
}

static int damaged(void) {
  return dw_fail(DW_CORRUPT, "a compressed link message is damaged");
}

int link_decompress(struct link_compression *c, struct link_message *m, struct buf *room) {
  const unsigned long long n = ZSTD_getFrameContentSize(m->frame.data, m->frame.size);
  if (!n || n > LINK_MESSAGE_MAX_BYTES) return damaged(); /* zstd's error values are larger */
  if (!c->decompressor) c->decompressor = ZSTD_createDCtx();
  const int rc = c->decompressor ? buf_reserve(room, n) : dw_fail_nomem(n);
  if (rc) return rc;
  if (ZSTD_decompressDCtx(c->decompressor, room->data, n, m->frame.data, m->frame.size) != n) return damaged();
  return link_message_decode(room->data, n, m);
}
