/* See remote_part.h, and the dw_remote functions of dabbawal_two_phase.h. */
#include "replication/two_phase/remote_part.h"

#include <stdio.h>
#include <stdlib.h>
#include <strings.h>

#include "replication/client/request.h"
#include "replication/two_phase/coordinator.h"
#include "replication/util/address.h"
#include "wal/base/service/clock.h"
#include "wal/base/status.h"
#include "wal/base/thread.h"

int remote_part_connect(dw_remote *r, uint64_t deadline_ms) {
  for (;;) {
    const int rc = remote_connect(&r->connection, deadline_ms);
    const uint64_t retry_ms = monotonic_ms() + COORDINATOR_RETRY_MS;
    if ((rc != DW_IO && rc != DW_TIMEOUT && rc != DW_READ_ONLY) || retry_ms >= deadline_ms) return rc;
    remote_sleep_until(retry_ms);
  }
}

int dw_remote_open(const char *remotes, const dw_remote_options *options, dw_remote **out) {
  CANCEL_GUARD;
  const dw_remote_options o = options ? *options : (dw_remote_options){0};
  if (!remotes || !out) return dw_fail_null("dw_remote_open", remotes ? "the output pointer" : "the list of nodes");
  *out = NULL;
  if (o.reserved[0] || o.reserved[1] || o.reserved[2] || o.reserved[3])
    return dw_fail(DW_INVALID, "a reserved field of dw_remote_options is not 0");
  if (o.user && !o.credentials_dir) return dw_fail(DW_INVALID, "a user needs credentials_dir for its password");
  int rc = address_check_peers(remotes);
  if (rc) return rc;
  const char *user = o.user ? o.user : "", *dir = o.credentials_dir ? o.credentials_dir : "";
  const size_t size = sizeof(dw_remote) + strlen(remotes) + strlen(user) + strlen(dir) + 3;
  dw_remote *r = calloc(1, size);
  if (!r) return dw_fail_nomem(size);
  char *user_copy = stpcpy(r->strings, remotes) + 1, *dir_copy = stpcpy(user_copy, user) + 1;
  memcpy(dir_copy, dir, strlen(dir) + 1);
  r->connection = (struct remote){r->strings, {NULL, dir_copy, user_copy}, o.database, .wake_fd = -1};
  r->timeout_ms = o.timeout_ms ? o.timeout_ms : REMOTE_DEFAULT_TIMEOUT_MS;
  rc = remote_part_connect(r, monotonic_ms() + r->timeout_ms);
  if (rc)
    dw_remote_close(r);
  else
    *out = r;
  return rc;
}

void dw_remote_close(dw_remote *r) {
  CANCEL_GUARD;
  if (!r) return;
  remote_disconnect(&r->connection);
  buf_free(&r->queued);
  free(r);
}

/* ---- the application's commands -------------------------------------------------------------------- */

static bool is_named(dw_bytes name, const char *text) {
  return name.size == strlen(text) && strncasecmp(name.data, text, name.size) == 0;
}

/* The refused commands would end the transaction, or change what the replies mean. */
static int check_command(const char *function, const dw_bytes *arguments, size_t count, const char *also_refused) {
  static const char *const refused[] = {"multi",        "exec",        "discard",    "dw.prepare", "reset",
                                        "quit",         "auth",        "hello",      "client",     "dw.routed",
                                        "dw.token",     "subscribe",   "psubscribe", "ssubscribe", "unsubscribe",
                                        "punsubscribe", "sunsubscribe"};
  if (!arguments || !count) return dw_fail(DW_INVALID, "%s needs a command", function);
  for (size_t i = 0; i < count; i++)
    if (!arguments[i].data && arguments[i].size) return dw_fail_null(function, "an argument");
  const dw_bytes name = arguments[count > 2 && is_named(arguments[0], "dw.once") ? 2 : 0];
  bool allowed = !is_named(name, also_refused);
  for (size_t i = 0; i < sizeof refused / sizeof *refused; i++) allowed &= !is_named(name, refused[i]);
  return allowed ? DW_OK
                 : dw_fail(DW_INVALID, "%s cannot send %.*s, because it changes the state of the connection", function,
                           (int)name.size, (const char *)name.data);
}

static int call(dw_remote *r, const dw_bytes *arguments, size_t count, dw_bytes *reply) {
  const int rc = resp_request_append(&r->connection.socket.io.out, arguments, count);
  if (rc) remote_disconnect(&r->connection);
  return rc ? rc : remote_receive(&r->connection, monotonic_ms() + r->timeout_ms, reply);
}

