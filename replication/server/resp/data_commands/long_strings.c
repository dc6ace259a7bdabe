/* See long_strings.h. */
#include "replication/server/resp/data_commands/long_strings.h"

#include "engine/collections/split_string.h"
#include "engine/commit/batch.h"
#include "engine/conditional/write_trigger.h"
#include "replication/server/resp/collection_commands/collection_context.h"
#include "wal/base/status.h"

/* Each append in a script or transaction logs a piece. After this many bytes, one plain value at its end is cheaper. */
#define MAX_LOGGED_BYTES (16u << 20)

/* Links merge whole values. */
static bool may_use_pieces(const struct key_command *e, struct slice key, size_t length) {
  return e->out->body.len < length + MAX_LOGGED_BYTES && !(e->log && write_view_has_trigger(e->log, key.data, key.n));
}

/* For the plain string that was read last. One that the job has written in another way stays plain. */
static bool should_split(const struct key_command *e, struct slice key, size_t length) {
  if (length < SPLIT_STRING_MIN_BYTES) return false;
  const struct overlay_entry *own = key_buffered_value(e, key.data, key.n);
  if (own) return own->splits;
  return !e->first_reserved && key_may_use_feature(e, BLOCK_FEATURE_SPLIT_STRINGS) && may_use_pieces(e, key, length);
}

/* Reads the pieces of a string that must become a plain value again, and then sets e->type to VALUE_BYTES. */
static int join_if_needed(struct key_command *e, struct slice key, struct slice *stored) {
  struct split_string s;
  if (e->type != VALUE_SPLIT) return DW_OK;
  const int rc = split_string_parse(&(struct value_head){.type = VALUE_SPLIT}, stored->data, stored->n, &s);
  if (rc != FOUND_SPLIT_STRING) return rc;
  return may_use_pieces(e, key, s.length) ? DW_OK : key_get(e, key.data, key.n, &stored->data, &stored->n);
}

static int append_to_pieces(struct key_command *e, const struct cmd *cmd, struct collection *c) {
  if (c->bytes + cmd->argl[2] > DW_MAX_VALUE_BYTES) return resp_error(e->reply, STRING_TOO_LONG);
  int rc = split_string_append(c, cmd_arg(cmd, 2));
  if (rc == DW_OK) rc = key_save(e, c, DID_APPEND);
  return rc ? rc : resp_int(e->reply, (long long)c->bytes);
}

int string_append(struct key_command *e, const struct cmd *cmd) {
  const struct slice key = cmd_arg(cmd, 1), added = cmd_arg(cmd, 2);
  struct slice old = {0};
  int rc = e->shared ? DW_OK : key_get_stored(e, key, &old);
  if (rc == DW_OK && !e->shared) rc = join_if_needed(e, key, &old);
  if (rc && rc != DW_NOT_FOUND) return rc;
  if (e->shared || e->type == VALUE_SPLIT) return key_add_elements(e, cmd, VALUE_SPLIT, append_to_pieces);
  if (e->type != VALUE_BYTES) return value_wrong_type(e->type);
  const size_t length = old.n + added.n;
  if (length > DW_MAX_VALUE_BYTES) return resp_error(e->reply, STRING_TOO_LONG);
  e->splits = should_split(e, key, old.n);
  rc = key_put_part(e, key.data, key.n, old.n, old.n, added.data, added.n);
  e->splits = false;
  return rc ? rc : resp_int(e->reply, (long long)length);
}

int string_set_expiry(struct key_command *e, struct slice key, struct slice stored, uint64_t deadline_ms) {
  int rc = join_if_needed(e, key, &stored);
  if (rc) return rc;
  if (e->type == VALUE_SPLIT) return key_set_collection_expiry(e, key, deadline_ms);
  e->splits = should_split(e, key, stored.n);
  e->only_ttl = true;
  rc = key_put_modified(e, key.data, key.n, stored.data, stored.n, deadline_ms);
  e->only_ttl = false;
  e->splits = false;
  return rc;
}
