/* Identifies a message that a router publishes, so that the router can repeat a PUBLISH whose reply was lost.
 *
 * The router sends "DW.ROUTED id PUBLISH channel message". The node sets `user`, and sends the routers' listeners
 * ["id", id] before each copy of the message. Their routers drop the duplicates. For other subscribers, see
 * direct_filter.h. "DW.ROUTED id EXEC" inside MULTI numbers the transaction's messages, starting at that ID.
 *
 * A keyspace event has the publisher EVENT_PUBLISHER, and its event_position as the sequence. Its attempt is 1 if it
 * comes from a node that has not logged its commit, so that the former primary may have sent it too. Its user is
 * one more than the term of the commit's epoch, or 0 from earlier releases.
 *
 * Other messages of a job that a router may repeat, such as a script, have the publisher SCRIPT_PUBLISHER. They have
 * the position and the term of their commit, like an event. Only a listener that has sent RESUMES GAPS gets these IDs.
 *
 * The publisher GAP_REPORT is reserved for gap_report.h. */
#ifndef DW_RESP_PUBSUB_MESSAGE_ID_H
#define DW_RESP_PUBSUB_MESSAGE_ID_H

#include "wal/base/bytes.h"

#define MESSAGE_ID_BYTES 28u
#define EVENT_PUBLISHER 2u /* the publishers of routers are odd */
#define GAP_REPORT 4u
#define SCRIPT_PUBLISHER 6u
#define ATTEMPT_IS_NEW_RUN (1ull << 63) /* see message_is_repeat */
#define EVENT_INDEX_MAX 0xffffu
#define PUBLISH_REPEAT_MS 60000u /* a PUBLISH is not repeated later than this after it was first sent */
#define SEEN_MESSAGES_MS (2ull * PUBLISH_REPEAT_MS) /* a message is remembered for one to two such periods */

/* It is zeroed for a message without an ID. */
struct message_id {
  uint64_t publisher;
  uint64_t sequence; /* increases with each message of the publisher */
  uint64_t attempt;  /* 0, unless an earlier attempt may have been published; then it differs for each attempt */
  uint32_t user;     /* keeps a user from suppressing the messages of another */
};

/* False also for a repeated transaction whose earlier attempts are not in the node's log. If a failover has dropped
 * one, only the routers can recognize its messages. */
static inline bool message_is_repeat(const struct message_id *id) {
  return id->attempt && !(id->attempt & ATTEMPT_IS_NEW_RUN);
}

/* Orders the events of all commits. It is the same on every node. */
static inline uint64_t event_position(uint64_t lsn, size_t index) {
  return lsn * (EVENT_INDEX_MAX + 1) + (index < EVENT_INDEX_MAX ? index : EVENT_INDEX_MAX);
}

static inline uint64_t event_lsn(uint64_t position) {
  return position / (EVENT_INDEX_MAX + 1);
}

static inline void message_id_encode(const struct message_id *id, uint8_t bytes[MESSAGE_ID_BYTES]) {
  put_u64(bytes, id->publisher);
  put_u64(bytes + 8, id->sequence);
  put_u64(bytes + 16, id->attempt);
  put_u32(bytes + 24, id->user);
}

static inline struct message_id message_id_decode(const uint8_t *bytes, size_t n) {
  if (n != MESSAGE_ID_BYTES) return (struct message_id){0};
  return (struct message_id){get_u64(bytes), get_u64(bytes + 8), get_u64(bytes + 16), get_u32(bytes + 24)};
}

#endif
