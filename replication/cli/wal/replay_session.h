/* The state of a running `diverged replay`, and its pipelined connection to the new primary. */
#ifndef DW_CLI_WAL_REPLAY_SESSION_H
#define DW_CLI_WAL_REPLAY_SESSION_H

#include "replication/cli/wal/replay_plan.h"
#include "replication/cli/wal/replay_report.h"
#include "replication/cli/wal/replay_run.h"

#define GROUP_OPS 128u
#define TOKENS_MAX (3 * GROUP_OPS)

/* A command that awaits its reply. */
struct question {
  enum asked {
    ASKED_NAME,
    ASKED_CONFIRMED,
    ASKED_TO_CONFIRM,
    ASKED_TIME,
    ASKED_FACT,
    ASKED_EXISTS,
    ASKED_WAS_FINISHED,
    ASKED_DEADLINE,
    ASKED_VALUE,
    ASKED_TYPE,
    ASKED_WRITE,
    ASKED_WRITE_IF_NEW,
    ASKED_WRITE_THAT_MAY_FAIL,
    ASKED_ELSE
  } what;
  union {
    struct group_op *op;
    bool *answer; /* for ASKED_FACT and ASKED_EXISTS */
  };
};

struct replay {
  struct erased_keys erased;
  struct replay_run run;
  struct replay_erasures planned;
  struct replay_report report;
  const struct replay_plan *plan;
  struct resp_client *client;
  struct replay_tokens *names;
  struct treap_node *token_of_key; /* see replay_missing.h; the values are indexes in `names` */
  bool began_writing;
  uint8_t ns; /* namespace of the selected database */
  struct question questions[7 * GROUP_OPS + 1];
  struct buf command;
  struct group_op op[GROUP_OPS];
  size_t n, answered, expected;
  struct group_op *writing; /* the collection whose commands are being sent */
  uint64_t finished_earlier, doubtful;
  size_t named; /* number of tokens looked up so far */
};

struct token_group {
  dw_token at[TOKENS_MAX];
  size_t count;
  bool pending;
  bool confirmed; /* they are reservations */
};

/* The callback for `client`. It stores each reply where its question says. */
int replay_take_reply(void *replay, const struct resp_reader *);
/* These queue at most one command. The caller must await the replies before `questions` is full. */
int replay_ask(struct replay *, struct question, size_t argc, const void *const *argv, const size_t *argl);
int replay_ask_token(struct replay *, dw_token, struct question);
int replay_ask_fact(struct replay *, dw_token fact, bool *answer);
int replay_select(struct replay *, uint8_t ns);
int replay_await(struct replay *);
/* Records the tokens as used or pending, awaits all replies, and empties the group. */
int replay_record(struct replay *, struct token_group *);

#endif
