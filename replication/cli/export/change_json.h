/* Writes changes as JSON Lines, for `dabbawal feed` and `dabbawal export`. replication/cli/export/README.md describes
 * the format. Each function appends one line with its line feed. If it fails with DW_NO_MEMORY, it has appended
 * nothing. */
#ifndef DW_CLI_EXPORT_CHANGE_JSON_H
#define DW_CLI_EXPORT_CHANGE_JSON_H

#include "dabbawal_feed.h"
#include "replication/cli/export/record_text.h"

/* A line of the feed. Appends nothing for an unknown kind. */
int change_json(struct buf *out, const dw_change *);
/* A line of an export, which has only the data of a record (record_text.h). */
int record_json(struct buf *out, const dw_change *);
/* Appends bytes as a JSON string, or as {"base64":"..."} if they are not text. It adds no line feed. */
void change_json_bytes(struct line *, dw_bytes);

#endif
