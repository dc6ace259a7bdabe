/* The metrics of the change feed's named consumers. */
#include "replication/server/metrics/exposition.h"

static uint64_t lag_commits(const dw_consumer *c) {
  return c->lag;
}
static uint64_t lag_bytes(const dw_consumer *c) {
  return c->lag_bytes;
}
static uint64_t retain_bytes(const dw_consumer *c) {
  return c->retain_bytes;
}
static uint64_t acknowledged_seconds(const dw_consumer *c) {
  return c->acknowledged_ms / 1000;
}
static uint64_t trimmed(const dw_consumer *c) {
  return c->trimmed != 0;
}

static void per_consumer(struct exposition *x, const char *name, uint64_t (*value)(const dw_consumer *),
                         const char *help) {
  const struct consumer_status *all = &x->v->epochs.consumers;
  if (all->count) expose_family(x, name, "gauge", help);
  for (size_t i = 0; i < all->count; i++) {
    char label[2 * DW_CONSUMER_NAME_BYTES];
    expose_label(label, sizeof label, all->at[i].name);
    expose_print(x, "dabbawal_%s{%s,consumer=\"%s\"} %llu\n", name, x->base, label,
                 (unsigned long long)value(&all->at[i]));
  }
}

void consumer_metrics(struct exposition *x) {
  per_consumer(x, "consumer_lag_commits", lag_commits,
               "Commits that this node has applied after the position that the feed consumer has acknowledged.");
  per_consumer(x, "consumer_lag_bytes", lag_bytes, "Size of this node's log segments that the feed consumer needs.");
  per_consumer(x, "consumer_retain_bytes", retain_bytes, "The most log that this node keeps for the feed consumer.");
  per_consumer(x, "consumer_acknowledged_timestamp_seconds", acknowledged_seconds,
               "Unix time at which the feed consumer was created or last acknowledged a position.");
  per_consumer(x, "consumer_trimmed", trimmed,
               "1 if this node's log no longer has the feed consumer's next commit. The archive may still have it.");
}
