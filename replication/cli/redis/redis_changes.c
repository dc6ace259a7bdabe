/* See redis_changes.h. */
#include "replication/cli/redis/redis_changes.h"

#include <stdlib.h>

#include "engine/collections/encoding.h"
#include "engine/collections/stream.h"
#include "engine/store/store.h"
#include "replication/cli/export/record_text.h"
#include "replication/cli/request.h"
#include "replication/server/resp/protocol/codec.h"
#include "wal/format.h"

/* Redis expires keys by its own clock, so it may have lost a collection that a commit changes in part. That does no
 * harm unless the collection has been renewed. ARGV is the new expiry time, and then each command after its length. */
static const char guard_script[] =
    "if redis.call('EXISTS', KEYS[1]) == 0 then\n"
    "  local now = redis.call('TIME')\n"
    "  if ARGV[1] ~= '0' and tonumber(ARGV[1]) <= now[1] * 1000 + now[2] / 1000 then return end\n"
    "  redis.call('SELECT', 0)\n"
    "  redis.call('HSET', '" REDIS_FEED_KEY "', 'damaged', 1)\n"
    "  return redis.error_reply('ERR a large collection expired before its renewal arrived')\n"
    "end\n"
    "local i = 2\n"
    "while ARGV[i] do redis.call(unpack(ARGV, i + 1, i + ARGV[i])) i = i + ARGV[i] + 1 end\n";

/* Lua's own comparison of strings depends on the locale. */
static const char delete_range_script[] =
    "local function less(a, b)\n"
    "  for i = 1, math.min(#a, #b) do if a:byte(i) ~= b:byte(i) then return a:byte(i) < b:byte(i) end end\n"
    "  return #a < #b\n"
    "end\n"
    "for _, key in ipairs(redis.call('KEYS', '*')) do\n"
    "  if not less(key, ARGV[1]) and (ARGV[2] == '' or less(key, ARGV[2])) then redis.call('UNLINK', key) end\n"
    "end\n";

static struct slice slice_of(dw_bytes b) {
  return (struct slice){b.data, b.size};
}

static void keep(struct redis_changes *r, int rc) {
  if (!r->rc) r->rc = rc;
}

/* ---- commands -------------------------------------------------------------------------------------- */

static int add_command(void *arg, const uint8_t *command, size_t n) {
  struct redis_changes *r = arg;
  if (r->mode != GUARDS_ELEMENTS) return r->commands++, buf_append(&r->out, command, n);
  const uint8_t *arguments = (const uint8_t *)memchr(command, '\n', n) + 1;
  r->guarded_count += 1 + strtoull((const char *)command + 1, NULL, 10);
  const int rc = resp_bulk(&r->guarded, command + 1, (size_t)(arguments - command) - 3);
  return rc ? rc : buf_append(&r->guarded, arguments, n - (size_t)(arguments - command));
}

static void add(struct redis_changes *r, dw_bytes argument) {
  load_command_add(&r->command, slice_of(argument));
}

/* Adds the words, which may be NULL, and ends the command. */
static void end(struct redis_changes *r, const char *const *words) {
  for (; words && *words; words++) load_command_word(&r->command, *words);
  keep(r, load_command_send(&r->command));
}

static void begin(struct redis_changes *r, const char *name, const dw_change *c) {
  load_command_word(&r->command, name);
  add(r, c->key);
}

static void send_words(struct redis_changes *r, const char *name, const dw_change *c, const char *const *words) {
  begin(r, name, c);
  end(r, words);
}

static void select_database(struct redis_changes *r, unsigned db) {
  if (db != r->database) end(r, WORDS("SELECT", record_unsigned(db).text));
  r->database = db;
}

/* ---- parts that are sorted first ------------------------------------------------------------------- */

enum part_kind { ENTRY, GROUP, CONSUMER_OR_PENDING, REMOVED_CONSUMER, REMOVED_GROUP };

struct part {
  enum part_kind kind;
  struct stream_id id; /* for a list, `seq` is the index */
  bool is_placeholder;
  size_t at, n; /* in part_bytes: a stream's command, or a list's element */
};

static int compare_parts(const void *x, const void *y) {
  const struct part *a = x, *b = y;
  if (a->kind != b->kind) return a->kind < b->kind ? -1 : 1;
  const int order = stream_id_compare(a->id, b->id);
  return order                                    ? order
         : a->is_placeholder != b->is_placeholder ? a->is_placeholder - b->is_placeholder
                                                  : (a->at > b->at) - (a->at < b->at);
}

