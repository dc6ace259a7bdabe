/* Helpers that the connection commands share with other commands. */
#ifndef DW_RESP_COMMANDS_SESSION_H
#define DW_RESP_COMMANDS_SESSION_H

#include "dabbawal.h"
#include "replication/server/resp/clients.h"
#include "replication/server/resp/command.h"

/* Reserves memory for a reply that repeats the arguments from index `first` on. Returns false if an error has been
 * sent. */
bool reserve_echo_reply(struct conn *, const struct cmd *, size_t first);
/* Validates and sets one of the connection's labels. Returns false if it was not set and an error has been sent. */
bool set_client_label(struct conn *, enum client_label, const uint8_t *name, size_t n);
/* Writes the server address that this client has connected to, or "" if it is unknown. */
void client_local_address(const struct conn *, char out[DW_ADDRESS_BYTES]);
/* Returns how many connections CLIENT LIST shows to this one. */
uint32_t client_list_length(const struct conn *);

#endif
