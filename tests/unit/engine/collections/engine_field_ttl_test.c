/* Tests what the C API shows of a hash with expired fields, and that a release without field TTLs refuses them. The
 * commands are tested in tests/integration/resp/field_ttl_test.py. */
#include <string.h>

#include "dabbawal_collections.h"
#include "engine/collections/map.h"
#include "engine/conditional/conditional_write.h"
#include "tests/support/check_main.h"
#include "tests/support/fixtures/engine_fixture.h"
#include "wal/format.h"

#define OK(call) ck_assert_msg((call) == DW_OK, "%s", dw_last_error())
#define PAST_MS 1000u

/* Without threads, the sweep does not run. */
static void setup(void) {
  engine_fixture_start();
  options.durability = DW_DURABILITY_OS;
  config.threads = false;
  open_engine();
  OK(dw_upgrade_finish(e, NULL));
}

/* The fields are the numbers below *count, and the odd ones have expired. */
static int write_numbers(void *count, struct write_view *v, dw_batch *out) {
  struct collection c;
  int rc = collection_open(&c, &(struct keyspace){.log = v, .out = out}, NS_USER,
                           (struct slice){(const uint8_t *)"h", 1}, VALUE_HASH);
  for (uint32_t i = 0; rc == DW_OK && i < *(uint32_t *)count; i++) {
    const struct slice number = {(const uint8_t *)&i, sizeof i};
    rc = map_put_until(&c, number, number, i % 2 ? PAST_MS : 0, NULL);
  }
  if (rc == DW_OK) rc = collection_save(&c, DID_HSETEX);
  collection_close(&c);
  return rc;
}

static int put_numbers(uint32_t count) {
  return conditional_write(e, NULL, NULL, &(struct conditional_write){write_numbers, &count}, &(dw_lsn){0});
}

START_TEST(reads_skip_expired_fields) {
  const uint32_t count = _i ? 400 : 6, one = 1;
  dw_snapshot *snapshot;
  dw_fields *reader;
  dw_key_info info;
  dw_field field;
  uint64_t added;
  OK(put_numbers(count));
  OK(dw_key_describe(e, NULL, "h", 1, &info));
  ck_assert_uint_eq(info.count, count / 2);
  ck_assert_int_eq(dw_hash_get(e, NULL, "h", 1, &one, sizeof one, &(dw_value){0}), DW_NOT_FOUND);

  OK(dw_snapshot_create(e, NULL, &snapshot));
  OK(dw_fields_create(snapshot, "h", 1, DW_TYPE_HASH, &reader));
  ck_assert_uint_eq(dw_fields_count(reader), count / 2);
  for (uint32_t i = 0; i < count / 2; i++) {
    OK(dw_fields_at(reader, i, &field));
    ck_assert_mem_eq(field.name.data, &(uint32_t){2 * i}, sizeof i);
  }
  dw_fields_destroy(reader);
  dw_snapshot_destroy(snapshot);

  OK(dw_hash_put(e, NULL, NULL, "h", 1, &(dw_field){{&one, sizeof one}, {"v", 1}}, 1, &added, NULL));
  OK(dw_key_describe(e, NULL, "h", 1, &info));
  ck_assert(added == 1 && info.count == count / 2 + 1);
}
END_TEST

START_TEST(only_a_field_with_a_ttl_requires_the_feature) {
  const struct engine_config current = config;
  struct engine_config older = config;
  older.features = block_features_known() & ~BLOCK_FEATURE_FIELD_TTLS;
  close_engine();
  config = older;
  open_engine();
  OK(put_numbers(1));
  ck_assert_int_eq(put_numbers(2), DW_UNSUPPORTED);
  close_engine();
  config = current;
  open_engine();
  OK(put_numbers(2));
  close_engine();
  ck_assert_int_eq(engine_open(dir, &options, &older, &e), DW_UNSUPPORTED);
  ck_assert_msg(strstr(dw_last_error(), "'field-ttls'") != NULL, "%s", dw_last_error());
}
END_TEST

int main(void) {
  Suite *s = suite_create("engine_field_ttl");
  TCase *t = tcase_create("fields");
  tcase_add_checked_fixture(t, setup, engine_fixture_end);
  tcase_add_loop_test(t, reads_skip_expired_fields, 0, 2);
  tcase_add_test(t, only_a_field_with_a_ttl_requires_the_feature);
  suite_add_tcase(s, t);
  return check_main(s);
}
