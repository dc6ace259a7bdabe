/* Checks the credentials with which a participant would log in to its decider. */
#ifndef DW_TWO_PHASE_CREDENTIALS_H
#define DW_TWO_PHASE_CREDENTIALS_H

#include "dabbawal.h"

/* Returns DW_INVALID unless this node has the credentials `name`, and their file `remotes` lists all of the addresses.
 * A client chooses the addresses, so the operator must say where the credentials may be sent. Does nothing if either
 * string is NULL or empty. Any thread may call it; it reads small files. */
int two_phase_check_credentials(dw_engine *, const char *name, const char *remotes);
/* Reads that file as a list for address_next, which the caller frees. Errors: DW_INVALID, DW_NO_MEMORY. */
int two_phase_allowed_addresses(dw_engine *, const char *name, char **list);

#endif
