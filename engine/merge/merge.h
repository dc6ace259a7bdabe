/* Multi-primary replication, for the rest of the engine. engine/merge/README.md has the design. */
#ifndef DW_ENGINE_MERGE_MERGE_H
#define DW_ENGINE_MERGE_MERGE_H

#include "engine/conditional/write_trigger.h"

struct key_lock;
/* Sets *linked, and returns DW_NOT_HOME unless a prepared transaction may take this lock. For decide functions. */
int merge_check_lock(struct write_view *, const struct key_lock *, bool *linked);

/* Makes the background job begin a pass of garbage collection. Any thread may call it. */
void merge_collect_soon(dw_engine *);

/* Makes that job look at all `bounded` and `script` keys again. Any thread may call it, without the engine's mutex. */
void merge_tasks_rescan(dw_engine *);

#endif
