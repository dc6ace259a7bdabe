/* Tells a router's listener that has sent RESUMES GAPS what it has missed. It is sent in the frame of a message ID,
 * with GAP_REPORT in the place of the publisher, and no message follows. */
#ifndef DW_RESP_PUBSUB_GAP_REPORT_H
#define DW_RESP_PUBSUB_GAP_REPORT_H

#include "replication/server/resp/pubsub/message_id.h"

/* What has originated on the node, and has not reached the listener. */
enum missed { MISSED_MESSAGES = 1, MISSED_EVENTS = 2 };

struct gap_report {
  uint64_t lacks_events; /* the node may lack the listener's keyspace events up to this position */
  unsigned missed;       /* a set of enum missed */
  unsigned earlier;      /* another, for what originated before the time that RESUMES gave */
};

static inline void gap_report_encode(const struct gap_report *report, uint8_t bytes[MESSAGE_ID_BYTES]) {
  put_u64(bytes, GAP_REPORT);
  put_u64(bytes + 8, report->lacks_events);
  put_u64(bytes + 16, report->missed);
  put_u32(bytes + 24, report->earlier);
}

/* Returns false if the bytes are something else. */
static inline bool gap_report_decode(const uint8_t *bytes, size_t n, struct gap_report *report) {
  if (n != MESSAGE_ID_BYTES || get_u64(bytes) != GAP_REPORT) return false;
  *report = (struct gap_report){get_u64(bytes + 8), (unsigned)get_u64(bytes + 16), get_u32(bytes + 24)};
  return true;
}

#endif
