/* The state of client-side caching, for the files that implement tracking.h. */
#ifndef DW_RESP_NOTIFY_TRACKER_H
#define DW_RESP_NOTIFY_TRACKER_H

#include <pthread.h>
#include <stdatomic.h>

#include "replication/server/resp/notify/tracking.h"
#include "replication/server/resp/notify/tracking_table.h"
#include "replication/server/resp/server.h"

enum tracking_mode { TRACK_ON = 1, TRACK_BCAST = 2, TRACK_OPTIN = 4, TRACK_OPTOUT = 8, TRACK_NOLOOP = 16 };

/* In an inbox, the key's bytes follow. */
struct invalidation {
  dw_lsn lsn;     /* 0: the key has not changed, but was evicted from the table */
  uint32_t group; /* see interest_fn */
  uint32_t key_n;
};

struct invalidations {
  bool all_keys; /* this message comes before the others */
  struct buf list;
};

struct tracker {
  struct table_client entry; /* must be first */
  struct tracking *all;
  unsigned loop;
  atomic_bool pending; /* one of the inboxes is not empty; changes under all->mu */

  /* Guarded by all->mu. Only the connection's loop changes the first four, so it may read them without the mutex. */
  struct conn *c;         /* NULL: it has been closed */
  unsigned mode;          /* TRACK_* */
  struct tracker *target; /* a reference; NULL: the connection gets its own invalidations */
  uint64_t target_id;     /* 0: REDIRECT was not given */
  unsigned refs;
  struct invalidations own, redirected; /* the inboxes; the second is filled by other connections */
  bool woken;
  bool listens;        /* it was a router's listener when it last became a target */
  bool has_redirected; /* the current target has been sent something */
  TAILQ_ENTRY(tracker) in_woken;
  LIST_ENTRY(tracker) in_active;

  /* Only the connection's loop uses the rest. */
  bool caching_command; /* CLIENT CACHING applies to the next command */
  bool target_gone;
  bool missed;       /* it could not receive messages in RESP2, because it had no subscription */
  struct user *user; /* a reference; the user whose permissions have filtered BCAST so far */
  bool user_changed;
  size_t unread_bytes; /* at most this much of its unsent output is invalidations */
  struct buf own_lsns; /* for NOLOOP: the commits of the connection that may be in `own`, in ascending order */
};

struct tracking_loop {
  TAILQ_HEAD(, tracker) woken;
  atomic_size_t woken_count;  /* may be read without the mutex */
  unsigned out_of_date_ticks; /* only the loop uses it */
};

struct tracking {
  struct resp_server *s;
  atomic_size_t clients; /* the length of `active`; may be read without the mutex */
  pthread_mutex_t mu;    /* guards the rest; taken after all other locks */
  struct tracking_table table;
  LIST_HEAD(, tracker) active; /* those with TRACK_ON */
  size_t inbox_bytes;
  size_t held; /* what --client-memory counts for the table and the inboxes */
  struct tracking_loop loops[RESP_MAX_THREADS];
};

void tracking_lock(struct tracking *);
void tracking_unlock(struct tracking *); /* also updates the memory budget */

/* These require the mutex. */
struct tracker *tracker_of(struct conn *);                      /* creates it if necessary; NULL: out of memory */
void tracker_unref(struct tracker *);                           /* accepts NULL */
bool tracker_add_prefix(struct tracker *, struct slice prefix); /* false: there is no memory for it */
void tracker_set_woken(struct tracker *, bool woken);           /* lists it for tracking_run, without waking the loop */
/* These two add to one of the tracker's inboxes and wake its loop. */
void inbox_add_key(struct tracker *, struct invalidations *inbox, struct invalidation, const uint8_t *key);
void inbox_add_all_keys(struct tracker *, struct invalidations *inbox);
struct invalidations inbox_take(struct tracker *, struct invalidations *inbox); /* the caller frees the list */

/* Finds the connection with that ID, preferring a router's listener, and sets *target to a reference. Returns NULL or
 * the error to send. Call it without the mutex. */
const char *tracker_find_target(struct conn *, uint64_t id, struct tracker **target);

/* Turns tracking on, or changes the mode and the target. Takes over the reference to the target. Call it on the
 * connection's loop, without the mutex. */
void tracking_on(struct conn *, unsigned mode, struct tracker *target, uint64_t target_id);

#endif
