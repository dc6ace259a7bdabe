/* The scripts that clients have used through this router. A new primary has an empty script cache, and a client that
 * saw no failover does not expect that, so the router loads them again. Does no I/O.
 *
 * The router keeps as many scripts as a node. It loads them through the connections of the clients that need them, and
 * asks the primary for the text of a script that it knows only by its digest. A `term` is the router's primary_term. */
#ifndef DW_ROUTER_SCRIPTS_H
#define DW_ROUTER_SCRIPTS_H

#include "engine/collections/collection.h"
#include "wal/base/bytes.h"

#define ROUTER_SCRIPT_BYTES (32u << 20)
#define NAMED_SCRIPTS 1024u /* for each client */
/* Recent scripts are loaded in advance, for other routers and for transactions that cannot be started again. */
#define PRELOADED_SCRIPTS 256u
#define PRELOADED_BYTES (256u << 10)
#define DENIED_LOGINS 64u

struct script_cache;

struct known_scripts { /* starts zeroed */
  struct script_cache *cache;
  uint64_t preloaded_term;
  uint64_t denied[DENIED_LOGINS]; /* a direct-mapped cache of hashes of a login and a term */
};

/* The scripts that a client has named by digest. It starts zeroed. */
struct named_scripts {
  struct buf digests; /* oldest first */
  uint64_t version;   /* increases when there may be something to load or to ask for */
};

/* `term` is 0 if the primary may lack the script. A script for which there is no memory is left out. */
void known_scripts_add(struct known_scripts *, struct slice text, bool by_script_load, uint64_t term, size_t max_bytes);
/* Returns true if `from` has the script with this digest, and adds it unless `to` is the same. */
bool known_scripts_copy(struct known_scripts *to, struct known_scripts *from, struct slice digest, size_t max_bytes);
void known_scripts_clear(struct known_scripts *);

void known_scripts_name(struct known_scripts *, struct named_scripts *, struct slice digest, uint64_t term);
/* True if the router has a script that the client has named, and that the primary may lack. */
bool known_scripts_missing(struct known_scripts *, const struct named_scripts *, uint64_t term);
/* Appends the commands that a client needs before its requests, and counts them. `may_ask`: the primary has SCRIPT
 * SHOW. Returns DW_OK or DW_NO_MEMORY. */
int known_scripts_load(struct known_scripts *, const struct named_scripts *, uint64_t term, bool may_ask,
                       struct buf *out, unsigned *count);
/* Takes the reply to one of those commands. */
void known_scripts_take_reply(struct known_scripts *, struct slice reply, uint64_t term, size_t max_bytes);

/* Each denied command is a line in the node's audit log. So after a denial, the router asks for no more scripts with
 * that `login`, a client's login command, during the term. */
void known_scripts_deny(struct known_scripts *, const struct buf *login, uint64_t term);
bool known_scripts_denied(const struct known_scripts *, const struct buf *login, uint64_t term);

#endif
