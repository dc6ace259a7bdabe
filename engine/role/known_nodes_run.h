/* An open engine's list of known nodes (known_nodes.h). The list has its own lock. */
#ifndef DW_ENGINE_ROLE_KNOWN_NODES_RUN_H
#define DW_ENGINE_ROLE_KNOWN_NODES_RUN_H

#include "engine/core/engine.h"
#include "engine/role/roster.h"

/* Allocates an empty list. Returns DW_NO_MEMORY on failure. known_destroy is safe after a failure. */
int known_create(dw_engine *);
void known_destroy(dw_engine *);

/* At open, before known_open: marks the directory as new, so that its empty list is complete and must be saved. */
void known_mark_new(dw_engine *);
/* Loads DIR/KNOWN. A damaged file causes only a warning. Returns DW_NO_MEMORY on failure. */
int known_open(dw_engine *);
/* At open: saves the empty list of a new directory, which also syncs the directory. Returns false on failure. */
bool known_save_new(dw_engine *);

/* Saves the list if that is due, or with `at_once` if it has any change. A failure is logged, and the maintenance job
 * tries again. Any thread, without the engine's mutex. */
void known_save(dw_engine *, bool at_once);
/* Returns true if the list has a change that must be saved soon. */
bool known_unsaved(dw_engine *);
/* Returns true if the list has changed and known_save has not tried to write it yet. */
bool known_first_save_pending(dw_engine *);

/* Records the listening address that a known follower has announced. Any thread. */
void known_follower_listens(dw_engine *, uint64_t node_id, const char *address);
/* Removes a node from the list, but not from the roster: it was replaced, and nobody has said that its disk is gone. */
void known_drop(dw_engine *, uint64_t node_id);

/* This node's roster has the known nodes, and those in DIR/ROSTER. Any thread may call these functions. */
void known_roster(dw_engine *, struct roster *out);
void known_roster_set(dw_engine *, uint64_t node_id, const char *address, bool forgotten);
void known_roster_import(dw_engine *, const struct roster *);
/* Like known_roster, but without the peers that have only answered a query. */
void known_roster_with_data(dw_engine *, struct roster *out);
/* Returns false if the roster has the same nodes as at the last call with this *version, which begins as 0. */
bool known_roster_may_differ(dw_engine *, uint64_t *version);
/* Adds and saves a node that this one has only heard of. What it knows itself stays, so nothing undoes a `forget`. */
void known_roster_inherit(dw_engine *, const struct roster_node *);

/* Returns true if any node has, or may have, followed this one. */
bool known_followers(dw_engine *);
/* Evaluates whether the known nodes allow the upgrade to format 2. Call it without the engine's mutex. */
WITHOUT_MU void known_check_upgrade(dw_engine *, bool finish, struct upgrade_decision *);
/* Evaluates whether the known nodes allow a feature to be enabled. */
void known_check_feature(dw_engine *, uint32_t feature, struct upgrade_decision *);

#endif
