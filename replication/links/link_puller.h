/* The receiving side of one connection of a link: messages and time in, requests and writes out. It has no socket and
 * no thread, and never waits for a write. One thread at a time may use it. Its calls may read the disk.
 *
 * After any error, destroy the puller, end the connection, and begin again with a new one. DW_READ_ONLY means
 * that one side is not a primary, and DW_STALE that the link should work again soon. */
#ifndef DW_LINKS_LINK_PULLER_H
#define DW_LINKS_LINK_PULLER_H

#include "dabbawal_links.h"
#include "replication/links/link_mesh.h"
#include "wal/base/bytes.h"

/* What the pullers of a link have achieved. It outlives connections. Begin with current_ns set to the present. */
struct link_report {
  dw_link_state state; /* DW_LINK_STOPPED after an error that needs an operator */
  char source[DW_LINK_NAME_BYTES];
  dw_lsn merged_lsn, end_lsn; /* in the source's log */
  uint64_t current_ns;        /* the link has all that the source had at this time */
  bool cannot_merge;          /* the last write failed, so a connection does not mean that the link works */
  uint64_t clock_offset_ms;   /* as in dw_link */
  bool has_diverged;          /* as `diverged` there */
  /* If this is not empty, the rules differ, and the fields above describe only the other keys. */
  char disagreement[DW_LINK_ERROR_BYTES];
  dw_lsn held_lsn; /* the link then has all keys up to here */
  uint64_t changes, bytes, connections, snapshots;
};
uint64_t link_report_lag_ms(const struct link_report *, uint64_t now_ns);
/* Returns true if the link is connected and has a backlog. */
bool link_report_is_behind(const struct link_report *, uint64_t now_ns);
/* Returns 0 if a link may receive now, or else when it may. `behind` has the bit 1 << priority for each priority of
 * which a link of this cluster is behind. */
uint64_t link_yield_until_ns(dw_link_priority, unsigned behind, uint64_t now_ns);

/* What one connection of a link leaves for the next. Zero-initialize it, and free `wanted` at the end. */
struct link_memory {
  struct buf wanted;       /* as in struct link_message */
  uint64_t last_sequence;  /* as in struct link_writer_options */
  uint64_t relay_until_ns; /* a direct link has fallen behind, so the source should leave out nothing until then */
  bool compares_again;     /* the next snapshot is a second pass, so it needs no third */
  bool was_hello_late;     /* a source that always answers late is not asked again and again */
};

struct link_puller_options {
  dw_engine *engine;
  const char *name;           /* of the link */
  struct link_report *report; /* borrowed; only calls of the puller change it */
  struct link_memory *memory; /* likewise */
  struct link_mesh *mesh;     /* borrowed; may be NULL */
  /* Asks for a call of link_puller_step. Any thread may call it, but not after link_puller_destroy. May be NULL. */
  void (*wake)(void *arg);
  void *arg;
};

struct link_puller;

/* Errors: DW_NOT_FOUND (no such link), DW_READ_ONLY (not the primary), DW_STALE (paused, or not ready yet). */
int link_puller_create(const struct link_puller_options *, struct link_puller **);
void link_puller_destroy(struct link_puller *); /* accepts NULL; call it before the engine is closed */

/* Replaces the content of `out` with the next message for the source. Returns DW_NOT_FOUND if there is none now. */
int link_puller_request(struct link_puller *, struct buf *out);
/* Returns false while the puller has no room for more messages. */
bool link_puller_wants_input(const struct link_puller *);
int link_puller_receive(struct link_puller *, const void *message, size_t n, uint64_t now_ns);
/* Starts writes and takes their results. Call it after receiving, when woken, and no later than *due_ns. */
int link_puller_step(struct link_puller *, uint64_t now_ns, uint64_t *due_ns);

#endif
