/* Streams: entries in the order of their IDs (stream.c), and consumer groups (stream_groups.c).
 *
 * The collection's `count` is the number of entries, and `bytes` is the size of their fields and values. An empty
 * stream keeps its key. Slices in a result are valid until the next read or change of the stream, unless they are the
 * caller's own. A lookup of something that does not exist returns DW_NOT_FOUND, and the handle stays usable. */
#ifndef DW_ENGINE_COLLECTIONS_STREAM_H
#define DW_ENGINE_COLLECTIONS_STREAM_H

#include "engine/collections/tree/tree.h"

#define STREAM_NAME_BYTES 500u  /* the longest name of a group or a consumer */
#define STREAM_NEVER UINT64_MAX /* in place of a time */
#define STREAM_UNKNOWN (-1)     /* a number of entries that cannot be determined */

struct stream_id {
  uint64_t ms, seq;
};
#define STREAM_MIN_ID ((struct stream_id){0, 0})
#define STREAM_MAX_ID ((struct stream_id){UINT64_MAX, UINT64_MAX})

static inline int stream_id_compare(struct stream_id a, struct stream_id b) {
  return a.ms != b.ms ? (a.ms < b.ms ? -1 : 1) : (a.seq > b.seq) - (a.seq < b.seq);
}
/* These step to the next or the previous ID. They return false if the ID has wrapped around. */
static inline bool stream_id_increment(struct stream_id *id) {
  return ++id->seq || ++id->ms;
}
static inline bool stream_id_decrement(struct stream_id *id) {
  return id->seq-- || id->ms--;
}

struct stream_state {
  struct stream_id last_id;        /* new entries must have greater IDs */
  struct stream_id max_deleted_id; /* the greatest ID that stream_delete has removed; trimming does not change it */
  uint64_t entries_added;          /* since the stream was created */
};
struct stream_state stream_get_state(const struct collection *);
void stream_set_state(struct collection *, struct stream_state); /* last_id must not be less than any entry's ID */
uint64_t stream_group_count(const struct collection *);

/* ---- entries --------------------------------------------------------------------------------------- */

struct stream_entry {
  struct stream_id id;
  struct slice strings; /* field, value, field, value and so on; read them with stream_take_string */
  size_t string_count;
};

/* Appends a field or a value to the `strings` of a new entry. The caller frees the buffer. */
int stream_append_string(struct buf *strings, struct slice);
/* Removes the first field or value from *strings. Returns false at the end. */
bool stream_take_string(struct slice *strings, struct slice *string);

/* Appends an entry, and advances last_id and entries_added. Returns DW_INVALID unless the ID is greater than last_id.
 */
int stream_add(struct collection *, struct stream_id, struct slice strings);
int stream_find(struct collection *, struct stream_id, struct stream_entry *);
int stream_delete(struct collection *, struct stream_id);
/* Finds the ID of the first or the last entry. It is 0-0 if the stream is empty. */
int stream_edge_id(struct collection *, bool last, struct stream_id *);
/* Removes the oldest entry for as long as there are more than max_length or its ID is less than min_id, but at most
 * `limit` entries. The cost is that of the removed or of the kept part, whichever is less. */
int stream_trim(struct collection *, uint64_t max_length, struct stream_id min_id, uint64_t limit, uint64_t *removed);

/* ---- groups, consumers and pending entries --------------------------------------------------------- */

struct stream_group {
  struct slice name;
  struct stream_id last_id; /* of the entry that was delivered last */
  int64_t entries_read;     /* the position of that entry among all that were ever added, or STREAM_UNKNOWN */
  uint64_t consumers, pending;
};

struct stream_consumer {
  struct slice name;
  uint64_t seen_ms; /* when it last tried to read or claim entries */
  uint64_t pending;
  uint64_t active_ms; /* when it last got a pending entry, or STREAM_NEVER */
};

/* An entry that was delivered and not yet acknowledged. The entry itself may have been deleted. */
struct stream_pending {
  struct stream_id id;
  struct slice consumer;
  uint64_t delivered_ms, deliveries;
};

