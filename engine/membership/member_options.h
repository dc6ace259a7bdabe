/* The node's own options where a membership record overrides them. Any thread. See also membership.h. */
#ifndef DW_ENGINE_MEMBERSHIP_MEMBER_OPTIONS_H
#define DW_ENGINE_MEMBERSHIP_MEMBER_OPTIONS_H

#include "engine/maintenance/repair.h"
#include "engine/membership/membership.h"

/* Returns true if the record has several voters, or if there is none and the `peers` option is set. Takes no lock. */
bool engine_has_peers(const dw_engine *);

/* Returns this node's region, which is valid until the engine's mutex is released. Requires that mutex. */
const char *membership_region(const dw_engine *);

/* If the record overrides the option ("peers", "acks", "priority" or "region"), returns the command that changes the
 * value instead, as static text. Otherwise returns NULL. Takes the engine's mutex. */
const char *engine_option_override(dw_engine *, const char *option);

/* Returns the nodes to fetch log blocks from, with the record's other members instead of `peers`. The result is valid
 * until the next call, so only the opening thread and then the scrub job may call it. Takes the engine's mutex. */
struct block_source membership_block_source(dw_engine *);

#endif
