/* `dabbawal diverged replay FILE --to HOST:PORT`: applies the writes that only a diverged node had to the new
 * primary, as ordinary client writes.
 *
 *  pass 0  Collect the idempotency tokens (engine/txn/token_internal.h). A write whose token the new primary
 *          has already recorded or given up is skipped. So are the changes of erased keys (replay_erased.h).
 *          The other tokens become pending, so that no client can retry their writes meanwhile (replay_tokens.h).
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

#include "engine/role/diverged.h"
#include "engine/store/memory/treap.h"
#include "engine/txn/counter.h"
#include "replication/cli/connect_options.h"
#include "replication/cli/request.h"
#include "replication/cli/shards/owners.h"
#include "replication/cli/wal/diverged.h"
#include "replication/cli/wal/replay_copy.h"
#include "replication/cli/wal/replay_missing.h"
#include "replication/cli/wal/replay_tokens.h"
#include "replication/cli/wal/wal.h"
#include "replication/server/config/config.h"
#include "replication/server/resp/client/call.h"
#include "replication/server/status/status_fields.h"
#include "wal/base/status.h"

#define TIMEOUT_MS 60000u
#define GROUP_BYTES (16u << 20)

typedef unsigned long long ull;

static int ask_time(struct replay *r) {
  return replay_ask(r, (struct question){.what = ASKED_TIME}, 1, (const void *[]){"TIME"}, (size_t[]){4});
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

static int ask_plan(struct replay *r, struct group_op *op) {
  dw_token token;
  int rc = plan_token(r, op, &token);
  if (rc == DW_OK) rc = replay_ask_fact(r, key_token(r, KEY_BEGUN, op), &op->was_begun);
  return rc ? rc : replay_ask_fact(r, token, &op->had_same_plan);
}

/* Returns true if the key takes several commands that depend on whether it existed before the first one. */
static bool depends_on_first_look(const struct replay *r, const struct group_op *op) {
  return r->run.id[0] && (op->adds || op->collection) && (op->deadline_ms || r->report.options->only_missing);
}

static int look(struct replay *r, struct group_op *op) {
  const void *key = r->report.bytes.data + op->key;
  int rc = replay_select(r, op->ns);
  if (rc == DW_OK && r->report.options->resume)
    rc = replay_ask_token(r, key_token(r, KEY_FINISHED, op), (struct question){ASKED_WAS_FINISHED, {op}});
  if (rc == DW_OK && r->report.options->resume && depends_on_first_look(r, op))
    rc = replay_ask_fact(r, key_token(r, KEY_WAS_MISSING, op), &op->was_missing);
  if (rc == DW_OK && r->report.options->resume && is_added_to(op)) rc = ask_plan(r, op);
  if (rc == DW_OK && op->collection)
    return replay_ask(r, (struct question){ASKED_TYPE, {op}}, 2, (const void *[]){"TYPE", key},
                      (size_t[]){4, op->klen});
  if (rc == DW_OK)
    rc = replay_ask(r, (struct question){ASKED_DEADLINE, {op}}, 2, (const void *[]){"PEXPIRETIME", key},
                    (size_t[]){11, op->klen});
  return rc ? rc
            : replay_ask(r, (struct question){ASKED_VALUE, {op}}, 2, (const void *[]){"GET", key},
                         (size_t[]){3, op->klen});
}

/* Sends r->command, unless an earlier attempt has run it. A continued run can get an error for a token if an erasure
 * has changed the write since its first attempt. */
static int queue_write(struct replay *r, struct group_op *op, enum asked what, struct slice element) {
  const bool once = element.data && r->run.id[0];
  int rc = erased_keys_guard(&r->erased, &r->command, 0);
  if (rc == DW_OK && once) {
    const dw_token token = replay_run_token(&r->run, ELEMENT_WRITTEN, op->ns, key_of(r, op), element);
    rc = cli_wrap_command(&r->command, 0, "DW.ONCE", token.bytes, TOKEN_BYTES);
  }
  if (rc == DW_OK && op->sent++ >= op->done) {
    r->began_writing = true;
    r->questions[r->expected++] =
        (struct question){once && r->report.options->resume ? ASKED_WRITE_THAT_MAY_FAIL : what, {op}};
    rc = resp_client_queue(r->client, r->command.data, r->command.len);
  }
  r->command.len = 0;
  return rc;
}

