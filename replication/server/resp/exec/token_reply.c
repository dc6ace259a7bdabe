/* What the Redis front end stores under an idempotency token, in the record of engine/txn/token_internal.h.
 *
 *   results  a short form of the reply, in the protocol of the first client. Release 3a33994 reads only this.
 *   extra    flags:u8  fingerprint:u64  reply
 *
 * STRICT means that a different command must be refused whichever way the token is given. HAD_NO_EFFECT is set only
 * together with it, for a reply that was too long; earlier releases take any flag for STRICT. The reply is in RESP3,
 * which loses nothing when it is converted to RESP2, or in the first client's protocol if the job has collection
 * commands. It is left out if it is +OK or an integer. One that is longer than TOKEN_REPLY_BYTES is stored only for a
 * router, only if the job had an effect, and only for a short time. Records written through the C API have no extra
 * bytes, so their command cannot be compared. */
#include <ctype.h>
#include <endian.h>
#include <stdlib.h>

#include "engine/admission/admission.h"
#include "engine/conditional/write_trigger.h"
#include "engine/txn/reservations.h"
#include "engine/txn/token_internal.h"
#include "replication/server/resp/blocking/blocking.h"
#include "replication/server/resp/access/acl_check.h"
#include "replication/server/resp/exec/key_command.h"
#include "replication/server/resp/exec/script_cache.h"
#include "replication/server/resp/exec/token.h"
#include "replication/server/resp/pubsub/delivery.h"
#include "wal/base/hash.h"
#include "wal/base/status.h"

#define EXTRA_HEAD_BYTES TOKEN_EXTRA_HEAD_BYTES
#define REPLAYED_MAX 1000u

enum { STRICT = 1, HAD_NO_EFFECT = 2 };

/* ---- fingerprints ---------------------------------------------------------------------------------- */

/* It does not use put_u64, because gcc 12 turns two adjacent calls of that into some 80 instructions. */
static uint64_t mix(uint64_t hash, uint64_t more) {
  const uint64_t both[] = {htole64(hash), htole64(more)};
  return hash64(both, sizeof both);
}

/* The argument of a wrapper is left out, because a retry may need another one. */
static uint64_t mix_command(uint64_t hash, const struct cmd *cmd) {
  const bool by_sha = cmd_is(cmd, 0, "evalsha"), script = by_sha || cmd_is(cmd, 0, "eval");
  const struct cmd_spec *spec = resp_find(cmd->argv[0], cmd->argl[0]);
  const char *name = script ? "eval" : spec->name;
  size_t i = spec->flags & CMD_WRAPS ? 2 : 1;
  hash = mix(mix(hash, cmd->argc), hash64(name, strlen(name)));
  if (script && (by_sha ? cmd->argl[1] == SHA_DIGITS : cmd->argl[1] <= SCRIPT_MAX_BYTES)) {
    char sha[SHA_DIGITS + 1];
    if (!by_sha) vm_sha(cmd->argv[1], cmd->argl[1], sha);
    for (size_t k = 0; by_sha && k < SHA_DIGITS; k++) sha[k] = (char)tolower(cmd->argv[1][k]);
    hash = mix(hash, hash64(sha, SHA_DIGITS));
    i++;
  }
  for (; i < cmd->argc; i++) hash = mix(hash, hash64(cmd->argv[i], cmd->argl[i]));
  return hash;
}

uint64_t command_fingerprint(const struct cmd *cmd, unsigned db) {
  return mix_command(mix(0, db), cmd);
}

uint64_t job_fingerprint(const struct job *j) {
  uint64_t hash = j->array;
  unsigned db = j->db;
  for (uint32_t k = 0; k < j->count; k++) {
    const struct cmd cmd = job_command(j, k);
    if (cmd_is(&cmd, 0, "select")) (void)cmd_database(&cmd, 1, &db); /* a repeat may begin where the first try ended */
    hash = mix_command(mix(hash, db), &cmd);
  }
  return hash;
}

