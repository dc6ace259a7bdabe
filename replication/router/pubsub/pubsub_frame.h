/* Tells apart what a node sends to a subscriber. The functions are pure. */
#ifndef DW_ROUTER_PUBSUB_FRAME_H
#define DW_ROUTER_PUBSUB_FRAME_H

#include "replication/server/resp/pubsub/channels.h"

struct pubsub_frame {
  enum {
    FRAME_REPLY,
    FRAME_MESSAGE,
    FRAME_MESSAGE_ID,
    FRAME_GAP_REPORT,
    FRAME_INVALIDATION,
    FRAME_SUBSCRIBED,
    FRAME_UNSUBSCRIBED
  } kind;
  struct topic_name name; /* the subscription; it points into the input, and its bytes are NULL if there is none */
  struct message_id id;   /* FRAME_MESSAGE_ID: of the message that follows */
  struct gap_report gaps; /* FRAME_GAP_REPORT */
};

/* Takes one complete value, as reply_scan has found it. */
struct pubsub_frame pubsub_frame_parse(const uint8_t *value, size_t n);
const char *pubsub_command(bool subscribes, enum topic_kind);
unsigned pubsub_may_miss(const struct subscriber *);       /* returns the set of enum missed that matters to it */
bool pubsub_access_denied(const uint8_t *error, size_t n); /* by its error code */

#endif
