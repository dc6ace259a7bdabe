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
#include "wal/base/status.h"

#define TIMEOUT_MS 60000u
#define REPLY_BYTES (ERASED_KEYS_MAX * 128u)

static int cannot_ask(const struct erased_keys *x) {
  const struct buf *text = &x->reply->text;
  return dw_fail(DW_INVALID, "cannot ask %s which keys are erased: %.*s", x->address,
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

/* An older release tells only a user with the monitor permission whether it has erasures. */
static int check_older_release(struct erased_keys *x) {
  cJSON *list = NULL;
  if (x->listed) return DW_OK;
  x->listed = true;
  const int rc = cli_request_json(x->address, TIMEOUT_MS, "DW.ERASE LIST", &list);
  const bool any = rc == DW_OK && cJSON_GetArraySize(list) > 0;
  const bool unknown = rc && (x->denied || dw_error_reason() != REASON_UNKNOWN_COMMAND);
  cJSON_Delete(list);
  if (any && x->denied) return refuse(x);
  if (any || unknown)
    cli_wrong(x->command,
              "warning: %s runs an older release %s, so this command may bring erased keys back; erase them again "
              "afterwards",
              x->address, x->denied ? "and denies DW.ERASED to this user" : "without DW.ERASED");
  return DW_OK;
}

static int ask_for_any_erasure(struct erased_keys *x) {
  return exchange(x, 1, (const void *[]){"DW.ERASED"}, (size_t[]){strlen("DW.ERASED")});
}

static bool has_no_erasure(const struct erased_keys *x) {
  return x->reply->text.len == 1 && x->reply->text.data[0] == '0';
}

/* Succeeds if the cluster has no erasure, so that the answers do not matter. */
static int check_denied(struct erased_keys *x) {
  const int rc = ask_for_any_erasure(x);
  if (rc || x->reply->has_error) return rc ? rc : check_older_release(x);
  return has_no_erasure(x) ? DW_OK : refuse(x);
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

/* Leaves the mark empty if the primary is too old or denies it. Each denial is audited, so it asks only once then. */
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

int erased_keys_ask(struct erased_keys *x, const struct slice *keys, size_t count, struct last_erasure *answers) {
  const void *argv[1 + ERASED_KEYS_MAX] = {"DW.ERASED"};
  size_t argl[1 + ERASED_KEYS_MAX] = {strlen(argv[0])};
  memset(answers, 0, count * sizeof *answers);
  if (!count || x->older_release) return DW_OK;
  for (size_t i = 0; i < count; i++) argv[1 + i] = keys[i].data, argl[1 + i] = keys[i].n;
  int rc = fetch_mark(x);
  if (rc || (rc = exchange(x, 1 + count, argv, argl))) return rc;
  if (x->reply->has_error) return x->denied ? check_denied(x) : check_older_release(x);
  if (parse_answers(x->reply, count, answers)) return DW_OK;
  return dw_fail(DW_CORRUPT, "%s sent an invalid reply to DW.ERASED", x->address);
}

int erased_keys_guard(struct erased_keys *x, struct slice command, struct buf *out) {
  static const char name[] = "DW.UNLESSERASED";
  char head[sizeof x->mark + 64], *end;
  x->wrote_unguarded |= !x->mark[0];
  if (!x->mark[0]) return buf_append(out, command.data, command.n);
  const size_t argc = strtoul((const char *)command.data + 1, &end, 10);
  const size_t count_bytes = (size_t)((const uint8_t *)end - command.data) + 2;
  const int n = snprintf(head, sizeof head, "*%zu\r\n$%zu\r\n%s\r\n$%zu\r\n%s\r\n", 2 + argc, strlen(name), name,
                         strlen(x->mark), x->mark);
  const int rc = buf_append(out, head, (size_t)n);
  return rc ? rc : buf_append(out, command.data + count_bytes, command.n - count_bytes);
}

int erased_keys_guard_words(struct erased_keys *x, size_t argc, const void *const *argv, const size_t *argl,
                            struct buf *out) {
  struct buf command = {0};
  int rc = resp_command_append(&command, argc, argv, argl);
  if (rc == DW_OK) rc = erased_keys_guard(x, (struct slice){command.data, command.len}, out);
  buf_free(&command);
  return rc;
}

enum guard_refusal erased_keys_refusal(const struct resp_reader *reply) {
  if (reply->kind != '-') return NOT_REFUSED;
  if (resp_reader_begins(reply, "ERASED ")) return REFUSED_AS_ERASED;
  return resp_reader_begins(reply, "RECHECK ") ? REFUSED_FOR_RECHECK : NOT_REFUSED;
}

static void warn_of_unguarded_writes(struct erased_keys *x) {
  const struct dw_message why = dw_error_keep();
  if (ask_for_any_erasure(x) || !has_no_erasure(x))
    cli_wrong(x->command,
              "warning: %s runs an older release, or denies DW.ERASUREMARK or DW.UNLESSERASED to this user. If keys "
              "were erased while this command ran, it may have brought them back; erase them again",
              x->address);
  (void)dw_fail_again(DW_INVALID, &why);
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

void erased_keys_close(struct erased_keys *x) {
  if (x->wrote_unguarded && !x->listed) warn_of_unguarded_writes(x);
  buf_free(&x->records);
  resp_client_close(x->client);
  x->client = NULL;
}
