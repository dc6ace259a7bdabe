/* Finds where a node's RESP2 or RESP3 replies end, without copying or decoding them. It also knows the two types that
 * a node sends only after DW.ROUTED: "@lsn" before the reply to a write, and "!" in place of "-" for a refusal that
 * another attempt may overcome. */
#ifndef DW_ROUTER_REPLY_SCAN_H
#define DW_ROUTER_REPLY_SCAN_H

#include "replication/server/resp/protocol/codec.h"

struct reply_scan { /* starts zeroed */
  size_t at;        /* bytes of the current reply that have been scanned */
  uint64_t pending; /* values that the current reply still lacks */
};

/* `data` begins with a reply. Returns RESP_COMMAND and its size in *used once it is complete, RESP_MORE if the call
 * must be repeated with more bytes, or RESP_ERROR. A "!" inside an array is changed to "-". */
enum resp_result reply_scan(struct reply_scan *, uint8_t *data, size_t n, size_t *used);

#endif
