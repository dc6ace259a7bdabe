/* Commands that iterate over a database: SCAN, KEYS, RANDOMKEY and DBSIZE.
 *
 * Keys are sorted, so a cursor represents the key at which the scan continues (exec/scan_cursors.h). A key that exists
 * for the whole scan is therefore returned exactly once, regardless of concurrent writes, which is more than Redis
 * guarantees. An unknown or evicted cursor causes an error, so that a scan never skips keys silently. One call examines
 * at most COUNT keys, whether or not they match, and stops before its reply grows too large. Only keys that start with
 * the pattern's literal prefix are visited.
 *
 * Keys that the user may not read are skipped as if they did not exist. They do not count towards COUNT, and a cursor
 * never points at one, because that would reveal the key's existence. Skipping can take a long time, so such scans run
 * on a worker thread. */
#include "replication/server/resp/data_commands/scan.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "engine/conditional/key_guard.h"
#include "engine/collections/encoding.h"
#include "engine/collections/split_string.h"
#include "engine/core/engine.h"
#include "engine/format/value_header.h"
#include "engine/read/iterator.h"
#include "engine/read/key_count.h"
#include "engine/store/store.h"
#include "replication/server/resp/data_commands/numbers.h"
#include "replication/server/resp/exec/scan_cursors.h"
#include "replication/server/resp/protocol/glob.h"
#include "replication/server/users/user_record.h"
#include "wal/base/env.h"
#include "wal/base/status.h"

#define SCAN_COUNT_MAX 10000 /* COUNT is only a hint, and the event loop has other clients to serve */

#define PREFIX_BYTES 1024u

/* The range of keys that a pattern can match. */
struct bounds {
  dw_range range;
  uint8_t from[PREFIX_BYTES], to[PREFIX_BYTES];
};

static const dw_range *bounds_of(const uint8_t *pattern, size_t pattern_n, struct bounds *b) {
  const size_t n = resp_glob_prefix(pattern, pattern_n, b->from, sizeof b->from);
  const size_t end = prefix_end(memcpy(b->to, b->from, n), n);
  b->range = (dw_range){n ? b->from : NULL, n, end ? b->to : NULL, end};
  return &b->range;
}

/* Opens an iterator on the snapshot, at the point, or else on the store. */
static int open_iter(const struct reading *r, uint8_t ns, const dw_range *range, bool stored, dw_iter **it) {
  split_reads.need = SPLIT_LENGTH;
  const int rc = r->point      ? engine_point_iter(r->point, ns, range, stored, it)
                 : r->snapshot ? engine_snapshot_iter(r->snapshot, ns, range, stored, it)
                               : engine_iter(r->e, &r->ro, ns, range, stored, it);
  split_reads.need = SPLIT_WHOLE;
  return rc;
}

static int reading_iter(const struct reading *r, const dw_range *range, dw_iter **it) {
  return open_iter(r, database_ns(r->db), range, false, it);
}

/* Advances to the first key, at or after the current one, that the user may read. Returns false if there is no such
 * key, the command was cancelled, or it has examined too many keys. */
static bool at_readable(dw_iter *it, const struct reading *r) {
  const struct user_record *user = r->user;
  uint8_t next[PATTERN_MAX];
  size_t n;
  while (dw_iter_valid(it)) {
    if (r->keys_left && --*r->keys_left < 0) return false;
    if (!user) break;
    const char *key = dw_iter_key(it, &n);
    if (patterns_allow_key(user, PERM_READ, key, n)) break;
    const int skip = user_skip_keys(user, key, n, next);
    if (skip < 0 || atomic_load(r->cancel)) return false;
    if (skip)
      dw_iter_seek(it, next, (size_t)skip);
    else
      dw_iter_next(it);
  }
  return dw_iter_valid(it);
}

/* ---- SCAN ------------------------------------------------------------------------------------------ */

/* Like Redis, accepts whatever strtoul accepts, except leading whitespace. */
struct scan_options parse_scan(const struct cmd *cmd) {
  struct scan_options o = {.count = 10, .types = ~0u};
  if (!cmd_cursor(cmd, 1, &o.cursor)) o.error = INVALID_CURSOR;
  for (size_t i = 2; i < cmd->argc && !o.error; i += 2) {
    const bool pair = i + 1 < cmd->argc;
    if (pair && cmd_is(cmd, i, "MATCH")) {
      o.match = cmd->argv[i + 1];
      o.match_n = cmd->argl[i + 1];
    } else if (pair && cmd_is(cmd, i, "COUNT")) {
      if (!cmd_int(cmd, i + 1, &o.count))
        o.error = NOT_AN_INTEGER;
      else if (o.count < 1)
        o.error = "ERR syntax error";
    } else if (pair && cmd_is(cmd, i, "AFTER")) {
      o.after = (struct slice){cmd->argv[i + 1], cmd->argl[i + 1]};
    } else if (pair && cmd_is(cmd, i, "TYPE")) {
      o.types = 0;
      for (unsigned type = VALUE_BYTES; type <= VALUE_STREAM; type++)
        if (cmd_is(cmd, i + 1, value_type_name((uint8_t)type))) o.types = 1u << type;
    } else {
      o.error = "ERR syntax error";
    }
  }
  if (o.count > SCAN_COUNT_MAX) o.count = SCAN_COUNT_MAX;
  return o;
}

