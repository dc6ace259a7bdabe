/* The coordinator's record of the regions that are in sync, and how a node asks for it. No I/O.
 * engine/membership/REGIONS.md explains the protocol. */
#ifndef DW_MEMBERSHIP_REGION_RECORD_H
#define DW_MEMBERSHIP_REGION_RECORD_H

#include <stdbool.h>
#include <stdint.h>

#include "dabbawal_members.h"

struct region_names {
  uint32_t count;
  char name[DW_MAX_REGIONS][DW_REGION_BYTES];
};

bool region_names_has(const struct region_names *, const char *name);
bool region_names_equal(const struct region_names *, const struct region_names *); /* in any order */
bool region_names_add(struct region_names *, const char *name); /* returns false if the list is full */
/* The names, separated by ", ". Returned by value for use in printf arguments. */
struct region_text {
  char text[DW_MAX_REGIONS * (DW_REGION_BYTES + 2)];
};
struct region_text region_names_text(const struct region_names *);

struct region_record {
  int64_t revision;    /* 0: the key does not exist */
  uint64_t since;      /* member_record.regions.since; any other value, such as 0, means that the record is missing */
  uint64_t term;       /* a primary of a lower term must neither trust nor change the record */
  uint64_t epoch, lsn; /* a candidate's log must reach this position */
  struct region_names in_sync;
};

/* A node has at most one request. A new id replaces the previous request. */
struct region_request {
  uint64_t id; /* 0: there is none */
  bool write;  /* put `record` if the key has `record.revision`. Otherwise, read the key after this request was made */
  bool leased; /* only while this node is the primary and holds the lease */
  bool urgent; /* a read must not wait for the next regular poll */
  struct region_record record;
};

struct region_reply {
  uint64_t id;
  /* A write: DW_OK, DW_CONFLICT if a condition failed, or any other error if it may or may not have been done. */
  int rc;
  struct region_record record; /* of a read that returned DW_OK */
};

#endif
