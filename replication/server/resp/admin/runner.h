/* Runs an administrative command on a worker, because it waits for a commit or the disk. The command supplies its own
 * steps. The runner copies the arguments, keeps the error, sends the reply and frees the memory.
 *
 *   parse (event loop) -> run (worker) -> finish (event loop) -> the reply */
#ifndef DW_RESP_ADMIN_RUNNER_H
#define DW_RESP_ADMIN_RUNNER_H

#include "replication/server/resp/access/acl_check.h"
#include "replication/server/resp/access/auth.h"
#include "replication/server/resp/dispatch.h"
#include "replication/server/resp/protocol/map_entries.h"
#include "replication/server/resp/work.h"

struct cJSON;
struct resp_options;

/* One execution of a command. */
struct admin_call {
  struct work work;
  const struct admin_command *command;
  struct conn *c; /* `run` must not use it */
  dw_engine *e;
  const struct resp_options *options;
  char name[COMMAND_NAME_BYTES]; /* such as "dw.link|add" */
  struct cmd cmd;                /* a copy, in which a zero byte follows each argument */
  enum resp_proto proto;
  unsigned db;
  dw_read_options read;
  dw_write_options write;
  const struct user_record *user; /* NULL: no key pattern limits the command */
  void *state;                    /* the command's state_bytes, which start as zeros */

  /* The reply after DW_OK is the first of these that is not empty. A change should use `ok`, which needs no memory. */
  struct buf reply; /* in RESP */
  struct buf text;  /* is sent as a bulk string */
  char ok[512];     /* is sent as a status; it starts as "OK" */
  struct buf items; /* the runner appends them to `reply`, so that the header can be written last */
  size_t items_n;

  /* `run` may set these. */
  bool again;      /* call `run` again after other work, unless the client has left */
  bool key_denied; /* with an error, to send NOPERM instead */
  dw_lsn lsn;      /* of a write to a key, which is then answered like any such write */

  /* `finish` may read these. */
  bool started; /* false: `parse` has refused the command */
  int rc;
  struct dw_message why;
};

#define ADMIN_REPLIED (-1) /* from `parse`, or set as `rc` by `finish`: it has sent the reply itself */
#define ANY_ERROR (-1)     /* in error_words */

/* Only `run` is required. It and `parse` return DW_OK, or an error with its message (wal/base/status.h). */
struct admin_command {
  int (*parse)(struct admin_call *); /* its errors do not wait for a worker */
  int (*run)(struct admin_call *);
  void (*finish)(struct admin_call *); /* for a special audit record or reply; also called after `parse` has failed */
  size_t state_bytes;
  size_t max_args; /* counts like an arity; more arguments are a syntax error, which is not audited. 0: no limit */

  bool operators, writes, waits; /* as in struct work */
  bool reads_data;               /* auth_recheck_after_read applies, although the command lacks CMD_READ */
  unsigned key_rights;           /* PERM_READ or PERM_WRITE if `run` checks keys against `user` */

  /* The usual audit record of a result: its event, and how many arguments after the subcommand it shows. */
  const char *event;
  size_t audited_args;

  struct {
    int rc;
    const char *word;
  } error_words[2];                                                      /* the reply is the word and the message */
  void (*reply_error)(struct conn *, int rc, const struct dw_message *); /* for other errors; NULL: reply_rc */
  const char *not_started; /* follows "OOM out of memory; " if the call cannot be allocated; NULL: a general text */
};

/* A handler's last step. The command must outlive the call. */
enum handled admin_start(struct conn *, const struct cmd *, const struct admin_command *);

/* Defines a handler for the command table: ADMIN_COMMAND(cmd_dw_goon) = {.run = resume_expiry}; */
#define ADMIN_COMMAND(handler)                                                                                         \
  static const struct admin_command handler##_steps;                                                                   \
  static enum handled handler(struct conn *c, const struct cmd *cmd) {                                                 \
    return admin_start(c, cmd, &handler##_steps);                                                                      \
  }                                                                                                                    \
  static const struct admin_command handler##_steps

/* Returns argument i, which is empty if it is missing. Its `data` is also a string. */
static inline dw_bytes admin_arg(const struct admin_call *call, size_t i) {
  return i < call->cmd.argc ? (dw_bytes){call->cmd.argv[i], call->cmd.argl[i]} : (dw_bytes){"", 0};
}
/* Returns argument i as a string, or NULL if it contains a zero byte or needs more than `cap` bytes as a string. */
const char *admin_text(const struct admin_call *, size_t i, size_t cap);

/* Makes the JSON the reply if `rc` is DW_OK, and always deletes it. Returns `rc`, or DW_NO_MEMORY, also for NULL. */
int admin_reply_json(struct admin_call *, struct cJSON *, int rc);

#endif
