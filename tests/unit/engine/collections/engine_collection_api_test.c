/* Tests dabbawal_collections.h, and what the functions of dabbawal.h do with a key that holds a collection. */
#include <stdio.h>
#include <string.h>

#include "dabbawal_collections.h"
#include "engine/read/store_checksum.h"
#include "engine/commit/batch_v2.h"
#include "tests/support/await.h"
#include "tests/support/check_main.h"
#include "tests/support/fixtures/engine_fixture.h"

#define OK(call) ck_assert_msg((call) == DW_OK, "%s", dw_last_error())
#define TEXT(s)                                                                                                        \
  { s, sizeof(s) - 1 }
#define MANY 200u

static void setup(void) {
  engine_fixture_start();
  options.durability = DW_DURABILITY_OS;
  open_engine();
}

/* Field i has the value 2 * i. Returns the number of new fields. */
static uint64_t put_numbers(const char *key, uint32_t count) {
  uint32_t names[MANY], values[MANY];
  dw_field fields[MANY];
  uint64_t added;
  for (uint32_t i = 0; i < count; i++) {
    names[i] = i;
    values[i] = 2 * i;
    fields[i] = (dw_field){{&names[i], 4}, {&values[i], 4}};
  }
  OK(dw_hash_put(e, NULL, NULL, key, strlen(key), fields, count, &added, NULL));
  return added;
}

static uint32_t number(dw_bytes bytes) {
  uint32_t n;
  ck_assert_uint_eq(bytes.size, sizeof n);
  memcpy(&n, bytes.data, sizeof n);
  return n;
}

static dw_key_info describe(const char *key) {
  dw_key_info info;
  OK(dw_key_describe(e, NULL, key, strlen(key), &info));
  return info;
}

static unsigned format(void) {
  static dw_status s;
  OK(dw_status_get(e, &s));
  return s.format;
}

START_TEST(a_hash_is_written_read_and_listed_at_one_point_in_time) {
  const uint32_t count = _i ? MANY : 5, three = 3;
  dw_snapshot *before;
  dw_fields *reader;
  dw_value value;
  dw_field field;
  dw_bytes found;
  uint64_t removed;
  ck_assert(put_numbers("h", 2) == 2 && put_numbers("h", count) == count - 2);
  const dw_key_info info = describe("h");
  ck_assert(info.type == DW_TYPE_HASH && info.count == count && info.bytes == 8ull * count && !info.deadline_ms);
  OK(dw_hash_get(e, NULL, "h", 1, &three, 4, &value));
  ck_assert_uint_eq(number((dw_bytes){value.data, value.size}), 6);
  dw_value_release(&value);

  OK(dw_snapshot_create(e, NULL, &before));
  OK(dw_hash_delete(e, NULL, NULL, "h", 1, (dw_bytes[]){{&three, 4}, TEXT("none"), {&three, 4}}, 3, &removed, NULL));
  ck_assert(removed == 1 && describe("h").count == count - 1);
  ck_assert_int_eq(dw_hash_get(e, NULL, "h", 1, &three, 4, &value), DW_NOT_FOUND);

  bool seen[MANY] = {0};
  OK(dw_fields_create(before, "h", 1, DW_TYPE_HASH, &reader));
  ck_assert_uint_eq(dw_fields_count(reader), count);
  for (uint32_t i = 0; i < count; i++) {
    OK(dw_fields_at(reader, i, &field));
    const uint32_t name = number(field.name);
    ck_assert(name < count && !seen[name] && number(field.value) == 2 * name);
    seen[name] = true;
    OK(dw_fields_find(reader, field.name.data, field.name.size, &found));
    ck_assert_uint_eq(number(found), 2ull * name);
  }
  ck_assert_int_eq(dw_fields_at(reader, count, &field), DW_NOT_FOUND);
  ck_assert_int_eq(dw_fields_find(reader, "none", 4, &found), DW_NOT_FOUND);
  close_engine();
  ck_assert_int_eq(dw_fields_at(reader, 0, &field), _i ? DW_CLOSED : DW_OK); /* a small hash is already in the reader */
  dw_fields_destroy(reader);
  dw_snapshot_destroy(before);
}
END_TEST

