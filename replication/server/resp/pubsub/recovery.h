/* Three things keep a crash of the primary from taking messages away from the routers' listeners:
 *
 *   tickets   A publisher gets its reply only after the listeners' sockets have the messages, so a message that is lost
 *             belongs to an unanswered request, which a router repeats.
 *   standby   A follower keeps a listener's most recent keyspace events, and sends them if it becomes the primary.
 *   backlog   After a start, the node keeps all messages for a while, for the listeners that have not connected yet.
 *
 * Where these are not enough, the router is told. A listener gets a report of what it has missed (gap_report.h). While
 * the node owes it a message that no request would repeat, its connection is set to end with a reset, even in a crash.
 *
 * Standby events and the backlog count towards the memory budget, and each may use an eighth of it. */
#ifndef DW_RESP_PUBSUB_RECOVERY_H
#define DW_RESP_PUBSUB_RECOVERY_H

#include "replication/server/resp/pubsub/channels.h"

struct announcement;

/* Marks a router's listener; call before subscriber_add. One that `resumes` has standby events. One that `catches_up`
 * gets its messages from the backlog, if there is one, until subscriber_catch_up. */
void subscriber_set_routed(struct subscriber *, bool resumes, bool catches_up);
/* Gives a listener reports of gaps. Any thread may call `set_reset`, with the lock held, until it is freed. */
void subscriber_report_gaps(struct subscriber *, void (*set_reset)(int socket, bool), int socket);
/* Says whether its owner holds messages that the socket has not taken. Call it after each write. */
void subscriber_set_unsent(struct subscriber *, bool unsent);
void subscriber_lacks_events(struct subscriber *, uint64_t up_to_position);
/* Takes the backlog from that time on, without the keyspace events up to `purged`. Returns false if there is none.
 * `only_events` leaves out the other messages. */
bool subscriber_catch_up(struct subscriber *, uint64_t since_ms, uint64_t purged, bool only_events);
void subscriber_release_standby(struct subscriber *); /* moves those events to its inbox */

/* Says that a job will publish the message after its commit. Until the announcement ends, a crash resets the
 * connections of the message's listeners. *announcement starts as NULL, and stays so if there are none. DW_OK or
 * DW_NO_MEMORY. */
int channels_announce(struct channels *, const struct pubsub_item *, struct announcement **announcement);
void channels_end_announcement(struct channels *, struct announcement *); /* frees it */
void channels_abandon(struct channels *, const struct pubsub_item *);     /* tells its listeners that they miss it */

uint64_t channels_ticket(struct channels *); /* covers the listeners' messages so far; 0: there were none */
/* True if the loops have sent all that the ticket covers. Otherwise `loop` is woken when they have sent more. */
bool channels_are_sent(struct channels *, uint64_t ticket, unsigned loop);
/* A loop calls the first before it serves its woken subscribers, and the second after it has written to its sockets. */
void channels_begin_sending(struct channels *, unsigned loop);
void channels_end_sending(struct channels *, unsigned loop);

bool channels_backlog_was_opened(struct channels *);
/* Only the first call has an effect. `position` is that of the last keyspace event that may have been published. */
void channels_open_backlog(struct channels *, uint64_t position);
void channels_drop_standby(struct channels *, uint64_t up_to_position);
void channels_expire_backlog(struct channels *); /* frees it if its time is over */

#endif
