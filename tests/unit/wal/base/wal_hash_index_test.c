/* Tests the shared hash index, and that the hash of keys differs between processes. */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <sys/wait.h>
#include <unistd.h>

#include "tests/support/check_main.h"
#include "wal/base/index/hash_index.h"
#include "wal/base/index/key_hash.h"

#define ENTRIES 1000u
#define HASHES 100u

struct entry {
  struct hash_link link;
  unsigned number;
};

/* Several entries share each hash, and several hashes share each bucket. */
static uint64_t hash_of(unsigned number) {
  return (uint64_t)(number % HASHES) << 32 | number % 10;
}

static unsigned count_with_hash(const struct hash_index *x, uint64_t hash) {
  unsigned count = 0;
  for (const struct entry *e = hash_index_first(x, hash); e; e = hash_index_next(&e->link), count++)
    ck_assert_uint_eq(hash_of(e->number), hash);
  return count;
}

START_TEST(entries_are_found_by_hash_until_they_are_removed) {
  static struct entry entries[ENTRIES];
  struct hash_index x = {0};
  ck_assert_ptr_null(hash_index_first(&x, 0));
  for (unsigned i = 0; i < ENTRIES; i++) {
    ck_assert(hash_index_reserve(&x, 1));
    entries[i].number = i;
    hash_index_add(&x, &entries[i].link, hash_of(i));
  }
  for (unsigned i = 0; i < ENTRIES; i++) {
    ck_assert_uint_eq(count_with_hash(&x, hash_of(i)), ENTRIES / HASHES - i / HASHES);
    hash_index_remove(&x, &entries[i].link);
  }
  ck_assert_uint_eq(x.count, 0);
  ck_assert(hash_index_reserve(&x, 100000));
  ck_assert_uint_ge(x.capacity, 100000);
  hash_index_free(&x);
}
END_TEST

START_TEST(an_array_keeps_its_order_when_it_grows) {
  struct hash_index x = {0};
  for (unsigned i = 0; i < ENTRIES; i++) {
    struct entry *e = hash_index_new_entry(&x, sizeof *e);
    e->number = i;
    hash_index_add(&x, &e->link, hash_of(i));
  }
  const struct entry *entries = x.entries;
  for (unsigned i = 0; i < ENTRIES; i++) {
    ck_assert_uint_eq(entries[i].number, i);
    ck_assert_uint_eq(count_with_hash(&x, hash_of(i)), ENTRIES / HASHES);
  }
  hash_index_free(&x);
}
END_TEST

/* Returns 1 if the key has this hash, and 0 otherwise. */
static int has_hash(const char *text) {
  return key_hash("key", 3) == strtoull(text, NULL, 10);
}

START_TEST(another_program_gets_another_hash) {
  char hash[24];
  int status;
  snprintf(hash, sizeof hash, "%" PRIu64, key_hash("key", 3));
  ck_assert(has_hash(hash));
  const pid_t child = fork();
  if (child == 0) {
    execl("/proc/self/exe", "wal_hash_index_test", "--has-hash", hash, (char *)NULL);
    _exit(2);
  }
  ck_assert_int_eq(waitpid(child, &status, 0), child);
  ck_assert_int_eq(status, 0);
}
END_TEST

int main(int argc, char **argv) {
  if (argc == 3 && strcmp(argv[1], "--has-hash") == 0) return has_hash(argv[2]);
  Suite *s = suite_create("hash index");
  TCase *t = tcase_create("hash index");
  tcase_add_test(t, entries_are_found_by_hash_until_they_are_removed);
  tcase_add_test(t, an_array_keeps_its_order_when_it_grows);
  tcase_add_test(t, another_program_gets_another_hash);
  suite_add_tcase(s, t);
  return check_main(s);
}
