/* Decodes the operations of a commit into changes of users' keys. See "What a commit shows" in
 * engine/collections/README.md.
 *
 * The functions read nothing but the commit and allocate nothing. All results point into the commit's body. */
#ifndef DW_ENGINE_COLLECTIONS_CHANGES_H
#define DW_ENGINE_COLLECTIONS_CHANGES_H

#include "engine/collections/stream.h"
#include "wal/format.h"

enum change_kind {
  CHANGE_STRING,       /* the key was set to `value` */
  CHANGE_KEY_DELETED,  /* the log does not say which type the key had */
  CHANGE_RANGE,        /* the keys from `key` up to `value` were deleted; an empty `value` means no upper end */
  CHANGE_COLLECTION,   /* one command changed a collection */
  CHANGE_SPLIT_STRING, /* the same for a string in pieces; its elements are the bytes that the commit has added */
  CHANGE_INTERNAL      /* an operation outside the databases; only `op` and `index` are set */
};

struct change {
  enum change_kind kind;
  struct wal_op op; /* for a collection, the put of its metadata */
  uint32_t index;   /* of `op` in the commit, from 0 */
  uint8_t ns;       /* the database's namespace */
  struct slice key, value;
  struct value_head head; /* the type and the expiry time */

  /* The rest is set only for CHANGE_COLLECTION and CHANGE_SPLIT_STRING. */
  struct collection metadata; /* read its public fields; it is not an open handle */
  bool replaces;              /* the command replaced whatever the key held, as COPY, RENAME or SUNIONSTORE do */
  bool whole;                 /* the commit shows every element that the collection now has */
  bool emptied;               /* the last element was removed, so the key was deleted */
  uint8_t old_ns;             /* with old_key, the key that RENAME or MOVE deleted; otherwise 0 */
  struct slice old_key;
  struct slice records; /* the operations that change_next_element reads; it skips those of other collections */
};

struct change_reader {
  uint64_t tag; /* the cluster's value tag; changes_next updates it if the commit sets it */
  /* The rest is private. */
  struct slice body;
  size_t at, unowned_until;
  uint32_t index;
};

static inline struct change_reader changes_begin(uint64_t tag, const uint8_t *body, size_t n) {
  return (struct change_reader){.tag = tag, .body = {body, n}};
}
/* Returns DW_NOT_FOUND at the end, and DW_CORRUPT or DW_UNSUPPORTED if the commit cannot be decoded. */
int changes_next(struct change_reader *, struct change *);

/* Returns true if earlier commits hold the elements of this change. *lsn is then an LSN before all of them. */
bool change_has_staged_parts(const struct change *, dw_lsn *lsn);
bool commit_is_staged_part(const struct wal_commit *);
/* For a rebuilt collection. Returns those of the staged operations that follow its copy, and that one commit would have
 * held. `data` is NULL if some of them are missing. */
struct slice change_after_copy(const struct change *, struct slice staged);

enum element_state { ELEMENT_UNCHANGED, ELEMENT_PUT, ELEMENT_DELETED };

/* LINSERT, LREM and LTRIM move other elements of a list, which then appear as puts at their new positions. */
struct changed_element {
  enum element_state state;  /* ELEMENT_UNCHANGED occurs only if the change is `whole` */
  struct slice field;        /* of a hash, or the member of a set or sorted set */
  struct slice value;        /* of a hash field or list element, or a score for zset_score_of; empty if deleted */
  uint64_t deadline_ms;      /* the expiry time of a hash field, or 0 */
  int64_t position;          /* in a list; subtract list_first_position to get the index. In a string, the offset */
  struct stream_entry entry; /* of a stream; only the ID if deleted */
};

/* Lists the elements that a CHANGE_COLLECTION or CHANGE_SPLIT_STRING shows, in no particular order. If the change is
 * `whole`, removed elements may be absent instead of ELEMENT_DELETED. Consumer groups are not listed. Set *at to {0}
 * first. Returns false at the end. */
struct element_cursor {
  size_t offset;
  unsigned record;
};
bool change_next_element(const struct change *, struct element_cursor *at, struct changed_element *);
/* The same for the groups, consumers and pending entries of a stream. */
bool change_next_group_record(const struct change *, struct element_cursor *at, struct stream_record *,
                              enum element_state *);

#endif
