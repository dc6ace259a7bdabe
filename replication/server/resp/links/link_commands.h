/* DW.LINK: the settings of links, and the source's side of their connections. */
#ifndef DW_RESP_LINKS_LINK_COMMANDS_H
#define DW_RESP_LINKS_LINK_COMMANDS_H

#include "replication/server/resp/command.h"

enum handled link_pull_command(struct conn *, const struct cmd *);
void link_sender_close(struct conn *); /* accepts a connection that has no sender */

#endif