START_TEST(a_set_exists_while_it_has_members) {
  const dw_bytes members[] = {TEXT("a"), {NULL, 0}, TEXT("a")};
  dw_key_info info;
  uint64_t count;
  dw_lsn lsn;
  OK(dw_set_add(e, NULL, NULL, "s", 1, members, 3, &count, &lsn));
  ck_assert(count == 2 && lsn && describe("s").type == DW_TYPE_SET);
  OK(dw_set_add(e, NULL, NULL, "s", 1, members, 3, &count, &lsn));
  ck_assert(!count && !lsn);
  OK(dw_set_find(e, NULL, "s", 1, NULL, 0));
  ck_assert_int_eq(dw_set_find(e, NULL, "s", 1, "b", 1), DW_NOT_FOUND);
  ck_assert_int_eq(dw_hash_delete(e, NULL, NULL, "s", 1, members, 1, NULL, NULL), DW_WRONG_TYPE);
  OK(dw_set_remove(e, NULL, NULL, "s", 1, members, 3, &count, NULL));
  ck_assert_uint_eq(count, 2);
  ck_assert_int_eq(dw_key_describe(e, NULL, "s", 1, &info), DW_NOT_FOUND);
}
END_TEST

START_TEST(a_retry_with_a_token_returns_the_first_result) {
  const dw_bytes member = TEXT("job");
  dw_token add, nothing;
  dw_lsn first, again;
  uint64_t count;
  OK(dw_token_make(&add));
  OK(dw_token_make(&nothing));
  OK(dw_set_remove(e, NULL, &nothing, "s", 1, &member, 1, &count, NULL));
  OK(dw_set_add(e, NULL, &add, "s", 1, &member, 1, &count, &first));
  OK(dw_set_remove(e, NULL, &nothing, "s", 1, &member, 1, &count, NULL));
  ck_assert(!count && describe("s").count == 1);
  OK(dw_delete(e, NULL, "s", 1, NULL));
  OK(dw_set_add(e, NULL, &add, "s", 1, &member, 1, &count, &again));
  ck_assert(count == 1 && again == first);
  ck_assert_int_eq(dw_set_find(e, NULL, "s", 1, "job", 3), DW_NOT_FOUND);
}
END_TEST

START_TEST(only_an_added_element_upgrades_the_cluster) {
  const dw_bytes good = TEXT("a"), null = {NULL, 1}, large = {"", DW_MAX_MEMBER_BYTES + 1};
  const dw_field large_value = {good, {"", DW_MAX_FIELD_VALUE_BYTES + 1}};
  ck_assert_int_eq(dw_set_add(NULL, NULL, NULL, "s", 1, &good, 1, NULL, NULL), DW_INVALID);
  ck_assert_int_eq(dw_set_add(e, NULL, NULL, "", 0, &good, 1, NULL, NULL), DW_INVALID);
  ck_assert_int_eq(dw_set_add(e, NULL, NULL, "s", 1, NULL, 1, NULL, NULL), DW_INVALID);
  ck_assert_int_eq(dw_set_add(e, NULL, NULL, "s", 1, &null, 1, NULL, NULL), DW_INVALID);
  ck_assert_int_eq(dw_set_add(e, NULL, NULL, "s", 1, &large, 1, NULL, NULL), DW_INVALID);
  ck_assert_int_eq(dw_set_add(e, NULL, &(dw_token){0}, "s", 1, &good, 1, NULL, NULL), DW_INVALID);
  ck_assert_int_eq(dw_hash_put(e, NULL, NULL, "h", 1, &large_value, 1, NULL, NULL), DW_INVALID);
  ck_assert_int_eq(dw_set_find(e, NULL, "s", 1, NULL, 1), DW_INVALID);
  OK(dw_hash_put(e, NULL, NULL, "h", 1, NULL, 0, NULL, NULL));
  OK(dw_set_remove(e, NULL, NULL, "s", 1, &good, 1, NULL, NULL));
  ck_assert_uint_eq(format(), 1);
  OK(dw_set_add(e, NULL, NULL, "s", 1, &good, 1, NULL, NULL));
  ck_assert_uint_eq(format(), 3);
}
END_TEST

