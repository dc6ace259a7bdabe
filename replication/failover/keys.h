/* The failover machine's words as keys and values of a coordinator: "/dabbawal/CLUSTER/leader" and so on, values in JSON so
 * that people can read them with etcdctl. Pure. */
#ifndef DW_CMD_FAILOVER_KEYS_H
#define DW_CMD_FAILOVER_KEYS_H

#include "dabbawal_failover.h"
#include "replication/failover/coordinator.h"
#include "replication/failover/machine.h"

#define KEY_LEADER "leader"
#define KEY_RECORD "epoch"
#define KEY_CLUSTER "cluster"
#define KEY_REGIONS "regions"
#define KEY_PAUSE "pause"
#define KEY_MEMBERS "members/"

/* malloc'd; NULL: no memory. */
char *failover_leader_json(const struct failover_leader *);
char *failover_member_json(const struct failover_member *);
char *failover_member_app_json(const struct failover_member *, const char *app_address); /* "": none */
char *failover_record_json(const struct failover_record *);
char *failover_regions_json(const struct region_record *);
char *failover_cluster_json(const struct hash128 *);

/* Keys of other names are ignored; so is a member's key that can't be read (a newer version's; *bad counts them). DW_CORRUPT: the
 * leader, the epoch or the cluster can't be read, or comes twice: then nothing can be decided. A member that comes twice counts once.
 * A record of the regions that cannot be read counts as missing. */
int failover_view_parse(const struct coord_entries *, struct failover_view *, unsigned *bad);

/* The members that give an application address. The failover machine does not need it, so it is not part of the view. */
struct failover_apps {
  uint32_t count;
  struct {
    uint64_t node_id;
    char address[DW_APP_ADDRESS_BYTES];
  } app[FAILOVER_MEMBERS];
};
void failover_apps_parse(const struct coord_entries *, struct failover_apps *); /* skips what it cannot read */

/* "/dabbawal/CLUSTER/"; DW_INVALID: letters, digits, - _ . and at most 64 of them. */
int failover_prefix(const char *cluster, char out[COORD_KEY_BYTES]);

#endif
