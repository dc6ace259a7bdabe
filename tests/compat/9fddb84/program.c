/* Uses the headers that release 9fddb84 added. Each result struct is followed by a second one, which the library must
 * not touch. usage: program NEW_DIR */
#include <dabbawal_collections.h>
#include <dabbawal_feed.h>
#include <dabbawal_members.h>
#include <dabbawal_policy.h>
#include <dabbawal_prepared.h>
#include <dabbawal_residency.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define CHECK(condition) check(condition, #condition)
#define OK(call) check((call) == DW_OK, #call)
#define UNTOUCHED(guard) check(is_zero(&(guard), sizeof(guard)), #guard " is untouched")

static void check(int holds, const char *what) {
  if (holds) return;
  printf("FAIL %s (last error: %s)\n", what, dw_last_error());
  exit(1);
}

static int is_zero(const void *data, size_t n) {
  while (n && !((const char *)data)[n - 1]) n--;
  return n == 0;
}

static void collections_and_feed(dw_engine *db) {
  static dw_key_info info[2];
  static dw_consumer consumers[2];
  const dw_field field = {{"city", 4}, {"Pune", 4}};
  const dw_change *change;
  dw_feed *feed;
  size_t count;
  OK(dw_consumer_create(db, NULL, "mirror", &(dw_consumer_options){.retain_bytes = 1 << 24}));
  OK(dw_hash_put(db, NULL, NULL, "anna", 4, &field, 1, NULL, NULL));
  OK(dw_key_describe(db, NULL, "anna", 4, info));
  CHECK(info[0].type == DW_TYPE_HASH && info[0].count == 1);
  UNTOUCHED(info[1]);
  OK(dw_consumer_list(db, NULL, consumers, 1, &count));
  CHECK(count == 1 && strcmp(consumers[0].name, "mirror") == 0 && consumers[0].retain_bytes == 1 << 24);
  UNTOUCHED(consumers[1]);
  OK(dw_feed_open(db, &(dw_feed_options){.consumer = "mirror"}, &feed));
  do OK(dw_feed_next(feed, 60000, &change));
  while (change->kind != DW_CHANGE_ELEMENT);
  CHECK(change->value.size == 4 && memcmp(change->value.data, "Pune", 4) == 0);
  dw_feed_close(feed);
}

static void settings(dw_engine *db) {
  static dw_policy policies[2];
  static dw_residency rules[2];
  static dw_membership members[2];
  size_t count;
  OK(dw_policy_set(db, NULL, &(dw_policy){.name = "pay:", .name_len = 4, .priority = DW_POLICY_CRITICAL}));
  OK(dw_policy_list(db, policies, 1, &count));
  CHECK(count == 1 && policies[0].priority == DW_POLICY_CRITICAL);
  UNTOUCHED(policies[1]);
  OK(dw_residency_set(db, NULL, DW_RESIDENCY_ARCHIVE, "file:///archive", 15, "east"));
  OK(dw_residency_list(db, rules, 1, &count));
  CHECK(count == 1 && strcmp(rules[0].regions, "east") == 0);
  UNTOUCHED(rules[1]);
  OK(dw_member_list(db, members));
  UNTOUCHED(members[1]);
}

static void prepared_transaction(dw_engine *db) {
  static dw_prepared prepared[2];
  dw_token id;
  dw_txn *txn;
  char value[8];
  size_t n;
  OK(dw_token_make(&id));
  OK(dw_txn_begin(db, NULL, &txn));
  OK(dw_txn_put(txn, "paid", 4, "yes", 3));
  OK(dw_txn_prepare(txn, NULL, &id, &(dw_prepare_options){.flags = DW_PREPARED_ACCEPT_RISK}, NULL));
  OK(dw_prepared_get(db, NULL, &id, prepared));
  CHECK(prepared[0].state == DW_TXN_PREPARED && prepared[0].locks == 1);
  UNTOUCHED(prepared[1]);
  OK(dw_prepared_commit(db, NULL, &id, DW_PREPARED_ACCEPT_RISK, NULL));
  OK(dw_get_into(db, NULL, "paid", 4, value, sizeof value, &n));
  CHECK(n == 3 && memcmp(value, "yes", 3) == 0);
}

int main(int argc, char **argv) {
  dw_engine *db;
  CHECK(argc == 2);
  OK(dw_open(argv[1], NULL, &db));
  collections_and_feed(db);
  settings(db);
  prepared_transaction(db);
  OK(dw_close(db));
  puts("ok");
  return 0;
}