/* ---- the short form of a reply ----------------------------------------------------------------------- */

/* Encodes a reply as a list of results. +OK is the empty list. An integer is one result, so that dw_added returns
 * it. Any other reply is AS_TEXT, its length and its bytes; the length is 0 if it does not fit. A program may have
 * added to counters under the same token, and one of those results may equal AS_TEXT. */
#define AS_TEXT TOKEN_RESULT_IS_TEXT

static void shorten(const struct buf *reply, struct plan_result *r) {
  const size_t words = (reply->len + 7) / 8;
  const bool ok = reply->len == 5 && memcmp(reply->data, "+OK", 3) == 0;
  *r = (struct plan_result){.failed = UINT32_MAX};
  if (reply->data[0] == ':') {
    r->added[r->added_n++] = strtoll((const char *)reply->data + 1, NULL, 10); /* ends with \r\n */
  } else if (!ok && words + 2 <= DW_MAX_ADDED) {
    r->added[0] = AS_TEXT;
    r->added[1] = (int64_t)reply->len;
    memcpy(&r->added[2], reply->data, reply->len);
    r->added_n = 2 + (uint32_t)words;
  } else if (!ok) {
    r->added[0] = AS_TEXT;
    r->added_n = 2;
  }
}

static bool is_text(const struct plan_result *r) {
  if (r->added_n < 2 || r->added[0] != AS_TEXT) return false;
  const uint64_t n = (uint64_t)r->added[1], room = 8 * (uint64_t)(r->added_n - 2);
  if (n > room || n + 8 <= room) return false;
  return !n || (n > 2 && memcmp((const char *)&r->added[2] + n - 2, "\r\n", 2) == 0);
}

static int reply_from_short_form(struct buf *reply, const struct plan_result *r) {
  if (!r->added_n) return resp_simple(reply, "OK");
  if (!is_text(r)) return resp_int(reply, r->added[0]);
  if (!r->added[1])
    return resp_error(
        reply, "DONE a write with this idempotency token has already been applied, but its reply was not stored");
  return resp_raw(reply, &r->added[2], (size_t)r->added[1]);
}

/* ---- first tries and repeats --------------------------------------------------------------------------- */

static int begin_extra(struct buf *extra, uint8_t flags, uint64_t fingerprint) {
  uint8_t head[EXTRA_HEAD_BYTES] = {flags};
  put_u64(head + 1, fingerprint);
  return buf_append(extra, head, sizeof head);
}

static int check_same_command(const struct write_token *t, const struct buf *extra, uint64_t fingerprint) {
  if (extra->len < EXTRA_HEAD_BYTES || get_u64(extra->data + 1) == fingerprint) return DW_OK;
  /* Programs that use DW.TOKEN may compute the values of a retry again. */
  if (t->source == FROM_DW_TOKEN && !(extra->data[0] & STRICT)) return DW_OK;
  return dw_fail(DW_INVALID, "nothing was done: this idempotency token was already used with a different command");
}

/* Takes the memory of `extra` if it holds the reply. */
static int repeat(struct job *j, struct key_command *e, const struct plan_result *result, struct buf *extra) {
  int rc = DW_OK;
  /* The job may have run before and been postponed, and another attempt may have committed since. */
  j->lost = false;
  buf_free(&j->news);
  buf_free(e->reply);
  j->may_run_again = extra->len == EXTRA_HEAD_BYTES && extra->data[0] & HAD_NO_EFFECT;
  if (j->may_run_again) {
    rc = resp_error(e->reply, "TRYAGAIN nothing was changed, and the long reply was not stored. Send a new request");
  } else if (extra->len > EXTRA_HEAD_BYTES) {
    buf_consume(extra, EXTRA_HEAD_BYTES);
    *e->reply = *extra;
    *extra = (struct buf){0};
  } else {
    rc = reply_from_short_form(e->reply, result);
  }
  /* The primary may have crashed between the commit and the delivery. */
  if (rc == DW_OK && j->message_id.attempt && e->reply->data[0] == '*') rc = repeat_transaction_messages(j);
  return rc ? rc : resp_convert(e->reply, e->proto);
}