static int add_part(struct redis_changes *r, struct part part, struct slice bytes) {
  part.at = r->part_bytes.len, part.n = bytes.n;
  const int rc = append_slice(&r->part_bytes, bytes);
  return rc ? rc : buf_append(&r->parts, &part, sizeof part);
}

static const struct part *sorted_parts(struct redis_changes *r, size_t *count) {
  *count = r->parts.len / sizeof(struct part);
  if (*count) qsort(r->parts.data, *count, sizeof(struct part), compare_parts);
  return (const void *)r->parts.data;
}

static dw_bytes bytes_of_part(const struct redis_changes *r, const struct part *part) {
  return (dw_bytes){part->n ? (const void *)(r->part_bytes.data + part->at) : "", part->n};
}

/* ---- lists ----------------------------------------------------------------------------------------- */

static void send_element(struct redis_changes *r, const char *name, const char *index, const struct part *part) {
  begin(r, name, &r->current.change);
  if (index) load_command_word(&r->command, index);
  add(r, bytes_of_part(r, part));
  end(r, NULL);
}

static void trim_list(struct redis_changes *r, int64_t first, int64_t last) {
  send_words(r, "LTRIM", &r->current.change, WORDS(record_signed(first).text, record_signed(last).text));
}

/* Redis knows indexes, not positions. One command adds elements at only one end, so the other end is the same on both
 * sides once the removed elements are gone. The changed elements at the first end are then replaced as a whole. */
static void send_list(struct redis_changes *r) {
  const int64_t length = (int64_t)r->current.change.count;
  size_t count, left = 0, right = 0;
  const struct part *parts = sorted_parts(r, &count);
  const bool is_reset = r->current.change.flags & DW_CHANGE_RESET;
  if (is_reset || count == (size_t)length) {
    if (!is_reset) send_words(r, "UNLINK", &r->current.change, NULL);
    for (size_t i = 0; i < count; i++) send_element(r, "RPUSH", NULL, &parts[i]);
    return;
  }
  if (r->removed[0] || r->removed[1]) trim_list(r, r->removed[0], -1 - r->removed[1]);
  while (left < count && parts[left].id.seq == left) left++;
  while (!left && right < count && parts[count - 1 - right].id.seq == (uint64_t)length - 1 - right) right++;
  if (left || right) trim_list(r, left ? (int64_t)left - length : 0, left ? -1 : length - 1 - (int64_t)right);
  for (size_t i = left; i > 0; i--) send_element(r, "LPUSH", NULL, &parts[i - 1]);
  for (size_t i = count - right; i < count; i++) send_element(r, "RPUSH", NULL, &parts[i]);
  for (size_t i = left; i < count - right; i++)
    send_element(r, "LSET", record_unsigned(parts[i].id.seq).text, &parts[i]);
}

static void add_list_element(struct redis_changes *r, const dw_change *c) {
  const int64_t first = r->current.change.list_position;
  const uint64_t index = (uint64_t)c->list_position - (uint64_t)first;
  const bool is_ahead = r->current.change.flags & DW_CHANGE_AHEAD; /* its elements come in order */
  if (c->flags & DW_CHANGE_REMOVED)
    r->removed[c->list_position >= first]++;
  else
    keep(r, add_part(r, (struct part){.id.seq = is_ahead ? 0 : index}, slice_of(c->value)));
}

/* ---- streams --------------------------------------------------------------------------------------- */

struct deferred {
  struct redis_changes *r;
  struct part part;
};

static int defer_command(void *arg, const uint8_t *command, size_t n) {
  const struct deferred *d = arg;
  return add_part(d->r, d->part, (struct slice){command, n});
}

static void end_deferred(struct redis_changes *r, enum part_kind kind, dw_stream_id id, const char *const *words) {
  struct deferred d = {r, {.kind = kind, .id = {id.ms, id.seq}}};
  r->command.send = defer_command, r->command.arg = &d;
  end(r, words);
  r->command.send = add_command, r->command.arg = r;
}

static void begin_group_command(struct redis_changes *r, const char *subcommand, const dw_change *c) {
  load_command_word(&r->command, "XGROUP");
  begin(r, subcommand, c);
  add(r, c->group);
}

static void add_entry(struct redis_changes *r, const dw_change *c, bool removed) {
  if (removed && strcmp(c->operation, "xdel") != 0) return; /* XTRIM removes it */
  begin(r, removed ? "XDEL" : "XADD", c);
  load_command_word(&r->command, record_id(c->id).text);
  for (size_t i = 0; !removed && i < c->field_count; i++) add(r, c->fields[i].name), add(r, c->fields[i].value);
  end_deferred(r, ENTRY, c->id, NULL);
}

