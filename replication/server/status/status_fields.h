/* Reads and formats the fields of a JSON status. The status may come from any release, or may be malformed: a field
 * that is missing or has the wrong type is treated as unknown. Any object argument may be NULL. Returned pointers
 * are valid as long as the object is. Does no I/O. */
#ifndef DW_STATUS_STATUS_FIELDS_H
#define DW_STATUS_STATUS_FIELDS_H

#include <cjson/cJSON.h>
#include <stdbool.h>

#include "replication/stream/follower_reasons.h"

#define FIELD_UNKNOWN (-1.0)

const cJSON *field_object(const cJSON *, const char *name); /* NULL if missing */
const cJSON *field_list(const cJSON *, const char *name);   /* NULL if missing */
const char *field_text(const cJSON *, const char *name);    /* "" if missing; may contain control characters */
const char *field_id(const cJSON *, const char *name);      /* a nonzero node id of up to 20 digits, or "" */
double field_number(const cJSON *, const char *name);       /* 0 to 2^64, or FIELD_UNKNOWN */
bool field_signed(const cJSON *, const char *name, double *);
bool field_true(const cJSON *, const char *name);
bool field_false(const cJSON *, const char *name); /* true only if the field is present and false */
bool field_is(const cJSON *, const char *name, const char *text);
/* Returns the first object in the array `list` whose field `key` equals `text`. Returns NULL if there is none or
 * `text` is "". */
const cJSON *field_find(const cJSON *, const char *list, const char *key, const char *text);
/* Returns the display name of the node with this id: its name in the status, else its listening address, else `id`
 * itself. A returned name or address is shorter than NODE_LABEL_BYTES and needs no escaping. */
#define NODE_LABEL_BYTES 64u
const char *field_node_label(const cJSON *status, const char *id);

bool field_gets_log(const cJSON *, const char *name); /* the state in this field is streaming or catching-up */
bool field_connected(const cJSON *follower);          /* this entry of `followers` receives the log or a checkpoint */
bool field_has_record(const cJSON *status);           /* the node's members come from a membership record */
/* Returns the entry of another member in `quorum.peers` or `quorum.learners`, or NULL. */
const cJSON *field_member(const cJSON *status, const char *id);
/* Returns the entry of any member, including the node itself, in `membership.members`, or NULL. */
const cJSON *field_membership_entry(const cJSON *status, const char *id);
/* These read the reason fields. Older releases have none, so their message texts are matched instead. */
/* Why a connection ended: `field` is "primary_reason" in a status, or "reason" in a follower. `text` is the message. */
enum link_end field_link_end(const cJSON *, const char *field, const char *text);
bool field_failover_is(const cJSON *status, const char *state); /* a value of `failover_state` */
bool field_failover_may_lose(const cJSON *status);
bool field_held_back(const cJSON *coordinator); /* there is no primary, and the node is not a candidate */
/* Returns the LSN at which this epoch ends in the node's log, or FIELD_UNKNOWN if the status does not list it. */
double field_end_of_epoch(const cJSON *status, double epoch);

bool field_uses_regions(const cJSON *status); /* the cluster setting ack-regions is 1 or more */
/* Returns true if the node knows that the cluster has continued without this region. */
bool field_region_out_of_sync(const cJSON *status, const char *region);
bool field_lacks_region(const cJSON *status, const cJSON *member); /* it cannot get a vote until it has a region */
bool field_is_status(const cJSON *);
/* Returns true for a HOST:PORT that another machine could connect to, and that the CLI cannot mistake for a path or
 * an option. */
bool field_is_address(const char *);

/* A formatted value. It is returned by value so that it can be used directly as a printf argument. */
struct words {
  char text[32];
};
struct words words_time(double ms);     /* "12 ms", "3.5 s", "20 min", "5.0 h", "12 days"; "unknown" if negative */
struct words words_bytes(double bytes); /* "1.5 MB"; "unknown" if negative */

#endif
