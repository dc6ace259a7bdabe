/* See pubsub_frame.h. */
#include "replication/router/pubsub/pubsub_frame.h"

#include <string.h>

#include "replication/router/router.h"
#include "replication/server/resp/notify/key_events.h"

const char *pubsub_command(bool subscribes, enum topic_kind kind) {
  static const char *const names[2][TOPIC_KINDS] = {{"unsubscribe", "punsubscribe", "sunsubscribe"},
                                                    {"subscribe", "psubscribe", "ssubscribe"}};
  return names[subscribes][kind];
}

/* Returns the string at *at and advances *at. The data is NULL if there is no string. */
static dw_bytes next_string(const uint8_t *value, size_t n, size_t *at) {
  struct reply_header h;
  if (reply_header_parse(&node_replies, value + *at, n - *at, &h) || h.kind != '$') return (dw_bytes){0};
  *at += h.size + h.body;
  return (dw_bytes){value + *at - h.body, h.body - 2};
}

static bool equals(dw_bytes bytes, const char *text) {
  return bytes.data && bytes.size == strlen(text) && memcmp(bytes.data, text, bytes.size) == 0;
}

struct pubsub_frame pubsub_frame_parse(const uint8_t *value, size_t n) {
  static const char *const messages[TOPIC_KINDS] = {"message", "pmessage", "smessage"};
  struct reply_header h;
  if (reply_header_parse(&node_replies, value, n, &h) || !h.values) return (struct pubsub_frame){.kind = FRAME_REPLY};
  size_t at = h.size;
  const dw_bytes word = next_string(value, n, &at), text = next_string(value, n, &at);
  struct gap_report gaps;
  if (equals(word, "id") && gap_report_decode(text.data, text.size, &gaps))
    return (struct pubsub_frame){.kind = FRAME_GAP_REPORT, .gaps = gaps};
  if (equals(word, "id"))
    return (struct pubsub_frame){.kind = FRAME_MESSAGE_ID, .id = message_id_decode(text.data, text.size)};
  if (equals(word, "invalidate") || (equals(word, "message") && equals(text, "__redis__:invalidate")))
    return (struct pubsub_frame){.kind = FRAME_INVALIDATION};
  for (enum topic_kind kind = TOPIC_CHANNEL; kind < TOPIC_KINDS; kind++) {
    const struct topic_name name = {kind, text.data, text.size};
    if (equals(word, messages[kind])) return (struct pubsub_frame){.kind = FRAME_MESSAGE, .name = name};
    if (equals(word, pubsub_command(true, kind))) return (struct pubsub_frame){.kind = FRAME_SUBSCRIBED, .name = name};
    if (equals(word, pubsub_command(false, kind)))
      return (struct pubsub_frame){.kind = FRAME_UNSUBSCRIBED, .name = name};
  }
  return (struct pubsub_frame){.kind = FRAME_REPLY};
}

/* Clients can also publish on the channels of keyspace events. Lost invalidations are replaced by one of all keys. */
unsigned pubsub_may_miss(const struct subscriber *who) {
  unsigned kinds = 0;
  for (enum topic_kind kind = TOPIC_CHANNEL; kind < TOPIC_KINDS; kind++)
    for (const struct topic_name *t = NULL; (t = subscriber_next(who, kind, t));) {
      if (topic_may_have_key_events(t)) kinds |= MISSED_EVENTS;
      if (!equals((dw_bytes){t->bytes, t->n}, "__redis__:invalidate")) kinds |= MISSED_MESSAGES;
    }
  return kinds;
}

bool pubsub_access_denied(const uint8_t *error, size_t n) {
  const uint8_t *space = memchr(error, ' ', n);
  const dw_bytes code = {error, space ? (size_t)(space - error) : 0};
  return equals(code, "-NOPERM") || equals(code, "-WRONGPASS") || equals(code, "-NOAUTH");
}
