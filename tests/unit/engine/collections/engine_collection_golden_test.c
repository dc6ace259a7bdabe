/* Pins the stored form of all five collection types, small and large, in tests/golden/collections.
 *
 * The file lists the records of a store in hexadecimal, one per line, with the value tag replaced by zeros. Today's
 * code must read them. It must write exactly those of tests/golden/collections-counted, which differ only in ways
 * that the older releases can read and change. If this test fails, the code no longer agrees with
 * existing data directories: add a required feature instead of changing the file. DW_WRITE_GOLDEN=1 creates the second
 * file.
 */
#include <stdio.h>
#include <stdlib.h>

#include "engine/collections/list.h"
#include "engine/collections/stream.h"
#include "engine/collections/zset.h"
#include "engine/commit/batch_v2.h"
#include "engine/core/access.h"
#include "engine/format/features.h"
#include "engine/conditional/conditional_write.h"
#include "tests/support/check_main.h"
#include "tests/support/faults/own_time.h"
#include "tests/support/fixtures/engine_fixture.h"

#define OK(call) ck_assert_msg((call) == DW_OK, "%s", dw_last_error())
#define TEXT(s) ((struct slice){(const uint8_t *)(s), sizeof(s) - 1})
#define DEADLINE_MS 4000000000000ull
#define KEYS 10u /* each type is small under an even key, and large under an odd one */

static const char *const keys[KEYS] = {"hash", "Hash", "list", "List",   "set",
                                       "Set",  "zset", "Zset", "stream", "Stream"};

static uint8_t type_of(unsigned key) {
  return (uint8_t)(VALUE_HASH + key / 2);
}

static unsigned count_of(unsigned key) {
  return key % 2 ? 5 : 2;
}

/* In a large collection, the lengths are on both sides of MAP_SHORT_FIELD_BYTES. */
static struct slice element(unsigned key, unsigned i) {
  static uint8_t text[300];
  memset(text, 'a' + (int)i, sizeof text);
  return (struct slice){text, key % 2 ? 255 + i % 4 : 1 + i};
}

static struct collection open_key(const struct keyspace *k, unsigned key) {
  struct collection c;
  OK(collection_open(&c, k, NS_USER, (struct slice){(const uint8_t *)keys[key], strlen(keys[key])}, type_of(key)));
  return c;
}

/* ---- writing ------------------------------------------------------------------------------------------ */

static void add_entry(struct collection *c, unsigned i, struct slice value) {
  struct buf strings = {0};
  OK(stream_append_string(&strings, TEXT("field")));
  OK(stream_append_string(&strings, value));
  OK(stream_add(c, (struct stream_id){1000, i}, (struct slice){strings.data, strings.len}));
  buf_free(&strings);
}

static void add_group(struct collection *c) {
  OK(stream_put_group(c, TEXT("group"), (struct stream_id){1000, 0}, 1));
  OK(stream_put_consumer(c, TEXT("group"), TEXT("worker"), 2000));
  OK(stream_put_pending(c, TEXT("group"), &(struct stream_pending){{1000, 0}, TEXT("worker"), 3000, 4}));
}

static int create(void *arg, struct write_view *v, dw_batch *out) {
  static const enum collection_operation did[] = {DID_HSET, DID_LPUSH, DID_SADD, DID_ZADD, DID_XADD};
  const unsigned key = *(unsigned *)arg;
  struct collection c = open_key(&(struct keyspace){.log = v, .out = out}, key);
  for (unsigned i = 0; i < count_of(key); i++) {
    if (c.type == VALUE_HASH) OK(map_put(&c, element(key, i), TEXT("value"), NULL));
    if (c.type == VALUE_LIST) OK(list_push(&c, LIST_LEFT, element(key, i)));
    if (c.type == VALUE_SET) OK(map_put(&c, element(key, i), TEXT(""), NULL));
    if (c.type == VALUE_ZSET) OK(zset_put(&c, element(key, i), i - 0.5));
    if (c.type == VALUE_STREAM) add_entry(&c, i, element(key, i));
  }
  if (c.type == VALUE_STREAM) add_group(&c);
  if (c.type == VALUE_SET) c.deadline_ms = DEADLINE_MS;
  ck_assert_int_eq(c.large, key % 2);
  OK(collection_save(&c, did[key / 2]));
  collection_close(&c);
  return DW_OK;
}

static void append_hex(struct buf *text, const void *bytes, size_t n) {
  static const char digits[] = "0123456789abcdef";
  for (const uint8_t *p = bytes; n; p++, n--)
    if (buf_append(text, (char[]){digits[*p >> 4], digits[*p & 15]}, 2)) ck_abort_msg("out of memory");
}

static void append_namespace(struct buf *text, uint8_t ns) {
  dw_iter *it;
  OK(engine_iter(e, NULL, ns, NULL, true, &it));
  for (dw_iter_seek_first(it); dw_iter_valid(it); dw_iter_next(it)) {
    const struct value_head head = {.type = engine_iter_type(it), .deadline_ms = dw_iter_deadline(it)};
    uint8_t header[VALUE_HEAD_BYTES];
    size_t klen, vlen;
    const char *key = dw_iter_key(it, &klen), *val = dw_iter_value(it, &vlen);
    append_hex(text, &ns, 1);
    append_hex(text, key, klen);
    OK(buf_append(text, " ", 1));
    if (head.type) append_hex(text, header, value_head_put(0, &head, header));
    append_hex(text, val, vlen);
    OK(buf_append(text, "\n", 1));
  }
  dw_iter_destroy(it);
}

