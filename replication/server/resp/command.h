/* How commands are described. Each file in commands/ and data_commands/ lists its commands in a table. Dispatch,
 * COMMAND, HELP, the statistics and docs/reference/commands.md all use these tables.
 *
 * Every command has a handler, which runs on the connection's event loop. A command that reads or writes keys also
 * has a key_command_fn (exec/command_context.h), which runs on whichever thread accesses the keys. */
#ifndef DW_RESP_COMMAND_H
#define DW_RESP_COMMAND_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>
#include <strings.h>

#include "replication/server/users/permissions.h"

#define COMMANDS_MAX 384u
#define OUT_SOFT (1u << 20)   /* unsent reply bytes above which commands wait (but see conn_unread_replies.c) */
#define OUT_HARD (256u << 20) /* a reply that would leave more bytes unsent is refused */

struct conn;
struct key_command;

/* A parsed command. argv[0] is its name, and argl holds the lengths. The arguments are not NUL-terminated. */
struct cmd {
  size_t argc;
  const uint8_t **argv;
  size_t *argl;
};
static inline bool cmd_is(const struct cmd *c, size_t i, const char *word) {
  return c->argl[i] == strlen(word) && strncasecmp((const char *)c->argv[i], word, c->argl[i]) == 0;
}
/* Returns the total size of the arguments after the command's name. */
static inline size_t cmd_bytes(const struct cmd *c) {
  size_t bytes = 0;
  for (size_t i = 1; i < c->argc; i++) bytes += c->argl[i];
  return bytes;
}
/* Parses an integer as Redis does: the whole text, with no spaces, plus sign or leading zeros. False: it is invalid. */
bool whole_number(const uint8_t *text, size_t n, long long *v);
bool cmd_int(const struct cmd *, size_t i, long long *v); /* the same for argument i */
/* Returns false if argument i is missing, or is not such an integer from `min` to `max`. */
static inline bool cmd_number(const struct cmd *c, size_t i, uint64_t min, uint64_t max, uint64_t *v) {
  long long n;
  if (i >= c->argc || !cmd_int(c, i, &n) || n < 0 || (uint64_t)n < min || (uint64_t)n > max) return false;
  *v = (uint64_t)n;
  return true;
}
/* The arguments of "%.*s" for an error that quotes argument i. Redis quotes at most 128 bytes. */
#define QUOTED_ARG(cmd, i) (int)((cmd)->argl[i] < 128 ? (cmd)->argl[i] : 128), (const char *)(cmd)->argv[i]
#define WRONGPASS "WRONGPASS invalid username-password pair or user is disabled."
#define EXEC_ABORTED "EXECABORT Transaction discarded because of:"
#define WRONGTYPE "WRONGTYPE Operation against a key holding the wrong kind of value"
#define SYNTAX_ERROR "ERR syntax error"
#define NOT_A_FLOAT "ERR value is not a valid float"
#define NOT_AN_INTEGER "ERR value is not an integer or out of range"
/* Parses argument i as a database number. Returns NULL, or the error to send. */
const char *cmd_database(const struct cmd *, size_t i, unsigned *db);

/* The result of a handler. */
enum handled {
  HANDLED,     /* the reply is in the output buffer, or a write or work item will send it */
  HANDLE_LATER /* the command will run again; c->blocking.reason says what it waits for */
};
typedef enum handled (*cmd_fn)(struct conn *, const struct cmd *);

/* Runs a command that reads or writes keys, and appends the reply to e->reply. That may be an error reply if the
 * function has not changed anything. Returns DW_OK, or an error that fails the whole command or transaction. The
 * function may be run again from the start. */
typedef int (*key_command_fn)(struct key_command *e, const struct cmd *);

enum cmd_flags {
  CMD_WRITE = 1,      /* a follower answers -READONLY */
  CMD_PIPELINE = 2,   /* may run while the connection's queue is not empty */
  CMD_NO_MULTI = 4,   /* runs immediately even inside MULTI */
  CMD_BAD_MULTI = 8,  /* not allowed inside MULTI */
  CMD_READ = 16,      /* waits for the connection's read consistency first */
  CMD_PUBSUB = 32,    /* allowed on a RESP2 connection with subscriptions; RESP3 allows every command */
  CMD_SENTINEL = 64,  /* Redis Sentinel also has this command */
  CMD_SECRET = 128,   /* SLOWLOG must not record its arguments */
  CMD_WALKS = 256,    /* iterates over a database, so it may take long */
  CMD_FORMAT_2 = 512, /* always needs format 2, whatever its arguments (exec/format_upgrade.c) */
  CMD_DUMPS = 2048,   /* exports the key in argument 1, so the residency rules apply */
  CMD_WRAPS = 4096,   /* its key command is a check; unless that replies, the command at argument 2 runs */
  CMD_SCRIPT = 1024,  /* runs a script, which may access any key; argument 2 is the number of declared keys */
  /* The command uses the libraries of functions (functions/job_libraries.h). */
  CMD_LIBRARIES = 1 << 20
};
#define CMD_WRITES (CMD_WRITE | CMD_PIPELINE)

