/* The entry point of the `dabbawal` CLI. commands.c lists the commands, and each command has its own file. */
#include <errno.h>
#include <stdbool.h>
#include <stdio.h>
#include <string.h>

#include "replication/cli/commands.h"
#include "replication/cli/connect_options.h"
#include "replication/cli/help.h"
#include "replication/server/config/config.h"
#include "replication/server/process/build_info.h"
#include "wal/base/process/standard_fds.h"

/* Turns a failed write to stdout into a failing exit code. Otherwise a user might delete data in the belief that the
 * redirected output is a complete copy. */
static int check_stdout(int code) {
  if (!ferror(stdout) && fflush(stdout) == 0) return code;
  fprintf(stderr, "dabbawal: cannot write to standard output: %s\n", strerror(errno));
  return code ? code : EXIT_RUNTIME;
}

static bool asks_for_help(const char *arg) {
  return strcmp(arg, "--help") == 0 || strcmp(arg, "-h") == 0;
}

/* If help is requested anywhere on the command line, prints help for the first two words and returns the exit code.
 * Returns -1 otherwise. */
static int help(int argc, char **argv) {
  const char *words[2] = {NULL, NULL};
  bool asked = strcmp(argv[1], "help") == 0;
  for (int i = asked ? 2 : 1, n = 0; i < argc; i++)
    if (asks_for_help(argv[i]))
      asked = true;
    else if (n < 2)
      words[n++] = argv[i];
  if (!asked) return -1;
  return help_about(words[0] && words[0][0] != '-' ? words[0] : "help", words[1]);
}

int main(int argc, char **argv) {
  standard_fds_reserve(); /* never released */
  cli_access_install();
  if (argc < 2) {
    help_overview(stderr);
    return EXIT_CONFIG;
  }
  int code = help(argc, argv);
  if (code >= 0) return code;
  if (strcmp(argv[1], "version") == 0 || strcmp(argv[1], "--version") == 0 || strcmp(argv[1], "-V") == 0 ||
      strcmp(argv[1], "-v") == 0) {
    build_print_version("dabbawal");
    return EXIT_OK;
  }
  const struct cli_command *c = cli_command_find(argv[1], NULL);
  if (!c) return help_unknown(argv[1]);
  code = cli_run(c->name, argc - 1, argv + 1);
  return c->traits & CLI_ACTS ? code : check_stdout(code);
}
