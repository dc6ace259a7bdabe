/* `dabbawal diverged replay FILE --to HOST:PORT`: applies the writes that only a diverged node had to the new
 * primary, as ordinary client writes.
 *
 *  pass 0  Collect the idempotency tokens (engine/txn/token_internal.h). A write whose token the new primary
 *          has already recorded or given up is skipped. So are the changes of erased keys (replay_erased.h).
 *          The other tokens become pending, so that no client can retry their writes meanwhile.
 *  pass 1  Collect all keys in the file and find the last operation on each (replay_plan.h).
 *  pass 2  Apply those operations in groups: GET the current value, report the change, then SET or DEL.
 *  last    Record the tokens of the replayed writes, so that a client's retry is not applied a second time.
 *
 * An interrupted replay can be continued (replay_run.h).
 *
 * A range delete removes only the keys that the file itself put earlier. Other keys in the range are left alone.
 *
 * A counter may have changed on the new primary, so its old value is useless. If a key was only incremented, the sum
 * of the increments is applied with INCRBY. Only confirmed reservations count; the others have been or will be
 * returned. A counter whose increments the log does not show is skipped if both sides have changed it
 * (replay_counters.h).
 *
 * Links bring back what another cluster has. So commits that a link has merged are left out, and linked counters are
 * only listed.
 *
 * A collection gets the net effect of the file's changes to its elements (lost_collections.h).
 *
 * Values keep their database and expiry time. The effects of time are not replayed, because the key may have a newer
 * value: the old primary's expiry and eviction deletes are skipped, and so is a put that has expired by the new
 * primary's clock.
 *
 * A counter that another client changes between the GET and the write is skipped. Other values are replaced,
 * as if the client had written them before the replay. */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "engine/prepared/record.h"
#include "engine/role/diverged.h"
#include "engine/store/memory/treap.h"
#include "engine/txn/counter.h"
#include "replication/cli/connect_options.h"
#include "replication/cli/request.h"
#include "replication/cli/wal/diverged.h"
#include "replication/cli/wal/replay_copy.h"
#include "replication/cli/wal/replay_erased.h"
#include "replication/cli/wal/replay_plan.h"
#include "replication/cli/wal/replay_report.h"
#include "replication/cli/wal/replay_run.h"
#include "replication/cli/wal/wal.h"
#include "replication/server/config/config.h"
#include "replication/server/resp/client/call.h"
#include "replication/util/error_reply.h"
#include "wal/base/status.h"

#define TIMEOUT_MS 60000u
#define GROUP_OPS 128u
#define TOKENS_MAX (3 * GROUP_OPS)
#define GROUP_BYTES (16u << 20)

typedef unsigned long long ull;

/* A command that awaits its reply. */
struct question {
  enum asked {
    ASKED_NAME,
    ASKED_CONFIRMED,
    ASKED_TO_CONFIRM,
    ASKED_TIME,
    ASKED_WAS_MISSING,
    ASKED_WAS_FINISHED,
    ASKED_WAS_BEGUN,
    ASKED_PLAN,
    ASKED_DEADLINE,
    ASKED_VALUE,
    ASKED_TYPE,
    ASKED_WRITE,
    ASKED_WRITE_THAT_MAY_FAIL,
    ASKED_ELSE
  } what;
  struct group_op *op;
};

