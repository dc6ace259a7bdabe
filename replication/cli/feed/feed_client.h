/* Reads one node's change feed through DW.FEED. The functions mirror those of dabbawal_feed.h and have their errors.
 * The client does not reconnect. Not thread-safe. */
#ifndef DW_CLI_FEED_CLIENT_H
#define DW_CLI_FEED_CLIENT_H

#include <stdbool.h>

#include "dabbawal_feed.h"

#define FEED_PATIENCE_MS 60000u /* the default; the node may have to read the archive */

struct feed_client;
struct resp_reader;

/* Connects with dial.h's default access, and opens a feed unless the options are NULL. Of the options, it ignores
 * `progress_ms`, and `read` unless that is DW_STRONG. Besides the errors of the C API, all functions that use the
 * connection give these:
 * - DW_IO: the connection failed, or the node cannot serve the feed at present; a new client may succeed.
 * - DW_INVALID: the node refused, for example for lack of permission.
 * - DW_RESIDENCY: a residency rule forbids the request.
 * - DW_UNSUPPORTED: the node runs a release without the feed. */
int feed_client_open(const char *address, const dw_feed_options *, struct feed_client **);
/* Opens a feed on a client that has none. The node may be silent for `patience_ms`. */
int feed_client_open_feed(struct feed_client *, const dw_feed_options *, unsigned patience_ms);
/* Sets how long the node may be silent in feed_client_next, beyond `wait_ms`. */
void feed_client_set_patience(struct feed_client *, unsigned patience_ms);
void feed_client_close(struct feed_client *); /* accepts NULL */

/* The change and its `operation` are valid until the next call. After any error but DW_TIMEOUT, the client must not
 * read again. */
int feed_client_next(struct feed_client *, uint32_t wait_ms, const dw_change **);
bool feed_client_has_more(const struct feed_client *); /* true if the next change has been received already */
int feed_client_position(const struct feed_client *, dw_position *);
int feed_client_dropped(const struct feed_client *, dw_dropped *);

/* Sends a command and awaits its reply, which invalidates the last change. `words` ends with NULL. A node that is not
 * the primary gives DW_READ_ONLY for a write. The text of the reply is valid until the next call; `text` may be NULL.
 */
int feed_client_call(struct feed_client *, const char *const *words, unsigned timeout_ms, dw_bytes *text);
const struct resp_reader *
feed_client_reply(const struct feed_client *); /* of the last call; NULL if none has arrived */

#endif
