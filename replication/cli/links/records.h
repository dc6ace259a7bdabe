/* What `dabbawal link`, `merge`, `conflicts` and `prepared` share: sending a command, and printing its reply as text or
 * JSON. Functions that take `command` print their errors and return an exit code. */
#ifndef DW_CLI_LINKS_RECORDS_H
#define DW_CLI_LINKS_RECORDS_H

#include "dabbawal_links.h"
#include "replication/cli/feed/feed_client.h"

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
void record_print_text(const struct record *, const char *before, const char *name);   /* without control characters */
void record_print_quoted(const struct record *, const char *before, const char *name); /* for keys and values */

/* Prints the replies of one node. Set the first part, and zero the rest. */
struct record_output {
  const char *command;
  bool json;
  const char *none;                     /* the text for an empty list; NULL: the reply is one record, and not a list */
  const char *const *columns;           /* the field names, ending with NULL, if the reply has only values */
  void (*print)(const struct record *); /* as text, with the line feed */

  struct feed_client *client;
  uint64_t printed, last_id;
};
int records_open(struct record_output *, const char *node);
int records_print(struct record_output *, const char *const *words); /* `words` ends with NULL */
/* Ends the output unless `code` is a failure, and disconnects. Call it even if records_open has failed. */
int records_close(struct record_output *, int code);
int records_show(struct record_output, const char *node, const char *const *words); /* all three */

/* Sends a command to the primary of the node's cluster, and prints "OK". */
int records_change(const char *command, const char *node, const char *const *words);
int records_send(const char *command, const char *node, const char *const *words); /* the same, but prints nothing */

#endif
