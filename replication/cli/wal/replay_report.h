/* Decides for replay.c whether to write a key, given what the primary has, and prints a line about it. */
#ifndef DW_CLI_WAL_REPLAY_REPORT_H
#define DW_CLI_WAL_REPLAY_REPORT_H

#include "replication/cli/wal/diverged.h"
#include "replication/cli/wal/lost_collections.h"

struct replay_counters;
struct resp_reader;

struct group_op {
  uint8_t type, ns;
  uint64_t deadline_ms, deadline_there_ms;
  const struct lost_collection *collection; /* or NULL */
  bool counted, rejected; /* the primary has accepted or rejected one of the commands that write the key */
  bool erased;            /* it has refused one, because the key was erased during the replay */
  bool unfinished;        /* it has refused one until the key is checked again */
  bool all_sent;          /* this attempt has passed all of its commands */
  uint64_t sent, done;    /* the commands that this attempt has passed, and those that the primary has run */
  bool adds;              /* the value is an increment */
  bool linked;            /* a link may bring that increment back */
  bool may_count, is_unknown, is_in_conflict, has_token; /* see replay_outcome */
  bool is_owed;                                          /* see replay_leave_to_operator */
  bool is_number;
  bool is_chosen, is_left_out; /* writes with tokens change the key; see replay_missing.h */
  bool stays_pending;          /* if it is left out, because another replay has not ended */
  bool if_unchanged;           /* set the value only if the key is still missing, or still has the value `seen` */
  size_t key, val, seen;       /* offsets in replay_report.bytes */
  uint32_t klen, vlen, seen_len;
  bool was_missing, was_finished; /* what this run had recorded before it was interrupted */
  bool was_begun, had_same_plan;  /* the same; see plan_token */
  bool there, write;              /* the key exists on the primary; the operation is to be written */
};

struct replay_report {
  const struct replay_options *options;
  uint64_t now_ms;  /* by the primary's clock */
  struct buf bytes; /* the keys and values of the current group */
  uint64_t written, same, left, incomplete, contested, retried, owed;
  struct replay_counters *counters;
  bool caught_up; /* `counters` has read the feed for the current group */
};

void replay_print_key(const struct replay_report *, const struct group_op *);
/* Notes that the replay leaves out a change of the key. If that change may have a token, its client's retry will get
 * DONE, so only the operator can still apply it. */
void replay_leave_to_operator(struct replay_report *, struct group_op *);
/* These two set op->there and op->write. They take the primary's reply to GET and to TYPE. */
void replay_report_string(struct replay_report *, struct group_op *, bool there, const struct resp_reader *value);
void replay_report_collection(struct replay_report *, struct group_op *, const struct resp_reader *type);

#endif
