/* The change feed's named consumers, for the status, INFO and the metrics. */
#ifndef DW_STATUS_CONSUMER_STATUS_H
#define DW_STATUS_CONSUMER_STATUS_H

#include "dabbawal_feed.h"
#include "replication/server/status/field_table.h"

struct consumer_status {
  int rc; /* of dw_consumer_list; after an error, `count` is 0 */
  size_t count;
  dw_consumer at[DW_MAX_CONSUMERS];
};

extern const struct field_spec consumer_fields[]; /* of dw_consumer */
void consumer_status_get(dw_engine *, struct consumer_status *);
/* Adds the member "consumers", which is null if they could not be read. Returns false if out of memory. */
bool consumer_status_json(cJSON *status, const struct consumer_status *);

#endif
