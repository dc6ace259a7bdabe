/* The sending side of one connection of a link: requests and time in, messages out. It has no socket and no thread.
 * One thread at a time may use it. Its calls may read the disk or the archive, unless they say otherwise. */
#ifndef DW_LINKS_LINK_SOURCE_H
#define DW_LINKS_LINK_SOURCE_H

#include "replication/links/link_message.h"
#include "replication/links/link_prefixes.h"

#define LINK_HEARTBEAT_NS 500000000ull /* a source that has a request to answer is never silent for longer */

/* Decides whether a puller may have the keys with these prefixes. It is called before each message is made, and again
 * afterwards if the message has entries. Returns DW_OK, or an error whose message the puller gets. */
typedef int (*link_admit_fn)(void *arg, const struct link_message *hello, const struct link_prefixes *);

struct link_source;

/* Does not read the disk. `admit` may be NULL. Destroy the source before the engine is closed. */
int link_source_create(dw_engine *, link_admit_fn admit, void *arg, struct link_source **);
void link_source_destroy(struct link_source *); /* accepts NULL */

/* Takes the puller's next message, once link_source_next has returned DW_NOT_FOUND for the one before. */
void link_source_request(struct link_source *, const void *message, size_t n, uint64_t now_ns);

/* Does a bounded amount of work on the answer, and replaces the content of `out`. Returns:
 *   DW_OK         send `out` as one message unless it is empty, and call again
 *   DW_NOT_FOUND  the answer is complete
 *   DW_TIMEOUT    call again at link_source_due_ns, or after link_source_watch has woken the caller
 *   DW_CLOSED     the puller has been sent a refusal; end the connection
 *   DW_NO_MEMORY  end the connection */
int link_source_next(struct link_source *, uint64_t now_ns, struct buf *out);

/* For waiting after DW_TIMEOUT. These do not read the disk. link_source_watch is like feed_watch (engine/feed/feed.h).
 */
uint64_t link_source_due_ns(const struct link_source *);
bool link_source_watch(struct link_source *, void (*wake)(void *arg), void *arg);
void link_source_unwatch(struct link_source *);

#endif
