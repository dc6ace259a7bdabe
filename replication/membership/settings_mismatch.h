/* Where the nodes of a cluster have different settings that promotions go by: words for people. Pure. */
#ifndef DW_REPLICATION_SETTINGS_H
#define DW_REPLICATION_SETTINGS_H

#include "replication/protocol/message.h"

#define SETTINGS_TEXT_BYTES 400u

/* "--acks is 1 on node db3, 2 on node db4; --mode is ...". "": all that said theirs have the same.
 * Followers that name no peers are left out: nobody promotes them. */
void settings_differ(const struct msg_members *, char out[SETTINGS_TEXT_BYTES]);

#endif