struct replay {
  struct erased_keys erased;
  struct replay_run run;
  struct replay_erasures planned;
  struct replay_report report;
  const struct replay_plan *plan;
  struct resp_client *client;
  struct replay_tokens *names;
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

/* Returns the number, or 0 if the text is not a positive integer. */
static uint64_t positive(const uint8_t *text, size_t n) {
  int64_t v;
  return counter_parse((const char *)text, n, &v) && v > 0 ? (uint64_t)v : 0;
}

static void report_token(struct replay_token *one, const struct resp_reader *reply) {
  if (one->known) return;
  one->is_pending = reply->kind == '$';
  one->known = reply->kind == ':' || reply->kind == '+';
  if (one->is_extra) return;
  if (reply->kind == ':')
    printf("LSN %llu: skipped, the primary already has this write at LSN %.*s\n", (ull)one->lsn, (int)reply->text.len,
           (const char *)reply->text.data);
  else if (one->known)
    printf("LSN %llu: skipped, %.*s\n", (ull)one->lsn, (int)reply->text.len, (const char *)reply->text.data);
}

static int take_time(struct replay *r, const struct resp_reader *reply) {
  size_t s_n, us_n;
  if (resp_reader_elements(reply) != 2) return dw_fail(DW_CORRUPT, "the primary's reply to TIME is malformed");
  const uint8_t *s = resp_reader_element(reply, 0, &s_n), *us = resp_reader_element(reply, 1, &us_n);
  r->report.now_ms = positive(s, s_n) * 1000 + positive(us, us_n) / 1000;
  return DW_OK;
}

static bool is_older_release(const struct resp_reader *reply) {
  char error[200];
  snprintf(error, sizeof error, "%.*s", (int)reply->text.len, (const char *)reply->text.data);
  return error_reply_parse(error, strlen(error)).reason == REASON_UNKNOWN_COMMAND ||
         strstr(error, "number of arguments");
}

static bool is_not_held(const struct resp_reader *reply) {
  const int rc = error_reply_parse(reply->text.data, reply->text.len).rc;
  return rc == DW_CONFLICT || rc == DW_NOT_FOUND;
}

/* Other errors do not depend on the element, so the replay must stop instead of leaving the element out. */
static bool rejects_element(const struct resp_reader *reply) {
  return resp_reader_begins(reply, "ERR ") &&
         error_reply_parse(reply->text.data, reply->text.len).reason != REASON_NEEDS_ALL_NODES;
}

/* The erasure has also deleted what the replay had written to the key before. */
static void report_erased(struct replay *r, struct group_op *op) {
  if (op->erased) return;
  op->erased = true;
  r->report.written -= op->counted;
  r->report.left++;
  printf("skipped a key that has just been erased\n");
}

/* Returns true if the primary has refused the write because of erasures. */
static bool note_refusal(struct replay *r, struct group_op *op, const struct resp_reader *reply) {
  const enum guard_refusal refusal = erased_keys_refusal(reply);
  if (refusal == REFUSED_AS_ERASED) report_erased(r, op);
  op->unfinished |= refusal == REFUSED_FOR_RECHECK;
  return refusal != NOT_REFUSED;
}

/* The interrupted replay may have set the value that this one would add to. */
static bool report_changed_plan(struct replay *r, const struct group_op *op) {
  if (!op->was_begun || op->had_same_plan) return false;
  r->doubtful++;
  r->report.left++;
  replay_print_key(&r->report, op);
  printf(": cannot replay it, because the interrupted replay may have written it with a transaction that is now left "
         "out\n");
  return true;
}

/* An older release does not know IFEQ, and replies with an error. */
static bool report_changed_key(struct replay *r, struct group_op *op, const struct resp_reader *reply) {
  const bool refused = op->seen_len && reply->kind == '-' && resp_reader_begins(reply, "ERR ");
  if (!op->if_unchanged || (reply->kind != '_' && !refused)) return false;
  op->done++;
  r->report.left++;
  r->report.contested += !r->report.options->only_missing;
  printf("put ");
  replay_print_key(&r->report, op);
  if (refused)
    printf(": skipped, the primary has refused SET with IFEQ: %.*s", (int)reply->text.len,
           (const char *)reply->text.data);
  else
    printf(": skipped, another client has just changed it");
  if (op->may_count) printf("; the file has %.*s", (int)op->vlen, (const char *)r->report.bytes.data + op->val);
  putchar('\n');
  return true;
}

static int take_value(struct replay *r, struct group_op *op, const struct resp_reader *reply) {
  replay_report_string(&r->report, op, reply->kind != '_', reply);
  if (!op->if_unchanged || !op->there) return DW_OK;
  op->seen = r->report.bytes.len;
  op->seen_len = (uint32_t)reply->text.len;
  return buf_append(&r->report.bytes, reply->text.data, reply->text.len);
}

static int on_reply(void *arg, const struct resp_reader *reply) {
  struct replay *r = arg;
  if (r->answered == r->expected) return dw_fail(DW_CORRUPT, "the primary sent more replies than there were commands");
  const struct question *q = &r->questions[r->answered++];
  if ((q->what == ASKED_WRITE || q->what == ASKED_WRITE_THAT_MAY_FAIL) &&
      (note_refusal(r, q->op, reply) || report_changed_key(r, q->op, reply)))
    return DW_OK;
  if (reply->kind == '-' && (q->what == ASKED_TIME || q->what == ASKED_DEADLINE))
    return DW_OK; /* an older release without key expiry */
  if (reply->kind == '-' && q->what == ASKED_CONFIRMED && is_older_release(reply)) {
    r->named++; /* replay_run_open refuses to write this file to it */
    return DW_OK;
  }
  if (reply->kind == '-' && q->what == ASKED_TO_CONFIRM && is_not_held(reply)) return DW_OK;
  if (reply->kind == '-' && q->what == ASKED_WRITE_THAT_MAY_FAIL && rejects_element(reply)) {
    const struct lost_collection *l = q->op->collection;
    r->report.incomplete += l && !l->skipped && !q->op->rejected;
    r->doubtful += r->report.options->resume != NULL;
    q->op->rejected = true;
    q->op->done++;
    printf("%s ", l ? value_type_name(l->type) : "counter");
    replay_print_key(&r->report, q->op);
    printf(": cannot replay %s%s: %.*s\n", l ? "one element" : "the sum",
           r->report.options->resume
               ? ", perhaps because the interrupted replay has applied it, so check before you add it"
               : "",
           (int)reply->text.len, (const char *)reply->text.data);
    return DW_OK;
  }
  /* An erasure removes the stored replies, so the primary may only know that an earlier attempt has run the write. */
  if (reply->kind == '-' && !resp_reader_begins(reply, q->what == ASKED_VALUE ? "WRONGTYPE" : "DONE "))
    return dw_fail(DW_INVALID, "the primary rejected a command: %.*s", (int)reply->text.len,
                   (const char *)reply->text.data);
  if ((q->what == ASKED_VALUE || q->what == ASKED_TYPE) && (q->op->was_finished || report_changed_plan(r, q->op)))
    return DW_OK;
  switch (q->what) {
  case ASKED_CONFIRMED:
  case ASKED_NAME: report_token(&r->names->list[r->named++], reply); break;
  case ASKED_TIME: return take_time(r, reply);
  case ASKED_WAS_BEGUN: q->op->was_begun = reply->kind == ':'; break;
  case ASKED_PLAN: q->op->had_same_plan = reply->kind == ':'; break;
  case ASKED_WAS_MISSING: q->op->was_missing = reply->kind == ':'; break;
  case ASKED_WAS_FINISHED: r->finished_earlier += q->op->was_finished = reply->kind == ':'; break;
  case ASKED_DEADLINE: q->op->deadline_there_ms = positive(reply->text.data, reply->text.len); break;
  case ASKED_VALUE: return take_value(r, q->op, reply);
  case ASKED_TYPE: replay_report_collection(&r->report, q->op, reply); break;
  case ASKED_WRITE_THAT_MAY_FAIL:
  case ASKED_WRITE:
    r->report.written += !q->op->counted;
    q->op->counted = true;
    q->op->done++;
    break;
  case ASKED_TO_CONFIRM:
  case ASKED_ELSE: break;
  }
  return DW_OK;
}

static int ask(struct replay *r, struct question q, size_t argc, const void *const *argv, const size_t *argl) {
  r->questions[r->expected++] = q;
  return cli_queue(r->client, argc, argv, argl);
}

static int ask_time(struct replay *r) {
  return ask(r, (struct question){.what = ASKED_TIME}, 1, (const void *[]){"TIME"}, (size_t[]){4});
}

static int select_database(struct replay *r, uint8_t ns) {
  char db[8];
  if (ns == r->ns) return DW_OK;
  r->ns = ns;
  snprintf(db, sizeof db, "%d", ns == NS_USER ? 0 : ns - NS_DATABASE_1 + 1);
  return ask(r, (struct question){.what = ASKED_ELSE}, 2, (const void *[]){"SELECT", db}, (size_t[]){6, strlen(db)});
}

static struct slice key_of(const struct replay *r, const struct group_op *op) {
  return (struct slice){r->report.bytes.data + op->key, op->klen};
}

static dw_token key_token(const struct replay *r, enum replay_fact fact, const struct group_op *op) {
  return replay_run_token(&r->run, fact, op->ns, key_of(r, op), (struct slice){0});
}

static int hash_without_token(void *sum, const struct lost_command *c) {
  if (!c->element.data) *(uint64_t *)sum += hash64(c->bytes.data, c->bytes.n);
  return DW_OK;
}

/* Tokens prevent a repeat only among the writes that have them. So a key that is added to can be continued only if its
 * other writes are the same as in the interrupted replay. This token stands for those. */
static int plan_token(const struct replay *r, const struct group_op *op, dw_token *token) {
  uint64_t sum = op->adds;
  uint8_t bytes[sizeof sum];
  const int rc = op->collection
                     ? lost_collection_write(op->collection, key_of(r, op), KEY_EXISTS, hash_without_token, &sum)
                     : DW_OK;
  put_u64(bytes, sum);
  *token = replay_run_token(&r->run, KEY_HAD_PLAN, op->ns, key_of(r, op), (struct slice){bytes, sizeof bytes});
  return rc;
}

static bool is_added_to(const struct group_op *op) {
  return op->adds || (op->collection && !op->collection->replaces);
}

static int ask_token(struct replay *r, dw_token token, struct question q) {
  return ask(r, q, 2, (const void *[]){"DW.BOOKED", token.bytes}, (size_t[]){strlen("DW.BOOKED"), TOKEN_BYTES});
}

static int ask_fact(struct replay *r, enum replay_fact fact, struct question q) {
  return ask_token(r, key_token(r, fact, q.op), q);
}

static int ask_plan(struct replay *r, struct group_op *op) {
  dw_token token;
  int rc = plan_token(r, op, &token);
  if (rc == DW_OK) rc = ask_fact(r, KEY_BEGUN, (struct question){ASKED_WAS_BEGUN, op});
  return rc ? rc : ask_token(r, token, (struct question){ASKED_PLAN, op});
}

/* Returns true if the key takes several commands that depend on whether it existed before the first one. */
static bool depends_on_first_look(const struct replay *r, const struct group_op *op) {
  return r->run.id[0] && (op->adds || op->collection) && (op->deadline_ms || r->report.options->only_missing);
}

static int look(struct replay *r, struct group_op *op) {
  const void *key = r->report.bytes.data + op->key;
  int rc = select_database(r, op->ns);
  if (rc == DW_OK && r->report.options->resume)
    rc = ask_fact(r, KEY_FINISHED, (struct question){ASKED_WAS_FINISHED, op});
  if (rc == DW_OK && r->report.options->resume && depends_on_first_look(r, op))
    rc = ask_fact(r, KEY_WAS_MISSING, (struct question){ASKED_WAS_MISSING, op});
  if (rc == DW_OK && r->report.options->resume && is_added_to(op)) rc = ask_plan(r, op);
  if (rc == DW_OK && op->collection)
    return ask(r, (struct question){ASKED_TYPE, op}, 2, (const void *[]){"TYPE", key}, (size_t[]){4, op->klen});
  if (rc == DW_OK)
    rc = ask(r, (struct question){ASKED_DEADLINE, op}, 2, (const void *[]){"PEXPIRETIME", key},
             (size_t[]){11, op->klen});
  return rc ? rc : ask(r, (struct question){ASKED_VALUE, op}, 2, (const void *[]){"GET", key}, (size_t[]){3, op->klen});
}

/* Sends r->command, unless an earlier attempt has run it. A continued run can get an error for a token if an erasure
 * has changed the write since its first attempt. */
static int queue_write(struct replay *r, struct group_op *op, bool may_fail, struct slice element) {
  const bool once = element.data && r->run.id[0];
  int rc = erased_keys_guard(&r->erased, &r->command, 0);
  if (rc == DW_OK && once) {
    const dw_token token = replay_run_token(&r->run, ELEMENT_WRITTEN, op->ns, key_of(r, op), element);
    rc = cli_wrap_command(&r->command, 0, "DW.ONCE", token.bytes, TOKEN_BYTES);
  }
  if (rc == DW_OK && op->sent++ >= op->done) {
    r->began_writing = true;
    r->questions[r->expected++] = (struct question){
        may_fail || (once && r->report.options->resume) ? ASKED_WRITE_THAT_MAY_FAIL : ASKED_WRITE, op};
    rc = resp_client_queue(r->client, r->command.data, r->command.len);
  }
  r->command.len = 0;
  return rc;
}

static int ask_to_write(struct replay *r, struct group_op *op, bool once, size_t argc, const void *const *argv,
                        const size_t *argl) {
  const int rc = resp_command_append(&r->command, argc, argv, argl);
  return rc ? rc : queue_write(r, op, false, once ? key_of(r, op) : (struct slice){0});
}

/* An existing counter keeps its own expiry time. */
static int write_again(struct replay *r, struct group_op *op) {
  char until[24];
  snprintf(until, sizeof until, "%" PRIu64, op->deadline_ms);
  const bool increments = op->adds && !op->if_unchanged;
  const char *name = increments ? "INCRBY" : op->type == OP_PUT ? "SET" : "DEL";
  const uint8_t *bytes = r->report.bytes.data;
  const void *argv[7] = {name, bytes + op->key, bytes + op->val, "PXAT", until};
  size_t argl[7] = {strlen(name), op->klen, op->vlen, 4, strlen(until)};
  size_t argc = op->type != OP_PUT ? 2 : op->deadline_ms && !increments ? 5 : 3;
  if (op->if_unchanged) {
    argv[argc] = op->seen_len ? "IFEQ" : "NX";
    argl[argc] = strlen(argv[argc]);
    argv[argc + 1] = bytes + op->seen;
    argl[argc + 1] = op->seen_len;
    argc += op->seen_len ? 2 : 1;
  }
  int rc = select_database(r, op->ns);
  if (rc == DW_OK) rc = ask_to_write(r, op, op->adds, argc, argv, argl);
  if (rc || !increments || !op->deadline_ms || op->there) return rc;
  return ask_to_write(r, op, false, 3, (const void *[]){"PEXPIREAT", argv[1], until}, (size_t[]){9, argl[1], argl[4]});
}

static int await(struct replay *r) {
  int rc = DW_OK;
  while (rc == DW_OK && r->answered < r->expected) rc = resp_client_pump(r->client);
  r->answered = r->expected = 0;
  return rc;
}

static int send_command(void *arg, const struct lost_command *c) {
  struct replay *r = arg;
  int rc = r->expected >= GROUP_OPS || resp_client_queued(r->client) >= GROUP_BYTES ? await(r) : DW_OK;
  if (rc == DW_OK) rc = buf_append(&r->command, c->bytes.data, c->bytes.n);
  return rc ? rc : queue_write(r, r->writing, c->may_fail, c->element);
}

static int write_collection(struct replay *r, struct group_op *op) {
  const int rc = select_database(r, op->ns);
  r->writing = op;
  const enum target_key target = op->there                         ? KEY_EXISTS
                                 : r->report.options->only_missing ? KEY_MUST_BE_SPARED
                                                                   : KEY_IS_MISSING;
  return rc ? rc : lost_collection_write(op->collection, key_of(r, op), target, send_command, r);
}

/* The plan leaves out only what was erased before the replay began. */
static int drop_erased(struct replay *r) {
  struct slice keys[GROUP_OPS] = {0};
  struct last_erasure last[GROUP_OPS];
  const size_t n = r->n;
  for (size_t i = 0; i < n; i++) keys[i] = key_of(r, &r->op[i]);
  const int rc = erased_keys_ask(&r->erased, keys, n, last);
  if (rc) return rc;
  r->n = 0;
  for (size_t i = 0; i < n; i++) {
    if (!last[i].id[0] || replay_knew_erasure(&r->planned, keys[i], &last[i])) {
      r->op[r->n++] = r->op[i];
      continue;
    }
    printf("skipped a key of the erasure %s\n", last[i].id);
    r->report.written -= r->op[i].counted;
    r->report.left++;
  }
  return DW_OK;
}

struct token_group {
  dw_token at[TOKENS_MAX];
  size_t count;
  bool pending;
  bool confirmed; /* they are reservations */
};

/* Records the tokens as used or pending, and empties the group. */
static int record(struct replay *r, struct token_group *tokens) {
  const void *argv[3 + TOKENS_MAX] = {"DW.REPLAYED"};
  size_t argl[3 + TOKENS_MAX], argc = 1;
  if (tokens->pending) argv[argc++] = "PENDING";
  if (tokens->confirmed) argv[argc++] = "CONFIRMED";
  for (size_t i = 0; i < argc; i++) argl[i] = strlen(argv[i]);
  for (size_t i = 0; i < tokens->count; i++) argv[argc] = tokens->at[i].bytes, argl[argc++] = TOKEN_BYTES;
  const int rc = tokens->count ? ask(r, (struct question){.what = ASKED_ELSE}, argc, argv, argl) : DW_OK;
  tokens->count = 0;
  return rc ? rc : await(r);
}

/* Writes the group, and keeps only the unfinished operations in it. */
static int write_group(struct replay *r) {
  int rc = DW_OK;
  for (struct group_op *op = r->op; rc == DW_OK && op < r->op + r->n; op++) {
    if (op->write) rc = (op->collection ? write_collection : write_again)(r, op);
    op->all_sent = rc == DW_OK;
  }
  if (rc || (rc = await(r))) return rc;
  const size_t n = r->n;
  r->n = 0;
  for (struct group_op *op = r->op; op < r->op + n; op++) {
    if (!op->unfinished || op->erased) continue;
    op->unfinished = op->all_sent = false;
    op->sent = 0;
    r->op[r->n++] = *op;
  }
  return DW_OK;
}

/* After an error, the primary may also have run commands whose replies were not read. */
static void report_unconfirmed(struct replay *r) {
  for (const struct group_op *op = r->op; op < r->op + r->n; op++) {
    if (!op->write || op->erased || (op->all_sent && op->done == op->sent)) continue;
    r->report.written -= op->counted;
    printf("%s: ", op->sent || op->done ? "may be written partly or not at all" : "not written");
    replay_print_key(&r->report, op);
    putchar('\n');
  }
}

static int flush(struct replay *r) {
  int rc = drop_erased(r);
  if (rc == DW_OK) rc = ask_time(r);
  for (size_t i = 0; rc == DW_OK && i < r->n; i++) rc = look(r, &r->op[i]);
  if (rc == DW_OK) rc = await(r);
  struct token_group begun = {0}, finished = {0};
  for (const struct group_op *op = r->op; rc == DW_OK && r->run.id[0] && op < r->op + r->n; op++) {
    if (op->write) begun.at[begun.count++] = key_token(r, KEY_BEGUN, op);
    if (op->write && is_added_to(op)) rc = plan_token(r, op, &begun.at[begun.count++]);
    if (op->write && !op->there && depends_on_first_look(r, op))
      begun.at[begun.count++] = key_token(r, KEY_WAS_MISSING, op);
    if (!op->was_finished && (!op->was_begun || op->had_same_plan))
      finished.at[finished.count++] = key_token(r, KEY_FINISHED, op);
  }
  if (rc == DW_OK) rc = record(r, &begun);
  for (unsigned attempt = 0; rc == DW_OK && r->n && !r->report.options->dry_run; attempt++) {
    if (attempt && (rc = erased_keys_may_try(attempt)) == DW_OK) rc = drop_erased(r);
    if (rc == DW_OK) rc = write_group(r);
  }
  if (rc == DW_OK) rc = record(r, &finished);
  if (rc && !r->report.options->dry_run) report_unconfirmed(r);
  r->n = 0;
  r->report.bytes.len = 0;
  r->report.caught_up = false;
  return rc;
}

/* The primary has already subtracted what it still holds. Such a confirmation is then skipped, as after a retry. */
static int confirm_held(struct replay *r) {
  int rc = DW_OK;
  for (size_t i = 0; rc == DW_OK && i < r->names->n; i++) {
    const void *argv[] = {"DW.CONFIRM", r->names->list[i].token};
    if (r->names->list[i].confirms && !r->names->list[i].is_pending)
      rc = ask(r, (struct question){.what = ASKED_TO_CONFIRM}, 2, argv, (const size_t[]){strlen(argv[0]), TOKEN_BYTES});
    if (rc == DW_OK && r->expected == GROUP_OPS) rc = await(r);
  }
  return rc ? rc : await(r);
}

static int ask_names(struct replay *r) {
  int rc = DW_OK;
  r->named = 0;
  for (size_t i = 0; rc == DW_OK && i < r->names->n; i++) {
    const struct replay_token *one = &r->names->list[i];
    const void *argv[] = {"DW.BOOKED", one->token, "CONFIRMED"};
    rc = ask(r, (struct question){.what = one->confirms ? ASKED_CONFIRMED : ASKED_NAME}, one->confirms ? 3 : 2, argv,
             (const size_t[]){strlen(argv[0]), TOKEN_BYTES, strlen(argv[2])});
    if (rc == DW_OK && (r->expected == GROUP_OPS || i + 1 == r->names->n)) rc = await(r);
  }
  r->names->whole = true;
  return rc;
}

static int record_tokens(struct replay *r, bool pending) {
  struct token_group writes = {.pending = pending}, reservations = {.pending = pending, .confirmed = true};
  int rc = DW_OK;
  for (size_t i = 0; rc == DW_OK && i < r->names->n; i++) {
    const struct replay_token *one = &r->names->list[i];
    struct token_group *group = one->confirms ? &reservations : &writes;
    if (!one->known && (pending || !one->stays_pending))
      memcpy(group->at[group->count++].bytes, one->token, TOKEN_BYTES);
    if (group->count == GROUP_OPS) rc = record(r, group);
  }
  if (rc == DW_OK) rc = record(r, &writes);
  return rc ? rc : record(r, &reservations);
}

static void print_tokens(const struct replay_tokens *tokens) {
  printf("All keys were replayed, so do not run the replay again. To finish it, send these commands:\n");
  for (const struct replay_token *one = tokens->list; one < tokens->list + tokens->n; one++) {
    dw_token token;
    memcpy(token.bytes, one->token, TOKEN_BYTES);
    if (!one->known && !one->stays_pending)
      printf("DW.REPLAYED %s%s\n", one->confirms ? "CONFIRMED " : "", prepared_id_text(&token).text);
  }
}

static int replay_op(void *arg, uint64_t ordinal, const struct replay_step *s) {
  struct replay *r = arg;
  const struct wal_op *op = &s->op;
  const struct replay_outcome *o = &r->plan->outcome[ordinal];
  char text[COUNTER_TEXT_BYTES];
  const void *val = op->val;
  if (o->what == REPLAY_NOTHING) return DW_OK;
  struct group_op *g = &r->op[r->n];
  *g = (struct group_op){.type = o->what == REPLAY_ADDED ? OP_PUT : op->type,
                         .ns = op->key[0],
                         .deadline_ms = s->deadline_ms,
                         .adds = o->what == REPLAY_ADDED,
                         .linked = o->linked,
                         .may_count = o->may_count,
                         .is_unknown = o->is_unknown,
                         .key = r->report.bytes.len,
                         .klen = op->klen - 1,
                         .vlen = op->type == OP_PUT ? op->vlen : 0};
  if (o->what == REPLAY_COLLECTION)
    g->collection = lost_collections_find(&r->plan->collections, (struct slice){op->key, op->klen});
  int64_t number = o->sum;
  if (g->adds ||
      (o->held && counter_parse(val, g->vlen, &number) && !__builtin_add_overflow(number, o->held, &number))) {
    g->vlen = (uint32_t)snprintf(text, sizeof text, "%" PRId64, number);
    val = text;
  }
  int rc = buf_append(&r->report.bytes, op->key + 1, g->klen);
  g->val = r->report.bytes.len;
  if (rc == DW_OK && g->vlen) rc = buf_append(&r->report.bytes, val, g->vlen);
  if (rc == DW_OK && (++r->n == GROUP_OPS || r->report.bytes.len >= GROUP_BYTES)) rc = flush(r);
  return rc;
}

static bool records_tokens(const struct replay_tokens *tokens, const struct replay_options *o) {
  for (size_t i = 0; i < tokens->n && !o->dry_run && !o->only_missing; i++)
    if (!tokens->list[i].known) return true;
  return false;
}

/* A replay adds up the writes of many tokens, so its own commits cannot be split by token again. */
static int check_earlier_replay(const struct replay_tokens *tokens, const struct replay_options *o) {
  for (size_t i = 0; i < tokens->n && !o->dry_run && !o->only_missing && !o->resume; i++)
    if (tokens->list[i].stays_pending && tokens->list[i].known)
      return dw_fail(DW_CONFLICT,
                     "no key was written: this file holds an earlier replay from LSN %llu on, and a client may have "
                     "retried one of its writes since. Replay the earlier file again, and apply this file's other "
                     "writes by hand; `dabbawal diverged show` lists them",
                     (ull)tokens->list[i].lsn);
  return DW_OK;
}

/* A client may have used a token since it was looked up. Once it is pending, the answer is final. */
static int stop_retries(struct replay *r) {
  int rc = record_tokens(r, true);
  if (rc == DW_OK) rc = ask_names(r);
  if (rc == DW_OK) rc = confirm_held(r);
  return rc ? rc : ask_names(r);
}

/* Only a plan with increments, collections or tokens needs a run. Others can be repeated, and may be in format 1. The
 * run's checks come before the first write, and the plan depends on the confirmations. */
static int make_plan(struct replay *r, struct replay_plan *plan, const char *file, const struct replay_options *o) {
  const char *address = r->erased.address;
  const bool opens_first = o->resume || (!o->dry_run && r->names->n);
  int rc = check_earlier_replay(r->names, o);
  if (rc == DW_OK && opens_first) rc = replay_run_open(&r->run, address, file, records_tokens(r->names, o), o);
  if (rc == DW_OK && records_tokens(r->names, o)) rc = stop_retries(r);
  if (rc == DW_OK) rc = check_earlier_replay(r->names, o);
  if (rc == DW_OK) rc = replay_plan_make(plan, file, r->names, r->report.now_ms);
  if (rc || opens_first || o->dry_run || !plan->adds) return rc;
  return replay_run_open(&r->run, address, file, false, o);
}

static int write_plan(struct replay *r, const char *file, const struct replay_options *o) {
  if (o->resume)
    printf("The unfinished keys follow. An increment or element that they already have is not added again\n");
  int rc = replay_walk(file, r->names, replay_op, r);
  if (rc == DW_OK) rc = flush(r);
  if (o->resume) printf("%llu keys were finished before the interruption\n", (ull)r->finished_earlier);
  const bool wrote_all = rc == DW_OK;
  if (rc == DW_OK && records_tokens(r->names, o)) rc = record_tokens(r, false);
  if (rc && r->run.id[0])
    printf("The replay has stopped. To continue it, run the same command with --resume %s\n", r->run.id);
  else if (rc && wrote_all)
    print_tokens(r->names);
  else if (rc && r->began_writing && r->plan->adds)
    printf("The replay has stopped. Do not run it again, because that would repeat its increments and list elements. "
           "--dry-run lists all keys; apply those that are unfinished or missing above by hand\n");
  else if (rc && !o->dry_run)
    printf("The replay has stopped. To finish it, run the same command again\n");
  return rc;
}

/* Fails if a replay that has reached its end may have left keys in a state that the old primary never had. */
static int check_outcome(const struct replay *r) {
  if (!r->doubtful) return DW_OK;
  printf("Check the %llu keys or elements that are listed with \"cannot replay\"\n", (ull)r->doubtful);
  return dw_fail(DW_CONFLICT, "the replay has ended, but has left out some writes");
}

static int replay_file(const char *file, const struct replay_options *o) {
  struct replay_plan x = {0};
  struct replay_tokens names = {0};
  struct replay *r = calloc(1, sizeof *r);
  char *address = cli_node(o->to);
  int rc = !address ? DW_INVALID : r ? replay_walk(file, &names, NULL, NULL) : dw_fail_nomem(sizeof *r);
  if (rc == DW_OK && r) {
    *r = (struct replay){.plan = &x, .names = &names, .report = {.options = o, .counters = &x.counters}, .ns = NS_USER};
    x.counters = (struct replay_counters){.address = address, .file = file};
    names.erased = &r->planned;
    rc = resp_client_open_bulk(address, TIMEOUT_MS, WAL_MAX_VALUE_BYTES + 1u, on_reply, r, &r->client);
    if (rc == DW_OK) rc = ask_names(r);
    if (rc == DW_OK) rc = ask_time(r);
    if (rc == DW_OK) rc = await(r);
    r->erased = (struct erased_keys){.address = address, .command = "diverged replay"};
    if (rc == DW_OK) rc = replay_find_erased(file, &r->erased, &r->planned);
    if (rc == DW_OK) rc = make_plan(r, &x, file, o);
    if (rc == DW_OK) rc = write_plan(r, file, o);
    if (!erased_keys_close(&r->erased) && rc == DW_OK)
      rc = dw_fail(DW_CONFLICT, "all keys were replayed, but an erasure must be repeated");
    if (rc == DW_OK) rc = check_outcome(r);
    resp_client_close(r->client);
    buf_free(&r->report.bytes);
    buf_free(&r->command);
    buf_free(&r->planned.known);
    buf_free(&r->planned.changes);
    printf("%llu keys %s, %llu already the same, %llu skipped\n", (ull)r->report.written,
           o->dry_run ? "would be written" : "written", (ull)r->report.same, (ull)r->report.left);
    if (r->planned.commits) printf("%llu commits name erased keys, which were skipped\n", (ull)r->planned.commits);
    if (r->report.contested)
      printf("%llu counters were skipped because both primaries may have incremented them; correct them by hand\n",
             (ull)r->report.contested);
    if (r->report.incomplete)
      printf("%llu collections have changes that cannot be replayed; `dabbawal diverged show` lists their commands\n",
             (ull)r->report.incomplete);
  }
  free(r);
  free(address);
  free(names.list);
  treap_unref(names.ended);
  replay_plan_free(&x);
  return rc;
}

int cli_replay(const char *file, const struct replay_options *options) {
  struct replay_copy copy;
  int rc = replay_copy_open(env_posix(), file, &copy);
  if (rc == DW_OK) rc = replay_file(copy.path, options);
  replay_copy_close(&copy);
  return rc;
}
