/* Flags and configuration file of the two daemons: one table (config_table.c) drives parsing, checking and --help. */
#ifndef DW_CMD_CONFIG_H
#define DW_CMD_CONFIG_H

#include <stdbool.h>
#include <stdint.h>
#include <stdio.h>

#include "dabbawal_failover.h"
#include "engine/core/memory_plan.h"
#include "replication/failover/coordinator.h"
#include "replication/util/values.h"
#include "wal/base/bytes.h"

enum daemon_kind { DAEMON_PRIMARY = 1, DAEMON_FOLLOWER = 2, DAEMON_ROUTER = 4 };

/* What a process returns; --help lists them. */
enum {
  EXIT_OK = 0,
  EXIT_RUNTIME = 1,  /* something failed while running */
  EXIT_CONFIG = 2,   /* a wrong flag, configuration file or directory */
  EXIT_LOCKED = 3,   /* another process has the data directory open */
  EXIT_BAD_DATA = 4, /* corrupt, diverged, foreign, or of a newer format */
  EXIT_BIND = 5      /* an address is in use or not ours */
};

#define OPTIONS_MAX 128 /* rows that the table may have */

enum config_source { FROM_DEFAULT, FROM_FILE, FROM_FLAG, FROM_SET, FROM_ENVIRONMENT };
struct config_origin {
  enum config_source source;
  unsigned line; /* FROM_FILE */
};

/* Strings are the config's own; NULL: not given. `engine` points to them. */
struct config {
  dw_options engine;
  char *data, *listen, *primary, *peers, *name, *resp, *http, *client_address, *cluster_name, *file, *log_file, *pid_file;
  char *coordinator, *advertise; /* coordinator NULL: no automatic failover */
  dw_coordinator failover; /* coordinator_of in daemon.c completes it */
  char *key_file, *key_command; /* where the master key comes from */
  char *role_hook; /* --on-role-change */
  uint64_t role_hook_timeout_ms;
  uint64_t max_staleness_ms; /* 0: no bound */
  uint32_t max_clients, resp_threads;
  uint32_t script_timeout_ms, login_ms;
  uint32_t overload_target_ms; /* 0: admission control is off */
  uint32_t user_write_rate;
  uint64_t script_memory;
  uint32_t keyspace_events; /* enum event_class */
  uint64_t tracking_max_keys;
  uint64_t client_memory; /* 0: the server chooses, or takes its share of --memory */
  struct memory_plan memory; /* the division of --memory; see config_memory.h */
  uint64_t audit_keep_bytes;
  uint32_t log_level; /* dw_log_level */
  bool help, version, from_env, auto_rejoin, wait_for_peers, open_metrics, insecure;
  struct buf warnings; /* lines of text, as errors below: what is taken, but perhaps not meant */
  struct config_origin origin[OPTIONS_MAX]; /* by the rows of option_table */
};

/* Takes flags (argv[1] on), the environment if --from-env is among them, and the file that --config names. Flags override
 * the environment, which overrides the file. Every mistake adds one line to `errors`, without the program's name in front.
 * DW_OK, DW_INVALID (read errors), DW_NO_MEMORY. With --help or --version nothing else is checked.
 * config_free in any case. */
int config_load(struct config *, enum daemon_kind, int argc, char **argv, struct buf *errors);
void config_free(struct config *);
/* One value for an option that is no string, named as in the file, and checked as there. Lines go to `warnings`. DW_INVALID
 * with a message that names the option, DW_NO_MEMORY. */
int config_value(enum daemon_kind, const char *name, const char *text, uint64_t *value, struct buf *warnings);

void config_help(FILE *, enum daemon_kind);
const char *config_program(enum daemon_kind); /* "dabbawal-primary" */

/* ---- lines of the file ---------------------------------------------------------------------------- */

/* A line of a file without its end, taken apart in place. *name "": nothing stands there; *value NULL: no "=". False: the quote that
 * the value begins with is not closed. */
bool config_line(char *text, char **name, char **value);

/* ---- the table ---------------------------------------------------------------------------------- */

/* Up to OPTION_ADDRESS the field is a string of the config's own. */
enum option_type { OPTION_PATH, OPTION_TEXT, OPTION_COORDINATOR, OPTION_ADDRESSES, OPTION_ADDRESS, OPTION_NUMBER, OPTION_SIZE, OPTION_TIME, OPTION_WORD, OPTION_EVENTS, OPTION_FLAG };

struct option_word {
  const char *word;
  uint32_t value;
};
struct option {
  const char *name, *alias;
  enum option_type type;
  unsigned kinds;    /* DAEMON_*, those that have it */
  unsigned required; /* DAEMON_*, those that must be given it */
  const char *arg;   /* placeholder in --help */
  const char *help;
  const char *group; /* heading in --help; NULL: as the one before */
  size_t offset, width; /* of the field in struct config, or in struct router_config; width 4 or 8 for numbers */
  int64_t min;
  uint64_t max;
  const struct option_word *words;
  bool live; /* changes while the node runs, by a reload or CONFIG SET; else it takes a restart */
  uint64_t usual; /* the default, unless it is 0 or the library's */
};
extern const struct option option_table[];
extern const size_t option_count;

/* The nodes' table, or the router's. It has at most OPTIONS_MAX rows, among them "config", "from-env", "help" and
 * "version". */
struct option_list {
  const struct option *at;
  size_t count;
};
#define NODE_OPTIONS ((struct option_list){option_table, option_count})
/* Like config_load, for the router's table. `values` is the zeroed struct that its rows describe. */
int config_load_router(struct option_list, void *values, int argc, char **argv, struct buf *errors, struct buf *warnings);

/* config.c, config_help.c */
void config_init(struct config *, enum daemon_kind);                               /* the defaults */
void option_show(const struct option *, uint64_t value, char *out, size_t cap);    /* "64MiB", "10s" */

/* config_value.c */
#define OPTION_TEXT_BYTES 600
size_t option_find(const char *name, size_t n); /* its row, also by its alias; option_count: there is none */
size_t option_find_in(struct option_list, const char *name, size_t n); /* likewise; its count: there is none */
bool option_is_setting(const struct option *);  /* not for the command line alone, as --help and --config */
uint64_t option_number(const void *values, const struct option *); /* these two: of a field that is no string */
void option_store(void *values, const struct option *, uint64_t value);
bool option_same(const struct config *, const struct config *, const struct option *);
/* As the file would have it, in one spelling for each value, but without the password of a URL. In `room`, static, or the
 * config's own. NULL: not given. */
const char *option_text(const struct config *, const struct option *, char room[OPTION_TEXT_BYTES]);

#endif
