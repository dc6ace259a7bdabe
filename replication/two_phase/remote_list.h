/* Lists of a remote cluster's addresses, separated by commas. Pure. */
#ifndef DW_TWO_PHASE_REMOTE_LIST_H
#define DW_TWO_PHASE_REMOTE_LIST_H

#include <stdbool.h>

#include "dabbawal_collections.h"
#include "dabbawal_links.h"

/* Lists the Redis ports of the primary and of the followers that a reply to INFO names. */
void remote_list_from_info(dw_bytes info, char list[DW_LINK_REMOTES_BYTES]);

bool remote_list_has(const char *list, const char *address);
/* Appends those addresses of `more` that are valid and new, as far as a prepare accepts them. */
void remote_list_add(char list[DW_LINK_REMOTES_BYTES], const char *more);

#endif
