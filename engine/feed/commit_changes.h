/* Lists the changes of one commit that a filter accepts.
 *
 * The rename of a large collection logs none of its elements. The reader may not have them, because the old key was
 * outside its filter, or because it applies the commit a second time. So they are read from the store, where they may
 * have changed since. The commits that changed them follow in the feed, and applying those again does no harm.
 *
 * The same is done when a commit renews a large collection that the reader may lack (renewals.h).
 *
 * Erased values are left out. Their deletes stay, unless the reader cannot have the keys. Once the erasure is purged,
 * a reader that would need them gets DW_STALE instead. */
#ifndef DW_ENGINE_FEED_COMMIT_CHANGES_H
#define DW_ENGINE_FEED_COMMIT_CHANGES_H

#include "engine/feed/commit_source.h"
#include "engine/feed/elements.h"
#include "engine/feed/filter.h"
#include "engine/feed/renewals.h"
#include "engine/feed/split_values.h"

/* Zero-initialize the struct, and set the first fields. */
struct commit_changes {
  struct commit_source *source;
  const struct feed_filter *filter;
  bool renames;          /* DW_FEED_RENAMES */
  bool began_empty;      /* the reader has no keys except those from this feed */
  dw_lsn opened_lsn;     /* the last commit that was applied before the feed was opened */
  bool may_lack_expired; /* the reader's position may be that of DW_FEED_SNAPSHOT_ONLY */
  /* The rest is private. */
  struct renewals renewals;
  struct split_values split_values;
  enum { NEXT_CHANGE, NEXT_COLLECTION, NEXT_ELEMENT, NEXT_GROUP_RECORD, NEXT_STORED_ELEMENT } stage;
  struct change_reader reader;
  struct change change;
  struct element_cursor cursor;
  enum erasure_verdict verdict; /* on the current change's key */
  bool may_name_purged;         /* the commit is older than a purged erasure */
  const char *move_operation;   /* from move_operation_of */
  bool needs_elements;          /* they must come from the store */
  dw_change key;                /* the fields that all changes of the current collection share */
  struct buf fields;
  dw_snapshot *snapshot;
  dw_iter *it;
  struct element_lister lister;
};

/* Begins with the commit that the source has just taken. */
int commit_changes_begin(struct commit_changes *);
/* Returns DW_NOT_FOUND at the end of the commit. */
int commit_changes_next(struct commit_changes *, dw_change *);
/* Sets the fields that all changes of the commit share, and zeroes the others. */
void commit_changes_describe(const struct commit_changes *, dw_change *);
void commit_changes_free(struct commit_changes *);

#endif
