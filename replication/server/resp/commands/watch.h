/* The keys that a connection watches. Used by its loop only. */
#ifndef DW_RESP_WATCH_H
#define DW_RESP_WATCH_H

#include "replication/server/resp/command.h"
#include "wal/base/bytes.h"

#define WATCHED_MAX (1u << 20) /* of `keys` */
#define WATCH_HEAD_BYTES 21u   /* epoch:u64 lsn:u64 klen:u32 ns:u8, before each key */
#define WATCH_WAS_MISSING 0x80u /* set in ns: the key was missing or expired when it was watched */

struct watches {
  struct buf keys;
  struct treap_node *index; /* namespace and key of each, so that a key is listed once */
  uint64_t expires_ms;      /* when the first of them expires, which counts as a change; 0: none does */
  bool refused;             /* a WATCH was refused, so the next EXEC must fail */
};

void watches_clear(struct watches *); /* frees its memory */
void watches_refuse(struct watches *);
enum handled cmd_watch(struct conn *, const struct cmd *);

#endif
