/* The name that people see for a node. It is only a label: the node id identifies a node, and two nodes may have the
 * same name. A valid name needs no escaping in a log line, JSON, HTML or a terminal. Pure. */
#ifndef DW_PROTOCOL_NODE_NAME_H
#define DW_PROTOCOL_NODE_NAME_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "dabbawal.h"

/* For error messages; node_name_valid implements it. */
#define NODE_NAME_RULE                                                                                                 \
  "use 1 to 47 ASCII letters, digits and . _ - : [ ], do not start with '-', and do not use only digits"

bool node_name_valid(const char *name);

/* Reads a NUL-padded field that a peer sent. Anything but a valid name becomes "". All of `out` is written. */
void node_name_decode(const uint8_t in[DW_NAME_BYTES], char out[DW_NAME_BYTES]);

#endif
