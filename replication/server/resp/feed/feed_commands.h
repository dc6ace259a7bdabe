/* DW.FEED: the change feed and its named consumers. A connection has at most one open feed. Call these functions on the
 * connection's event loop. */
#ifndef DW_RESP_FEED_COMMANDS_H
#define DW_RESP_FEED_COMMANDS_H

#include "dabbawal_feed.h"
#include "replication/server/resp/command.h"

/* feed_reader.c */
/* Takes ownership of the feed, copies its prefix, and replies to OPEN. */
void feed_reader_attach(struct conn *, dw_feed *, dw_bytes prefix);
void feed_reader_close(struct conn *); /* if a feed is open; no READ may be in progress */
enum handled feed_read_command(struct conn *, const struct cmd *);

/* consumer_commands.c */
enum handled consumer_change_command(struct conn *, const struct cmd *); /* CREATE, ACK and REMOVE */
enum handled consumer_list_command(struct conn *, const struct cmd *);

/* feed_commands.c. These parse argument i. If it is invalid, they send the error and return false. */
bool feed_position_argument(struct conn *, const struct cmd *, size_t i, dw_position *);
bool feed_name_argument(struct conn *, const struct cmd *, size_t i, char name[DW_CONSUMER_NAME_BYTES]);

#endif
