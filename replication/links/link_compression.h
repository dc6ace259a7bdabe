/* Wraps a link's message in LINK_COMPRESSED, and unwraps it. Each message is a zstd frame of its own. */
#ifndef DW_LINKS_LINK_COMPRESSION_H
#define DW_LINKS_LINK_COMPRESSION_H

#include <zstd.h>

#include "replication/links/link_message.h"

/* For one connection, and one thread at a time. Zero-initialize it. */
struct link_compression {
  ZSTD_CCtx *compressor;
  ZSTD_DCtx *decompressor;
};
void link_compression_free(struct link_compression *);

/* Replaces the encoded message, unless that would save little or memory is short. */
void link_compress(struct link_compression *, struct buf *message);
/* Replaces a decoded LINK_COMPRESSED with the message in it, which then points into `room`. The caller frees that. Has
 * the errors of link_message_decode, and DW_NO_MEMORY. */
int link_decompress(struct link_compression *, struct link_message *, struct buf *room);

#endif
