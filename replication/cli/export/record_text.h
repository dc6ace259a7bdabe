/* What the JSON Lines and CSV writers share. replication/cli/export/README.md describes both formats.
 *
 * A record is a change of one of these kinds: a string, an element, a stream's group, consumer or pending entry, or the
 * DW_CHANGE_COLLECTION of a stream, which stands for the stream's state. */
#ifndef DW_CLI_EXPORT_RECORD_TEXT_H
#define DW_CLI_EXPORT_RECORD_TEXT_H

#include "dabbawal_feed.h"
#include "wal/base/bytes.h"

const char *record_type_name(const dw_change *); /* "hash", "stream-group" and so on */
const char *record_key_type_name(dw_type);       /* as the TYPE command */

/* Returns whether the bytes are UTF-8 with no control characters other than tab, CR and LF. Others need base64. */
bool record_is_text(dw_bytes);

struct number_text {
  char text[48];
};
struct number_text record_unsigned(uint64_t);
struct number_text record_signed(int64_t);
struct number_text record_score(double); /* reads back as the same number; may be "inf" or "-inf" */
struct number_text record_id(dw_stream_id);

/* Appends to a buffer and keeps the first error, so that a line needs only one check. */
struct line {
  struct buf *out;
  int rc;
};
static inline void line_bytes(struct line *l, const void *bytes, size_t n) {
  if (!l->rc) l->rc = buf_append(l->out, bytes, n);
}
static inline void line_text(struct line *l, const char *text) {
  line_bytes(l, text, strlen(text));
}

#endif
