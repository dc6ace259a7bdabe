/* Libraries of functions, and sets of them, as they are kept in memory. README.md describes the design.
 *
 * Both are immutable and reference-counted, so any thread may use and release them. */
#ifndef DW_RESP_FUNCTIONS_LIBRARY_H
#define DW_RESP_FUNCTIONS_LIBRARY_H

#include "engine/collections/collection.h"
#include "replication/server/resp/lua/vm.h"

/* Flag i of a function or script is bit i, and is stored as that. Only the first has an effect. The others concern
 * Redis states that a node is never in. The list ends with NULL. */
extern const char *const script_flag_names[];
#define SCRIPT_NO_WRITES 1u

/* The slices point into the library's record. */
struct function {
  struct slice name, description; /* description.data is NULL if there is none */
  uint64_t flags;
  const struct library *library; /* only in a set */
};

struct library {
  atomic_uint refs;
  char sha[SHA_DIGITS + 1]; /* of the code */
  struct slice name, code;
  struct slice functions; /* for function_next */
  size_t function_count;
  size_t record_n;
  uint8_t record[];
};

/* A record is library_begin_record followed by function_append for each function. They return DW_OK or DW_NO_MEMORY. */
int library_begin_record(struct buf *record, struct slice name, struct slice code);
int function_append(struct buf *record, const struct function *);
/* Removes the first function from *rest. Returns false if there is none. */
bool function_next(struct slice *rest, struct function *);

/* Copies the record. Returns DW_OK, DW_CORRUPT or DW_NO_MEMORY. */
int library_create(const char *sha, struct slice record, struct library **);
struct library *library_hold(struct library *);
void library_release(struct library *); /* accepts NULL */

/* Parses the first line of a library, such as "#!lua name=shop". Returns DW_INVALID with Valkey's message. */
int library_parse_header(struct slice code, struct slice *name);
struct slice library_body(struct slice code); /* the code from its first line break on, so that line numbers stay */
/* `kind` is "Library" or "Function". Returns DW_INVALID with Valkey's message. */
int library_check_name(const char *kind, struct slice name);

struct library_set {
  atomic_uint refs;
  size_t count, function_count;
  struct library **libraries; /* sorted by name */
  struct function *functions; /* sorted by name, ignoring case */
  struct buf index;           /* the SHA-1 of each library; equal sets have equal indexes */
};

/* Takes its own references to the libraries. Returns DW_INVALID if a name occurs twice, or DW_NO_MEMORY. */
int library_set_create(struct library *const *, size_t count, struct library_set **);
struct library_set *library_set_hold(struct library_set *); /* accepts NULL */
void library_set_release(struct library_set *);             /* accepts NULL */
/* These return NULL if the name is unknown. The result lives as long as the set. */
const struct library *library_set_find(const struct library_set *, struct slice name);
const struct function *library_set_find_function(const struct library_set *, struct slice name);

#endif