/* A router's client cannot know that the node has changed, so its scan starts over, which may only repeat keys. Only
 * the primary does that: a scan that alternates between nodes would otherwise never end. */
int scan_locate(dw_engine *e, struct cursors *cursors, bool routed, struct scan_call *k) {
  const struct scan_options *o = &k->o;
  if (routed && cursors_is_foreign(cursors, o->cursor))
    return engine_role(e) == DW_PRIMARY ? DW_OK : dw_fail(DW_STALE, "the SCAN cursor belongs to another node");
  if (o->cursor) return cursors_find(cursors, o->cursor, &k->from, &k->n);
  if (!o->after.n) return DW_OK;
  k->n = o->after.n + 1; /* the smallest greater key ends with an added zero byte */
  if (!(k->from = calloc(1, k->n))) return dw_fail_nomem(k->n);
  memcpy(k->from, o->after.data, o->after.n);
  return DW_OK;
}

/* Collects the keys for one call, up to about `max_bytes`, and the key to continue at. The iterator includes expired
 * keys and those that the key guard hides, so that they count towards COUNT; otherwise a long run of them would block
 * the event loop. */
static int collect(dw_iter *it, const struct reading *r, uint64_t now_ms, struct scan_call *k) {
  const struct scan_options *o = &k->o;
  const struct key_guard *guard = key_guard_of(r->e);
  const struct read_position at = {dw_iter_point(it).lsn, true};
  int rc = guard ? guard->check_scan(r->e) : DW_OK;
  for (long long looked = 0; rc == DW_OK && at_readable(it, r); looked++, dw_iter_next(it)) {
    size_t n;
    const char *key = dw_iter_key(it, &n);
    if (looked == o->count || k->keys.len >= k->max_bytes) return buf_append(&k->next, key, n);
    if (guard && !guard->shows(r->e, (struct slice){(const uint8_t *)key, n}, at)) continue;
    const struct value_head head = engine_iter_head(it);
    if (deadline_passed(value_expiry_ms(&head), now_ms)) continue;
    if (engine_iter_type(it) > VALUE_STREAM || !(o->types >> engine_iter_type(it) & 1)) continue;
    if (o->match && !resp_glob(o->match, o->match_n, key, n)) continue;
    rc = resp_bulk(&k->keys, key, n);
    k->found++;
  }
  return rc ? rc : dw_iter_status(it);
}

int scan_some(dw_engine *e, struct scan_call *k) {
  dw_iter *it;
  struct bounds b;
  const uint64_t now_ms = dw_now_ms(e);
  const struct reading r = {.e = e,
                            .ro = k->ro,
                            .snapshot = k->snapshot,
                            .point = k->point,
                            .keys_left = k->keys_left,
                            .user = k->user,
                            .cancel = k->cancel};
  int rc = open_iter(&r, k->ns, bounds_of(k->o.match, k->o.match_n, &b), true, &it);
  if (rc) return rc;
  if (k->n)
    dw_iter_seek(it, k->from, k->n);
  else
    dw_iter_seek_first(it);
  rc = collect(it, &r, now_ms, k);
  dw_iter_destroy(it);
  return rc;
}

int scan_reply(struct cursors *cursors, struct buf *out, const struct scan_call *k) {
  const size_t before = out->len;
  uint64_t next = 0;
  char text[24];
  if (!k->next.len)
    cursors_end(cursors, k->o.cursor);
  else if (!(next = cursors_continue(cursors, k->o.cursor, k->next.data, k->next.len)))
    return dw_fail_nomem(k->next.len);
  snprintf(text, sizeof text, "%llu", (unsigned long long)next);
  int rc = resp_array(out, 2);
  if (rc == DW_OK) rc = resp_bulk_str(out, text);
  if (rc == DW_OK) rc = resp_array(out, k->found);
  if (rc == DW_OK) rc = resp_raw(out, k->keys.data, k->keys.len);
  if (rc) out->len = before;
  return rc;
}

void scan_free(struct scan_call *k) {
  free(k->from);
  buf_free(&k->keys);
  buf_free(&k->next);
}

/* ---- KEYS ------------------------------------------------------------------------------------------ */

