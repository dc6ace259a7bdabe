/* The scripts that clients have sent through this router. A new primary has an empty script cache, and a client that
 * saw no failover does not expect that, so the router loads them again. Does no I/O. */
#ifndef DW_ROUTER_SCRIPTS_H
#define DW_ROUTER_SCRIPTS_H

#include "wal/base/bytes.h"

#define ROUTER_SCRIPTS 256u
#define ROUTER_SCRIPT_BYTES (256u << 10)

struct known_scripts { /* starts zeroed */
  struct buf commands; /* a SCRIPT LOAD for each script, oldest first */
  unsigned count;
  bool on_primary; /* they have been loaded since the primary last changed or was unreachable */
  struct {
    uint64_t hash;
    size_t size; /* of its command */
  } at[ROUTER_SCRIPTS];
};

/* Forgets the oldest scripts to make room. A script that is too large, or for which there is no memory, is left out. */
void known_scripts_add(struct known_scripts *, const uint8_t *text, size_t n);
void known_scripts_clear(struct known_scripts *);

#endif
