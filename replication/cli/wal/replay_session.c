/* See replay_session.h. */
#include "replication/cli/wal/replay_session.h"

#include <stdio.h>
#include <string.h>

#include "engine/txn/counter.h"
#include "replication/cli/request.h"
#include "replication/server/resp/client/call.h"
#include "replication/util/error_reply.h"

typedef unsigned long long ull;

/* Returns the number, or 0 if the text is not a positive integer. */
static uint64_t positive(const uint8_t *text, size_t n) {
  int64_t v;
  return counter_parse((const char *)text, n, &v) && v > 0 ? (uint64_t)v : 0;
}

static void report_token(struct replay_token *one, const struct resp_reader *reply) {
  if (one->known) return;
  one->is_pending = reply->kind == '$';
  one->is_done = reply->kind == ':';
  one->known = one->is_done || reply->kind == '+';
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
  r->report.contested += !r->report.options->only_missing || (op->is_chosen && op->is_number);
  if (op->is_number) replay_leave_to_operator(&r->report, op);
  printf("put ");
  replay_print_key(&r->report, op);
  if (refused)
    printf(": skipped, the primary has refused SET with IFEQ: %.*s", (int)reply->text.len,
           (const char *)reply->text.data);
  else
    printf(": skipped, another client has just changed it");
  if (op->is_number) printf("; the file has %.*s", (int)op->vlen, (const char *)r->report.bytes.data + op->val);
  putchar('\n');
  return true;
}

static void report_existing_element(struct replay *r, struct group_op *op) {
  if (op->rejected) return;
  op->rejected = true;
  r->report.incomplete += !op->collection->skipped;
  replay_leave_to_operator(&r->report, op);
  replay_print_key(&r->report, op);
  printf(": kept the elements that %s has just created, so compare them with the file\n",
         op->was_missing ? "the interrupted replay or another client" : "another client");
}

static int take_value(struct replay *r, struct group_op *op, const struct resp_reader *reply) {
  replay_report_string(&r->report, op, reply->kind != '_', reply);
  if (!op->if_unchanged || !op->there) return DW_OK;
  op->seen = r->report.bytes.len;
  op->seen_len = (uint32_t)reply->text.len;
  return buf_append(&r->report.bytes, reply->text.data, reply->text.len);
}

int replay_take_reply(void *arg, const struct resp_reader *reply) {
  struct replay *r = arg;
  if (r->answered == r->expected) return dw_fail(DW_CORRUPT, "the primary sent more replies than there were commands");
  const struct question *q = &r->questions[r->answered++];
  if ((q->what == ASKED_WRITE || q->what == ASKED_WRITE_THAT_MAY_FAIL || q->what == ASKED_WRITE_IF_NEW) &&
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
    replay_leave_to_operator(&r->report, q->op);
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
  case ASKED_FACT: *q->answer = reply->kind == ':'; break;
  case ASKED_EXISTS: *q->answer = !resp_reader_begins(reply, "none"); break;
  case ASKED_WAS_FINISHED: r->finished_earlier += q->op->was_finished = reply->kind == ':'; break;
  case ASKED_DEADLINE: q->op->deadline_there_ms = positive(reply->text.data, reply->text.len); break;
  case ASKED_VALUE: return take_value(r, q->op, reply);
  case ASKED_TYPE: replay_report_collection(&r->report, q->op, reply); break;
  case ASKED_WRITE_THAT_MAY_FAIL:
  case ASKED_WRITE_IF_NEW:
  case ASKED_WRITE:
    if (q->what == ASKED_WRITE_IF_NEW && resp_reader_begins(reply, "0")) report_existing_element(r, q->op);
    r->report.written += !q->op->counted;
    q->op->counted = true;
    q->op->done++;
    break;
  case ASKED_TO_CONFIRM:
  case ASKED_ELSE: break;
  }
  return DW_OK;
}

int replay_ask(struct replay *r, struct question q, size_t argc, const void *const *argv, const size_t *argl) {
  r->questions[r->expected++] = q;
  return cli_queue(r->client, argc, argv, argl);
}

int replay_select(struct replay *r, uint8_t ns) {
  char db[8];
  if (ns == r->ns) return DW_OK;
  r->ns = ns;
  snprintf(db, sizeof db, "%d", ns == NS_USER ? 0 : ns - NS_DATABASE_1 + 1);
  return replay_ask(r, (struct question){.what = ASKED_ELSE}, 2, (const void *[]){"SELECT", db},
                    (size_t[]){6, strlen(db)});
}

int replay_ask_token(struct replay *r, dw_token token, struct question q) {
  return replay_ask(r, q, 2, (const void *[]){"DW.BOOKED", token.bytes}, (size_t[]){strlen("DW.BOOKED"), TOKEN_BYTES});
}

int replay_await(struct replay *r) {
  int rc = DW_OK;
  while (rc == DW_OK && r->answered < r->expected) rc = resp_client_pump(r->client);
  r->answered = r->expected = 0;
  return rc;
}

int replay_record(struct replay *r, struct token_group *tokens) {
  const void *argv[3 + TOKENS_MAX] = {"DW.REPLAYED"};
  size_t argl[3 + TOKENS_MAX], argc = 1;
  if (tokens->pending) argv[argc++] = "PENDING";
  if (tokens->confirmed) argv[argc++] = "CONFIRMED";
  for (size_t i = 0; i < argc; i++) argl[i] = strlen(argv[i]);
  for (size_t i = 0; i < tokens->count; i++) argv[argc] = tokens->at[i].bytes, argl[argc++] = TOKEN_BYTES;
  const int rc = tokens->count ? replay_ask(r, (struct question){.what = ASKED_ELSE}, argc, argv, argl) : DW_OK;
  tokens->count = 0;
  return rc ? rc : replay_await(r);
}

int replay_ask_fact(struct replay *r, dw_token fact, bool *answer) {
  return replay_ask_token(r, fact, (struct question){.what = ASKED_FACT, .answer = answer});
}
