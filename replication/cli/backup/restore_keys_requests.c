/* Sends the commands of restore --keys in batches, and takes their replies. See restore_keys_state.h. */
#include "replication/cli/backup/restore_keys_state.h"
#include "replication/cli/interrupt.h"
#include "replication/cli/load/records/cell_text.h"
#include "replication/client/request.h"
#include "replication/util/error_reply.h"

int copy_fail_reply(const struct run *r, const struct resp_reader *reply) {
  const int shown = reply->text.len < 300 ? (int)reply->text.len : 300;
  const bool has_moved = error_reply_parse(reply->text.data, reply->text.len).rc == DW_WRONG_SHARD;
  return dw_fail(has_moved ? DW_WRONG_SHARD : DW_INVALID, "%s answers: %.*s", r->address, shown, reply->text.data);
}

bool copy_note_refused_key(struct run *r, const struct resp_reader *reply) {
  const int rc = reply->has_error ? error_reply_parse(reply->text.data, reply->text.len).rc : DW_OK;
  if (rc != DW_NOT_HOME && rc != DW_UNSUPPORTED) return false;
  if (r->count[FATE_REFUSED]) return true;
  (void)copy_fail_reply(r, reply);
  r->first_refusal = dw_error_keep();
  return true;
}

bool copy_reply_is(const struct resp_reader *reply, const char *code) {
  return reply->has_error && resp_reader_begins(reply, code);
}

int copy_take_reply(void *arg, const struct resp_reader *reply) {
  struct run *r = arg;
  if (reply->has_error && !r->expects_errors) return copy_fail_reply(r, reply);
  if (reply->text_cut || r->heard == r->asked)
    return dw_fail(DW_CORRUPT, "%s sent an unexpected or oversized reply", r->address);
  const size_t nth = r->heard++;
  return r->hear ? r->hear(r, nth, reply) : DW_OK;
}

int copy_ask(struct run *r, size_t argc, const void *const *argv, const size_t *argl) {
  r->asked++;
  return resp_command_append(&r->out, argc, argv, argl);
}

int copy_ask_about(struct run *r, const char *command, const void *key, size_t klen) {
  return copy_ask(r, 2, (const void *[]){command, key}, (size_t[]){strlen(command), klen});
}

int copy_ask_to_write(struct run *r, size_t argc, const void *const *argv, const size_t *argl) {
  const size_t at = r->out.len;
  const int rc = copy_ask(r, argc, argv, argl);
  return rc ? rc : erased_keys_guard(&r->primary, &r->out, at);
}

int copy_exchange(struct run *r, int (*hear)(struct run *, size_t, const struct resp_reader *)) {
  int rc = r->out.len ? resp_client_queue(r->client, r->out.data, r->out.len) : DW_OK;
  r->hear = hear;
  while (rc == DW_OK && r->heard < r->asked) rc = resp_client_pump(r->client);
  r->out.len = r->asked = r->heard = 0;
  r->expects_errors = false;
  return rc == DW_OK && interrupt_signal() ? dw_fail(DW_CLOSED, "interrupted by a signal") : rc;
}

uint64_t copy_number(const uint8_t *text, size_t n) {
  uint64_t v;
  return cell_number((struct slice){text, n}, &v) ? v : 0;
}

int copy_hear_time(struct run *r, size_t nth, const struct resp_reader *reply) {
  size_t n, m;
  (void)nth;
  if (resp_reader_elements(reply) != 2) return dw_fail(DW_CORRUPT, "%s sent an invalid reply to TIME", r->address);
  const uint8_t *s = resp_reader_element(reply, 0, &n), *us = resp_reader_element(reply, 1, &m);
  r->now_ms = copy_number(s, n) * 1000 + copy_number(us, m) / 1000;
  return DW_OK;
}

int copy_ask_time(struct run *r) {
  return copy_ask(r, 1, (const void *[]){"TIME"}, (size_t[]){4});
}
