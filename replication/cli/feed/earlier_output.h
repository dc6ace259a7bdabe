/* Checks the output file of an earlier run of `dabbawal feed` against a node. A node cannot know that a reader has
 * followed a primary that it has never heard of, but the file's last position shows it. */
#ifndef DW_CLI_FEED_EARLIER_OUTPUT_H
#define DW_CLI_FEED_EARLIER_OUTPUT_H

#include "dabbawal_feed.h"

/* Returns the last position in the last MiB of the file. It is zero if there is none, or if `fd` is not a regular
 * file that can be read. */
dw_position earlier_output_position(int fd);
/* The same for n bytes of output. It changes them, and needs room for one more. */
dw_position earlier_output_search(char *text, size_t n);

/* Sets *kept to the last LSN that the node's history shares with the position's, or to 0 if that is unknown, or to
 * UINT64_MAX if they have not diverged. Errors: those of feed_client_open. */
int earlier_output_check(const char *address, const dw_position *, unsigned patience_ms, dw_lsn *kept);

#endif
