/* See erased_keys.h. */
#include "replication/cli/erased_keys.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "engine/erasure/id_list.h"
#include "replication/cli/load/records/cell_text.h"
#include "replication/cli/request.h"
#include "replication/server/resp/client/call.h"
#include "replication/server/status/status_fields.h"
#include "replication/util/error_reply.h"
#include "wal/base/hash.h"
#include "wal/base/status.h"

#define TIMEOUT_MS 60000u
#define ATTEMPTS_MAX 10u
#define REPLY_BYTES (ERASED_KEYS_MAX * 128u)

static int cannot_ask(const struct erased_keys *x) {
  const struct buf *text = &x->reply->text;
  const bool has_moved = error_reply_parse(text->data, text->len).rc == DW_WRONG_SHARD;
  return dw_fail(has_moved ? DW_WRONG_SHARD : DW_INVALID, "cannot ask %s which keys are erased: %.*s", x->address,
                 text->len < 300 ? (int)text->len : 300, (const char *)text->data);
}

static int on_reply(void *arg, const struct resp_reader *reply) {
  struct erased_keys *x = arg;
  x->reply = reply;
  if (!reply->has_error || x->probing) return DW_OK;
  const enum error_reason reason = error_reply_parse(reply->text.data, reply->text.len).reason;
  x->older_release = reason == REASON_UNKNOWN_COMMAND;
  x->denied = reason == REASON_PERMISSION_DENIED;
  return x->older_release || x->denied ? DW_OK : cannot_ask(x);
}

static int exchange(struct erased_keys *x, size_t argc, const void *const *argv, const size_t *argl) {
  int rc = x->client ? DW_OK : resp_client_open_bulk(x->address, TIMEOUT_MS, REPLY_BYTES, on_reply, x, &x->client);
  x->probing = argc == 1;
  if (rc == DW_OK) rc = cli_queue(x->client, argc, argv, argl);
  for (x->reply = NULL; rc == DW_OK && !x->reply;) rc = resp_client_pump(x->client);
  return rc;
}

static int refuse(const struct erased_keys *x) {
  return dw_fail(DW_INVALID,
                 "%s has erasures, and denies DW.ERASED to this user, so erased keys could come back. The user needs "
                 "that command, and the read permission on the keys",
                 x->address);
}

/* Returns -1 if the primary does not tell this user, who then lacks the monitor permission. */
static int count_erasures(const struct erased_keys *x) {
  cJSON *list = NULL;
  const int rc = cli_request_json(x->address, TIMEOUT_MS, "DW.ERASE LIST", &list);
  const int count = rc == DW_OK ? cJSON_GetArraySize(list) : dw_error_reason() == REASON_UNKNOWN_COMMAND ? 0 : -1;
  cJSON_Delete(list);
  return count;
}

static int check_older_release(struct erased_keys *x) {
  if (x->listed) return DW_OK;
  x->listed = true;
  x->listed_count = count_erasures(x);
  if (x->listed_count > 0 && x->denied) return refuse(x);
  if (x->listed_count)
    cli_wrong(x->command,
              "warning: %s runs an older release %s, so this command may bring erased keys back; erase them again "
              "afterwards",
              x->address, x->denied ? "and denies DW.ERASED to this user" : "without DW.ERASED");
  return DW_OK;
}

/* Succeeds if the cluster has no erasure, so that the answers do not matter. */
static int check_denied(struct erased_keys *x) {
  const int rc = exchange(x, 1, (const void *[]){"DW.ERASED"}, (size_t[]){strlen("DW.ERASED")});
  if (rc || x->reply->has_error) return rc ? rc : check_older_release(x);
  return x->reply->text.len == 1 && x->reply->text.data[0] == '0' ? DW_OK : refuse(x);
}

static bool parse_answers(const struct resp_reader *reply, size_t count, struct last_erasure *answers) {
  if (reply->text_cut || resp_reader_elements(reply) != 2 * count) return false;
  for (size_t i = 0; i < count; i++) {
    struct slice id, time;
    id.data = resp_reader_element(reply, 2 * i, &id.n);
    time.data = resp_reader_element(reply, 2 * i + 1, &time.n);
    if (id.n >= sizeof answers[i].id || !cell_number(time, &answers[i].recorded_ms)) return false;
    if (id.n) memcpy(answers[i].id, id.data, id.n);
  }
  return true;
}

/* Leaves the mark empty if the primary is too old, which may also deny it. Each denial is audited, so it asks only once
 * then. */
static int fetch_mark(struct erased_keys *x) {
  if (x->client && !x->mark[0]) return DW_OK;
  const int rc = exchange(x, 1, (const void *[]){"DW.ERASUREMARK"}, (size_t[]){strlen("DW.ERASUREMARK")});
  if (rc) return rc;
  const struct buf *text = &x->reply->text;
  const int length = x->reply->has_error ? 0 : (int)text->len;
  snprintf(x->mark, sizeof x->mark, "%.*s", length, length ? (const char *)text->data : "");
  const enum error_reason reason = length ? REASON_NONE : error_reply_parse(text->data, text->len).reason;
  return length || reason == REASON_UNKNOWN_COMMAND || reason == REASON_PERMISSION_DENIED ? DW_OK : cannot_ask(x);
}

