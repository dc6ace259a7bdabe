/* Commands: what a file of commands/ says of its own, and what all others go by: dispatch, COMMAND, HELP, statistics, docs/reference/commands.md.
 *
 * A command that reads or changes keys has an `edit` (exec/command_context.h), which runs wherever the keys are looked at; the others have a handler,
 * which runs in the connection's loop. */
#ifndef DW_RESP_COMMAND_H
#define DW_RESP_COMMAND_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>
#include <strings.h>

#include "replication/server/users/permissions.h"

#define COMMANDS_MAX 192u
#define OUT_SOFT (1u << 20)   /* unsent reply bytes above which commands wait (but see conn_unread_replies.c) */
#define OUT_HARD (256u << 20) /* a reply that would leave more bytes unsent is refused */

struct conn;
struct edit;

/* As handlers see it. */
struct cmd {
  size_t argc;
  const uint8_t **argv;
  size_t *argl;
};
static inline bool cmd_is(const struct cmd *c, size_t i, const char *word) {
  return c->argl[i] == strlen(word) && strncasecmp((const char *)c->argv[i], word, c->argl[i]) == 0;
}
/* Of all arguments behind its name. */
static inline size_t cmd_bytes(const struct cmd *c) {
  size_t bytes = 0;
  for (size_t i = 1; i < c->argc; i++) bytes += c->argl[i];
  return bytes;
}
/* As Redis takes numbers: all of the text, no blanks, no plus, no leading zeros. */
bool whole_number(const uint8_t *text, size_t n, long long *v);
bool cmd_int(const struct cmd *, size_t i, long long *v); /* an argument that is one */
#define WRONGPASS "WRONGPASS invalid username-password pair or user is disabled."
#define EXEC_ABORTED "EXECABORT Transaction discarded because of:"
#define NOT_AN_INTEGER "ERR value is not an integer or out of range"
/* An argument that names a database. Returns the error to answer, or NULL. */
const char *cmd_database(const struct cmd *, size_t i, unsigned *db);

/* What a handler did. */
enum handled {
  HANDLED,     /* replied into the output buffer, or an answer is on its way */
  HANDLE_LATER /* nothing was done: c->blocking.reason says what it waits for; the command runs again */
};
typedef enum handled (*cmd_fn)(struct conn *, const struct cmd *);

/* The reply goes into e->reply; also -ERR, where nothing was changed before. Returns DW_OK, or an error for all of the command, or of the
 * transaction. It may run again, from the beginning. */
typedef int (*edit_fn)(struct edit *e, const struct cmd *);

enum cmd_flags {
  CMD_WRITE = 1,     /* -READONLY on a follower */
  CMD_PIPELINE = 2,  /* may run while the connection's queue is not empty */
  CMD_NO_MULTI = 4,  /* runs at once even inside MULTI */
  CMD_BAD_MULTI = 8, /* not allowed inside MULTI */
  CMD_READ = 16,     /* meets the connection's consistency first */
  CMD_PUBSUB = 32,   /* allowed to a connection with subscriptions that speaks RESP2; in RESP3 all are */
  CMD_SENTINEL = 64, /* Redis' Sentinels have it, too */
  CMD_SECRET = 128,  /* SLOWLOG does not tell its arguments */
  CMD_WALKS = 256,   /* may take long: a transaction answers it with an error */
  CMD_NEWER = 512,   /* what it writes needs format 2, whatever its arguments are (format_upgrade.c) */
  CMD_SCRIPT = 1024 /* runs one: what it touches is not known ahead, and its second argument counts the keys that it names */
};
#define CMD_WRITES (CMD_WRITE | CMD_PIPELINE)