static struct buf read_golden(const char *path) {
  struct buf file = {0};
  OK(env_read_file(env_posix(), path, 1u << 20, &file.data, &file.len));
  return file;
}

START_TEST(collections_are_stored_as_in_the_golden_file) {
  struct buf text = {0};
  open_engine();
  OK(dw_upgrade_finish(e, NULL));
  for (unsigned key = 0; key < KEYS; key++)
    OK(conditional_write(e, NULL, NULL, &(struct conditional_write){create, &key}, NULL));
  append_namespace(&text, NS_USER);
  append_namespace(&text, NS_ELEMENTS);
  append_namespace(&text, NS_OWNERS);
  if (getenv("DW_WRITE_GOLDEN"))
    OK(env_write_file_atomic(env_posix(), DW_GOLDEN_DIR, "collections-counted", text.data, text.len));
  struct buf file = read_golden(DW_GOLDEN_DIR "/collections-counted");
  size_t at = 0, line = 1;
  while (at < file.len && at < text.len && file.data[at] == text.data[at]) line += file.data[at++] == '\n';
  ck_assert_msg(at == file.len && at == text.len, "the records differ from line %zu of the golden file", line);
  free(file.data);
  buf_free(&text);
}
END_TEST

/* ---- reading ------------------------------------------------------------------------------------------ */

/* Decodes one word in place, and moves *at past its separator. */
static size_t take_hex(uint8_t **at, uint8_t **bytes) {
  size_t n = 0;
  for (*bytes = *at; **at > ' '; *at += 2)
    (*bytes)[n++] = (uint8_t)strtoul((char[]){(char)(*at)[0], (char)(*at)[1], 0}, NULL, 16);
  ++*at;
  return n;
}

static void load_golden(void) {
  struct buf file = read_golden(DW_GOLDEN_DIR "/collections");
  dw_batch *b = dw_batch_create();
  b->tag = engine_value_tag(e);
  OK(features_require(e, b, BLOCK_FEATURE_COLLECTIONS));
  for (uint8_t *at = file.data, *key, *val; at < file.data + file.len; b->ops++) {
    const size_t klen = take_hex(&at, &key), vlen = take_hex(&at, &val);
    if (*key == NS_USER) memcpy(val, &b->tag, sizeof b->tag);
    OK(batch_add_record(&b->body, &(struct batch_record){OP_PUT, *key, key + 1, klen - 1, .val = val, .vlen = vlen}));
  }
  OK(dw_write(e, NULL, b, NULL));
  dw_batch_destroy(b);
  free(file.data);
}

static void check_map(struct collection *c, unsigned key, unsigned i) {
  struct map_entry entry;
  OK(map_at(c, i, &entry));
  ck_assert(slice_equal(entry.field, element(key, i)));
  OK(map_find(c, element(key, i), &entry));
  ck_assert(entry.found && (c->type != VALUE_HASH || slice_equal(entry.value, TEXT("value"))));
  if (c->type != VALUE_ZSET) return;
  struct tree_cursor cursor = {0};
  struct slice member;
  double score = zset_score_of(entry.value);
  OK(zset_seek(&cursor, c, score, TEXT(""), false, false));
  OK(zset_next(&cursor, &member, &score));
  ck_assert(score == i - 0.5 && slice_equal(member, element(key, i)));
  tree_cursor_free(&cursor);
}

static void check_stream(struct collection *c, unsigned key, unsigned i) {
  struct stream_entry entry;
  struct stream_pending pending;
  struct slice field, value;
  OK(stream_find(c, (struct stream_id){1000, i}, &entry));
  ck_assert(stream_take_string(&entry.strings, &field) && stream_take_string(&entry.strings, &value));
  ck_assert(slice_equal(field, TEXT("field")) && slice_equal(value, element(key, i)));
  OK(stream_find_pending(c, TEXT("group"), (struct stream_id){1000, 0}, &pending));
  ck_assert(slice_equal(pending.consumer, TEXT("worker")) && pending.delivered_ms == 3000 && pending.deliveries == 4);
}

static void check_list(struct collection *c, unsigned key, unsigned i) {
  struct slice got;
  OK(list_get(c, c->count - 1 - i, &got));
  ck_assert(slice_equal(got, element(key, i)));
}

START_TEST(the_golden_file_is_read_and_survives_the_cleanup) {
  struct keyspace k = {0};
  open_engine();
  OK(dw_upgrade_finish(e, NULL));
  load_golden();
  pass(2000);
  OK(dw_snapshot_create(e, NULL, &k.snapshot));
  for (unsigned key = 0; key < KEYS; key++) {
    struct collection c = open_key(&k, key);
    ck_assert(c.count == count_of(key) && c.deadline_ms == (c.type == VALUE_SET ? DEADLINE_MS : 0));
    for (unsigned i = 0; i < c.count; i++)
      (c.type == VALUE_LIST ? check_list : c.type == VALUE_STREAM ? check_stream : check_map)(&c, key, i);
    collection_close(&c);
  }
  dw_snapshot_destroy(k.snapshot);
}
END_TEST

int main(void) {
  Suite *s = suite_create("engine_collection_golden");
  TCase *t = tcase_create("golden");
  tcase_add_checked_fixture(t, own_time_start, engine_fixture_end);
  tcase_add_test(t, collections_are_stored_as_in_the_golden_file);
  tcase_add_test(t, the_golden_file_is_read_and_survives_the_cleanup);
  suite_add_tcase(s, t);
  return check_main(s);
}
