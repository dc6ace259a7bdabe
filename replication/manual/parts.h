/* The parts of man pages, completion and sample file that are made of the two tables: the daemons' options
 * (replication/server/config/config_table.c) and the tool's commands (cli/commands.c). main.c puts them into the templates. */
#ifndef DW_MANUAL_PARTS_H
#define DW_MANUAL_PARTS_H

#include <stdio.h>

#include "replication/server/config/config_help.h"

/* man.c */
void man_overview(FILE *);
void man_commands(FILE *);
void man_access(FILE *);
void man_tool_exit_codes(FILE *);
void man_daemon_exit_codes(FILE *);
void man_primary_options(FILE *);
void man_follower_options(FILE *);
void man_settings(FILE *);

/* sample.c */
void sample_settings(FILE *);
/* Sentences: what it takes, who needs it, and whether it changes while running. */
void sample_terms(const struct option *, bool what_it_takes, char *out, size_t cap);

/* completion.c */
void completion_bash(FILE *);
void completion_zsh(FILE *);
void completion_fish_tool(FILE *);
void completion_fish_primary(FILE *);
void completion_fish_follower(FILE *);

#endif