static int ask_to_write(struct replay *r, struct group_op *op, bool once, size_t argc, const void *const *argv,
                        const size_t *argl) {
  const int rc = resp_command_append(&r->command, argc, argv, argl);
  return rc ? rc : queue_write(r, op, ASKED_WRITE, once ? key_of(r, op) : (struct slice){0});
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
  int rc = replay_select(r, op->ns);
  if (rc == DW_OK) rc = ask_to_write(r, op, op->adds, argc, argv, argl);
  if (rc || !increments || !op->deadline_ms || op->there) return rc;
  return ask_to_write(r, op, false, 3, (const void *[]){"PEXPIREAT", argv[1], until}, (size_t[]){9, argl[1], argl[4]});
}

static int send_command(void *arg, const struct lost_command *c) {
  struct replay *r = arg;
  int rc = r->expected >= GROUP_OPS || resp_client_queued(r->client) >= GROUP_BYTES ? replay_await(r) : DW_OK;
  if (rc == DW_OK) rc = buf_append(&r->command, c->bytes.data, c->bytes.n);
  const enum asked what = c->may_fail ? ASKED_WRITE_THAT_MAY_FAIL : c->if_new ? ASKED_WRITE_IF_NEW : ASKED_WRITE;
  return rc ? rc : queue_write(r, r->writing, what, c->element);
}

