/* The last section of MEMBERS, which lists the nodes that have held the data and are not connected. A follower needs
 * them for erasures once it is the primary. Implemented in message_members.c. */
#ifndef DW_PROTOCOL_MESSAGE_DEPARTED_H
#define DW_PROTOCOL_MESSAGE_DEPARTED_H

#include "engine/role/roster.h"
#include "replication/protocol/message.h"

/* Adds the section's nodes to `into`, if there is a valid one. msg_get_members must have accepted the frame. */
void msg_get_departed(const struct frame *, struct roster *into);

#endif
