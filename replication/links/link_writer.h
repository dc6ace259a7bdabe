/* Collects what a puller receives, and merges it with pipelined conditional writes. Each write also stores the link's
 * place. One thread at a time may use it. */
#ifndef DW_LINKS_LINK_WRITER_H
#define DW_LINKS_LINK_WRITER_H

#include "replication/links/link_message.h"
#include "replication/links/link_settings.h"

/* The content of one write. Several commits of the source may share it, and only a huge one is split. */
struct link_batch {
  /* An entry without a record means that the source's snapshot has none for the key. The local versions are then
   * dropped if the source had seen them. */
  struct buf entries;
  struct buf progress; /* the writes that this cluster has once the entries are merged; may be empty */
  bool has_position, ends_snapshot;
  /* The write then stores no position, if the source has dropped deletes that this cluster lacks. Another link may have
   * merged such a key after it was compared. In a result, it tells whether that has happened. */
  bool may_compare_again;
  bool awaits_record; /* it ends with the pieces of a copy, so it cannot be written yet */
  bool is_closed;     /* it takes no more entries */
  bool is_partial;    /* in a result: the write had room for only a part of it, and has kept the old position */
  dw_position position;
  uint64_t current_ns; /* with this batch, the link has all that the source had at this time; 0 if that is unknown */
};

struct link_writer_options {
  dw_engine *engine;
  const char *name; /* of the link */
  dw_bytes prefixes;
  dw_bytes snapshot_progress; /* of the source at its snapshot; empty if the link needs none */
  struct link_place place;    /* as it is stored */
  struct merge_source source;
  dw_bytes history;         /* from its WELCOME */
  dw_lsn source_lsn;        /* likewise: the position of the snapshot, or from which the stream goes on */
  bool source_lost_commits; /* likewise */
  uint64_t rules_hash;      /* of the summary in HELLO */
  const dw_position *held;  /* if the source leaves out some keys, the position to store instead of later ones */
  bool stores_no_position;  /* likewise, if the link began with a snapshot */
  uint64_t epoch;           /* writes fail in any other epoch */
  /* The highest sequence number that any connection of this process has given to the link's writes. Borrowed;
   * link_writer_submit raises it. A write of an earlier connection may still be logged, and must not pass for one of
   * this connection. */
  uint64_t *last_sequence;
  /* Called when a write has completed, on any thread, but not after link_writer_destroy. May be NULL. */
  void (*wake)(void *arg);
  void *arg;
};

struct link_writer;

int link_writer_create(const struct link_writer_options *, struct link_writer **); /* copies the options */
void link_writer_destroy(struct link_writer *); /* accepts NULL; does not wait for writes, which may still commit */

/* Returns the batch that is being collected, for the caller to add to. */
struct link_batch *link_writer_batch(struct link_writer *);
bool link_writer_is_full(const struct link_writer *);
bool link_writer_is_idle(const struct link_writer *); /* no write is in flight */
/* Starts a write of the batch, and begins an empty one. Returns DW_WOULD_BLOCK if there is no room for it yet. */
int link_writer_submit(struct link_writer *);
/* Takes the result of the oldest write: DW_OK with its batch, which has no buffers, DW_WOULD_BLOCK if it has not
 * completed or there is none, or the write's error. If the write has failed because it needs the copy of a collection,
 * the key of that record replaces the content of `wanted`. */
int link_writer_take_result(struct link_writer *, struct link_batch *, struct buf *wanted);

#endif
