/* See link_status.h. */
#include "replication/server/status/link_status.h"

#include <stdlib.h>
#include <string.h>

#include "engine/format/features.h"
#include "replication/util/text.h"
#include "wal/format.h"

/* @rows multi_primary */
const struct field_spec merge_fields[] = {
    /* @status multi_primary.name (string): The cluster's name. */
    {FIELD(dw_merge_status, name)},
    {FIELD(dw_merge_status, conflicts), METRIC_GAUGE, "conflict_log_entries",
     "Losing values that are in the conflict log."},
    {FIELD(dw_merge_status, conflict_bytes), METRIC_GAUGE, "conflict_log_bytes", "Size of the conflict log."},
    {FIELD(dw_merge_status, conflicts_total), METRIC_COUNTER, "conflicts_total",
     "Losing values that this cluster has ever logged."},
    {FIELD(dw_merge_status, recovering), METRIC_GAUGE, "link_recovering",
     "1 if the cluster may have lost writes, and has not caught up with all linked clusters, or if its start is not "
     "confirmed."},
    {FIELD(dw_merge_status, replaced), METRIC_GAUGE, "link_replaced",
     "1 if the linked clusters know another cluster by this one's name."},
    {FIELD(dw_merge_status, older_clusters), METRIC_GAUGE, "link_older_clusters",
     "Clusters that share linked keys and lack the feature extended-merge, which may include this one."},
    {FIELD(dw_merge_status, puller_clock_offset_ms), METRIC_SECONDS, "link_puller_clock_offset_seconds",
     "The largest distance between this node's clock and that of a cluster that has pulled from it in the last hour."},
    {FIELD(dw_merge_status, confirms_starts), METRIC_GAUGE, "link_confirms_starts",
     "1 if the clusters that pull from this one must confirm each of its starts."},
    {0}};

/* @rows multi_primary.links[] */
const struct field_spec link_fields[] = {
    /* @status multi_primary.links[].remote_cluster (string): The name of the remote cluster, once it has answered. */
    {FIELD(struct link_summary, remote_cluster)},
    /* @status multi_primary.links[].error (string): The reason why the link is not connected. */
    {FIELD(struct link_summary, error)},
    /* @status multi_primary.links[].lag_ms (number): The time since the link last had all changes of the remote,
     *   without the network delay. It starts at 0 when this node begins to run the link. */
    {FIELD(struct link_summary, lag_ms), METRIC_SECONDS, "link_lag_seconds",
     "Time since the link last had all changes of the remote cluster. It grows while the link is down or paused."},
    {FIELD(struct link_summary, lag_commits), METRIC_GAUGE, "link_lag_commits",
     "Commits that the remote has reported and the link has not merged."},
    {FIELD(struct link_summary, received_changes), METRIC_COUNTER, "link_received_changes_total",
     "Changes that this node has received on the link."},
    {FIELD_AS(NULL, struct link_summary, received_bytes), METRIC_COUNTER, "link_received_bytes_total",
     "Bytes that this node has received on the link."},
    {FIELD_AS(NULL, struct link_summary, connections), METRIC_COUNTER, "link_connections_total",
     "Connections that this node has made for the link."},
    {FIELD_AS(NULL, struct link_summary, snapshots), METRIC_COUNTER, "link_snapshots_total",
     "Snapshots that this node has taken on the link."},
    {FIELD(struct link_summary, clock_offset_ms), METRIC_SECONDS, "link_clock_offset_seconds",
     "How far the remote primary's clock is from this node's, in either direction."},
    {FIELD(struct link_summary, diverged), METRIC_GAUGE, "link_diverged",
     "1 if the remote has lost writes that this cluster has, and has not got them back."},
    {0}};

static void summarize(const dw_link *l, struct link_summary *out) {
  *out = (struct link_summary){.state = l->state,
                               .lag_ms = l->lag_ms,
                               .lag_commits = l->lag_commits,
                               .received_changes = l->received_changes,
                               .received_bytes = l->received_bytes,
                               .connections = l->connections,
                               .snapshots = l->snapshots,
                               .clock_offset_ms = l->clock_offset_ms,
                               .diverged = l->diverged};
  text_clean(out->name, sizeof out->name, l->name);
  text_clean(out->remote_cluster, sizeof out->remote_cluster, l->remote_cluster);
  text_clean(out->error, sizeof out->error, l->error);
}

void link_status_get(dw_engine *e, struct link_status *out) {
  size_t count = 0;
  out->known = false;
  out->count = 0;
  dw_link *links = engine_features(e) & BLOCK_FEATURE_MULTI_PRIMARY ? malloc(DW_MAX_LINKS * sizeof *links) : NULL;
  if (!links) return;
  out->known =
      dw_merge_get_status(e, &out->merge) == DW_OK && dw_link_list(e, NULL, links, DW_MAX_LINKS, &count) == DW_OK;
  for (; out->known && out->count < count && out->count < DW_MAX_LINKS; out->count++)
    summarize(&links[out->count], &out->at[out->count]);
  free(links);
}

/* @status multi_primary.links[].name (string): The link's name.
 * @status multi_primary.links[].state (string): `connecting`, `snapshot`, `catching-up`, `streaming`, `paused`,
 *   `stopped`, or `standby` on a follower. */
static bool add_link(cJSON *list, const struct link_summary *l) {
  cJSON *o = json_append_object(list);
  return json_text(o, "name", l->name) && json_text(o, "state", dw_link_state_name(l->state)) &&
         json_fields(o, link_fields, l);
}

/* @status multi_primary (object or null): The state of [multi-primary replication](docs/guides/multi-primary.md). It
 *   is null if the cluster does not use it, or if the node cannot read it.
 * @status multi_primary.links (array): The links on which this cluster pulls changes. Only the primary knows their
 *   lag. */
bool link_status_json(cJSON *status, const struct link_status *s) {
  if (!s->known) return json_null(status, "multi_primary");
  cJSON *o = cJSON_AddObjectToObject(status, "multi_primary");
  cJSON *list = json_fields(o, merge_fields, &s->merge) ? cJSON_AddArrayToObject(o, "links") : NULL;
  for (size_t i = 0; list && i < s->count; i++)
    if (!add_link(list, &s->at[i])) return false;
  return list != NULL;
}
