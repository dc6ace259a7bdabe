/* Multi-primary: the cluster's name, the merge rules and the conflict log. The conventions of dabbawal.h apply. Links
 * are in dabbawal_links.h. Any thread may call these functions. Those that write block like dw_write, and also return
 * its errors. The first write enables the feature "multi-primary", and returns DW_UNSUPPORTED until all nodes have it.
 * The others work on any node. docs/guides/multi-primary.md explains the rules.
 */
#ifndef DABBAWAL_MERGE_H
#define DABBAWAL_MERGE_H

#include "dabbawal_collections.h"

#ifdef __cplusplus
extern "C" {
#endif

#define DW_CLUSTER_NAME_BYTES 64u /* with the terminator */
#define DW_MAX_MERGE_RULES 256u
#define DW_MAX_CONFLICTS 10000u /* beyond either limit, the oldest conflicts are dropped */
#define DW_MAX_CONFLICT_BYTES (256u << 20)
#define DW_MAX_LINKED_VALUE_BYTES (8u << 20) /* a merge record must have room for several concurrent values */
/* The linked keys that one commit changes, with their values and about 60 bytes for each key or field. */
#define DW_MAX_LINKED_COMMIT_BYTES (32u << 20)
/* Tombstones wait at least this long for a cluster that is away. After that, the cluster must rejoin by snapshot. */
#define DW_MAX_ABSENCE_MS (7ull * 24 * 3600 * 1000)

/* Names the cluster. A name has 1 to 63 letters, digits, '-', '_' or '.', and must differ from those of all linked
 * clusters. The default is the first 16 digits of the cluster id. Errors: DW_INVALID, also once a prefix is linked. */
DW_API int dw_merge_set_name(dw_engine *, const char *name);

enum {
  DW_MERGE_FORCE = 1,  /* accepts the risk that the function describes */
  DW_MERGE_DRY_RUN = 2 /* dw_merge_set_rule only checks the change */
};

/* Takes another cluster out for good. Call it in one cluster; the links pass it on. The clusters then refuse links to
 * and from the forgotten one, and no longer wait for it. Once all have heard of it, this cluster inherits its `bounded`
 * shares. Sales that it has not sent to another cluster can then be made again, so DW_MERGE_FORCE is required if a
 * `bounded` rule exists. A second call changes nothing. Errors: DW_INVALID if that flag is missing or the name is this
 * cluster's, and DW_NOT_FOUND for an unknown name. A recovering cluster knows the names of its new links, and an empty
 * replacement without links accepts any name. */
DW_API int dw_merge_forget(dw_engine *, const char *name, unsigned flags);

/* Ends a recovery's wait for a cluster that is linked in only one direction, or for a link that has not caught up.
 * Payments and sales that only they know of can then be made again. Unlike dw_merge_forget, it affects only this
 * cluster, and a later recovery waits for that cluster again. This cluster's own name declares that no link is
 * missing from restored data, or else that this cluster was not replaced. Errors: DW_NOT_FOUND if the name is of no
 * such kind. */
DW_API int dw_merge_stop_waiting(dw_engine *, const char *name);

/* If `on` is not 0, home writes and sales wait after each later start or failover, until every cluster that pulls the
 * key directly from this one has connected. They fail with DW_CONFLICT after 5 seconds. A replaced cluster that starts
 * again then spends nothing, unless all of those were lost too. dw_merge_stop_waiting ends the wait for one or
 * all of them, until the next start. It is off by default. Errors: DW_UNSUPPORTED if a node lacks the feature
 * "extended-merge". */
DW_API int dw_merge_confirm_starts(dw_engine *, int on);

/* Declares which incarnation (dw_merge_status) is the cluster with this name. Call it in another cluster; the
 * links of accepted clusters pass it on. All clusters then refuse every other incarnation of that name, whose unsent
 * writes are lost. Call it also in an empty replacement, after naming it and before adding its links. That cluster then
 * neither acts as a home nor sells stock until it has caught up. Errors: DW_INVALID, and DW_NOT_FOUND for an unknown
 * name. */
DW_API int dw_merge_replace(dw_engine *, const char *name, uint64_t incarnation);

/* Stops sharing the keys that begin with the prefix. They stay, and accept every command again. This cluster then
 * refuses links that include any of them, until dw_merge_relink. If other clusters go on, they can sell the same
 * `bounded` stock, so that rule needs DW_MERGE_FORCE. Errors: DW_NOT_FOUND if no such key is linked, and DW_INVALID if
 * the flag is missing, if a link of this cluster includes such keys, or if only a part of a linked prefix is given. */
DW_API int dw_merge_unlink(dw_engine *, const void *prefix, size_t prefix_len, unsigned flags);
/* Allows links for an unlinked prefix again. Its keys then count as new writes. A cluster that has not unlinked it adds
 * them to the increments that it still has, so the rules `counter`, `bounded`, `hash` and `zset` need DW_MERGE_FORCE.
 * Errors: DW_NOT_FOUND unless exactly this prefix is unlinked, DW_INVALID if the flag is missing, and DW_CONFLICT while
 * its merge records are still being deleted. */
DW_API int dw_merge_relink(dw_engine *, const void *prefix, size_t prefix_len, unsigned flags);

/* Sets the rule for the keys that begin with the prefix, in all databases. The longest prefix applies, and only to
 * linked keys. `rule` is "lww", "prefer:CLUSTER", "home:CLUSTER", "counter", "set", "hash", "zset", "bounded" or
 * "script:CLUSTER"; "none" removes the prefix's rule, or returns DW_NOT_FOUND.
 * Set the same rules in all clusters. To move a home, set the new rule in the current home only; the
 * links pass it on. After any other change that makes this cluster a home, its writes to these keys wait for the other
 * clusters to confirm the rule, and fail with DW_CONFLICT after 5 seconds at most. DW_MERGE_FORCE ends that wait, and
 * moves a home without its consent; writes that only the old home has may then
 * conflict. It also accepts a home that this cluster does not know. Errors: DW_INVALID (an unknown rule or home, too
 * many rules, or linked keys that the new rule cannot merge), DW_NOT_HOME (another cluster is the home), DW_CONFLICT if
 * this cluster would stop being the home of a counter with an open reservation (unless forced), or if too much was
 * written while the keys were checked. */
DW_API int dw_merge_set_rule(dw_engine *, const void *prefix, size_t prefix_len, const char *rule, unsigned flags);

typedef struct {
  dw_bytes prefix;
  const char *rule;
  uint64_t version; /* 1 for the prefix's first rule; each change adds 1 */
} dw_merge_rule;
/* Calls `fn` for each rule, in the order of the prefixes. The rule is borrowed for the call. If `fn` returns anything
 * but DW_OK, the listing ends with that result. */
DW_API int dw_merge_rules(dw_engine *, int (*fn)(void *arg, const dw_merge_rule *), void *arg);

typedef struct {
  char name[DW_CLUSTER_NAME_BYTES];
  uint64_t rules, linked_prefixes;
  uint64_t pending_prefixes;          /* linked prefixes whose existing keys are still getting their merge records */
  uint64_t clusters;                  /* the other clusters that this one has heard of and not forgotten */
  uint64_t conflicts, conflict_bytes; /* in the conflict log now */
  uint64_t conflicts_total;           /* ever logged */
  /* 1 if the cluster may have lost writes, and has not caught up with all linked clusters, including those that only
   * pull, or if its start is not confirmed. Until then, writes to its `home` keys and sales of `bounded` stock can fail
   * with DW_CONFLICT. */
  uint64_t recovering;
  /* Tells clusters with the same name apart. A restore, a start from a copy and a forced promotion change it. */
  uint64_t incarnation;
  uint64_t replaced; /* 1 if the linked clusters know another incarnation by this name, as far as this one has heard */
  /* 1 if this incarnation has linked stock or `home` keys from before a restore. See dw_merge_replace. */
  uint64_t restored_rights;
  uint64_t older_clusters; /* those that share keys and lack the feature "extended-merge", which may include this one */
  uint64_t unlinked_prefixes; /* see dw_merge_unlink */
  /* The largest distance between this node's clock and that of a cluster that has pulled from it in the last hour.
   * An earlier one counts if it delays the deletion of expired keys by more than a day. */
  uint64_t puller_clock_offset_ms;
  uint64_t confirms_starts; /* see dw_merge_confirm_starts */
} dw_merge_status;
/* Gets the cluster's name and the state of its merging, on any node. */
DW_API int dw_merge_get_status(dw_engine *, dw_merge_status *);

/* A value that lost to a concurrent write. */
typedef struct {
  uint64_t id;      /* from 1, in the order of logging; each cluster has its own log */
  uint64_t time_ms; /* when it was logged. All times count from the Unix epoch */
  unsigned database;
  int has_field; /* the conflict is about one field of a hash */
  dw_bytes key, field, value;
  uint64_t deadline_ms;           /* the value's expiry time, or 0 */
  uint64_t written_ms, winner_ms; /* the hybrid times of the two writes */
  const char *cluster, *winner;   /* the clusters that wrote them */
  int winner_deleted;             /* the winning write was a delete */
  int is_description; /* `value` only describes a lost collection, increments or TTL change; it cannot be restored */
} dw_conflict;
typedef int (*dw_conflict_fn)(void *arg, const dw_conflict *);
/* Calls `fn` for up to `limit` conflicts whose ids are at least `from_id`, oldest first, like dw_merge_rules. */
DW_API int dw_conflicts_list(dw_engine *, uint64_t from_id, size_t limit, dw_conflict_fn fn, void *arg);
/* Calls `fn` for one conflict. Errors: DW_NOT_FOUND. */
DW_API int dw_conflict_get(dw_engine *, uint64_t id, dw_conflict_fn fn, void *arg);
/* Writes the losing value again, as an ordinary write without an expiry time if that has passed. The options and `lsn`
 * may be NULL. Errors: DW_NOT_FOUND, DW_NOT_HOME, DW_INVALID for a description, and DW_CONFLICT if a failover or
 * many erasures happen during the call. */
DW_API int dw_conflict_restore(dw_engine *, const dw_write_options *, uint64_t id, dw_lsn *lsn);

/* ---- the `bounded` rule ---- */

#define DW_MAX_SHARES 64u
typedef struct {
  char cluster[DW_CLUSTER_NAME_BYTES];
  int64_t amount;    /* what the cluster may sell, as far as this node knows */
  int64_t requested; /* what it has asked for and not yet received */
} dw_share;
/* Lists the shares of a `bounded` key, on any node. The first is this cluster's. Errors: DW_NOT_FOUND, and DW_INVALID
 * if the key is not linked or has another rule. */
DW_API int dw_merge_shares(dw_engine *, unsigned database, const void *key, size_t key_len,
                           dw_share shares[DW_MAX_SHARES], size_t *count);

/* ---- the `script` rule ---- */

typedef struct {
  dw_bytes value;
  int deleted;
  uint64_t deadline_ms; /* the expiry time, or 0 */
  uint64_t written_ms;  /* this and `cluster` are ignored in a result */
  const char *cluster;
} dw_merge_version;
typedef struct {
  unsigned database;
  dw_bytes key;
  const dw_merge_version *versions; /* the concurrent writes, latest first */
  size_t count;
} dw_merge_conflict;
/* Sets *result, which starts as a copy of the latest version. Its value may point into the conflict, or to memory that
 * stays valid until the next call. If the function returns anything but DW_OK, the latest write stays visible; errors
 * other than DW_NOT_FOUND are logged. It runs on a background thread, one call at a time, and may be called again for
 * the same conflict. It may read from the engine, but must not write or set the resolver. It should be fast, because it
 * delays the deletion of expired keys. */
typedef int (*dw_resolver_fn)(void *arg, const dw_merge_conflict *, dw_merge_version *result);
/* Sets the resolver for keys with the rule "script:CLUSTER". Only the primary of that cluster calls it, so set it on
 * all of its nodes. It also gets the conflicts that are still open. NULL removes it. When this function returns, the
 * previous resolver is no longer running. */
DW_API int dw_merge_set_resolver(dw_engine *, dw_resolver_fn fn, void *arg);

#ifdef __cplusplus
}
#endif

#endif
