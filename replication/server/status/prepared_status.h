/* The part of the status that describes prepared transactions. */
#ifndef DW_STATUS_PREPARED_STATUS_H
#define DW_STATUS_PREPARED_STATUS_H

#include "engine/prepared/record.h"
#include "engine/prepared/summary.h"
#include "replication/server/status/field_table.h"

struct prepared_status {
  bool unknown; /* the node cannot read its store */
  struct prepared_summary summary;
  struct prepared_id_text oldest_id; /* "" if it is not known */
};
extern const struct field_spec prepared_fields[];
void prepared_status_get(dw_engine *, struct prepared_status *);
/* Adds the member "prepared". Returns false if out of memory. */
bool prepared_status_json(cJSON *status, const struct prepared_status *);

#endif
