/* The metrics of the links to other clusters, and of the conflict log. */
#include <stddef.h>
#include <stdio.h>
#include <string.h>

#include "replication/server/metrics/exposition.h"

static void sample(struct exposition *x, const char *name, const struct link_summary *l, const char *value) {
  char label[2 * DW_LINK_NAME_BYTES];
  expose_label(label, sizeof label, l->name);
  expose_print(x, "dabbawal_%s{%s,link=\"%s\"} %s\n", name, x->base, label, value);
}

/* `offset` is that of a uint64_t in struct link_summary. */
static void per_link(struct exposition *x, const char *name, size_t offset, const char *help) {
  const struct link_status *all = &x->v->epochs.links;
  expose_family(x, name, strstr(name, "_total") ? "counter" : "gauge", help);
  for (size_t i = 0; i < all->count; i++) {
    char text[32];
    uint64_t value;
    memcpy(&value, (const char *)&all->at[i] + offset, sizeof value);
    if (strstr(name, "_seconds"))
      expose_ms(text, sizeof text, value);
    else
      snprintf(text, sizeof text, "%llu", (unsigned long long)value);
    if (all->at[i].state != DW_LINK_STANDBY) sample(x, name, &all->at[i], text);
  }
}

static void link_states(struct exposition *x) {
  const struct link_status *all = &x->v->epochs.links;
  expose_family(x, "link_state", "gauge", "1 for the current state of the link. It is standby on a follower.");
  for (size_t i = 0; i < all->count; i++) {
    char label[2 * DW_LINK_NAME_BYTES];
    expose_label(label, sizeof label, all->at[i].name);
    for (dw_link_state state = DW_LINK_STANDBY; state <= DW_LINK_STOPPED; state++)
      expose_print(x, "dabbawal_link_state{%s,link=\"%s\",state=\"%s\"} %d\n", x->base, label,
                   dw_link_state_name(state), state == all->at[i].state);
  }
}

#define FIELD(name) offsetof(struct link_summary, name)

void link_metrics(struct exposition *x) {
  const struct link_status *all = &x->v->epochs.links;
  if (!all->known) return;
  expose_gauge(x, "conflict_log_entries", all->merge.conflicts, "Losing values that are in the conflict log.");
  expose_gauge(x, "conflict_log_bytes", all->merge.conflict_bytes, "Size of the conflict log.");
  expose_counter(x, "conflicts_total", all->merge.conflicts_total, "Losing values that this cluster has ever logged.");
  if (!all->count) return;
  link_states(x);
  per_link(
      x, "link_lag_seconds", FIELD(lag_ms),
      "Time since the link last had all changes of the remote cluster. It grows while the link is down or paused.");
  per_link(x, "link_lag_commits", FIELD(lag_commits),
           "Commits that the remote has reported and the link has not merged.");
  per_link(x, "link_received_changes_total", FIELD(received_changes),
           "Changes that this node has received on the link.");
  per_link(x, "link_received_bytes_total", FIELD(received_bytes), "Bytes that this node has received on the link.");
  per_link(x, "link_connections_total", FIELD(connections), "Connections that this node has made for the link.");
  per_link(x, "link_snapshots_total", FIELD(snapshots), "Snapshots that this node has taken on the link.");
}
