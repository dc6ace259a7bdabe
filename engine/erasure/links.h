/* What links need from erasure. engine/erasure/README.md has the rule for the values that an erasure covers. */
#ifndef DW_ENGINE_ERASURE_LINKS_H
#define DW_ENGINE_ERASURE_LINKS_H

#include "engine/merge/exchange.h"

/* ---- for a link's source --------------------------------------------------------------------------- */

struct erasure_export {
  uint64_t puller;   /* its cluster */
  dw_bytes progress; /* that of its summary, when it connected */
  struct merge_prefixes prefixes;
  bool older_release;    /* it may delete its own values for an erasure that is older than its link */
  dw_lsn start_lsn;      /* where its link was when it connected */
  bool has_lost_commits; /* it has pulled commits that this cluster has lost */
  dw_lsn sent_lsn;       /* 0 at first */
};
/* Calls `send` with the record of each linked erasure that has changed since the last call. */
int erasures_export(dw_engine *, dw_snapshot *, struct erasure_export *, int (*send)(void *arg, dw_bytes record),
                    void *arg);
/* Sets *purged if a linked erasure has purged this node's files of commits after the LSN. */
int erasures_purged_after(dw_engine *, dw_lsn, bool *purged);
/* A history tells the puller since when the source has pulled from it. This adds one such link. `progress` is that of
 * the source's summary. */
int erasure_history_add(struct buf *history, dw_bytes progress, struct merge_prefixes, uint64_t since_ms);

/* ---- for a link's puller --------------------------------------------------------------------------- */

/* When a link first connected. Each of its commits stores this. All zeros before the first. */
struct link_age {
  uint64_t since_ms; /* in the shared time; if an older release has run the link, this may be a later time */
  dw_lsn start_lsn;  /* the source's next LSN at that moment, or when an older release last ran the link; or 0 */
};
/* Returns the age that a commit must store. `source_lsn` is where the current connection began in the source's
 * log. `reached_lsn` is the position that the link had before this connection, or 0. */
struct link_age link_age_update(struct link_age, uint64_t now_ms, dw_lsn source_lsn, dw_lsn reached_lsn);

/* The state of one connection. It holds the linked erasures, in 1.3 KB each. */
struct erasure_link;
int erasure_link_create(dw_engine *, uint64_t source, dw_bytes history, struct erasure_link **);
void erasure_link_destroy(struct erasure_link *); /* accepts NULL; does not use the engine */

/* The merge records of one write that an erasure may cover. The puller's thread finds them, so that the log leader
 * hashes no keys. */
struct erasure_suspects {
  struct buf list;
  struct buf effects; /* of the merged records on each erasure */
  uint64_t total;     /* the number of erasures in this cluster; if it is 0, there is nothing to add */
  dw_lsn changed_lsn; /* of the last change to them */
};
void erasure_suspects_free(struct erasure_suspects *);
int erasure_suspects_begin(struct erasure_link *, struct erasure_suspects *);
/* The key's bytes must stay where they are until the write is done. */
int erasure_suspects_add(struct erasure_link *, struct erasure_suspects *, dw_bytes record_key, dw_bytes record);

/* For one call of a link's decide function. Zero the fields after `out`. */
struct erasure_arrival {
  const struct erasure_link *link;
  struct erasure_suspects *suspects;
  struct merge_prefixes prefixes;
  struct link_age age;
  uint64_t source;          /* its cluster */
  dw_lsn source_lsn;        /* as for link_age_update */
  bool source_lost_commits; /* this cluster has pulled commits that the source has lost */
  bool in_snapshot;
  struct write_view *view;
  dw_batch *out;
  size_t first, next; /* the suspects of the current record */
};
/* Returns DW_STALE if the suspects are too old. */
int erasure_arrival_begin(const struct erasure_arrival *);
/* Merges the record of an erasure. Adds nothing if this cluster knows all of it. */
int erasure_arrival_import(const struct erasure_arrival *, dw_bytes record);
/* Like merge_incoming, but leaves out erased values and names. Pass the records in the order of the suspects. It
 * may run on a worker, and changes no erasure. */
int erasure_arrival_merge(struct erasure_arrival *, dw_bytes record_key, dw_bytes record,
                          const struct merge_filter *source);

bool erasure_arrival_has_more_suspects(const struct erasure_arrival *);
/* Changes the erasures as the merged records require. Runs in the log leader. */
int erasure_arrival_end(const struct erasure_arrival *);

#endif
