/* Reading a node's status, which may be of any release or of no node at all: what is missing, or of another type, is
 * "not known". And the words for what is read. Pure; any object may be NULL. */
#ifndef DW_SERVER_FIELDS_H
#define DW_SERVER_FIELDS_H

#include <cjson/cJSON.h>
#include <stdbool.h>

#define FIELD_UNKNOWN (-1.0)

const cJSON *field_object(const cJSON *, const char *name); /* NULL: there is none */
const cJSON *field_list(const cJSON *, const char *name);   /* likewise */
const char *field_text(const cJSON *, const char *name);    /* or ""; it may hold control characters */
const char *field_id(const cJSON *, const char *name);      /* a node's: 1 to 20 digits, not 0; or "" */
double field_number(const cJSON *, const char *name);       /* 0 to 2^64; or FIELD_UNKNOWN */
bool field_signed(const cJSON *, const char *name, double *);
bool field_true(const cJSON *, const char *name);
bool field_false(const cJSON *, const char *name); /* it says so: not the same as !field_true */
bool field_is(const cJSON *, const char *name, const char *text);
/* The first object in the list of that name whose `key` is this text. NULL: none, or the text is "". */
const cJSON *field_find(const cJSON *, const char *list, const char *key, const char *text);
/* What people see for the node with this id: the name that the status gives it, else its listening address, else `id`
 * itself. A name or address that is returned has fewer than NODE_LABEL_BYTES bytes and needs no escaping. */
#define NODE_LABEL_BYTES 64u
const char *field_node_label(const cJSON *status, const char *id);

bool field_gets_log(const cJSON *, const char *name); /* the state of that name is of a link that carries the log */
bool field_connected(const cJSON *follower); /* an entry of `followers` that gets the log or a checkpoint */
bool field_is_status(const cJSON *);
/* HOST:PORT that another machine could dial, and nothing that the tool would take for a path or an option. */
bool field_is_address(const char *);

/* By value, so that they can stand among the arguments of a printf. */
struct words {
  char text[32];
};
struct words words_time(double ms);     /* "12 ms", "3.5 s", "20 min", "5.0 h", "12 days"; "unknown" if negative */
struct words words_bytes(double bytes); /* "1.5 MB"; likewise */

#endif
