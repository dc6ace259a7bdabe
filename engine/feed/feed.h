/* What the server needs from the change feed, beyond dabbawal_feed.h. The feed reads through log_readers/log_readers.h.
 *
 *   feed.c             the public functions, filters, progress and waiting
 *   snapshot_changes   a store snapshot -> changes       commit_changes   a commit -> changes
 *   elements           a stored collection -> changes    commit_source    the log or the archive -> commits
 *   consumers          named consumers                   renewals         expired collections that a reader lacks
 *
 * dw_feed_open and dw_feed_next may read the disk or the archive even if they do not wait, so an event loop must leave
 * them to a worker. One call of dw_feed_next with a wait_ms of 0 does a bounded amount of work. */
#ifndef DW_ENGINE_FEED_FEED_H
#define DW_ENGINE_FEED_FEED_H

#include <stdbool.h>

#include "dabbawal_feed.h"

/* Hides the keys for which `may_read` returns false, from the next change on. It is called inside dw_feed_next, without
 * locks. Range deletes are always delivered; they cover a whole database or the feed's prefix. */
typedef bool (*feed_permission_fn)(void *arg, unsigned database, const void *key, size_t klen);
/* Returns true if a commit that deletes this key of NS_USERS has changed which keys the reader may read. The feed then
 * reports DW_CHANGE_SKIPPED. */
typedef bool (*feed_permission_change_fn)(void *arg, const void *key, size_t klen);
void feed_set_permission(dw_feed *, feed_permission_fn may_read, feed_permission_change_fn /* may be NULL */,
                         void *arg);

/* Waiting without a thread. After dw_feed_next has returned DW_TIMEOUT, let feed_pause_ms pass, and then call
 * feed_watch. The pause limits how often a reader is woken, which keeps the cost for writers low.
 *
 * feed_watch returns false if there is already something to read. Otherwise it calls wake(arg) once when there may be,
 * or when the engine stops. `wake` runs with the engine's mutex held and must only wake a thread. It is not called
 * after feed_unwatch or dw_feed_close has returned. None of these functions waits for I/O. */
uint32_t feed_pause_ms(const dw_feed *);
bool feed_watch(dw_feed *, void (*wake)(void *arg), void *arg);
void feed_unwatch(dw_feed *); /* accepts a feed that is not watched */

#endif