static int request(struct erased_keys *x, const struct slice *keys, size_t count, struct last_erasure *answers) {
  const void *argv[1 + ERASED_KEYS_MAX] = {"DW.ERASED"};
  size_t argl[1 + ERASED_KEYS_MAX] = {strlen(argv[0])};
  for (size_t i = 0; i < count; i++) argv[1 + i] = keys[i].data, argl[1 + i] = keys[i].n;
  const int rc = exchange(x, 1 + count, argv, argl);
  if (rc) return rc;
  if (x->reply->has_error) return x->denied ? check_denied(x) : check_older_release(x);
  if (parse_answers(x->reply, count, answers)) return DW_OK;
  return dw_fail(DW_CORRUPT, "%s sent an invalid reply to DW.ERASED", x->address);
}

/* Repeats the last request if its keys were written without the guard. An erasure may have come before the writes. */
static int check_unguarded_writes(struct erased_keys *x) {
  struct slice keys[ERASED_KEYS_MAX] = {0};
  struct last_erasure answers[ERASED_KEYS_MAX];
  size_t count = 0;
  if (!x->wrote_unguarded || x->older_release) return DW_OK;
  for (size_t at = 0, n; at < x->asked.len; at += sizeof n + n) {
    memcpy(&n, x->asked.data + at, sizeof n);
    keys[count++] = (struct slice){x->asked.data + at + sizeof n, n};
  }
  memset(answers, 0, sizeof answers);
  const int rc = request(x, keys, count, answers);
  x->may_have_undone_erasure |= rc || hash64(answers, count * sizeof *answers) != x->answers_hash;
  x->wrote_unguarded = false;
  return rc;
}

int erased_keys_ask(struct erased_keys *x, const struct slice *keys, size_t count, struct last_erasure *answers) {
  memset(answers, 0, count * sizeof *answers);
  if (!count || x->older_release) return DW_OK;
  int rc = check_unguarded_writes(x);
  if (rc == DW_OK) rc = fetch_mark(x);
  if (rc == DW_OK) rc = request(x, keys, count, answers);
  if (rc || x->mark[0]) return rc;
  x->answers_hash = hash64(answers, count * sizeof *answers);
  x->asked.len = 0;
  for (size_t i = 0; rc == DW_OK && i < count; i++)
    if ((rc = buf_append(&x->asked, &keys[i].n, sizeof keys[i].n)) == DW_OK)
      rc = buf_append(&x->asked, keys[i].data, keys[i].n);
  return rc;
}

int erased_keys_guard(struct erased_keys *x, struct buf *out, size_t at) {
  if (!x->wrote_any && !x->mark[0] && !x->listed)
    cli_wrong(x->command,
              "warning: %s runs an older release. If this command is killed, repeat any erasure that was made while it "
              "ran",
              x->address);
  x->wrote_any = true;
  x->wrote_unguarded |= !x->mark[0];
  return x->mark[0] ? cli_wrap_command(out, at, "DW.UNLESSERASED", x->mark, strlen(x->mark)) : DW_OK;
}

int erased_keys_may_try(unsigned attempt) {
  if (attempt < ATTEMPTS_MAX) return DW_OK;
  return dw_fail(DW_CONFLICT,
                 "the same writes had to be repeated %u times, because of erasures, failovers or deletes by other "
                 "clients",
                 ATTEMPTS_MAX);
}

enum guard_refusal erased_keys_refusal(const struct resp_reader *reply) {
  if (reply->kind != '-') return NOT_REFUSED;
  if (resp_reader_begins(reply, "ERASED ")) return REFUSED_AS_ERASED;
  return resp_reader_begins(reply, "RECHECK ") ? REFUSED_FOR_RECHECK : NOT_REFUSED;
}

struct listed_record {
  char id[DW_ERASURE_ID_BYTES]; /* must be first */
  dw_point position;
};

static void load_records(struct erased_keys *x) {
  cJSON *list = NULL;
  const cJSON *o;
  x->has_records = true;
  (void)cli_request_json(x->address, TIMEOUT_MS, "DW.ERASE LIST", &list);
  cJSON_ArrayForEach(o, list) {
    struct listed_record r = {
        .position = {strtoull(field_id(o, "epoch"), NULL, 10), strtoull(field_id(o, "lsn"), NULL, 10)}};
    const char *id = cJSON_GetStringValue(cJSON_GetObjectItemCaseSensitive(o, "id"));
    snprintf(r.id, sizeof r.id, "%s", id ? id : "");
    if (r.position.lsn && buf_append(&x->records, &r, sizeof r)) break;
  }
  cJSON_Delete(list);
  id_list_sort(&x->records, sizeof(struct listed_record));
}

bool erased_keys_find_record(struct erased_keys *x, const char *id, dw_point *position) {
  if (!x->has_records) load_records(x);
  const struct listed_record *r = id_list_find(&x->records, sizeof *r, id);
  if (r) *position = r->position;
  return r != NULL;
}

bool erased_keys_close(struct erased_keys *x) {
  const struct dw_message why = dw_error_keep();
  (void)check_unguarded_writes(x);
  if (x->listed && x->wrote_any && x->listed_count >= 0)
    x->may_have_undone_erasure |= count_erasures(x) != x->listed_count;
  if (x->may_have_undone_erasure)
    cli_wrong(x->command,
              "keys may have been erased while this command was writing them, so their old values may be back. Repeat "
              "each erasure that was requested while this command ran. An upgraded primary prevents this");
  buf_free(&x->asked);
  buf_free(&x->records);
  resp_client_close(x->client);
  (void)dw_fail_again(DW_INVALID, &why);
  return !x->may_have_undone_erasure;
}
