/* What there is to say about an option of the table, in the same words for --help, man pages, sample file and
 * docs/reference/configuration.md. */
#ifndef DW_SERVER_CONFIG_HELP_H
#define DW_SERVER_CONFIG_HELP_H

#include "replication/server/config/config.h"

struct option_facts {
  char usual[32];  /* the default as a file may say it; "": there is none that could be given */
  char range[100]; /* "1ms to 1d", "1 or more"; "": it is no amount */
  char words[100]; /* "disk|os"; "": it takes none */
  bool setting;    /* it may stand in a file */
};
struct option_facts option_facts(const struct option *);

/* What exit code i means; NULL behind the last. */
const char *config_exit_code(size_t i);

#endif
