/* The part of the status that describes prepared transactions. */
#ifndef DW_STATUS_PREPARED_PREPARED_STATUS_H
#define DW_STATUS_PREPARED_PREPARED_STATUS_H

#include <cjson/cJSON.h>
#include <stdbool.h>

#include "engine/prepared/summary.h"

struct prepared_status {
  bool unknown; /* the node cannot read its store */
  struct prepared_summary summary;
  dw_token oldest;
};
void prepared_status_get(dw_engine *, struct prepared_status *);
/* Adds the member "prepared". Returns false if out of memory. */
bool prepared_status_json(cJSON *status, const struct prepared_status *);

#endif