/* Who may: all of the RIGHT_* that are named, on each of the command's keys; or one of these. 0 is refused to everybody. */
enum cmd_rights {
  ANYBODY = 1 << 8,  /* also before a log-in */
  ANY_USER = 1 << 9, /* whoever has logged in. Of a command with subcommands these say more */
  READ_OR_WRITE = 1 << 10,
  /* Beside RIGHT_*: */
  EVERY_KEY = 1 << 11,       /* on the pattern `*` */
  SOURCE_READ = 1 << 12,     /* its first key is only read */
  TARGET_WRITTEN = 1 << 13,  /* its second key is only written */
  GET_READS = 1 << 14,       /* with the option GET its key is read, too */
  ON_CHANNEL = 1 << 15,      /* its first argument is one */
  ON_CHANNELS = 1 << 16,     /* it listens to all of its arguments... */
  ON_PATTERNS = 1 << 17,     /* ... which are patterns */
  NODES_HAND_OVER = 1 << 18, /* a node's certificate will do for HANDOVER */
  /* What asks for RIGHT_ADMIN goes on record (access_ran), but: */
  RECORDS_ITSELF = 1 << 19, /* a subcommand whose handler does that */
  RECORDS_BEGIN = 1 << 20,  /* a command of many steps, of which BEGIN says all */
  /* An administrative command that writes to the log. Its commit cannot carry an idempotency token. */
  ADMIN_WRITE = 1 << 21,
  ADMIN_WRITE_WITH_ARGS = 1 << 22 /* the same, but without arguments the command only reports */
};

static inline bool arity_fits(int arity, size_t argc) { return arity >= 0 ? argc == (size_t)arity : argc >= (size_t)-arity; }

struct subcommand {
  const char *name;
  int arity; /* both words included; negative: at least */
  unsigned rights;
  cmd_fn fn;
  const char *args, *summary; /* for HELP and COMMAND DOCS */
  int key;                    /* the argument that is a key; 0: none */
};
struct subcommands {
  const struct subcommand *at;
  size_t count;
};

struct cmd_spec {
  const char *name;
  int arity; /* as Redis: negative means at least */
  unsigned flags;
  unsigned rights;
  cmd_fn fn;
  edit_fn edit;                      /* NULL: it is not about keys */
  int first_key, last_key, key_step; /* for COMMAND, EXEC */
  const char *group;                 /* Redis' word for what it is about */
  const char *args, *summary;        /* what may follow the name, and what it does: for people */
  const char *differs;               /* from Redis; "": nothing */
  const struct subcommands *subs;    /* NULL: none; then fn is cmd_container */
  /* table.c's */
  size_t name_n;
  unsigned index; /* among all */
};
struct command_list { /* of one file */
  struct cmd_spec *at;
  size_t count;
};

/* The arguments of a command that are keys: for (i = first; i < end; i += step). */
struct key_range {
  size_t first, end, step; /* first is 0 if the command never has keys */
};
/* The command's arity must fit. `sub` is the subcommand that it names, or NULL. */
static inline struct key_range command_keys(const struct cmd *cmd, const struct cmd_spec *spec,
                                            const struct subcommand *sub) {
  if (spec->flags & CMD_SCRIPT) {
    long long count;
    const bool valid = cmd_int(cmd, 2, &count) && count >= 0 && (size_t)count <= cmd->argc - 3;
    return (struct key_range){3, valid ? 3 + (size_t)count : 3, 1};
  }
  const size_t first = (size_t)(sub ? sub->key : spec->first_key);
  if (!first || first >= cmd->argc) return (struct key_range){0, 0, 1};
  if (sub) return (struct key_range){first, first + 1, 1};
  return (struct key_range){first, spec->last_key < 0 ? cmd->argc : (size_t)spec->last_key + 1, (size_t)spec->key_step};
}

#define SAME ""
#define NO_KEY 0, 0, 0
#define ONE_KEY 1, 1, 1
#define TWO_KEYS 1, 2, 1
#define ALL_KEYS 1, -1, 1
#define SECOND_KEY 2, 2, 1
#define KEYS_AND_VALUES 1, -1, 2
#define COMMAND(name, arity, flags, rights, fn, edit, keys, group, args, summary, differs)                             \
  { name, arity, flags, rights, fn, edit, keys, group, args, summary, differs, NULL, 0, 0 }
#define CONTAINER(name, flags, edit, group, summary, differs, subs)                                                    \
  { name, -2, flags, ANY_USER, cmd_container, edit, NO_KEY, group, "subcommand [argument ...]", summary, differs, subs, 0, 0 }
#define COMMAND_LIST(variable, specs)                                                                                  \
  extern const struct command_list variable;                                                                           \
  const struct command_list variable = {specs, sizeof specs / sizeof *specs}

/* help.c */
enum handled cmd_container(struct conn *, const struct cmd *);
enum handled reply_ok(struct conn *, const struct cmd *);

/* table.c */
size_t resp_command_count(void);
const struct cmd_spec *resp_command(size_t i);
const struct cmd_spec *resp_find(const uint8_t *name, size_t n); /* in any case; NULL: there is none */

#endif
