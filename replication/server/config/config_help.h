/* Describes the options and exit codes, so that --help, the man pages, the sample configuration file and
 * docs/reference/configuration.md agree. */
#ifndef DW_CONFIG_CONFIG_HELP_H
#define DW_CONFIG_CONFIG_HELP_H

#include "replication/server/config/config.h"

struct option_facts {
  char usual[32];  /* the default in configuration file syntax; "" if there is none */
  char range[100]; /* such as "1ms to 1d" or "1 or more"; "" if the option is not numeric */
  char words[100]; /* the allowed keywords, such as "disk|os"; "" if there are none */
  bool setting;    /* true if the option is allowed in a configuration file */
};
struct option_facts option_facts(const struct option *);

/* Prints the options that this program has, under their headings. */
void config_help_options(FILE *, struct option_list, enum daemon_kind);

/* Returns a static description of exit code `i`, or NULL if `i` is greater than the highest code. */
const char *config_exit_code(size_t i);

#endif
