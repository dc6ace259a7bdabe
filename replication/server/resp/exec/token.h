/* Idempotency tokens over the Redis protocol.
 *
 *   commands/token.c  which command a token applies to: DW.ONCE, DW.TOKEN
 *   token_reply.c     what is stored under the token, and what a repeat is answered
 *
 * DW.ONCE carries its token with it. DW.TOKEN leaves the token on the connection, and these rules keep a write from
 * running without its token, and a token from reaching the wrong write:
 *
 *   - The next write or transaction uses the token up, even if it is refused. So does an unknown command, which may
 *     be a write.
 *   - After NOSCRIPT, client libraries send the script again without the token. So the token is kept for a later
 *     EVAL or EVALSHA with the same script, keys and arguments. */
#ifndef DW_RESP_EXEC_TOKEN_H
#define DW_RESP_EXEC_TOKEN_H

#include "engine/conditional/conditional_write.h"
#include "replication/server/resp/command.h"
#include "wal/base/bytes.h"

#define NOT_A_TOKEN "ERR invalid idempotency token: it must be a version 7 UUID, given as text or as 16 bytes"

struct job;

enum token_source { NO_TOKEN, FROM_DW_TOKEN, FROM_DW_ONCE };
struct write_token {
  enum token_source source;
  dw_token id;
  enum token_attempt attempt; /* known only if a router has made the token */
};

/* Part of a connection, used by its loop only. All zero at the start. */
struct conn_tokens {
  struct write_token next;    /* set by DW.TOKEN, for the next write */
  struct write_token current; /* of the command that is being dispatched */
  bool refused;               /* DW.TOKEN was refused */
  bool evalsha_sent;          /* an EVALSHA with a token may still be answered NOSCRIPT */
  struct buf retries;         /* tokens that were answered NOSCRIPT, oldest first */
};

/* ---- commands/token.c: in the connection's loop ----------------------------------------------------- */

/* False: tokens_admit and tokens_command_ended have nothing to do for a command that is not rejected. */
static inline bool tokens_in_use(const struct conn_tokens *t) {
  return t->next.source || t->current.source || t->refused || t->evalsha_sent || t->retries.len;
}
/* Before a command's handler runs: sets `current`. False: the command was refused or must wait, and *h says which. */
bool tokens_admit(struct conn *, const struct cmd *, const struct cmd_spec *, enum handled *h);
/* After a command was handled. spec is NULL for an unknown command. rejected: it did not reach its handler. */
void tokens_command_ended(struct conn *, const struct cmd *, const struct cmd_spec *, bool rejected);
/* A job with this token has been committed, or needed no commit, and `reply` is about to be sent. */
void tokens_job_answered(struct conn *, const struct write_token *, const struct job *, const struct buf *reply);
void tokens_use_up(struct conn_tokens *);
void tokens_reset(struct conn_tokens *);                    /* also frees memory */
bool token_parse(const struct cmd *, size_t i, dw_token *); /* argument i; any thread */
/* Parses argument i. False: it is not a token, and the error has been sent. */
bool token_argument(struct conn *, const struct cmd *, size_t i, dw_token *);

/* ---- token_reply.c: any thread ---------------------------------------------------------------------- */

/* A hash of the database, the commands and their arguments. EVAL and EVALSHA of one script have the same. */
uint64_t job_fingerprint(const struct job *);
uint64_t command_fingerprint(const struct cmd *, unsigned db);
/* Like job_run in log order, but records the reply under the token, or returns the recorded reply for a repeat.
 * Returns DW_INVALID if the token was used with a different command, or if the job must keep a reply that is too
 * long. Other errors are those of token_check. */
int token_run_job(const struct write_token *, struct job *, struct key_command *);
/* Records the token of a command that is idempotent by itself and so makes its own reply. With DW.TOKEN a program
 * may use one token to reserve and then to confirm, so there the command is compared only if it `reserves`. Errors
 * as for token_run_job. */
int token_record_use(const struct write_token *, uint64_t fingerprint, bool reserves, struct write_view *,
                     dw_batch *out);
/* Implements DW.REPLAYED: records each unused token as done, without a stored reply. */
int token_mark_replayed(struct key_command *, const struct cmd *);

#endif
