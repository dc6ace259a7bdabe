/* Three mechanisms can refuse writes to the keys of the databases: an exclusive writer (exclusive_writer.h), a key
 * guard (key_guard.h) and a suspension (engine/role/withhold.h). They share one word, so a write that none of them
 * concerns needs only one test. */
#ifndef DW_ENGINE_CONDITIONAL_KEY_RESTRICTIONS_H
#define DW_ENGINE_CONDITIONAL_KEY_RESTRICTIONS_H

#include "engine/conditional/conditional_write.h"

struct slice;

enum key_restriction { RESTRICTION_EXCLUSIVE = 1, RESTRICTION_GUARD = 2, RESTRICTION_SUSPENDED = 4 };
void key_restriction_set(dw_engine *, enum key_restriction, bool applies); /* any thread */

/* For a decide function. Lets the write read and change suspended keys. */
void write_view_be_repair(struct write_view *);

/* For the log leader, before a decide function reads a key, and after that function. They return the refusal. */
int key_restrictions_check_read(struct write_view *, uint8_t ns, struct slice key);
int key_restrictions_check_write(struct write_view *);

#endif