static void add_group(struct redis_changes *r, const dw_change *c, bool removed, bool is_reset) {
  const bool is_new = is_reset || strcmp(c->operation, "xgroup-create") == 0;
  begin_group_command(r, removed ? "DESTROY" : is_new ? "CREATE" : "SETID", c);
  end_deferred(r, removed ? REMOVED_GROUP : GROUP, (dw_stream_id){0},
               removed ? NULL : WORDS(record_id(c->id).text, "ENTRIESREAD", record_signed(c->entries_read).text));
}

/* XCLAIM ignores an ID that is not in the stream, so a deleted entry gets a placeholder for a moment. */
static void add_pending(struct redis_changes *r, const dw_change *c, bool removed, bool is_reset) {
  begin(r, removed ? "XACK" : "XCLAIM", c);
  add(r, c->group);
  if (!removed) add(r, c->consumer);
  end_deferred(r, CONSUMER_OR_PENDING, c->id,
               removed ? WORDS(record_id(c->id).text)
                       : WORDS("0", record_id(c->id).text, "TIME", record_unsigned(c->seen_ms).text, "RETRYCOUNT",
                               record_unsigned(c->deliveries).text, "FORCE", "JUSTID"));
  if (is_reset) keep(r, add_part(r, (struct part){ENTRY, {c->id.ms, c->id.seq}, true, 0, 0}, (struct slice){0}));
}

static void add_stream_part(struct redis_changes *r, const dw_change *c, bool removed, bool is_reset) {
  switch (c->kind) {
  case DW_CHANGE_ELEMENT: add_entry(r, c, removed); break;
  case DW_CHANGE_STREAM_GROUP: add_group(r, c, removed, is_reset); break;
  case DW_CHANGE_STREAM_PENDING: add_pending(r, c, removed, is_reset); break;
  default:
    begin_group_command(r, removed ? "DELCONSUMER" : "CREATECONSUMER", c);
    add(r, c->consumer);
    end_deferred(r, removed ? REMOVED_CONSUMER : CONSUMER_OR_PENDING, (dw_stream_id){0}, NULL);
  }
}

static void send_stream_state(struct redis_changes *r, const dw_change *c) {
  send_words(r, "XSETID", c,
             WORDS(record_id(c->id).text, "ENTRIESADDED", record_unsigned(c->entries_added).text, "MAXDELETEDID",
                   record_id(c->max_deleted_id).text));
}

static bool needs_placeholder(const struct part *parts, size_t i) {
  return parts[i].is_placeholder && (!i || stream_id_compare(parts[i - 1].id, parts[i].id) != 0);
}

static void send_stream(struct redis_changes *r) {
  const dw_change *c = &r->current.change;
  size_t count, i = 0;
  const struct part *parts = sorted_parts(r, &count);
  if (c->flags & DW_CHANGE_RESET && (!count || parts[0].kind != ENTRY))
    send_words(r, "XADD", c, WORDS("MAXLEN", "0", "0-1", "field", "value"));
  for (bool has_state = c->flags & DW_CHANGE_AHEAD; i < count || !has_state;) {
    if (!has_state && (i == count || parts[i].kind != ENTRY)) {
      send_stream_state(r, c); /* before the groups, whose counters Redis limits to the stream's */
      has_state = true;
      continue;
    }
    const dw_stream_id id = {parts[i].id.ms, parts[i].id.seq};
    if (needs_placeholder(parts, i)) send_words(r, "XADD", c, WORDS(record_id(id).text, "field", "value"));
    if (parts[i].n) keep(r, add_command(r, r->part_bytes.data + parts[i].at, parts[i].n));
    i++;
  }
  bool follows_entry = false; /* XTRIM removes the placeholders before the first entry */
  for (i = 0; i < count && parts[i].kind == ENTRY; follows_entry |= !parts[i++].is_placeholder)
    if (follows_entry && needs_placeholder(parts, i))
      send_words(r, "XDEL", c, WORDS(record_id((dw_stream_id){parts[i].id.ms, parts[i].id.seq}).text));
}

/* ---- collections ----------------------------------------------------------------------------------- */

