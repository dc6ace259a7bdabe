/* Builds the command that turns a client's CLIENT TRACKING on again on a new link. No I/O. */
#ifndef DW_ROUTER_TRACKING_SETUP_H
#define DW_ROUTER_TRACKING_SETUP_H

#include "wal/base/bytes.h"

/* Updates `setup` with a CLIENT TRACKING command that a node has accepted. It is empty while tracking is off. Its size
 * is bounded by the node's limit on prefixes. Returns DW_OK or DW_NO_MEMORY. */
int tracking_setup_update(struct buf *setup, const uint8_t *command, size_t n);

#endif
