/* What `dabbawal link`, `merge`, `conflicts` and `prepared` share: printing a reply as text or JSON. Functions that
 * take a record_output or a call print their errors and return an exit code. */
#ifndef DW_CLI_LINKS_RECORDS_H
#define DW_CLI_LINKS_RECORDS_H

#include "dabbawal_links.h"
#include "replication/cli/feed/feed_client.h"
#include "replication/cli/request.h"

#define RECORD_FIELDS (32u + DW_MAX_LINK_PREFIXES)

/* One map of a reply. It points into the reply. Each element of the list "prefixes" or "keys" is a field with that
 * name. */
struct record {
  size_t count;
  struct {
    dw_bytes name, value;
  } at[RECORD_FIELDS];
};
bool bytes_are(dw_bytes, const char *text);
dw_bytes record_bytes(const struct record *, const char *name); /* `data` is NULL if the field is missing */
uint64_t record_number(const struct record *, const char *name);
void record_copy(const struct record *, const char *name, char *out, size_t cap);      /* without control characters */
void record_print_text(const struct record *, const char *before, const char *name);   /* without control characters */
void record_print_quoted(const struct record *, const char *before, const char *name); /* for keys and values */

/* Calls `fn` for each map of the client's last reply, until it fails. Returns a DW_ code, and prints nothing. */
int records_each(const struct feed_client *, int (*fn)(void *arg, const struct record *), void *arg);

struct record_layout {
  void (*print)(const struct record *); /* as text, with the line feed */
  const char *none;                     /* the text for an empty list; NULL: the reply is one record, and not a list */
  const char *const *columns;           /* the field names, ending with NULL, if the reply has only values */
  const char *const *request;           /* for records_report */
};

/* Prints the replies of the node in the call's first argument. */
struct record_output {
  const struct cli_call *call;
  const struct record_layout *layout;
  struct feed_client *client;
  uint64_t printed, last_id;
};
int records_open(struct record_output *, struct cli_call *, const struct record_layout *);
int records_print(struct record_output *, const char *const *words); /* `words` ends with NULL */
/* Ends the output unless `code` is a failure, and disconnects. Call it even if records_open has failed. */
int records_close(struct record_output *, int code);
int records_show(struct cli_call *, const struct record_layout *, const char *const *words); /* all three */
int records_report(struct cli_call *); /* a `run` for rows with REPORT */

/* For the tables of these commands. */
extern bool records_json;
/* clang-format off */
#define AS_JSON \
  SWITCH("--json", records_json, "print JSON; bytes that are not text appear as an object with the field base64")
#define REPORT(...) .data = &(const struct record_layout){__VA_ARGS__}
#define TO_PRIMARY " NODE is any node; the command finds its primary."
#define MULTI_PRIMARY "multi-primary replication"
/* clang-format on */

#endif
