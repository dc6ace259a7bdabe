/* What the files of `dabbawal shard` share. Functions that take a call print their errors, and return an exit code. */
#ifndef DW_CLI_SHARDS_SHARD_COMMAND_H
#define DW_CLI_SHARDS_SHARD_COMMAND_H

#include "replication/cli/request.h"
#include "replication/cli/shards/deployment.h"
#include "replication/server/config/config.h"

extern struct shard_flags {
  const char *remote_user, *credentials, *rate, *timeout;
  bool dry_run, force, no_wait, alone, replace_running, ignore_erasures, only, json;
} shard_flag;

/* The subcommands. Most get the deployment of the first argument, and may replace it with a later look. */
int shard_init(struct cli_call *); /* join.c */
int shard_add(struct cli_call *, struct deployment **);
int shard_login(struct cli_call *, struct deployment **);
int shard_move(struct cli_call *, struct deployment **); /* moves.c */
int shard_rebalance(struct cli_call *, struct deployment **);
int shard_cancel(struct cli_call *, struct deployment **);
int shard_remove(struct cli_call *, struct deployment **);
int shard_confirm(struct cli_call *); /* recovery.c */
int shard_claim(struct cli_call *, struct deployment **);
int shard_drop(struct cli_call *, struct deployment *, const struct deployed_shard *); /* remove --force */
int shard_serve(struct cli_call *, struct deployment **);                              /* waiting.c */
int shard_status(struct cli_call *, struct deployment **);                             /* overview.c */

/* ---- shard_command.c --------------------------------------------------------------------------------- */

/* Sends DW.SHARD with `words`, which end with NULL, followed by the maps. Returns a DW_ code, and prints nothing. */
int shard_send(const char *address, const char *const *words, const struct shard_map *const *maps, size_t count);
/* Likewise for JOIN, whose map follows the first three words. */
int shard_join(const char *address, const char *const *words, const struct shard_map *);
/* Likewise, with the maps of all other reachable shards. */
int shard_send_with_maps(const struct deployment *, const struct deployed_shard *to, const char *const *words);
/* Prints the error of a request that the shard has not carried out, and whether to repeat the command. */
int shard_fail_request(const struct cli_call *, const struct deployed_shard *);
int shard_read_map_again(const struct cli_call *, struct deployed_shard *); /* of a reachable shard */
/* Reads the shard's map again, and makes all other reachable shards store its entry and its slots. */
int shard_tell_others(const struct cli_call *, struct deployment *, struct deployed_shard *);

/* Replaces the deployment with a new look. If the first argument's node is gone, it asks the other known nodes. Returns
 * a DW_ code; after an error, the old look stays. */
int shard_look_again(const struct cli_call *, struct deployment **);
/* Finds a shard that is reachable, confirmed and not removed. */
int shard_find_working(const struct cli_call *, struct deployment *, const char *name, struct deployed_shard **);
/* Lists the Redis ports of a primary and its followers. Returns a DW_ code. */
int shard_read_addresses(const char *primary, char addresses[DW_LINK_REMOTES_BYTES]);
int shard_parse_slots(const struct cli_call *, const char *text, struct slot_set *);
int shard_parse_timeout(const struct cli_call *, uint64_t *ms); /* leaves *ms alone without --timeout */
int shard_end_dry_run(void);                                    /* prints that nothing was changed */

struct slots_text {
  char text[120];
};
struct slots_text slots_describe(const struct slot_set *); /* "100 slots (0-99)"; a long list is cut */
char *slots_format(const struct slot_set *); /* the whole list, which the caller frees. NULL: out of memory */
unsigned slots_planned(const struct shard_map *, struct slot_set *out); /* returns their number; `out` may be NULL */

/* Returns the shard that the map with the newest generation names as the slot's owner, or NULL if no map is known. */
const struct deployed_shard *shard_last_owner(const struct deployment *, unsigned slot);
/* Finds the slots that no shard serves, and that none will serve when it is back, is confirmed, or ends a hand-over. */
unsigned slots_without_owner(const struct deployment *, struct slot_set *out);

/* ---- overview.c -------------------------------------------------------------------------------------- */

struct progress_text {
  char text[500];
};
/* Describes the move in a reply to DW.SHARD STATUS, which may be NULL. */
struct progress_text shard_describe_move(const cJSON *status);
cJSON *shard_read_status(const struct deployed_shard *); /* the caller deletes it. NULL: no answer */
/* Gets the JSON array of DW.ERASE LIST or a similar request, which the caller deletes. After an error, *list is NULL.
 */
int shard_list_erasures(const char *node, const char *request, cJSON **list);

/* ---- waiting.c --------------------------------------------------------------------------------------- */

bool shard_may_be_waiting(const struct deployed_shard *); /* also true if its status cannot be read */
/* Fails if a confirmed shard is waiting, and none serves. */
int shard_check_one_serves(const struct cli_call *, const struct deployment *);

/* ---- missed_erasures.c ------------------------------------------------------------------------------- */

/* Fails if another shard has an erasure that this reachable, unconfirmed one lacks. With --ignore-erasures, it warns.
 */
int shard_check_erasures(const struct cli_call *, const struct deployment *, const struct deployed_shard *);
/* Returns DW_OK if the shard of this node has this erasure with this name. Prints nothing. */
int shard_check_erased_name(const char *node, const struct hash128 *id, const char *name, bool is_prefix);
/* Gives a shard without keys the other shards' records of erasures, which a move would bring. After an error, it only
 * warns. */
void shard_pass_on_erasures(const struct cli_call *, const struct deployment *, const struct deployed_shard *to);

/* ---- removed_files.c --------------------------------------------------------------------------------- */

/* Looks once at a removed shard's purge, and begins one if it has none. While the purge is open, it prints nothing and
 * says in `waiting` why. Otherwise it leaves `waiting` empty, and prints the result. */
int shard_check_purge(const struct cli_call *, const struct deployment *, const struct shard_entry *removed,
                      struct progress_text *waiting);

#endif