static int write_collection(struct replay *r, struct group_op *op) {
  const int rc = replay_select(r, op->ns);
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

/* Writes the group, and keeps only the unfinished operations in it. */
static int write_group(struct replay *r) {
  int rc = DW_OK;
  for (struct group_op *op = r->op; rc == DW_OK && op < r->op + r->n; op++) {
    if (op->write) rc = (op->collection ? write_collection : write_again)(r, op);
    op->all_sent = rc == DW_OK;
  }
  if (rc || (rc = replay_await(r))) return rc;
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
  if (rc == DW_OK) rc = replay_await(r);
  struct token_group begun = {0}, finished = {0};
  for (const struct group_op *op = r->op; rc == DW_OK && r->run.id[0] && op < r->op + r->n; op++) {
    if (op->write) begun.at[begun.count++] = key_token(r, KEY_BEGUN, op);
    if (op->write && is_added_to(op)) rc = plan_token(r, op, &begun.at[begun.count++]);
    if (op->write && !op->there && depends_on_first_look(r, op))
      begun.at[begun.count++] = key_token(r, KEY_WAS_MISSING, op);
    if (!op->was_finished && !op->is_left_out && (!op->was_begun || op->had_same_plan))
      finished.at[finished.count++] = key_token(r, KEY_FINISHED, op);
  }
  if (rc == DW_OK) rc = replay_record(r, &begun);
  for (unsigned attempt = 0; rc == DW_OK && r->n && !r->report.options->dry_run; attempt++) {
    if (attempt && (rc = erased_keys_may_try(attempt)) == DW_OK) rc = drop_erased(r);
    if (rc == DW_OK) rc = write_group(r);
  }
  if (rc == DW_OK) rc = replay_record(r, &finished);
  if (rc && !r->report.options->dry_run) report_unconfirmed(r);
  r->n = 0;
  r->report.bytes.len = 0;
  r->report.caught_up = false;
  return rc;
}

static int replay_op(void *arg, uint64_t ordinal, const struct replay_step *s) {
  struct replay *r = arg;
  const struct wal_op *op = &s->op;
  const struct replay_outcome *o = &r->plan->outcome[ordinal];
  char text[COUNTER_TEXT_BYTES];
  const void *val = op->val;
  if (o->what == REPLAY_NOTHING) return DW_OK;
  const struct replay_token *token = replay_missing_token(r, (struct slice){op->key, op->klen});
  struct group_op *g = &r->op[r->n];
  *g = (struct group_op){.type = o->what == REPLAY_ADDED ? OP_PUT : op->type,
                         .ns = op->key[0],
                         .deadline_ms = s->deadline_ms,
                         .adds = o->what == REPLAY_ADDED,
                         .linked = o->linked,
                         .may_count = o->may_count,
                         .is_unknown = o->is_unknown,
                         .is_in_conflict = o->is_in_conflict,
                         .has_token = o->has_token,
                         .is_chosen = token && !token->is_left_out,
                         .is_left_out = token && token->is_left_out,
                         .stays_pending = token && token->is_pending,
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
  const enum number_kind kind = replay_number_kind((struct slice){val, g->collection ? 0 : g->vlen});
  g->is_number = kind != NOT_A_NUMBER && kind != HYPERLOGLOG;
  int rc = buf_append(&r->report.bytes, op->key + 1, g->klen);
  g->val = r->report.bytes.len;
  if (rc == DW_OK && g->vlen) rc = buf_append(&r->report.bytes, val, g->vlen);
  if (rc == DW_OK && (++r->n == GROUP_OPS || r->report.bytes.len >= GROUP_BYTES)) rc = flush(r);
  return rc;
}

/* Only a plan with increments, collections or tokens needs a run. Others can be repeated, and may be in format 1. The
 * run's checks come before the first write, and the plan depends on the confirmations. */
static int make_plan(struct replay *r, struct replay_plan *plan, const char *file, const struct replay_options *o) {
  const bool opens_first = o->resume || r->names->n;
  int rc = opens_first ? replay_tokens_begin(r, file) : DW_OK;
  if (rc == DW_OK) rc = replay_plan_make(plan, file, r->names, r->report.now_ms);
  if (rc || opens_first || o->dry_run || !plan->adds) return rc;
  return replay_run_open(&r->run, r->erased.address, file, false, o);
}

static int write_plan(struct replay *r, const char *file, const struct replay_options *o) {
  if (o->resume)
    printf("The unfinished keys follow. An increment or element that they already have is not added again\n");
  int rc = replay_walk(file, r->names, replay_op, r);
  if (rc == DW_OK) rc = flush(r);
  if (o->resume) printf("%llu keys were finished before the interruption\n", (ull)r->finished_earlier);
  const bool wrote_all = rc == DW_OK;
  if (rc == DW_OK) rc = replay_tokens_finish(r);
  if (rc && r->run.id[0])
    printf("The replay has stopped. To continue it, run the same command with --resume %s\n", r->run.id);
  else if (rc && wrote_all)
    replay_tokens_print(r->names);
  else if (rc && r->began_writing && r->plan->adds)
    printf("The replay has stopped. Do not run it again, because that would repeat its increments and list elements. "
           "--dry-run lists all keys; apply those that are unfinished or missing above by hand\n");
  else if (rc && !o->dry_run)
    printf("The replay has stopped. To finish it, run the same command again\n");
  return rc;
}

/* Fails if a replay that has reached its end may have left keys in a state that the old primary never had. */
static int check_outcome(const struct replay *r) {
  const bool is_dry_run = r->report.options->dry_run;
  if (r->report.owed)
    printf("%llu of the keys above lack writes with idempotency tokens. The replay %s these writes as done, so a "
           "client's retry will not apply them. Apply them by hand, unless a link has brought them back, and do not "
           "run the replay again\n",
           (ull)r->report.owed, is_dry_run ? "would record" : "has recorded");
  if (r->doubtful) printf("Check the %llu keys or elements that are listed with \"cannot replay\"\n", (ull)r->doubtful);
  if (!r->doubtful && (!r->report.owed || is_dry_run)) return DW_OK;
  return dw_fail(DW_CONFLICT, "the replay has ended, but has left out some writes");
}

/* A replay compares the file with the log and the tokens of one cluster, so it cannot follow a key to another shard. */
static int check_slots(const char *address, const struct slot_set *written) {
  struct shard_part target;
  struct slot_set moved = {0};
  struct buf text = {0};
  int rc = shard_part_of_node(address, &target);
  for (unsigned slot = 0; slot < SLOT_COUNT; slot++)
    if (slot_set_has(written, slot) && !slot_set_has(&target.slots, slot)) slot_set_add(&moved, slot);
  if (rc || !slot_set_count(&moved)) return rc;
  if ((rc = slot_set_format(&moved, &text)) == DW_OK) {
    printf("The file has writes to these slots of other shards: %.*s\n", (int)text.len, (const char *)text.data);
    rc = dw_fail(DW_WRONG_SHARD,
                 "nothing was written: shard %s does not serve all slots that the file has writes to; move them back "
                 "with dabbawal shard move, and run the replay again",
                 target.name);
  }
  buf_free(&text);
  return rc;
}

/* A node keeps its file if it is promoted after an unfinished rejoin. The check is skipped if the status cannot be
 * read, because the user may lack that permission. */
static int check_not_in_history(const char *address, const struct diverged_header *h) {
  char cluster[33];
  cJSON *status = NULL;
  hash128_hex(&h->cluster_id, cluster);
  (void)cli_request_json(address, TIMEOUT_MS, "DW.STATUS", &status);
  const bool has_all =
      field_is(status, "cluster_id", cluster) && field_end_of_epoch(status, (double)h->end.epoch) >= (double)h->end.lsn;
  cJSON_Delete(status);
  return has_all ? dw_fail(DW_CONFLICT, "nothing was written: the primary's history already has the file's commits")
                 : DW_OK;
}

static int replay_file(const char *file, const struct replay_options *o) {
  struct replay_plan x = {0};
  struct replay_tokens names = {0};
  struct replay *r = calloc(1, sizeof *r);
  char *address = cli_node(o->to);
  int rc = !address ? DW_INVALID : r ? replay_walk(file, &names, NULL, NULL) : dw_fail_nomem(sizeof *r);
  if (rc == DW_OK) rc = check_not_in_history(address, &names.header);
  if (rc == DW_OK) rc = check_slots(address, &names.slots);
  if (rc == DW_OK && r) {
    *r = (struct replay){.plan = &x, .names = &names, .report = {.options = o, .counters = &x.counters}, .ns = NS_USER};
    x.counters = (struct replay_counters){.address = address, .file = file};
    names.erased = &r->planned;
    rc = resp_client_open_bulk(address, TIMEOUT_MS, WAL_MAX_VALUE_BYTES + 1u, replay_take_reply, r, &r->client);
    if (rc == DW_OK) rc = replay_tokens_look_up(r);
    if (rc == DW_OK) rc = ask_time(r);
    if (rc == DW_OK) rc = replay_await(r);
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
    treap_unref(r->token_of_key);
    buf_free(&r->planned.known);
    buf_free(&r->planned.changes);
    printf("%llu keys %s, %llu already the same, %llu skipped\n", (ull)r->report.written,
           o->dry_run ? "would be written" : "written", (ull)r->report.same, (ull)r->report.left);
    if (r->planned.commits) printf("%llu commits name erased keys, which were skipped\n", (ull)r->planned.commits);
    if (names.copied)
      printf("%llu commits of a slot move were skipped. An unfinished move copies those keys again. If the move had "
             "finished, restore the missing keys from the archive\n",
             (ull)names.copied);
    if (r->report.contested)
      printf("%llu counters were skipped because both primaries may have incremented them; correct them by hand\n",
             (ull)r->report.contested);
    if (r->report.retried)
      printf("%llu keys were skipped because clients have retried or revoked writes to them; compare them with "
             "`dabbawal diverged show --values`\n",
             (ull)r->report.retried);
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
