/* The generated parts of the man pages, shell completions and sample configuration file. They come from the tables of
 * options (replication/server/config/config_table.c, replication/router/options.c) and of the CLI's commands
 * (replication/cli/commands.c). main.c inserts them into the templates and checks the stream for write errors. */
#ifndef DW_MANUAL_PARTS_H
#define DW_MANUAL_PARTS_H

#include <stdio.h>

#include "replication/router/options.h"
#include "replication/server/config/config_help.h"

/* man.c */
void man_overview(FILE *);
void man_commands(FILE *);
void man_access(FILE *);
void man_tool_exit_codes(FILE *);
void man_daemon_exit_codes(FILE *);
void man_primary_options(FILE *);
void man_follower_options(FILE *);
void man_router_options(FILE *);
void man_settings(FILE *);

/* sample_config.c */
void sample_settings(FILE *);
/* Writes sentences about an option into `out`: the values it accepts (if `what_it_takes`), which daemon needs it,
 * and whether it can be changed at run time. */
void sample_terms(const struct option *, bool what_it_takes, char *out, size_t cap);

/* completion.c */
void completion_bash(FILE *);
void completion_zsh(FILE *);
void completion_fish_tool(FILE *);
void completion_fish_primary(FILE *);
void completion_fish_follower(FILE *);
void completion_fish_router(FILE *);

#endif