int dw_remote_call(dw_remote *r, const dw_bytes *arguments, size_t count, dw_bytes *reply) {
  CANCEL_GUARD;
  dw_bytes text = {"", 0};
  if (reply) *reply = text;
  if (!r) return dw_fail_null("dw_remote_call", "the connection");
  int rc = check_command("dw_remote_call", arguments, count, "select");
  if (rc) return rc;
  rc = remote_part_connect(r, monotonic_ms() + r->timeout_ms);
  if (is_named(arguments[0], "watch") && !r->watched_on) r->watched_on = r->connection.connections;
  if (rc) return rc;
  rc = call(r, arguments, count, &text);
  const bool unanswered = (rc == DW_IO || rc == DW_TIMEOUT) && !text.size; /* an error reply states its outcome */
  if (rc) return unanswered ? dw_fail_in_doubt(rc, 0) : rc;
  if (is_named(arguments[0], "unwatch")) r->watched_on = 0;
  if (reply) *reply = text;
  return DW_OK;
}

int dw_remote_queue(dw_remote *r, const dw_bytes *arguments, size_t count) {
  if (!r) return dw_fail_null("dw_remote_queue", "the connection");
  int rc = check_command("dw_remote_queue", arguments, count, "watch");
  if (rc == DW_OK) rc = resp_request_append(&r->queued, arguments, count);
  r->incomplete |= rc != DW_OK;
  r->selects |= rc == DW_OK && is_named(arguments[0], "select");
  r->queued_count++;
  return rc;
}

void dw_remote_discard(dw_remote *r) {
  CANCEL_GUARD;
  dw_bytes reply;
  if (!r) return;
  if (r->watched_on && r->connection.connected && call(r, &(dw_bytes){"UNWATCH", 7}, 1, &reply))
    remote_disconnect(&r->connection);
  buf_free(&r->queued);
  r->queued_count = r->watched_on = r->connection.min_epoch = 0;
  r->selects = r->incomplete = false;
}

/* ---- the prepare ----------------------------------------------------------------------------------- */

static void add_option(struct words *w, const char *name, const char *value) {
  if (!value) return;
  words_add(w, name);
  words_add(w, value);
}

int remote_part_send_prepare(dw_remote *r, const dw_token *id, const dw_prepare_options *o) {
  struct buf *out = &r->connection.socket.io.out;
  char participant[12], participants[12], select[32];
  struct words w = {2, {{"DW.PREPARE", 10}, {id->bytes, sizeof id->bytes}}};
  if (r->watched_on && r->watched_on != r->connection.connections)
    return dw_fail(DW_CONFLICT, "the connection that watched the keys was lost, so they may have changed");
  r->watched_on = 0;
  r->connection.min_epoch = r->connection.epoch; /* an earlier primary would not know the transaction */
  snprintf(participant, sizeof participant, "%u", o->participant);
  snprintf(participants, sizeof participants, "%u", o->participants);
  add_option(&w, "DECIDER", o->decider);
  words_add(&w, participant);
  words_add(&w, participants);
  add_option(&w, "REMOTES", o->remotes);
  add_option(&w, "USER", o->user);
  add_option(&w, "CREDENTIALS", o->credentials);
  if (o->flags & DW_PREPARED_ACCEPT_RISK) words_add(&w, "ACCEPTRISK");
  int rc = buf_append(out, "MULTI\r\n", 7);
  if (rc == DW_OK && r->queued.len) rc = buf_append(out, r->queued.data, r->queued.len);
  if (rc == DW_OK && r->selects)
    rc = buf_append(out, select, (size_t)snprintf(select, sizeof select, "SELECT %u\r\n", r->connection.database));
  if (rc) remote_disconnect(&r->connection);
  if (rc == DW_OK) rc = remote_send(&r->connection, &w);
  return rc || o->participant ? rc : remote_send_info(&r->connection);
}

/* The first error is the cause of the later ones. */
int remote_part_receive_prepare(dw_remote *r, bool is_decider, uint64_t deadline_ms) {
  struct dw_message why = {0};
  dw_bytes reply;
  int first = DW_OK;
  for (size_t left = r->queued_count + r->selects + 2 + is_decider; left && r->connection.connected; left--) {
    const int rc = is_decider && left == 1 ? remote_receive_gap(&r->connection, deadline_ms)
                                           : remote_receive(&r->connection, deadline_ms, &reply);
    if (first || !rc) continue;
    first = rc;
    why = dw_error_keep();
  }
  return dw_fail_again(first, &why);
}
