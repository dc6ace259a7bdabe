/* Takes the place of etcd.c, keys.c and their helpers in a library that was built without the headers of libcurl or
 * cJSON. Opening a coordinator fails, so nothing calls the other functions. */
#include "replication/failover/keys.h"
#include "wal/base/status.h"

static int unsupported(void) {
  return dw_fail(DW_UNSUPPORTED, "this library was built without support for a coordinator; install the headers of "
                                 "libcurl and cJSON, and build it again");
}

#pragma GCC diagnostic ignored "-Wunused-parameter"
// NOLINTBEGIN
// clang-format off
int failover_prefix(const char *cluster, char out[COORD_KEY_BYTES]) { return unsupported(); }
int coordinator_open_with(const char *url, const struct coord_access *a, struct coordinator **c) { return unsupported(); }
int failover_view_parse(const struct coord_entries *l, struct failover_view *v, unsigned *bad) { return unsupported(); }
void failover_apps_parse(const struct coord_entries *l, struct failover_apps *apps) {}
void coord_entries_free(struct coord_entries *l) {}
char *failover_leader_json(const struct failover_leader *l) { return NULL; }
char *failover_member_app_json(const struct failover_member *m, const char *app_address) { return NULL; }
char *failover_record_json(const struct failover_record *r) { return NULL; }
char *failover_regions_json(const struct region_record *r) { return NULL; }
char *failover_cluster_json(const struct hash128 *h) { return NULL; }
// clang-format on
// NOLINTEND
