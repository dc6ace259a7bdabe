/* A module can reserve the keys of all databases for one writer. The log leader then refuses all other writes to them,
 * and the sweep deletes no keys. */
#ifndef DW_ENGINE_CONDITIONAL_EXCLUSIVE_WRITER_H
#define DW_ENGINE_CONDITIONAL_EXCLUSIVE_WRITER_H

#include "engine/conditional/conditional_write.h"

/* `refusal` is the static message with which other writes get DW_INVALID. NULL ends the reservation. Call it from the
 * `install` function of a system record. */
void exclusive_writer_set(dw_engine *, const char *refusal);
bool exclusive_writer_exists(const dw_engine *); /* any thread */
/* Marks a write as that writer's. No key is expired for it. It cannot move to a worker. */
void write_view_be_exclusive(struct write_view *);
/* For a decide function that changes other data of that writer. Returns the refusal if the write is another one's. */
int write_view_check_exclusive(const struct write_view *);

#endif
