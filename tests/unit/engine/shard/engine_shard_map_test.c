/* Tests the slots of keys, the text of slot sets, and the encoding of the shard map. */
#include "engine/shard/shard_map.h"

#include <stdlib.h>

#include "tests/support/check_main.h"

static unsigned slot_of(const char *key) {
  return key_slot(key, strlen(key));
}

/* The specification of Redis Cluster gives the first value. The others are replies of CLUSTER KEYSLOT. */
START_TEST(keys_have_the_slots_of_redis_cluster) {
  ck_assert_uint_eq(slot_of("123456789"), 0x31c3);
  ck_assert_uint_eq(slot_of("foo"), 12182);
  ck_assert_uint_eq(slot_of("bar"), 5061);
  ck_assert_uint_eq(slot_of("somekey"), 11058);
  ck_assert_uint_eq(slot_of("foo{hash_tag}"), 2515);
  ck_assert_uint_eq(key_slot(NULL, 0), 0);
}
END_TEST

static unsigned slot_bit_by_bit(const char *key, size_t n) {
  unsigned crc = 0;
  for (size_t i = 0; i < n; i++) {
    crc ^= (unsigned)(uint8_t)key[i] << 8;
    for (int bit = 0; bit < 8; bit++) crc = (crc << 1 ^ (crc & 0x8000 ? 0x1021 : 0)) & 0xffff;
  }
  return crc % SLOT_COUNT;
}

START_TEST(only_the_first_pair_of_braces_can_be_a_hash_tag) {
  static const char *const cases[][2] = {
      {"{user1000}.following", "user1000"}, {"foo{bar}{zap}", "bar"}, {"foo{{bar}}zap", "{bar"},
      {"foo{}{bar}", "foo{}{bar}"},         {"}a{b", "}a{b"},         {"}{\xff}", "\xff"}};
  for (size_t i = 0; i < sizeof cases / sizeof *cases; i++)
    ck_assert_uint_eq(slot_of(cases[i][0]), slot_bit_by_bit(cases[i][1], strlen(cases[i][1])));
  for (unsigned byte = 0; byte < 256; byte++) {
    const char key[] = {0, (char)byte, 'x'};
    ck_assert_uint_eq(key_slot(key, sizeof key), slot_bit_by_bit(key, sizeof key));
  }
}
END_TEST

START_TEST(a_slot_set_has_one_text) {
  static const struct {
    const char *text, *formatted;
    unsigned count;
  } cases[] = {{"", "", 0},
               {"0-16383", "0-16383", SLOT_COUNT},
               {"16383,0", "0,16383", 2},
               {"3-4,5,4-4", "3-5", 3},
               {"7-24,16378-16383", "7-24,16378-16383", 24}};
  for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
    struct slot_set set;
    struct buf text = {0};
    ck_assert_int_eq(slot_set_parse(cases[i].text, strlen(cases[i].text), &set), DW_OK);
    ck_assert_uint_eq(slot_set_count(&set), cases[i].count);
    ck_assert(slot_set_format(&set, &text) == DW_OK && buf_append(&text, "", 1) == DW_OK);
    ck_assert_str_eq((const char *)text.data, cases[i].formatted);
    buf_free(&text);
  }
}
END_TEST

START_TEST(a_bad_list_of_slots_is_refused) {
  static const char *const bad[] = {",",     "1,",      ",1", "1-",    "-1",        "2-1",
                                    "16384", "0-16384", "1 ", "1-2-3", "4294967297"};
  struct slot_set set;
  for (size_t i = 0; i < sizeof bad / sizeof *bad; i++)
    ck_assert_msg(slot_set_parse(bad[i], strlen(bad[i]), &set) == DW_INVALID, "%s", bad[i]);
}
END_TEST

static struct shard_map map, decoded;

static struct buf encode_example(void) {
  struct buf bytes = {0};
  ck_assert_int_eq(shard_map_encode(&map, &bytes), DW_OK);
  return bytes;
}