int stream_find_group(struct collection *, struct slice name, struct stream_group *);
int stream_find_consumer(struct collection *, struct slice group, struct slice name, struct stream_consumer *);
int stream_find_pending(struct collection *, struct slice group, struct stream_id, struct stream_pending *);

/* These create or update. A consumer's group must exist, and so must a pending entry's consumer. They maintain the
 * numbers of groups, consumers and pending entries. The names must not be from a lookup in the same stream. */
int stream_put_group(struct collection *, struct slice name, struct stream_id last_id, int64_t entries_read);
int stream_put_consumer(struct collection *, struct slice group, struct slice name, uint64_t seen_ms);
/* Like stream_put_consumer, which sets both of the consumer's times, but leaves active_ms unchanged. */
int stream_put_idle_consumer(struct collection *, struct slice group, struct slice name, uint64_t seen_ms);
int stream_put_pending(struct collection *, struct slice group, const struct stream_pending *);

/* Removing a group or a consumer also removes what belongs to it, one record at a time. */
int stream_remove_group(struct collection *, struct slice name);
int stream_remove_consumer(struct collection *, struct slice group, struct slice name);
int stream_remove_pending(struct collection *, struct slice group, struct stream_id);

/* Advances last_id and entries_read in *group past the next entry, which is being delivered. Stores nothing. */
int stream_advance_group(struct collection *, struct stream_group *group, struct stream_id);
/* The same, but faster, if the entry that was delivered last still exists. */
int stream_advance_group_again(struct collection *, struct stream_group *group, struct stream_id);
/* Finds the number of entries that have not been delivered to the group. Deleted entries can make it unknown. */
int stream_group_lag(struct collection *, const struct stream_group *, int64_t *lag, bool *known);

/* ---- cursors --------------------------------------------------------------------------------------- */

/* Lists one kind of item. Zero-initialize the struct; its fields are private. While a cursor is in use, the caller may
 * change or remove the items that it has been given, and items of other kinds. */
struct stream_cursor {
  struct tree_cursor tree;
  struct buf prefix;
  struct stream_id end;
};
void stream_cursor_free(struct stream_cursor *);

/* Ranges include both ends, and `min` is the lower end in reverse too. Groups and consumers are listed by name. */
int stream_seek_entries(struct stream_cursor *, struct collection *, struct stream_id min, struct stream_id max,
                        bool reverse);
int stream_seek_groups(struct stream_cursor *, struct collection *);
int stream_seek_consumers(struct stream_cursor *, struct collection *, struct slice group);
/* Lists the pending entries of one consumer, or of the whole group if `consumer` is NULL. */
int stream_seek_pending(struct stream_cursor *, struct collection *, struct slice group, const struct slice *consumer,
                        struct stream_id min, struct stream_id max, bool reverse);

/* These return DW_NOT_FOUND at the end. The name of a group or a consumer is valid until the cursor moves again. */
int stream_next_entry(struct stream_cursor *, struct stream_entry *);
int stream_next_group(struct stream_cursor *, struct stream_group *);
int stream_next_consumer(struct stream_cursor *, struct stream_consumer *);
int stream_next_pending(struct stream_cursor *, struct stream_pending *);
int stream_next_id(struct stream_cursor *, struct stream_id *); /* of an entry or a pending entry, without reading it */

/* ---- for readers of the log ------------------------------------------------------------------------ */

enum stream_record_kind { STREAM_CONSUMER = 'C', STREAM_ENTRY = 'E', STREAM_GROUP = 'G', STREAM_PENDING = 'P' };

/* The member that `kind` names is set. So is group.name, unless the record is an entry. */
struct stream_record {
  enum stream_record_kind kind;
  struct stream_entry entry;
  struct stream_group group;
  struct stream_consumer consumer;
  struct stream_pending pending;
};
/* Parses a record. For a delete, pass NULL as the value; only the names and the ID in the key are then set. The result
 * points into the arguments. Returns false for other kinds of record and for malformed ones. */
bool stream_parse_record(struct slice key, const struct slice *value, struct stream_record *);

#endif