/* The RESP2 reply of such a command cannot always be derived from its RESP3 reply. ZPOPMIN, for example, nests its
 * pairs only in RESP3, and LPOP has two kinds of nil only in RESP2. */
static bool has_collection_command(const struct job *j) {
  static const char *const groups[] = {"hash", "list", "set", "sorted-set", "stream"};
  const char *checked = NULL;
  for (uint32_t k = 0; k < j->count; k++) {
    const struct cmd_spec *spec = resp_find(j->argv[j->begin[k]], j->argl[j->begin[k]]);
    const struct cmd inner = cmd_unwrap(job_command(j, k), spec);
    const char *group = (spec->flags & CMD_WRAPS ? resp_find(inner.argv[0], inner.argl[0]) : spec)->group;
    for (size_t i = 0; group != checked && i < sizeof groups / sizeof *groups; i++)
      if (strcmp(group, groups[i]) == 0) return true;
    checked = group;
  }
  return false;
}

/* A reply that a repeat could not get might hold the only copy of a popped element, so the job must not commit. */
static int record_long_reply(const struct write_token *t, struct key_command *e, const struct buf *head) {
  const size_t bytes = e->reply->len;
  const int rc = token_record_long_reply(e->log, &t->id, head->data, e->reply, e->out);
  if (rc) buf_free(e->reply); /* the error reply may be queued for a long time */
  /* The router then holds this write and the later ones, and sends them again in order. */
  if (rc == DW_OVERLOADED) e->job->stream->stopped = true;
  if (rc != DW_INVALID) return rc;
  return dw_fail(DW_INVALID,
                 "nothing was done: the reply of %zu bytes is too long to be stored for a retry. Through a router, the "
                 "reply to a write can have %u bytes, and %u together with the written data. Request less data at once",
                 bytes, TOKEN_LONG_REPLY_BYTES, DW_MAX_BATCH_BYTES);
}

/* An earlier attempt may have changed any key that the job names, and a script need not name its keys. */
static bool may_have_changed_linked_key(const struct job *j, struct write_view *v) {
  for (uint32_t k = 0; k < j->count; k++) {
    const struct cmd cmd = cmd_unwrap(job_command(j, k), resp_find(j->argv[j->begin[k]], j->argl[j->begin[k]]));
    const struct cmd_spec *spec = resp_find(cmd.argv[0], cmd.argl[0]);
    if (spec->flags & CMD_SCRIPT) return true;
    const struct key_range keys = command_keys(&cmd, spec, subcommand_of(&cmd, spec));
    for (size_t i = keys.first; i < keys.end; i = key_next(keys, i))
      if (write_view_has_trigger(v, cmd.argv[i], cmd.argl[i])) return true;
  }
  return false;
}

/* If a link has returned the earlier attempt, this one may wait, fail a WATCH or write other keys, and so hide it. */
static int check_lost_attempt(const struct write_token *t, const struct job *j, struct write_view *v) {
  const int rc = write_view_check_token_early(v, &t->id, true);
  return rc && !may_have_changed_linked_key(j, v) ? write_view_check_token_early(v, &t->id, false) : rc;
}