static void fill_example(void) {
  memset(&map, 0, sizeof map);
  map.deployment.b[3] = 9;
  map.count = 2, map.self = 1, map.rate = UINT64_MAX;
  map.import.phase = IMPORT_READY, map.import.attempt = 1ull << 40;
  map.failed_attempt = 5, map.last_gain = 6;
  map.is_confirmed = map.is_leaving = true;
  map.login = (struct shard_login){"peers", "mover"};
  for (unsigned i = 0; i < 2; i++) {
    struct shard_entry *s = &map.shards[i];
    s->name[0] = (char)('a' + i);
    memcpy(s->addresses, "h:1,h:2", 8);
    s->history = (struct shard_history){.cluster_id.b = {(uint8_t)i}, .gap_epoch = UINT64_MAX - i};
    s->incarnation = 3 + i, s->revision = UINT32_MAX;
    s->is_pending = i, s->is_removed = !i;
  }
  for (unsigned i = 0; i < 7; i++) { /* each run differs from the one before it in one field */
    struct slot *s = &map.slots[SLOT_COUNT - 7 + i];
    s->owner = 1, s->generation = i > 0, s->state = i > 1 ? SLOT_RETAINED : SLOT_FOREIGN;
    s->is_wanted = i > 2, s->since = i > 3, s->until = i > 4;
  }
}

START_TEST(a_map_survives_its_encoding) {
  fill_example();
  struct buf bytes = encode_example();
  ck_assert_uint_lt(bytes.len, 300);
  ck_assert_int_eq(shard_map_decode(bytes.data, bytes.len, &decoded), DW_OK);
  ck_assert(memcmp((const uint8_t *)&map, (const uint8_t *)&decoded, sizeof map) == 0);
  ck_assert(shard_map_decode("", 0, &decoded) == DW_OK && !decoded.count);
  buf_free(&bytes);
}
END_TEST

START_TEST(a_map_that_is_cut_off_too_long_or_newer_is_refused) {
  fill_example();
  struct buf bytes = encode_example();
  for (size_t n = 1; n < bytes.len; n++)
    ck_assert(shard_map_decode(bytes.data, n, &decoded) == DW_CORRUPT && !decoded.count);
  ck_assert_int_eq(buf_append(&bytes, "", 1), DW_OK);
  ck_assert_int_eq(shard_map_decode(bytes.data, bytes.len, &decoded), DW_CORRUPT);
  bytes.data[0]++;
  ck_assert_int_eq(shard_map_decode(bytes.data, bytes.len, &decoded), DW_UNSUPPORTED);
  buf_free(&bytes);
}
END_TEST

START_TEST(a_map_with_impossible_values_is_refused) {
  fill_example();
  if (_i == 0) map.self = 2;
  if (_i == 1) map.import.source = 2;
  if (_i == 2) map.slots[9].owner = 2;
  if (_i == 3) map.slots[9].state = SLOT_GARBAGE + 1;
  if (_i == 4) map.shards[1].name[0] = 'a';
  if (_i == 5) map.shards[1].name[0] = '/';
  if (_i == 6) map.shards[1].addresses[1] = '\n';
  struct buf bytes = encode_example();
  ck_assert_int_eq(shard_map_decode(bytes.data, bytes.len, &decoded), DW_CORRUPT);
  buf_free(&bytes);
}
END_TEST

int main(void) {
  Suite *s = suite_create("shard_map");
  TCase *t = tcase_create("all");
  tcase_add_test(t, keys_have_the_slots_of_redis_cluster);
  tcase_add_test(t, only_the_first_pair_of_braces_can_be_a_hash_tag);
  tcase_add_test(t, a_slot_set_has_one_text);
  tcase_add_test(t, a_bad_list_of_slots_is_refused);
  tcase_add_test(t, a_map_survives_its_encoding);
  tcase_add_test(t, a_map_that_is_cut_off_too_long_or_newer_is_refused);
  tcase_add_loop_test(t, a_map_with_impossible_values_is_refused, 0, 7);
  suite_add_tcase(s, t);
  return check_main(s);
}