static void add_element(struct redis_changes *r, const dw_change *c) {
  static const char *const names[][2] = {
      [DW_TYPE_HASH] = {"HSET", "HDEL"}, [DW_TYPE_SET] = {"SADD", "SREM"}, [DW_TYPE_ZSET] = {"ZADD", "ZREM"}};
  const bool removed = c->flags & DW_CHANGE_REMOVED, is_reset = r->current.change.flags & DW_CHANGE_RESET;
  const dw_type type = r->current.change.type;
  if (removed && is_reset) return;
  if (type == DW_TYPE_LIST) add_list_element(r, c);
  if (type == DW_TYPE_STREAM) add_stream_part(r, c, removed, is_reset);
  if (type != DW_TYPE_HASH && type != DW_TYPE_SET && type != DW_TYPE_ZSET) return;
  begin(r, names[type][removed], c);
  if (type == DW_TYPE_ZSET && !removed) load_command_format(&r->command, "%.17g", c->score);
  add(r, c->field);
  if (type == DW_TYPE_HASH && !removed) add(r, c->value);
  end(r, NULL);
  if (removed || !c->field_deadline_ms) return;
  begin(r, "HPEXPIREAT", c);
  load_command_word(&r->command, record_unsigned(c->field_deadline_ms).text);
  load_command_word(&r->command, "FIELDS");
  load_command_word(&r->command, "1");
  add(r, c->field);
  end(r, NULL);
}

/* What depends on the collection's final state. */
static void send_totals(struct redis_changes *r, const dw_change *c) {
  if (c->type == DW_TYPE_STREAM) send_words(r, "XTRIM", c, WORDS("MAXLEN", record_unsigned(c->count).text));
  if (c->deadline_ms)
    send_words(r, "PEXPIREAT", c, WORDS(record_unsigned(c->deadline_ms).text));
  else if (!(c->flags & DW_CHANGE_RESET))
    send_words(r, "PERSIST", c, NULL);
}

static void send_guarded(struct redis_changes *r) {
  const dw_change *c = &r->current.change;
  keep(r, resp_array(&r->out, 5 + r->guarded_count));
  keep(r, resp_bulk_str(&r->out, "EVAL"));
  keep(r, resp_bulk_str(&r->out, guard_script));
  keep(r, resp_bulk_str(&r->out, "1"));
  keep(r, resp_bulk(&r->out, c->key.data, c->key.size));
  keep(r, resp_bulk_str(&r->out, record_unsigned(c->deadline_ms).text));
  keep(r, append_slice(&r->out, buf_slice(&r->guarded)));
  r->commands++;
}

static void end_collection(struct redis_changes *r) {
  const dw_change *c = &r->current.change;
  if (r->mode >= SENDS_ELEMENTS) {
    if (c->type == DW_TYPE_LIST) send_list(r);
    if (c->type == DW_TYPE_STREAM) send_stream(r);
    if (!(c->flags & DW_CHANGE_AHEAD)) send_totals(r, c);
  }
  if (r->mode == GUARDS_ELEMENTS) send_guarded(r);
  r->mode = NO_COLLECTION;
  r->parts.len = r->part_bytes.len = r->guarded.len = r->guarded_count = 0;
  r->removed[0] = r->removed[1] = 0;
}

static void copy_change(struct redis_changes *r, struct redis_collection *to, const dw_change *c) {
  to->key.len = 0;
  keep(r, append_slice(&to->key, slice_of(c->key)));
  to->change = *c;
  to->change.key = (dw_bytes){to->key.data, to->key.len};
}

/* ---- collections that are ahead -------------------------------------------------------------------- */

/* Redis already has the elements of the later changes of such a collection. They are skipped, and the transaction stays
 * open until the feed has reached `exact_at`, so that a new run need not know of them. */

static struct redis_collection *ahead_at(const struct redis_changes *r, size_t i) {
  return i < r->ahead.len / sizeof(struct redis_collection) ? (struct redis_collection *)(void *)r->ahead.data + i
                                                            : NULL;
}

static void forget_ahead(struct redis_changes *r, struct redis_collection *a) {
  buf_free(&a->key);
  r->ahead.len -= sizeof *a;
  memmove(a, r->ahead.data + r->ahead.len, sizeof *a);
}

static bool covers(const dw_change *c, const dw_change *collection) {
  const dw_bytes key = collection->key;
  if (c->database != collection->database) return false;
  if (c->kind != DW_CHANGE_DELETE_RANGE) return slice_equal(slice_of(c->key), slice_of(key));
  return key_cmp(key.data, key.size, c->key.data, c->key.size) >= 0 &&
         (!c->value.size || key_cmp(key.data, key.size, c->value.data, c->value.size) < 0);
}

