/* Sends DW.ERASE. The functions print nothing, and have the result codes of resp_call_argv, and DW_CORRUPT if the reply
 * is not JSON. `words` has at most five words, and ends with NULL. */
#ifndef DW_CLI_ERASURE_REQUEST_H
#define DW_CLI_ERASURE_REQUEST_H

#include "dabbawal_erasure.h"
#include "replication/cli/request.h"

/* For LIST and STATUS. The caller deletes *out, which is NULL after an error. */
int erasure_ask(const char *node, const char *const *words, cJSON **out);

struct begun_erasure {
  char id[DW_ERASURE_ID_BYTES];
  dw_lsn lsn;       /* of its record */
  bool has_no_keys; /* false if the node has not counted them */
};
/* For KEY and PREFIX. After an error, the id is empty, unless the erasure is in doubt and continues. */
int erasure_begin(const char *node, const char *const *words, struct begun_erasure *);

#endif
