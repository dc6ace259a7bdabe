/* Keeps `diverged replay` from overwriting a counter that the new primary has changed too.
 *
 * The log does not identify every increment: not in data format 1, and not that of INCRBYFLOAT. A change of the expiry
 * time also logs the whole value. Such a value is right only if the new primary has left the key alone, which its
 * change feed tells. */
#ifndef DW_CLI_WAL_REPLAY_COUNTERS_H
#define DW_CLI_WAL_REPLAY_COUNTERS_H

#include "engine/collections/collection.h"

struct treap_node;

/* Set the first two members, and zero the rest. */
struct replay_counters {
  const char *address, *file;
  struct treap_node *unchanged; /* the keys, with their namespace, that have no write up to `read_lsn` */
  dw_lsn read_lsn;
};
int replay_counters_watch(struct replay_counters *, struct slice logged_key); /* errors: DW_NO_MEMORY */
/* Reads the feed up to the present. If that fails, it prints a warning, and all keys count as changed. */
void replay_counters_catch_up(struct replay_counters *);
bool replay_counters_is_unchanged(const struct replay_counters *, uint8_t ns, struct slice key);
void replay_counters_free(struct replay_counters *);

enum number_kind { NOT_A_NUMBER, WHOLE_NUMBER, OTHER_NUMBER, HYPERLOGLOG /* it counts too */ };
enum number_kind replay_number_kind(struct slice value); /* in the forms that the increment commands write */

#endif
