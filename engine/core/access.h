/* Accessors for engine code that needs a few fields of the engine but not its mutex or its layout (internal.h).
 * Any thread may call them. engine.h has more, such as engine_env, engine_options and engine_role. */
#ifndef DW_ENGINE_CORE_ACCESS_H
#define DW_ENGINE_CORE_ACCESS_H

#include "engine/core/engine.h"

/* These values are constant while the engine is open. */
const char *engine_dir(const dw_engine *);
const struct store_ops *engine_store_ops(const dw_engine *);
bool engine_has_threads(const dw_engine *);
struct handle_list *engine_holders(const dw_engine *); /* the open iterators, snapshots and transactions */

/* Returns the tag that marks value headers (value_header.h), or 0 before the upgrade to format 2. */
uint64_t engine_value_tag(const dw_engine *);

/* Returns the applied position. Data that is read afterwards includes everything up to it, and possibly more. */
dw_point engine_applied_point(const dw_engine *);

#endif
