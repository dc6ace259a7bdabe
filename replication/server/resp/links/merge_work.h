/* Runs a command of multi-primary replication on a worker, because it waits for a commit or the disk. */
#ifndef DW_RESP_LINKS_MERGE_WORK_H
#define DW_RESP_LINKS_MERGE_WORK_H

#include "dabbawal_merge.h"
#include "replication/server/resp/command.h"
#include "replication/server/resp/protocol/codec.h"
#include "replication/server/users/user_record.h"

struct merge_call {
  dw_engine *e;
  struct cmd cmd; /* a copy, in which a zero byte follows each argument */
  enum resp_proto proto;
  unsigned db;
  dw_write_options write;
  const struct user_record *user; /* NULL: no key pattern limits the command */

  struct buf reply; /* if it stays empty, the reply is +OK */
  struct buf items; /* elements of a reply whose length is not yet known */
  size_t items_n;
  bool key_denied; /* set with an error, to send NOPERM instead */
  dw_lsn lsn;      /* of a write to a key */
};

struct merge_command {
  int (*run)(struct merge_call *);
  unsigned key_rights; /* PERM_READ or PERM_WRITE if `run` checks keys against `user` */
  /* Only for a command that writes: the audit event, and how many arguments after the subcommand it records. */
  const char *event;
  size_t audited_args;
};
enum handled merge_work_start(struct conn *, const struct cmd *, struct merge_command);

static inline dw_bytes merge_call_arg(const struct merge_call *m, size_t i) {
  return i < m->cmd.argc ? (dw_bytes){m->cmd.argv[i], m->cmd.argl[i]} : (dw_bytes){"", 0};
}
/* Returns argument i as a string, which is empty if the argument contains a zero byte. */
const char *merge_call_text(const struct merge_call *, size_t i);

/* Each appends one entry of a map. The work item checks for a lack of memory. */
void merge_reply_bytes(struct buf *, const char *name, dw_bytes);
void merge_reply_text(struct buf *, const char *name, const char *);
void merge_reply_number(struct buf *, const char *name, uint64_t);

#endif
