/* See replay_report.h. */
#include "replication/cli/wal/replay_report.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "engine/collections/encoding.h"
#include "engine/txn/counter.h"
#include "replication/cli/wal/replay_counters.h"
#include "replication/cli/wal/wal.h"
#include "replication/server/resp/client/call.h"

typedef unsigned long long ull;

void replay_print_key(const struct replay_report *r, const struct group_op *op) {
  cli_print_database(op->ns);
  cli_print_bytes(r->bytes.data + op->key, op->klen, false);
  cli_print_deadline(op->deadline_ms);
}

void replay_leave_to_operator(struct replay_report *r, struct group_op *op) {
  r->owed += op->has_token && !op->is_owed;
  op->is_owed = true;
}

static bool report_left_out(struct replay_report *r, struct group_op *op, bool exists) {
  if (!op->is_left_out && !op->is_in_conflict) return false;
  r->left++;
  replay_print_key(r, op);
  if (!op->is_left_out) {
    r->retried++;
    replay_leave_to_operator(r, op);
    printf(": skipped, it conflicts with a write that a client has retried or revoked\n");
    return true;
  }
  printf(": skipped, %s. %s\n",
         exists               ? "the key exists on the primary"
         : op->is_in_conflict ? "it conflicts with a write that a client has retried or revoked"
                              : "a key that was written together with it exists on the primary, or cannot be replayed",
         op->stays_pending ? "Its clients wait until you resume the earlier replay"
                           : "Clients can still retry these writes");
  return true;
}

/* Decides on an increment and reports it. It is skipped if the current value is not an integer or would overflow. */
static void report_increment(struct replay_report *r, struct group_op *op, bool there,
                             const struct resp_reader *reply) {
  int64_t now = 0, delta = 0, sum = 0;
  (void)counter_parse((const char *)r->bytes.data + op->val, op->vlen, &delta);
  const bool number =
                 !there || (!reply->text_cut && counter_parse((const char *)reply->text.data, reply->text.len, &now)),
             fits = number && !__builtin_add_overflow(now, delta, &sum);
  op->write = delta && fits && !op->linked && !(op->there && r->options->only_missing);
  op->if_unchanged = op->write && !op->there && r->options->only_missing && !op->is_chosen;
  r->same += !delta;
  r->left += delta && !op->write;
  r->written += op->write && r->options->dry_run;
  if (delta && !op->write) replay_leave_to_operator(r, op);
  printf("add %" PRId64 " to ", delta);
  replay_print_key(r, op);
  if (!fits)
    printf(": skipped, the current value is %s\n",
           number ? "so large that the result would overflow" : "not an integer");
  else if (op->linked)
    printf(": the current value is %" PRId64 ", skipped because a linked cluster may have these increments\n", now);
  else if (op->write && r->options->dry_run)
    printf(": %" PRId64 " would become %" PRId64 "\n", now, sum);
  else
    printf(": the current value is %" PRId64 "%s\n", now, op->write ? "" : ", skipped");
}

static const char *why_expired(const struct group_op *op) {
  return op->was_missing
             ? "the key has expired. If the interrupted replay has left it without an expiry time, delete it"
             : "the key has expired";
}

static bool is_number(const struct resp_reader *reply) {
  return reply->kind == '$' && replay_number_kind((struct slice){reply->text.data, reply->text.len});
}

/* Returns true if overwriting the primary's number could lose increments. */
static bool is_contested(struct replay_report *r, const struct group_op *op, const struct resp_reader *reply) {
  if (!op->may_count || r->options->overwrite_counters || !is_number(reply)) return false;
  if (!r->caught_up) replay_counters_catch_up(r->counters);
  r->caught_up = true;
  return !replay_counters_is_unchanged(r->counters, op->ns, (struct slice){r->bytes.data + op->key, op->klen});
}

static bool report_contested(struct replay_report *r, struct group_op *op, const struct resp_reader *reply) {
  const bool is_unknown = op->is_unknown && !r->options->overwrite_counters;
  if (!is_unknown && !is_contested(r, op, reply)) return false;
  r->left++;
  r->contested++;
  replay_leave_to_operator(r, op);
  printf("put ");
  replay_print_key(r, op);
  if (!op->is_number || replay_number_kind(buf_slice(&reply->text)) == HYPERLOGLOG) {
    printf(": skipped, both primaries may have added to it\n");
    return true;
  }
  const struct slice theirs = is_number(reply) ? buf_slice(&reply->text) : (struct slice){(const uint8_t *)"none", 4};
  printf(": skipped, %s; the file has %.*s and the primary has %.*s\n",
         is_unknown ? "reservations may be missing from either number" : "both primaries may have incremented it",
         (int)op->vlen, (const char *)r->bytes.data + op->val, (int)theirs.n, (const char *)theirs.data);
  return true;
}

