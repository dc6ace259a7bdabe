/* See consumer_status.h. */
#include "replication/server/status/consumer_status.h"

/* @rows consumers[] */
const struct field_spec consumer_fields[] = {
    {FIELD_AS("lag_commits", dw_consumer, lag), METRIC_GAUGE, "consumer_lag_commits",
     "Commits that this node has applied after the position that the feed consumer has acknowledged."},
    {FIELD(dw_consumer, lag_bytes), METRIC_GAUGE, "consumer_lag_bytes",
     "Size of this node's log segments that the feed consumer needs."},
    {FIELD(dw_consumer, retain_bytes), METRIC_GAUGE, "consumer_retain_bytes",
     "The most log that this node keeps for the feed consumer."},
    /* @status consumers[].acknowledged_ms (number): The time at which it was created or last acknowledged, in
     *   milliseconds since the Unix epoch. */
    {FIELD(dw_consumer, acknowledged_ms), METRIC_WHOLE_SECONDS, "consumer_acknowledged_timestamp_seconds",
     "Unix time at which the feed consumer was created or last acknowledged a position."},
    /* @status consumers[].snapshot (boolean): True if it begins with a snapshot and has not acknowledged a position
     *   yet. */
    {FIELD(dw_consumer, snapshot)},
    /* @status consumers[].trimmed (boolean): True if this node's log no longer has its next commit. The archive may
     *   still have it. */
    {FIELD(dw_consumer, trimmed), METRIC_GAUGE, "consumer_trimmed",
     "1 if this node's log no longer has the feed consumer's next commit. The archive may still have it."},
    {0}};

void consumer_status_get(dw_engine *e, struct consumer_status *out) {
  out->rc = dw_consumer_list(e, NULL, out->at, DW_MAX_CONSUMERS, &out->count);
  if (out->rc) out->count = 0;
  if (out->count > DW_MAX_CONSUMERS) out->count = DW_MAX_CONSUMERS;
}

/* @status consumers (array or null): The named consumers of the [change feed](docs/guides/change-feed.md), or null
 *   if the node cannot read them.
 * @status consumers[].name (string): The consumer's name.
 * @status consumers[].position (string): The position that the consumer has acknowledged. */
bool consumer_status_json(cJSON *status, const struct consumer_status *all) {
  if (all->rc) return json_null(status, "consumers");
  cJSON *list = cJSON_AddArrayToObject(status, "consumers");
  for (size_t i = 0; list && i < all->count; i++) {
    const dw_consumer *c = &all->at[i];
    char position[DW_POSITION_BYTES];
    cJSON *o = json_append_object(list);
    if (!json_text(o, "name", c->name) || !json_text(o, "position", dw_position_format(&c->position, position)) ||
        !json_fields(o, consumer_fields, c))
      return false;
  }
  return list != NULL;
}
