/* Carries out a node's part in a drill (drill_machine.h). A thread runs only while there is a drill. */
#ifndef DW_DRILL_H
#define DW_DRILL_H

#include <stddef.h>

#include "dabbawal.h"
#include "replication/server/drill/drill_machine.h"

struct audit;
struct drill;
struct failover_run;

/* Borrows all three until drill_stop. The last two may be NULL. Returns NULL if out of memory. */
struct drill *drill_create(dw_engine *, struct failover_run *, struct audit *);
/* Ends any isolation, waits for the thread, and refuses later requests. Accepts NULL, and may be called again. */
void drill_stop(struct drill *);
void drill_free(struct drill *); /* after drill_stop; accepts NULL */

/* Any thread. Returns DW_INVALID if the request is refused, or DW_NO_MEMORY. */
int drill_request(struct drill *, const struct drill_request *);

struct drill_report {
  enum drill_state state;
  char id[DRILL_ID_BYTES];
  uint64_t deadline_in_ms;
  bool wants_role;
  char error[300]; /* why the last switchover failed */
};
void drill_report(struct drill *, struct drill_report *); /* any thread; a NULL drill is idle */
/* Adds the field `drill` to a JSON status, as text_json_join does. */
char *drill_json_join(char *status, const struct drill_report *, size_t *n);

#endif