void replay_report_string(struct replay_report *r, struct group_op *op, bool there, const struct resp_reader *reply) {
  if (report_left_out(r, op, there)) return;
  op->there = there && !op->was_missing && !op->is_chosen;
  if (deadline_passed(op->deadline_ms, r->now_ms)) {
    r->left++;
    printf("put ");
    replay_print_key(r, op);
    printf(": skipped, %s\n", why_expired(op));
    return;
  }
  if (op->adds) {
    report_increment(r, op, there, reply);
    return;
  }
  bool put = op->type == OP_PUT;
  const uint8_t *val = r->bytes.data + op->val;
  bool same = put ? reply->kind == '$' && op->deadline_ms == op->deadline_there_ms && reply->text.len == op->vlen &&
                        !reply->text_cut && memcmp(reply->text.data, val, op->vlen) == 0
                  : !there;
  bool leave = !same && r->options->only_missing && (op->there || !put);
  if (!same && !leave && report_contested(r, op, reply)) return;
  const bool may_both_have_added = same && is_contested(r, op, reply);
  const bool is_counter = op->may_count && !r->options->overwrite_counters;
  op->if_unchanged = op->there ? is_counter && is_number(reply) : is_counter || r->options->only_missing;
  op->write = !same && !leave;
  const char *would = leave || !r->options->dry_run ? "" : "would be ", *action = leave ? "skipped"
                                                                                  : put ? "replaced"
                                                                                        : "deleted";
  r->same += same;
  r->left += leave;
  r->written += op->write && r->options->dry_run; /* a real write is counted when its reply arrives */
  printf("%s ", put ? "put" : "delete");
  replay_print_key(r, op);
  if (put) printf(" %u bytes", op->vlen);
  if (may_both_have_added)
    printf(": the primary already has this value. Unless a replay wrote it, check whether both primaries have added "
           "the same amount\n");
  else if (same)
    printf(": %s\n", put ? "the primary already has this value" : "not on the primary");
  else if (!op->there)
    printf(": not on the primary%s\n", r->options->dry_run ? ", would be written" : "");
  else if (reply->kind == '-')
    printf(": the primary has a collection, %s%s\n", would, action);
  else
    printf(": the primary has a value of %zu bytes, %s%s\n", reply->text.len, would, action);
}

static void report_skipped(struct replay_report *r, const struct group_op *op) {
  const struct lost_collection *l = op->collection;
  r->incomplete++;
  printf("%s ", value_type_name(l->type));
  replay_print_key(r, op);
  printf(": cannot fully replay %llu commands:", (ull)l->skipped);
  for (unsigned i = 0; i < 64; i++)
    if (l->skipped_operations >> i & 1) printf(" %s", collection_operation_name((enum collection_operation)i));
  puts(l->may_return ? "; a linked cluster may have them" : "");
}

void replay_report_collection(struct replay_report *r, struct group_op *op, const struct resp_reader *type) {
  const struct lost_collection *l = op->collection;
  const char *name = value_type_name(l->type), *skipped = NULL;
  uint64_t written, removed;
  lost_collection_count(l, &written, &removed);
  const bool exists = !resp_reader_begins(type, "none");
  if (report_left_out(r, op, exists)) return;
  op->there = exists && !op->was_missing && !op->is_chosen;
  const bool changes = written || (op->there && (removed || l->replaces || l->sets_expiry));
  if (deadline_passed(op->deadline_ms, r->now_ms))
    skipped = why_expired(op);
  else if (changes && l->type == VALUE_SPLIT && !l->replaces && !exists)
    skipped = "the file has only the end of this string, and the primary lacks the key";
  else if (changes && op->there && r->options->only_missing)
    skipped = "the key exists on the primary";
  else if (changes && exists && !l->replaces && !resp_reader_begins(type, name))
    skipped = "the key has another type on the primary";
  op->write = changes && !skipped;
  if ((skipped || l->skipped) && !deadline_passed(op->deadline_ms, r->now_ms)) replay_leave_to_operator(r, op);
  r->left += skipped || (!changes && l->skipped);
  r->same += !skipped && !changes && !l->skipped;
  r->written += op->write && r->options->dry_run;
  printf("%s ", name);
  replay_print_key(r, op);
  if (l->type == VALUE_SPLIT)
    printf("%s: ", written && !l->replaces ? " with bytes to append" : "");
  else
    printf(" with %llu elements to write and %llu to remove: ", (ull)written, (ull)removed);
  if (skipped)
    printf("skipped, %s\n", skipped);
  else if (!changes)
    printf("%s\n", l->skipped ? "skipped" : "nothing to do");
  else
    printf("%s%s\n", r->options->dry_run ? "would be " : "",
           !op->there    ? "created"
           : l->replaces ? "replaced"
                         : "merged");
  if (l->skipped) report_skipped(r, op);
}