static int first_try(const struct write_token *t, struct job *j, struct key_command *e, uint64_t fingerprint,
                     struct buf *extra) {
  const enum resp_proto proto = e->proto;
  struct plan_result result;
  if (!has_collection_command(j)) e->proto = RESP3;
  int rc = job_run_movable(j, e);
  if (rc) return rc;
  const bool had_effect = dw_batch_count(e->out) || j->news.len;
  const bool waits = e->waiter && waiter_found_nothing(e->waiter);
  if (waits || (!had_effect && (t->source == FROM_DW_TOKEN || j->was_refused))) /* the token stays free */
    return resp_convert(e->reply, proto);
  shorten(e->reply, &result);
  const bool is_long = j->must_keep_reply && e->reply->len > TOKEN_REPLY_BYTES;
  uint8_t flags = t->source == FROM_DW_ONCE ? STRICT : 0;
  /* The token must still be used up, or a delayed attempt could write after the client has seen no change. */
  if (is_long && !had_effect) flags |= HAD_NO_EFFECT;
  rc = begin_extra(extra, flags, fingerprint);
  if (rc == DW_OK && is_long && had_effect) {
    rc = record_long_reply(t, e, extra);
    return rc ? rc : resp_convert(e->reply, proto);
  }
  if (rc == DW_OK && is_text(&result) && e->reply->len <= TOKEN_REPLY_BYTES)
    rc = buf_append(extra, e->reply->data, e->reply->len);
  if (rc == DW_OK) rc = resp_convert(e->reply, proto);
  if (rc) return rc;
  shorten(e->reply, &result);
  return token_record_write(e->log, &t->id, &result, extra, e->out);
}

int token_run_job(const struct write_token *t, struct job *j, struct key_command *e) {
  const uint64_t fingerprint = job_fingerprint(j);
  struct plan_result result;
  struct buf extra = {0};
  bool repeats;
  write_view_set_attempt(e->log, t->attempt);
  int rc = token_check(e->log, &t->id, &result, &extra, &repeats);
  if (rc == DW_OK) rc = repeats ? check_same_command(t, &extra, fingerprint) : check_lost_attempt(t, j, e->log);
  if (rc == DW_OK) rc = repeats ? repeat(j, e, &result, &extra) : first_try(t, j, e, fingerprint, &extra);
  buf_free(&extra);
  return rc;
}

int token_record_use(const struct write_token *t, uint64_t fingerprint, bool reserves, struct write_view *v,
                     dw_batch *out) {
  struct plan_result result = {.failed = UINT32_MAX};
  struct buf extra = {0};
  bool used;
  int rc = token_check(v, &t->id, &result, &extra, &used);
  if (rc == DW_OK && used && (reserves || t->source == FROM_DW_ONCE)) rc = check_same_command(t, &extra, fingerprint);
  if (rc == DW_OK && !used) rc = begin_extra(&extra, STRICT, fingerprint);
  write_view_set_attempt(v, t->attempt);
  if (rc == DW_OK && !used) rc = token_record_write(v, &t->id, &result, &extra, out);
  write_view_set_attempt(v, ATTEMPT_UNKNOWN); /* a reservation's id is the client's own */
  if (rc == DW_OK && dw_batch_count(out))
    write_view_mark_retry(v, 0); /* the command or the token is new: there is a commit */
  buf_free(&extra);
  return rc;
}

int token_mark_replayed(struct key_command *e, const struct cmd *cmd) {
  const bool pending = cmd_is(cmd, 1, "pending");
  const bool confirms = cmd->argc > 1u + pending && cmd_is(cmd, 1u + pending, "confirmed");
  const size_t first = 1u + pending + confirms;
  long long count = 0;
  dw_token id;
  if (!e->log || cmd->argc > first + REPLAYED_MAX)
    return resp_error(e->reply, "ERR DW.REPLAYED accepts at most %u tokens in one call", REPLAYED_MAX);
  for (size_t i = first; i < cmd->argc; i++)
    if (!token_parse(cmd, i, &id)) return resp_error(e->reply, NOT_A_TOKEN);
  for (size_t i = first; i < cmd->argc && token_parse(cmd, i, &id); i++) {
    bool added;
    const int rc =
        (confirms ? reservation_record_replayed : token_record_replayed)(e->log, &id, pending, e->out, &added);
    if (rc) return rc;
    count += added;
  }
  return resp_int(e->reply, count);
}
