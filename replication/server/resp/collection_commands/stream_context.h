/* The arguments and replies that several stream commands have in common. */
#ifndef DW_RESP_COLLECTION_COMMANDS_STREAM_CONTEXT_H
#define DW_RESP_COLLECTION_COMMANDS_STREAM_CONTEXT_H

#include "engine/collections/stream.h"
#include "replication/server/resp/collection_commands/collection_context.h"

#define INVALID_STREAM_ID "ERR Invalid stream ID specified as stream command argument"
#define NO_SUCH_KEY "ERR no such key"

/* Parses "ms-seq", or "ms" with the sequence number 0. If `any_seq` is not NULL, "ms-*" is valid too and sets it. */
bool parse_stream_id(struct slice, struct stream_id *, bool *any_seq);
bool parse_stream_id_or_edge(struct slice, struct stream_id *); /* also accepts "-" and "+" */
bool are_stream_ids(const struct cmd *, size_t first);          /* checks all arguments from `first` on */
/* Parses one end of a range, which "(" makes exclusive. Returns NULL, or the error to send. */
const char *parse_stream_bound(struct slice, bool is_end, struct stream_id *);

/* Replies that the key or its group does not exist. `suffix` ends the message. */
int reply_no_key_or_group(struct key_command *, struct slice key, struct slice group, const char *suffix);

/* Creates the consumer if it is new, and then sets *changed. An attempt that finds nothing does not reset the idle
 * time, because each poll would then be a commit.  */
int note_consumer_attempt(struct key_command *, struct collection *, struct slice group, struct slice name,
                          bool *changed);

int reply_stream_id(struct key_command *, struct stream_id);
int reply_stream_entry(struct key_command *, const struct stream_entry *);
/* Replies with an array of at most `count` entries from the range. */
int reply_stream_range(struct key_command *, struct collection *, struct stream_id min, struct stream_id max,
                       bool reverse, uint64_t count);
/* Ends a loop over a cursor whose last result was `rc`. Frees the cursor, and inserts the header of the array of
 * `count` items that begins at offset `at` of the reply. */
int end_stream_array(struct key_command *, struct stream_cursor *, int rc, size_t at, size_t count);

static inline uint64_t elapsed_ms(uint64_t since_ms, uint64_t now_ms) {
  return now_ms > since_ms ? now_ms - since_ms : 0;
}

#endif