/* Lists the keys, each with its type and the size of its value, and destroys the iterator. */
static const char *listed(dw_iter *it, bool collections) {
  static char text[100];
  size_t n = 0, size;
  dw_iter_show_collections(it, collections);
  for (dw_iter_seek_first(it); dw_iter_valid(it); dw_iter_next(it)) {
    dw_iter_value(it, &size);
    n += (size_t)snprintf(text + n, sizeof text - n, "%c%d%zu ", *dw_iter_key(it, NULL), dw_iter_type(it), size);
  }
  dw_iter_destroy(it);
  return text;
}

START_TEST(iterators_show_collections_only_on_request_and_without_a_value) {
  dw_snapshot *snapshot;
  dw_txn *txn;
  dw_iter *it;
  put("a", "one");
  put_numbers("b", MANY);
  put_numbers("c", 1);
  OK(dw_snapshot_create(e, NULL, &snapshot));
  OK(dw_txn_begin(e, NULL, &txn));
  for (int i = 0; i < 6; i++) {
    OK(i < 2   ? dw_iter_create(e, NULL, &it)
       : i < 4 ? dw_snapshot_iter(snapshot, NULL, &it)
               : dw_txn_iter(txn, NULL, &it));
    ck_assert_str_eq(listed(it, i % 2), i % 2 ? "a03 b10 c10 " : "a03 ");
  }
  dw_txn_destroy(txn);
  dw_snapshot_destroy(snapshot);
  close_engine();
  open_engine();
  static dw_status s;
  AWAIT("the count of keys", dw_status_get(e, &s) == DW_OK && s.approximate_keys == 3);
}
END_TEST

static int write_and_clear(dw_batch *b) {
  const int rc = dw_write(e, NULL, b, NULL);
  dw_batch_clear(b);
  return rc;
}

START_TEST(string_functions_refuse_a_collection_and_conditions_see_it) {
  dw_batch *b = dw_batch_create();
  dw_value values[2];
  dw_token id;
  dw_txn *txn;
  uint64_t deadline = 1;
  int rcs[2];
  put("s", "text");
  put_numbers("h", MANY);
  ck_assert(describe("s").type == DW_TYPE_STRING && describe("s").bytes == 4);
  ck_assert_int_eq(dw_hash_get(e, NULL, "s", 1, "f", 1, values), DW_WRONG_TYPE);
  ck_assert_int_eq(dw_get(e, NULL, "h", 1, values), DW_WRONG_TYPE);
  ck_assert_int_eq(dw_get_deadline(e, NULL, "h", 1, values, &deadline), DW_WRONG_TYPE);
  OK(dw_get_deadline(e, NULL, "h", 1, NULL, &deadline));
  ck_assert_uint_eq(deadline, 0);
  OK(dw_get_many(e, NULL, 2, (const void *[]){"h", "s"}, (size_t[]){1, 1}, values, rcs));
  ck_assert(rcs[0] == DW_WRONG_TYPE && rcs[1] == DW_OK);
  dw_value_release(&values[1]);
  ck_assert_int_eq(dw_add(e, NULL, "h", 1, 1, NULL, NULL, NULL), DW_WRONG_TYPE);
  OK(dw_token_make(&id));
  ck_assert_int_eq(dw_reserve(e, NULL, &id, "h", 1, 1, 1000, NULL), DW_WRONG_TYPE);

  OK(dw_batch_if_absent(b, "h", 1));
  ck_assert_int_eq(write_and_clear(b), DW_CONFLICT);
  OK(dw_batch_if_value(b, "h", 1, "", 0));
  ck_assert_int_eq(write_and_clear(b), DW_CONFLICT);
  OK(dw_batch_if_present(b, "h", 1));
  OK(write_and_clear(b));
  dw_batch_destroy(b);

  OK(dw_txn_begin(e, NULL, &txn));
  ck_assert_int_eq(dw_txn_get(txn, "h", 1, values), DW_WRONG_TYPE);
  OK(dw_txn_delete(txn, "h", 1));
  put_numbers("h", 1);
  ck_assert_int_eq(dw_txn_commit(txn, NULL, NULL), DW_CONFLICT);
  dw_txn_destroy(txn);
  put("h", "replaced");
  expect("h", "replaced");
}
END_TEST

