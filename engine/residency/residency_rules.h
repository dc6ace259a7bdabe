/* The residency rules as they are stored, and the decision whether data may be sent somewhere. Pure.
 *
 *   NS_RESIDENCY  RESIDENCY_RECORD_KEY -> entry*                   sorted by kind and name
 *   entry := kind:u8 name_bytes:u16 regions_bytes:u8 name regions   regions := region[,region...]
 *
 * Except for residency_record_check, the functions need a valid record. An empty record has no entries. */
#ifndef DW_ENGINE_RESIDENCY_RESIDENCY_RULES_H
#define DW_ENGINE_RESIDENCY_RESIDENCY_RULES_H

#include <stdbool.h>

#include "dabbawal_collections.h"
#include "dabbawal_residency.h"
#include "wal/base/bytes.h"

#define RESIDENCY_RECORD_KEY "all"

struct residency_entry {
  dw_residency_kind kind;
  dw_bytes name, regions;
};

static inline dw_bytes residency_text(const char *text) {
  return (dw_bytes){text, strlen(text)};
}

int residency_regions_check(dw_bytes regions);             /* returns DW_INVALID, with advice */
int residency_entry_check(const struct residency_entry *); /* likewise */
int residency_record_check(dw_bytes record);               /* returns DW_CORRUPT */
/* Takes the first entry from *record, which it points into. Returns false at the end. */
bool residency_next(dw_bytes *record, struct residency_entry *);
int residency_entry_append(struct buf *, const struct residency_entry *); /* Errors: DW_NO_MEMORY */
/* Appends the record with the entry set or removed. Errors: DW_NOT_FOUND, DW_INVALID if it is full, DW_NO_MEMORY. */
int residency_record_change(dw_bytes record, const struct residency_entry *, bool remove, struct buf *out);

/* Returns the URL as the record has it, which is without slashes at its end. */
dw_bytes residency_archive_name(dw_bytes url);
dw_bytes residency_archive_regions(dw_bytes record, dw_bytes url); /* empty if the archive is not declared */

/* A node, client or archive that is to get data. */
struct recipient {
  const char *who;  /* the subject of the error message, such as "node db3" */
  dw_bytes regions; /* where it is known to be; all of them must be permitted. Empty if that is not known */
  dw_bytes keys;    /* the prefix of the keys that it gets; empty for all keys */
  bool one_key;     /* `keys` is a whole key instead */
};
/* Returns DW_OK, or DW_RESIDENCY with a message that names the first rule that forbids it. */
int residency_decide(dw_bytes record, const struct recipient *);
/* Returns DW_RESIDENCY unless the rules of another cluster keep the keys with this prefix at least as strictly as ours.
 * Otherwise that cluster could pass them on to its followers, archives and links. */
int residency_decide_forwarding(dw_bytes ours, dw_bytes theirs, const char *cluster, dw_bytes prefix);

/* A name as printable ASCII, with other bytes as \xNN. */
struct residency_name {
  char text[4 * DW_RESIDENCY_NAME_BYTES];
};
struct residency_name residency_name(dw_bytes);
/* For messages: "the prefix 'eu:'", "the whole cluster" or "the archive URL". */
struct residency_title {
  char text[120];
};
struct residency_title residency_title(dw_residency_kind, dw_bytes name);

#endif
