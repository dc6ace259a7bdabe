/* Tables of plain status fields. One row declares a struct member's JSON field and its metric:
 *
 *   {FIELD(dw_status, commits), METRIC_COUNTER, "commits_total", "Commits since the node started."},
 *
 * A row may end after FIELD if the member has no metric, and a table ends with {0}. Both outputs follow the order of
 * the rows. Computed and conditional values are code beside the calls of json_fields and expose_fields. */
#ifndef DW_STATUS_FIELD_TABLE_H
#define DW_STATUS_FIELD_TABLE_H

#include <stddef.h>

#include "replication/util/json.h"

enum metric_kind {
  METRIC_GAUGE,
  METRIC_COUNTER,
  METRIC_SECONDS,       /* a gauge whose value is given in milliseconds; UINT64_MAX becomes +Inf */
  METRIC_WHOLE_SECONDS, /* a gauge whose value is given in milliseconds and rounded down */
  METRIC_HISTOGRAM      /* not for tables */
};

enum member_type { MEMBER_U64 = 1, MEMBER_U32, MEMBER_INT_FLAG, MEMBER_BOOL, MEMBER_TEXT };

struct field_spec {
  const char *name; /* in JSON; NULL if the member is only a metric */
  size_t offset;
  enum member_type type;
  enum metric_kind kind;
  const char *metric, *help; /* the name has no "dabbawal_" */
  bool null_if_unknown;      /* UINT64_MAX becomes null in JSON */
};

/* An int is a flag, as in the public structs, and a text must be a char array. */
/* clang-format off */
#define FIELD_AS(json_name, owner, member) .name = (json_name), .offset = offsetof(owner, member), \
  .type = _Generic(((owner *)0)->member, uint64_t: MEMBER_U64, uint32_t: MEMBER_U32, int: MEMBER_INT_FLAG, \
                   bool: MEMBER_BOOL, char *: MEMBER_TEXT)
/* clang-format on */
#define FIELD(owner, member) FIELD_AS(#member, owner, member)

/* In both functions, `owner` points to the struct that the rows name. */
uint64_t field_spec_value(const struct field_spec *, const void *owner);      /* 0 or 1 for a flag; 0 for a text */
bool json_fields(cJSON *, const struct field_spec *table, const void *owner); /* returns false as in json.h */

#endif