/* Who may run a command. The user needs all of the PERM_* bits that the table names, on each of the command's keys.
 * The first three values below can be used instead. A command with the value 0 is refused to everyone. */
enum {
  ANYBODY = 1 << 8,  /* allowed even before login */
  ANY_USER = 1 << 9, /* any user who has logged in; subcommands state their own requirements */
  READ_OR_WRITE = 1 << 10,
  /* Modifiers for the PERM_* bits: */
  EVERY_KEY = 1 << 11,       /* the permission is needed on the pattern `*` */
  SOURCE_READ = 1 << 12,     /* the first key is only read */
  TARGET_WRITTEN = 1 << 13,  /* the second key is only written */
  GET_READS = 1 << 14,       /* with GET or IFEQ, the key is also read */
  STORES_RESULT = 1 << 23,   /* the first key is only written, and the others are only read */
  SORT_PATTERNS = 1 << 24,   /* with a BY or GET pattern, every key may be read */
  ON_CHANNEL = 1 << 15,      /* the first argument is a channel */
  ON_CHANNELS = 1 << 16,     /* the command subscribes to each of its arguments */
  ON_PATTERNS = 1 << 17,     /* the same, and the arguments are patterns */
  NODES_HAND_OVER = 1 << 18, /* a node certificate is sufficient for HANDOVER */
  NEVER_DENIED = 1 << 25,    /* command rules do not apply, because the command only makes another one safer */
  USES_LIBRARIES = 1 << 30,  /* the subcommand runs as a key command, and has flags of its own (command_flags) */
  /* Commands that need PERM_ADMIN are written to the audit log (auth_audit_command), with these exceptions: */
  RECORDS_ITSELF = 1 << 19, /* the subcommand's handler writes the record itself */
  RECORDS_BEGIN = 1 << 20,  /* the command has several steps, and only BEGIN is recorded */
  /* An administrative command that writes to the log. Its commit cannot carry an idempotency token. */
  ADMIN_WRITE = 1 << 21,
  ADMIN_WRITE_WITH_ARGS = 1 << 22 /* the same, but without arguments the command only reports */
};
#define ADMIN_CHANGE (PERM_ADMIN | RECORDS_ITSELF | ADMIN_WRITE) /* usual for a subcommand that commits a change */

static inline bool arity_fits(int arity, size_t argc) {
  return arity >= 0 ? argc == (size_t)arity : argc >= (size_t)-arity;
}

struct subcommand {
  const char *name;
  int arity; /* includes the command and the subcommand; negative: the minimum */
  unsigned rights;
  cmd_fn fn;
  const char *args, *summary; /* for HELP and COMMAND DOCS */
  int key;                    /* the index of the argument that is a key; 0: none */
};
struct subcommands {
  const struct subcommand *at;
  size_t count;
};

/* The arguments of a command that are keys: for (i = keys.first; i < keys.end; i = key_next(keys, i)). */
struct key_range {
  size_t first, end, step; /* first is 0 if the command never has keys */
  size_t skip;             /* an argument after the first key that is not a key; 0: none */
};
static inline size_t key_next(struct key_range keys, size_t i) {
  return i + keys.step == keys.skip ? i + 2 * keys.step : i + keys.step;
}
/* Finds the keys of a command whose arity fits. It must include every key that the command might access, however
 * invalid the other arguments are, because permissions are checked for these keys only. */
typedef struct key_range (*find_keys_fn)(const struct cmd *);
/* These are for commands that state their number of keys in argument 1 or 2. The last has a destination before that. */
struct key_range keys_counted_at_1(const struct cmd *), keys_counted_at_2(const struct cmd *);
struct key_range keys_stored_and_counted(const struct cmd *);