/* Returns true if the change must be skipped. */
static bool update_ahead(struct redis_changes *r, const dw_change *c) {
  struct redis_collection *a;
  for (size_t i = 0; (a = ahead_at(r, i));) {
    const dw_lsn exact_at = a->change.exact_at;
    if (!covers(c, &a->change)) {
      i++;
    } else if (c->kind != DW_CHANGE_COLLECTION || c->flags & DW_CHANGE_RESET) {
      forget_ahead(r, a);
    } else {
      copy_change(r, a, c);
      a->change.exact_at = exact_at;
      return true;
    }
  }
  if (c->kind != DW_CHANGE_COLLECTION || !(c->flags & DW_CHANGE_AHEAD)) return false;
  struct redis_collection added = {0};
  copy_change(r, &added, c);
  if (buf_append(&r->ahead, &added, sizeof added)) keep(r, DW_NO_MEMORY), buf_free(&added.key);
  return false;
}

static void finish_ahead(struct redis_changes *r, dw_lsn lsn) {
  struct redis_collection *a;
  for (size_t i = 0; (a = ahead_at(r, i));) {
    if (a->change.exact_at > lsn && ++i) continue;
    select_database(r, a->change.database);
    if (a->change.type == DW_TYPE_STREAM) send_stream_state(r, &a->change);
    send_totals(r, &a->change);
    forget_ahead(r, a);
  }
}

/* ---- changes --------------------------------------------------------------------------------------- */

static void begin_collection(struct redis_changes *r, const dw_change *c) {
  const bool is_reset = c->flags & DW_CHANGE_RESET;
  if (is_reset) send_words(r, "UNLINK", c, NULL);
  copy_change(r, &r->current, c);
  r->mode = !is_reset && (c->deadline_ms || strcmp(c->operation, "persist") == 0) ? GUARDS_ELEMENTS : SENDS_ELEMENTS;
}

static void delete_range(struct redis_changes *r, const dw_change *c) {
  if (!c->key.size && !c->value.size) {
    end(r, WORDS("FLUSHDB", "ASYNC"));
    return;
  }
  load_command_word(&r->command, "EVAL");
  load_command_word(&r->command, delete_range_script);
  begin(r, "0", c);
  add(r, c->value);
  end(r, NULL);
}

static void change_key(struct redis_changes *r, const dw_change *c) {
  const bool is_feed_key =
      !c->database && c->kind != DW_CHANGE_DELETE_RANGE &&
      slice_equal(slice_of(c->key), (struct slice){(const uint8_t *)REDIS_FEED_KEY, strlen(REDIS_FEED_KEY)});
  if (is_feed_key || update_ahead(r, c)) {
    r->mode = SKIPS_ELEMENTS;
    return;
  }
  select_database(r, c->database);
  if (c->kind == DW_CHANGE_COLLECTION) begin_collection(r, c);
  if (c->kind == DW_CHANGE_DELETE) send_words(r, "UNLINK", c, NULL);
  if (c->kind == DW_CHANGE_DELETE_RANGE) delete_range(r, c);
  if (c->kind != DW_CHANGE_STRING) return;
  begin(r, "SET", c);
  add(r, c->value);
  end(r, c->deadline_ms ? WORDS("PXAT", record_unsigned(c->deadline_ms).text) : NULL);
}

int redis_changes_add(struct redis_changes *r, const dw_change *c, bool *may_end) {
  const bool is_part = c->kind >= DW_CHANGE_ELEMENT && c->kind <= DW_CHANGE_STREAM_PENDING;
  if (is_part && r->mode >= SENDS_ELEMENTS) add_element(r, c);
  if (!is_part && (c->kind != DW_CHANGE_PROGRESS || c->position)) end_collection(r);
  if (c->kind <= DW_CHANGE_COLLECTION) change_key(r, c);
  if (c->kind == DW_CHANGE_SNAPSHOT_BEGIN) end(r, WORDS("FLUSHALL", "ASYNC"));
  if (c->position) finish_ahead(r, c->position->lsn);
  *may_end = c->position ? !r->ahead.len : c->flags & DW_CHANGE_IN_SNAPSHOT;
  return r->rc;
}

void redis_changes_reset(struct redis_changes *r) {
  for (struct redis_collection *a; (a = ahead_at(r, 0));) forget_ahead(r, a);
  struct buf *const buffers[] = {&r->out,   &r->command.bytes, &r->current.key, &r->guarded,
                                 &r->parts, &r->part_bytes,    &r->ahead};
  for (size_t i = 0; i < sizeof buffers / sizeof buffers[0]; i++) buf_free(buffers[i]);
  *r = (struct redis_changes){.command = {.send = add_command, .arg = r}};
}