#define KEY_FRAMING_BYTES 10u /* framing bytes per key in a reply */

/* Inserts an array header before the `count` replies in `out`. */
static int make_array(struct buf *out, size_t count) {
  char head[32];
  const size_t n = (size_t)snprintf(head, sizeof head, "*%zu\r\n", count);
  return buf_splice(out, 0, 0, &(struct slice){(const uint8_t *)head, n}, 1);
}

/* Once the reply exceeds the reserved memory, this only measures its size. The caller then reserves more and runs it
 * again (large_read.c). */
int read_matching_keys(struct reading *r) {
  const uint8_t *pattern = r->cmd->argv[1];
  struct bounds b;
  size_t found = 0, n;
  dw_iter *it;
  int rc = reading_iter(r, bounds_of(pattern, r->cmd->argl[1], &b), &it);
  if (rc) return rc;
  r->bytes_needed = VALUE_FRAMING_BYTES;
  for (dw_iter_seek_first(it); rc == DW_OK && at_readable(it, r); dw_iter_next(it)) {
    const char *key = dw_iter_key(it, &n);
    if (atomic_load(r->cancel)) rc = dw_fail(DW_CLOSED, "KEYS was cancelled because the client disconnected");
    if (rc || !resp_glob(pattern, r->cmd->argl[1], key, n)) continue;
    found++;
    r->bytes_needed += KEY_FRAMING_BYTES + n;
    if (r->bytes_needed > OUT_HARD)
      rc = dw_fail(DW_INVALID, "the reply to KEYS would exceed %u bytes; use SCAN instead", OUT_HARD);
    if (rc == DW_OK && r->bytes_needed <= r->room) rc = resp_bulk(r->out, key, n);
  }
  if (rc == DW_OK) rc = dw_iter_status(it);
  dw_iter_destroy(it);
  if (r->bytes_needed > r->room) r->bytes_needed += r->bytes_needed / 4; /* allow for keys added before the next run */
  return rc ? rc : make_array(r->out, found);
}

/* ---- RANDOMKEY ------------------------------------------------------------------------------------- */

#define HALVINGS 64u

static int key_here(const dw_iter *it, struct buf *out) {
  size_t n;
  const char *key = dw_iter_key(it, &n);
  out->len = 0;
  return key ? buf_append(out, key, n) : dw_iter_status(it);
}

/* Splits the keys from `first` to `last` at the first byte in which those two differ, and keeps one half. Neither
 * half is empty. */
static int halve(dw_iter *it, struct buf *first, struct buf *last, bool upper) {
  size_t i = 0;
  while (i < first->len && i < last->len && first->data[i] == last->data[i]) i++;
  if (i == last->len) return DW_OK; /* at most one key is left */
  const uint8_t high = last->data[i];
  last->data[i] = (uint8_t)(((i < first->len ? first->data[i] + 1 : 0) + high) / 2);
  dw_iter_seek(it, last->data, i + 1);
  last->data[i] = high;
  if (!upper) dw_iter_prev(it);
  return key_here(it, upper ? first : last);
}

/* Picks a random key from the range. `key` stays empty if the range has no keys. */
static int pick_random_key(const struct reading *r, const dw_range *range, uint64_t random_bits, struct buf *key) {
  struct buf last = {0};
  dw_iter *it;
  int rc = reading_iter(r, range, &it);
  if (rc) return rc;
  dw_iter_seek_first(it);
  rc = key_here(it, key);
  dw_iter_seek_last(it);
  if (rc == DW_OK) rc = key_here(it, &last);
  for (unsigned i = 0; rc == DW_OK && i < HALVINGS; i++) rc = halve(it, key, &last, random_bits >> i & 1);
  dw_iter_destroy(it);
  buf_free(&last);
  return rc;
}

/* Returns the key range of a randomly chosen read pattern of the user. */
static const dw_range *pick_random_range(const struct user_record *user, uint64_t random_bits, struct bounds *b) {
  const dw_range *range = NULL;
  struct pattern p;
  for (size_t at = 0, seen = 0; pattern_next(user, &at, &p);)
    if (p.kind & PERM_READ && random_bits % ++seen == 0) range = bounds_of(p.text, p.n, b);
  return range;
}

/* Replaces `key` with the first key at or after it that the user may read, wrapping around at the end. */
static int next_readable(const struct reading *r, struct buf *key) {
  dw_iter *it;
  int rc = reading_iter(r, NULL, &it);
  if (rc) return rc;
  if (key->len) dw_iter_seek(it, key->data, key->len);
  if (!key->len || !at_readable(it, r)) dw_iter_seek_first(it);
  key->len = 0;
  rc = at_readable(it, r) ? key_here(it, key) : dw_iter_status(it);
  dw_iter_destroy(it);
  return rc;
}