struct cmd_spec {
  const char *name;
  int arity; /* as in Redis: includes the name; negative: the minimum */
  unsigned flags;
  unsigned rights;
  cmd_fn fn;
  key_command_fn key_command;        /* NULL: the command does not access keys */
  int first_key, last_key, key_step; /* argument indexes, as COMMAND reports them */
  find_keys_fn find_keys;            /* if set, it decides which arguments are keys */
  const char *group;                 /* the command group, as Redis names it */
  const char *args, *summary;        /* help text: the arguments, and what the command does */
  const char *differs;               /* help text: the differences from Redis; "": none */
  const struct subcommands *subs;    /* NULL: none. With subcommands, fn is cmd_container */
  /* Set by commands/table.c */
  size_t name_n;
  unsigned index; /* the position in the list of all commands */
};
struct command_list { /* the commands of one file */
  struct cmd_spec *at;
  size_t count;
};

static inline unsigned subcommand_flags(const struct cmd_spec *spec, const struct subcommand *sub) {
  if (!(sub->rights & USES_LIBRARIES)) return sub->key ? spec->flags : 0;
  return CMD_LIBRARIES | (sub->rights & PERM_WRITE ? CMD_WRITE | CMD_FORMAT_2 : CMD_READ);
}

/* The command's arity must fit. `sub` is the subcommand that it names, or NULL. */
static inline struct key_range command_keys(const struct cmd *cmd, const struct cmd_spec *spec,
                                            const struct subcommand *sub) {
  if (spec->flags & CMD_SCRIPT) return keys_counted_at_2(cmd);
  if (spec->find_keys) return spec->find_keys(cmd);
  const size_t first = (size_t)(sub ? sub->key : spec->first_key);
  if (!first || first >= cmd->argc) return (struct key_range){0, 0, 1, 0};
  if (sub) return (struct key_range){first, first + 1, 1, 0};
  const size_t end = (spec->last_key < 0 ? cmd->argc : 0) + (size_t)(spec->last_key + 1);
  return (struct key_range){first, end, (size_t)spec->key_step, 0};
}

/* Returns the flags of a command. They differ from spec->flags only if it has both reading and writing subcommands. */
static inline unsigned command_flags(const struct cmd *cmd, const struct cmd_spec *spec) {
  for (size_t i = 0; spec->subs && cmd->argc > 1 && i < spec->subs->count; i++)
    if (spec->subs->at[i].rights & USES_LIBRARIES && cmd_is(cmd, 1, spec->subs->at[i].name))
      return subcommand_flags(spec, &spec->subs->at[i]);
  return spec->flags;
}

/* Returns the command that a command with CMD_WRAPS runs, and any other command as it is. The arity must fit. */
static inline struct cmd cmd_unwrap(struct cmd cmd, const struct cmd_spec *spec) {
  return spec->flags & CMD_WRAPS ? (struct cmd){cmd.argc - 2, cmd.argv + 2, cmd.argl + 2} : cmd;
}

#define SAME ""
#define NO_KEY 0, 0, 0, NULL
#define ONE_KEY 1, 1, 1, NULL
#define TWO_KEYS 1, 2, 1, NULL
#define ALL_KEYS 1, -1, 1, NULL
#define ALL_KEYS_BUT_LAST 1, -2, 1, NULL
#define SECOND_KEY 2, 2, 1, NULL
#define KEYS_FROM_SECOND 2, -1, 1, NULL
#define KEYS_AND_VALUES 1, -1, 2, NULL
#define KEYS_FOUND_BY(fn) 0, 0, 0, fn
#define FIRST_KEY_AND(fn) 1, 1, 1, fn /* fn also returns the first key */
#define COMMAND(name, arity, flags, rights, fn, key_command, keys, group, args, summary, differs)                      \
  { name, arity, flags, rights, fn, key_command, keys, group, args, summary, differs, NULL, 0, 0 }
#define SUBCOMMANDS(array) (&(const struct subcommands){array, sizeof(array) / sizeof *(array)})
#define CONTAINER(name, flags, key_command, group, summary, differs, subs)                                             \
  {                                                                                                                    \
    name, -2, flags, ANY_USER, cmd_container, key_command, NO_KEY, group, "subcommand [argument ...]", summary,        \
        differs, SUBCOMMANDS(subs), 0, 0                                                                               \
  }
#define COMMAND_LIST(variable, specs)                                                                                  \
  extern const struct command_list variable;                                                                           \
  const struct command_list variable = {specs, sizeof(specs) / sizeof *(specs)}

/* Shared handlers (commands/help.c). cmd_container runs the named subcommand, and reply_ok only answers +OK. */
enum handled cmd_container(struct conn *, const struct cmd *);
enum handled reply_ok(struct conn *, const struct cmd *);

/* The list of all commands (commands/table.c). */
size_t resp_command_count(void);
const struct cmd_spec *resp_command(size_t i);
const struct cmd_spec *resp_find(const uint8_t *name, size_t n); /* ignores case; NULL: unknown command */

#endif
