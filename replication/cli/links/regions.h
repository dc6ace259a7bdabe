/* The `run` functions of `dabbawal link join` and `link replace`, whose rows are in link.c. */
#ifndef DW_CLI_LINKS_REGIONS_H
#define DW_CLI_LINKS_REGIONS_H

#include "dabbawal_links.h"
#include "replication/cli/cli.h"

/* The options of all `dabbawal link` commands. */
extern struct link_flags {
  const char *prefix[DW_MAX_LINK_PREFIXES], *remote_user, *credentials, *rate, *priority, *old, *timeout;
  size_t prefixes;
  bool force, dry_run;
} link_flag;

int regions_join(struct cli_call *);
int regions_replace(struct cli_call *);

#endif
