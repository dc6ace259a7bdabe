/* See collection_context.h.
 *
 * Collections are changed only in log order, where a job reads its own writes from its batch. Every change also writes
 * the collection's key, so WATCH and the conflict check of large_command.c need to know nothing about elements. */
#include "replication/server/resp/collection_commands/collection_context.h"

#include <stdio.h>
#include <stdlib.h>

#include "engine/collections/encoding.h"
#include "engine/conditional/long_write.h"
#include "engine/core/engine.h"
#include "replication/server/resp/exec/key_command.h"
#include "replication/server/resp/lua/vm.h"
#include "wal/base/env.h"
#include "wal/base/hash.h"
#include "wal/base/status.h"

struct shared_collection {
  struct collection c;
  enum collection_operation unsaved; /* 0: nothing has changed */
};

/* One command may read millions of elements, so a script's time limit is checked at each of them. */
static int check_script(const void *script) {
  return vm_check_interrupt(script);
}

static void init(struct key_command *e, struct slice key, uint8_t type, struct collection *c) {
  collection_init(c,
                  &(struct keyspace){.log = e->log,
                                     .out = e->out,
                                     .point = e->point,
                                     .before_read = e->script ? check_script : NULL,
                                     .arg = e->script},
                  database_ns(e->db), key, type);
}

int key_open(struct key_command *e, struct slice key, uint8_t type, struct collection *c) {
  struct slice value;
  init(e, key, type, c);
  int rc = e->shared ? key_close_shared(e, true) : DW_OK;
  if (rc == DW_OK) rc = key_get_stored(e, key, &value);
  if (rc) return rc == DW_NOT_FOUND ? DW_OK : rc;
  if (e->type == VALUE_SPLIT && type != VALUE_SPLIT) return value_wrong_type(VALUE_BYTES);
  const struct value_head head = {.type = e->type, .deadline_ms = e->deadline_ms, .read_ms = e->read_ms};
  rc = collection_load(c, &head, value);
  e->holds_ms = earlier_expiry(e->holds_ms, c->next_expiry_ms);
  return rc;
}

int key_replace(struct key_command *e, struct slice key, uint8_t type, struct collection *c) {
  init(e, key, type, c);
  const int rc = key_exists(e, key.data, key.n);
  c->exists = rc == DW_OK;
  c->may_stage = type != VALUE_BYTES;
  return rc == DW_NOT_FOUND ? DW_OK : rc;
}

static int before_write(struct key_command *e, struct slice key) {
  if (e->log) return key_settle(e, key.data, key.n);
  e->needs_log_order = true;
  return dw_fail(DW_INVALID, "a collection cannot be changed by a read-only command");
}

int key_save(struct key_command *e, struct collection *c, enum collection_operation operation) {
  if (e->shared && c == &e->shared->c) {
    e->shared->unsaved = operation;
    return DW_OK;
  }
  const int rc = before_write(e, c->key);
  return rc ? rc : collection_save(c, operation);
}

int key_rename_collection(struct key_command *e, struct collection *c, struct slice key,
                          enum collection_operation operation) {
  const int rc = before_write(e, key);
  return rc ? rc : collection_rename(c, database_ns(e->db), key, operation);
}

int key_set_collection_expiry(struct key_command *e, struct slice key, uint64_t deadline_ms) {
  struct collection c;
  int rc = key_open(e, key, e->type, &c);
  c.deadline_ms = deadline_ms;
  if (rc == DW_OK) rc = key_save(e, &c, deadline_ms ? DID_EXPIRE : DID_PERSIST);
  collection_close(&c);
  return rc;
}

int key_with_collection(struct key_command *e, const struct cmd *cmd, uint8_t type, collection_command_fn run) {
  struct collection c;
  int rc = key_open(e, cmd_arg(cmd, 1), type, &c);
  if (rc == DW_OK) rc = run(e, cmd, &c);
  collection_close(&c);
  return rc;
}

int key_add_elements(struct key_command *e, const struct cmd *cmd, uint8_t type, collection_command_fn run) {
  if (!e->log || !e->job->merged_bytes) return key_with_collection(e, cmd, type, run);
  if (e->shared) return run(e, cmd, &e->shared->c);
  struct shared_collection *shared = calloc(1, sizeof *shared);
  if (!shared) return dw_fail_nomem(sizeof *shared);
  const int rc = key_open(e, cmd_arg(cmd, 1), type, &shared->c);
  e->shared = shared;
  if (rc == DW_OK) return run(e, cmd, &shared->c);
  (void)key_close_shared(e, false);
  return rc;
}

int key_pop_elements(struct key_command *e, const struct cmd *cmd, uint8_t type, collection_command_fn run) {
  long long count;
  if (cmd->argc == 3 && (!cmd_int(cmd, 2, &count) || count < 0))
    return resp_error(e->reply, "ERR value is out of range, must be positive");
  return key_add_elements(e, cmd, type, run);
}

int key_close_shared(struct key_command *e, bool save) {
  struct shared_collection *shared = e->shared;
  e->shared = NULL;
  const int rc = save && shared->unsaved ? key_save(e, &shared->c, shared->unsaved) : DW_OK;
  collection_close(&shared->c);
  free(shared);
  return rc;
}

int key_reply_element(struct key_command *e, struct slice element) {
  return key_reply_value(e, DW_OK, element.data, element.n);
}

int key_reply_expect(struct key_command *e, uint64_t elements, uint64_t bytes, bool *fits) {
  const uint64_t total = elements > OUT_HARD ? OUT_HARD + 1 : elements * VALUE_FRAMING_BYTES + bytes;
  if (e->bytes_needed + total > OUT_HARD) return key_reply_reserve(e, total, fits); /* reports the limit */
  *fits = !total || !e->room || e->bytes_needed + total <= e->room;
  if (!*fits) e->bytes_needed += total;
  return DW_OK;
}

int key_count_work(struct key_command *e) {
  const int rc = e->script ? check_script(e->script) : e->log ? write_view_step(e->log) : DW_OK;
  return rc || !e->point ? rc : engine_point_charge(e->point, 0);
}

int key_reply_array_at(struct key_command *e, size_t at, size_t count) {
  char header[32];
  const size_t n = (size_t)snprintf(header, sizeof header, "*%zu\r\n", count);
  return buf_splice(e->reply, at, 0, &(struct slice){(const uint8_t *)header, n}, 1);
}

uint64_t random_below(uint64_t limit) {
  static _Thread_local uint64_t state[2]; /* a random seed and a counter */
  if (!state[1]++) (void)env_posix()->ops->random(env_posix(), state, sizeof *state);
  return hash64(state, sizeof state) % limit;
}
