/* The keys that a connection watches with WATCH. Only the connection's event loop may call these functions. */
#ifndef DW_RESP_COMMANDS_WATCH_H
#define DW_RESP_COMMANDS_WATCH_H

#include "replication/server/resp/command.h"
#include "replication/server/resp/shards/command_slots.h"
#include "wal/base/bytes.h"

#define WATCHED_MAX (1u << 20)  /* maximum size of watches.keys, in bytes */
#define WATCH_HEAD_BYTES 21u    /* header before each key: epoch:u64 lsn:u64 klen:u32 ns:u8 */
#define WATCH_WAS_MISSING 0x80u /* flag in ns: the key was missing or expired at WATCH */

struct watches {
  struct buf keys;
  struct treap_node *index;     /* set of namespace and key, which prevents duplicates in `keys` */
  uint64_t expires_ms;          /* earliest expiry time of a watched key (expiry counts as a change); 0: none */
  bool refused;                 /* a WATCH failed, so the next EXEC must fail */
  struct used_slots redirected; /* of a WATCH that was sent to another node (shards/redirect.c) */
};

void watches_clear(struct watches *); /* Removes all keys, frees their memory and clears `refused`. */
/* Removes all keys and makes the next EXEC fail. */
void watches_refuse(struct watches *);
enum handled cmd_watch(struct conn *, const struct cmd *);

#endif
