/* Tells the upstream node that a follower's priority has changed to or from 0 while it is connected.
 *
 * Only HELLO carries the priority, and a new connection would interrupt sync writes. So heartbeats carry one of these
 * flags in the features field, beside the NODE_* flags of wal/format.h. Older releases ignore them. */
#ifndef DW_MEMBERSHIP_PRIORITY_FLAGS_H
#define DW_MEMBERSHIP_PRIORITY_FLAGS_H

#include "replication/protocol/message.h"

#define NODE_PRIORITY_ZERO 0x20u
#define NODE_PRIORITY_ABOVE_ZERO 0x40u
#define NODE_PRIORITY_FLAGS (NODE_PRIORITY_ZERO | NODE_PRIORITY_ABOVE_ZERO)

/* Returns the flag that a node reports. It goes on after a change is undone, because a HELLO may have come between. */
static inline uint32_t priority_flag(const struct msg_member *self, uint32_t priority_at_start) {
  if (!(self->formats.features & NODE_PRIORITY_FLAGS) && !self->priority == !priority_at_start) return 0;
  return self->priority ? NODE_PRIORITY_ABOVE_ZERO : NODE_PRIORITY_ZERO;
}

/* Returns a connected follower's priority. One that was raised from 0 counts as 1 until the next HELLO. */
static inline uint32_t priority_reported(const struct msg_member *m) {
  if (m->formats.features & NODE_PRIORITY_ZERO) return 0;
  return !m->priority && m->formats.features & NODE_PRIORITY_ABOVE_ZERO ? 1 : m->priority;
}

#endif