int read_random_key(struct reading *r) {
  struct buf key = {0};
  struct bounds b;
  uint64_t random_bits[2];
  int rc = env_posix()->ops->random(env_posix(), random_bits, sizeof random_bits);
  if (rc == DW_OK)
    rc = pick_random_key(r, r->user ? pick_random_range(r->user, random_bits[0], &b) : NULL, random_bits[1], &key);
  if (rc == DW_OK && r->user) rc = next_readable(r, &key);
  if (rc == DW_OK) rc = key.len ? resp_bulk(r->out, key.data, key.len) : resp_nil(r->out, r->proto);
  buf_free(&key);
  return rc;
}

/* ---- DBSIZE: exact up to a limit, estimated above it ------------------------------------------------ */

#define DBSIZE_EXACT 100000

int count_keys(const struct reading *r, long long *count) {
  dw_iter *it;
  uint64_t about = 0;
  *count = 0;
  int rc = reading_iter(r, NULL, &it);
  if (rc) return rc;
  for (dw_iter_seek_first(it); at_readable(it, r) && *count <= DBSIZE_EXACT; dw_iter_next(it)) ++*count;
  rc = dw_iter_status(it);
  dw_iter_destroy(it);
  if (rc == DW_OK && *count > DBSIZE_EXACT) rc = key_count_now(r->e, database_ns(r->db), r->cancel, &about);
  if ((long long)about > *count) *count = (long long)about;
  return rc;
}

/* ---- between pipelined writes, in transactions and in scripts -------------------------------------- */

static int walk_scan(struct reading *r, struct cursors *cursors, bool routed) {
  struct scan_call k = {.o = parse_scan(r->cmd),
                        .ro = r->ro,
                        .snapshot = r->snapshot,
                        .point = r->point,
                        .keys_left = r->keys_left,
                        .user = r->user,
                        .cancel = r->cancel,
                        .ns = database_ns(r->db),
                        .max_bytes = OUT_SOFT};
  if (k.o.error) return resp_error(r->out, "%s", k.o.error);
  int rc = scan_locate(r->e, cursors, routed, &k);
  if (rc == DW_INVALID) return resp_error(r->out, "ERR %s", dw_last_error()); /* a transaction continues */
  if (rc == DW_OK) rc = scan_some(r->e, &k);
  if (rc == DW_OK) rc = scan_reply(cursors, r->out, &k);
  scan_free(&k);
  return rc;
}

static int walk_count(struct reading *r) {
  long long count;
  const int rc = count_keys(r, &count);
  return rc ? rc : resp_int(r->out, count);
}

int walk_run(struct reading *r, struct cursors *cursors, bool routed) {
  if (cmd_is(r->cmd, 0, "scan")) return walk_scan(r, cursors, routed);
  if (cmd_is(r->cmd, 0, "keys")) return read_matching_keys(r);
  return cmd_is(r->cmd, 0, "dbsize") ? walk_count(r) : read_random_key(r);
}

/* clang-format off */
static struct cmd_spec specs[] = {
    COMMAND("scan", -2, CMD_READ | CMD_WALKS, PERM_READ, cmd_scan, walk_in_job, NO_KEY, "generic", "cursor [MATCH pattern] [COUNT count] [TYPE type] [AFTER key]", "Returns the next page of keys in sorted order, and a cursor for the following page. With cursor 0, AFTER starts the scan after the given key.", "A key that exists for the whole scan is returned exactly once. A node remembers the cursors of 8,000 unfinished scans; beyond that, the least recently used cursor is dropped, and using it returns an error. AFTER is not in Redis."),
    COMMAND("keys", 2, CMD_READ | CMD_WALKS, PERM_READ, cmd_keys, walk_in_job, NO_KEY, "generic", "pattern", "Returns all keys that match a pattern, in sorted order and from one point in time.", "Does not block other clients, except in a transaction or script that writes. A transaction or script can examine at most 1,000,000 keys."),
    COMMAND("randomkey", 1, CMD_READ | CMD_WALKS, PERM_READ, cmd_randomkey, walk_in_job, NO_KEY, "generic", "", "Returns a randomly chosen key of the selected database.", "The choice is not uniform: a key with a rare prefix is returned more often than other keys."),
    COMMAND("dbsize", 1, CMD_READ | CMD_WALKS, PERM_READ | EVERY_KEY, cmd_dbsize, walk_in_job, NO_KEY, "server", "", "Returns the number of keys in the selected database.", "The count is exact up to 100,000 keys. Above that it is an estimate, usually within a few percent. The `db0:keys=` field of INFO can be a few seconds old, and is an estimate above 20,000 keys."),
};
/* clang-format on */
COMMAND_LIST(scan_commands, specs);
