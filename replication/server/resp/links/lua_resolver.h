/* The daemons' resolver for the `script` merge rule. It runs the Lua script that DW.RESOLVER SET has stored for the
 * longest prefix of the key. The scripts are replicated within the cluster. */
#ifndef DW_RESP_LINKS_LUA_RESOLVER_H
#define DW_RESP_LINKS_LUA_RESOLVER_H

#include "dabbawal_merge.h"

struct lua_resolver;

/* Sets the engine's resolver. Returns DW_NO_MEMORY on failure. */
int lua_resolver_start(dw_engine *, struct lua_resolver **);
void lua_resolver_stop(struct lua_resolver *); /* accepts NULL; call it before the engine is closed */

/* Stores a script, or removes it if `script` is empty. Blocks like dw_write. Returns DW_INVALID if the script does not
 * compile or is too long. */
int lua_resolver_store(dw_engine *, dw_bytes prefix, dw_bytes script);
/* Calls `fn` for each stored script, in the order of the prefixes, until it returns an error. */
int lua_resolver_list(dw_engine *, int (*fn)(void *arg, dw_bytes prefix, dw_bytes script), void *arg);

#endif
