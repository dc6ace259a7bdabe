/* See stream_context.h. */
#include "replication/server/resp/collection_commands/stream_context.h"

#include <errno.h>
#include <stdlib.h>

#define ID_TEXT_BYTES 128u

/* Redis accepts whatever strtoull does, except a negative number in canonical form. */
static bool parse_part(const char *text, uint64_t *v) {
  long long whole;
  char *end;
  if (whole_number((const uint8_t *)text, strlen(text), &whole)) {
    *v = (uint64_t)whole;
    return whole >= 0;
  }
  errno = 0;
  *v = strtoull(text, &end, 10);
  return !errno && *text && !*end;
}

static bool parse_id(struct slice arg, uint64_t missing_seq, struct stream_id *id, bool *any_seq) {
  char text[ID_TEXT_BYTES];
  if (!arg.n || arg.n >= sizeof text) return false;
  memcpy(text, arg.data, arg.n);
  text[arg.n] = 0;
  char *seq = strchr(text, '-');
  if (seq) *seq++ = 0;
  id->seq = missing_seq;
  if (any_seq && (*any_seq = seq && strcmp(seq, "*") == 0)) seq = NULL;
  return parse_part(text, &id->ms) && (!seq || parse_part(seq, &id->seq));
}

static bool parse_edge(struct slice arg, struct stream_id *id) {
  if (arg.n != 1 || (arg.data[0] != '-' && arg.data[0] != '+')) return false;
  *id = arg.data[0] == '-' ? STREAM_MIN_ID : STREAM_MAX_ID;
  return true;
}

bool parse_stream_id(struct slice arg, struct stream_id *id, bool *any_seq) {
  return parse_id(arg, 0, id, any_seq);
}

bool parse_stream_id_or_edge(struct slice arg, struct stream_id *id) {
  return parse_edge(arg, id) || parse_id(arg, 0, id, NULL);
}

bool are_stream_ids(const struct cmd *cmd, size_t first) {
  struct stream_id id;
  while (first < cmd->argc && parse_stream_id(cmd_arg(cmd, first), &id, NULL)) first++;
  return first == cmd->argc;
}

const char *parse_stream_bound(struct slice arg, bool is_end, struct stream_id *id) {
  const bool exclusive = arg.n > 1 && arg.data[0] == '(';
  if (parse_edge(arg, id)) return NULL;
  if (exclusive) arg = (struct slice){arg.data + 1, arg.n - 1};
  if (!parse_id(arg, is_end ? UINT64_MAX : 0, id, NULL)) return INVALID_STREAM_ID;
  if (!exclusive || (is_end ? stream_id_decrement(id) : stream_id_increment(id))) return NULL;
  return is_end ? "ERR invalid end ID for the interval" : "ERR invalid start ID for the interval";
}

int reply_no_key_or_group(struct key_command *e, struct slice key, struct slice group, const char *suffix) {
  return resp_error(e->reply, "NOGROUP No such key '%.*s' or consumer group '%.*s'%s", (int)key.n,
                    (const char *)key.data, (int)group.n, (const char *)group.data, suffix);
}

int note_consumer_attempt(struct key_command *e, struct collection *c, struct slice group, struct slice name,
                          bool *changed) {
  const int rc = stream_find_consumer(c, group, name, &(struct stream_consumer){0});
  if (rc != DW_NOT_FOUND) return rc;
  *changed = true;
  return stream_put_idle_consumer(c, group, name, key_command_now_ms(e));
}

/* snprintf would take most of the time of a range read. */
static uint8_t *digits_before(uint8_t *end, uint64_t v) {
  do *--end = (uint8_t)('0' + v % 10);
  while (v /= 10);
  return end;
}

int reply_stream_id(struct key_command *e, struct stream_id id) {
  uint8_t text[48];
  uint8_t *at = digits_before(text + sizeof text, id.seq);
  *--at = '-';
  at = digits_before(at, id.ms);
  return key_reply_element(e, (struct slice){at, (size_t)(text + sizeof text - at)});
}

int reply_stream_entry(struct key_command *e, const struct stream_entry *entry) {
  struct slice rest = entry->strings, string;
  int rc = resp_array(e->reply, 2);
  if (rc == DW_OK) rc = reply_stream_id(e, entry->id);
  if (rc == DW_OK) rc = resp_array(e->reply, entry->string_count);
  while (rc == DW_OK && stream_take_string(&rest, &string)) rc = key_reply_element(e, string);
  return rc;
}

int reply_stream_range(struct key_command *e, struct collection *c, struct stream_id min, struct stream_id max,
                       bool reverse, uint64_t count) {
  struct stream_cursor cursor = {0};
  struct stream_entry entry;
  const size_t at = e->reply->len;
  size_t n = 0;
  int rc = stream_seek_entries(&cursor, c, min, max, reverse);
  for (; rc == DW_OK && n < count && (rc = stream_next_entry(&cursor, &entry)) == DW_OK; n++)
    rc = reply_stream_entry(e, &entry);
  return end_stream_array(e, &cursor, rc, at, n);
}

int end_stream_array(struct key_command *e, struct stream_cursor *cursor, int rc, size_t at, size_t count) {
  stream_cursor_free(cursor);
  return rc && rc != DW_NOT_FOUND ? rc : key_reply_array_at(e, at, count);
}