START_TEST(a_reservation_ends_after_a_collection_has_replaced_its_counter) {
  dw_token id;
  OK(dw_token_make(&id));
  put("stock", "5");
  OK(dw_reserve(e, NULL, &id, "stock", 5, 2, 600000, NULL));
  OK(dw_delete(e, NULL, "stock", 5, NULL));
  put_numbers("stock", 3);
  OK(dw_cancel(e, NULL, &id, NULL));
  ck_assert_uint_eq(describe("stock").count, 3);
}
END_TEST

static int proceed(void *arg) {
  (void)arg;
  return DW_OK;
}

static struct store_checksum checksum(void) {
  struct store_checksum sum;
  dw_lsn lsn;
  OK(store_checksum_of_engine(e, NULL, proceed, NULL, &sum, &lsn));
  return sum;
}

static bool same(struct store_checksum a, struct store_checksum b) {
  return a.records == b.records && hash128_eq(&a.hash, &b.hash);
}

START_TEST(the_checksum_covers_the_elements_of_live_collections) {
  dw_batch *b = dw_batch_create();
  char checkpoint[300];
  struct store_checksum stored;
  dw_iter *it;
  size_t n;
  put("s", "text");
  const struct store_checksum strings = checksum();
  put_numbers("h", MANY);
  const struct store_checksum both = checksum();
  ck_assert_uint_eq(both.records, 2);
  close_engine();
  snprintf(checkpoint, sizeof checkpoint, "%s/store-000001", dir);
  OK(store_checksum_of(env_posix(), checkpoint, proceed, NULL, &stored));
  ck_assert(same(stored, both));

  open_engine();
  OK(engine_iter(e, NULL, NS_ELEMENTS, NULL, true, &it));
  dw_iter_seek_last(it);
  const char *element = dw_iter_key(it, &n);
  OK(batch_put_in(b, NS_ELEMENTS, element, n, "other", 5));
  dw_iter_destroy(it);
  OK(write_and_clear(b));
  dw_batch_destroy(b);
  ck_assert(!same(checksum(), both));
  OK(dw_delete(e, NULL, "h", 1, NULL));
  ck_assert(same(checksum(), strings));
}
END_TEST

int main(void) {
  Suite *s = suite_create("engine_collection_api");
  TCase *t = tcase_create("api");
  tcase_add_checked_fixture(t, setup, engine_fixture_end);
  tcase_add_loop_test(t, a_hash_is_written_read_and_listed_at_one_point_in_time, 0, 2);
  tcase_add_test(t, a_set_exists_while_it_has_members);
  tcase_add_test(t, a_retry_with_a_token_returns_the_first_result);
  tcase_add_test(t, only_an_added_element_upgrades_the_cluster);
  tcase_add_test(t, iterators_show_collections_only_on_request_and_without_a_value);
  tcase_add_test(t, string_functions_refuse_a_collection_and_conditions_see_it);
  tcase_add_test(t, a_reservation_ends_after_a_collection_has_replaced_its_counter);
  tcase_add_test(t, the_checksum_covers_the_elements_of_live_collections);
  suite_add_tcase(s, t);
  return check_main(s);
}
