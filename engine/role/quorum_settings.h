/* The quorum settings that nodes report to each other for promotions, and how to combine those of several nodes.
 * Pure. */
#ifndef DW_ENGINE_ROLE_QUORUM_SETTINGS_H
#define DW_ENGINE_ROLE_QUORUM_SETTINGS_H

#include <stdbool.h>
#include <stdint.h>

struct node_settings { /* compared with memcmp */
  uint8_t mode;        /* a dw_mode; 0 means that no settings were reported */
  uint8_t acks;        /* follower acknowledgements that the node requires as a primary; ignored in async mode */
  uint8_t peers;       /* number of other nodes in its `peers` */
};

/* Merges `one` into `all` so that a promotion based on `all` is safe for both. The smaller `acks` wins, because
 * fewer acknowledgements require more promises. Async mode waits for no follower, so it never overrides another
 * mode. */
void node_settings_join(struct node_settings *all, const struct node_settings *one);
bool node_settings_eq(const struct node_settings *, const struct node_settings *);

#endif
