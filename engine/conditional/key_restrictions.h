/* Three mechanisms can refuse writes to the keys of the databases: an exclusive writer, a key guard (key_guard.h) and a
 * suspension (engine/role/withhold.h). They share one word, so a write that none of them concerns needs only one test.
 */
#ifndef DW_ENGINE_CONDITIONAL_KEY_RESTRICTIONS_H
#define DW_ENGINE_CONDITIONAL_KEY_RESTRICTIONS_H

#include "engine/conditional/conditional_write.h"

struct slice;

enum key_restriction {
  RESTRICTION_EXCLUSIVE = 1,
  RESTRICTION_GUARD = 2,
  RESTRICTION_SUSPENDED = 4,
  RESTRICTION_SUSPENDED_COMMITS = 8 /* the suspension also covers the commits of prepared transactions */
};
void key_restriction_set(dw_engine *, unsigned restrictions, bool applies); /* any thread */

/* For a decide function. Lets the write read and change suspended keys. */
void write_view_be_repair(struct write_view *);

/* For the log leader, before a decide function reads a key, and after that function. They return the refusal. */
int key_restrictions_check_read(struct write_view *, uint8_t ns, struct slice key);
int key_restrictions_check_write(struct write_view *);

/* ---- the exclusive writer -------------------------------------------------------------------------- */

/* A module can reserve the keys of all databases for one writer. The log leader then refuses all other writes to them,
 * and the sweep deletes no keys. `refusal` is the static message with which other writes get DW_INVALID. NULL ends the
 * reservation. Call it from the `install` function of a system record. */
void exclusive_writer_set(dw_engine *, const char *refusal);
bool exclusive_writer_exists(const dw_engine *); /* any thread */
/* Marks a write as that writer's. No key is expired for it. It cannot move to a worker. */
void write_view_be_exclusive(struct write_view *);
/* For a decide function that changes other data of that writer. Returns the refusal if the write is another one's. */
int write_view_check_exclusive(const struct write_view *);

#endif
