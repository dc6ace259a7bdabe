/* Tests the store's row cache: what it keeps, for how long, and that it never returns a stale value. */
#include <pthread.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "engine/store/block_cache_stats.h"
#include "engine/store/cache/row_cache.h"
#include "tests/support/await.h"
#include "tests/support/check_main.h"
#include "tests/support/fixtures/engine_fixture.h"
#include "tests/support/fixtures/store_fixture.h"
#include "wal/base/index/key_hash.h"

/* ---- by itself ------------------------------------------------------------------------------ */

#define LIMIT (1u << 20)
static struct row_cache *c;
static struct readers readers;

static void setup_alone(void) {
  c = row_cache_new(LIMIT);
  ck_assert_ptr_nonnull(c);
}

static void teardown_alone(void) {
  row_cache_free(c);
}

static bool keep(uint64_t ticket, const char *key, const char *val) {
  return row_cache_insert(c, ticket, key_hash(key, strlen(key)), key, strlen(key), val, strlen(val));
}

static uint64_t ask(const char *key) {
  return row_cache_ticket(c, key_hash(key, strlen(key)));
}

static const char *find(const char *key) {
  static char out[100];
  const char *val;
  size_t n;
  unsigned ticket = readers_enter(&readers);
  bool found = row_cache_find(c, ticket / 2, key_hash(key, strlen(key)), key, strlen(key), &val, &n);
  if (found) snprintf(out, sizeof out, "%.*s", (int)n, val);
  readers_leave(&readers, ticket);
  return found ? out : "-";
}

/* As the log has it. */
static struct store_body body_of(struct test_batch *b, const char *key) {
  batch_free(b);
  batch_put(b, key, strlen(key), "new", 3);
  return (struct store_body){b->body.data, b->body.len, b->ops};
}

START_TEST(what_was_brought_is_found_until_it_is_forgotten) {
  struct test_batch b = {0};
  const char key[] = {NS_USER, 'k', 0}, other[] = {NS_USER, 'o', 0};
  struct store_body body = body_of(&b, "k");
  keep(ask(key), key, "1");
  keep(ask(other), other, "");
  ck_assert_str_eq(find(key), "1");
  ck_assert_str_eq(find(other), "");
  row_cache_suspend(c, &body, 1);
  row_cache_resume(c);
  ck_assert_str_eq(find(key), "-");
  ck_assert_str_eq(find(other), "");
  row_cache_suspend(c, NULL, 0);
  ck_assert_str_eq(find(other), "-");
  row_cache_resume(c);
  keep(ask(key), key, "2");
  ck_assert_str_eq(find(key), "2");
  batch_free(&b);
}
END_TEST

static void count_growth(void *calls) {
  ++*(unsigned *)calls;
}

START_TEST(who_was_overtaken_by_a_write_brings_nothing) {
  struct test_batch b = {0};
  const char key[] = {NS_USER, 'k', 0};
  struct store_body body = body_of(&b, "k");
  uint64_t ticket = ask(key); /* reads the old one, and then: */
  row_cache_update(c, &body, &readers, count_growth, &(unsigned){0});
  keep(ticket, key, "old");
  ck_assert_str_eq(find(key), "new");
  ticket = ask(key);
  row_cache_suspend(c, &body, 1);
  keep(ticket, key, "old");
  keep(ask(key), key, "old"); /* the files may have it still */
  ticket = ask(key);
  row_cache_resume(c);
  keep(ticket, key, "old");
  ck_assert_str_eq(find(key), "-");
  batch_free(&b);
}
END_TEST

/* A pass over so many keys as would fill it several times. */
static void walk(const char *prefix, unsigned n) {
  char key[32], val[100];
  memset(val, 'v', sizeof val - 1);
  val[sizeof val - 1] = 0;
  for (unsigned i = 0; i < n; i++) {
    snprintf(key, sizeof key, "%s%u", prefix, i);
    if (find(key)[0] == '-') keep(ask(key), key, val);
    if (row_cache_needs_eviction(c)) row_cache_evict(c, &readers);
  }
}

START_TEST(it_keeps_to_its_limit_and_what_is_asked_for_stays) {
  keep(ask("hot"), "hot", "1");
  for (unsigned round = 0; round < 50; round++) {
    char prefix[16];
    snprintf(prefix, sizeof prefix, "r%u.", round % 10);
    walk(prefix, 2000);
    ck_assert_str_eq(find("hot"), "1");
  }
  struct store_cache_state s;
  row_cache_stats(c, &s);
  ck_assert_uint_le(s.bytes, LIMIT);
  ck_assert_uint_gt(s.bytes, LIMIT / 2);
  ck_assert_uint_ge(s.hits, 50);
}
END_TEST

START_TEST(what_is_read_once_drives_out_nothing) {
  walk("kept", 4000);
  walk("first", 4000); /* they share what there is */
  walk("kept", 4000);
  unsigned before = 0, after = 0;
  char key[32];
  for (unsigned i = 0; i < 4000; i++) snprintf(key, sizeof key, "kept%u", i), before += find(key)[0] != '-';
  walk("once", 20000);
  for (unsigned i = 0; i < 4000; i++) snprintf(key, sizeof key, "kept%u", i), after += find(key)[0] != '-';
  ck_assert_uint_gt(before, 1000);
  ck_assert_uint_ge(after, before * 3 / 4);
}
END_TEST

/* Writes a key of NS_USER, or deletes it if `val` is NULL. */
static void update(const char *key, const char *val) {
  struct test_batch b = {0};
  if (val)
    batch_put(&b, key, strlen(key), val, strlen(val));
  else
    batch_delete(&b, key, strlen(key));
  row_cache_update(c, &(struct store_body){b.body.data, b.body.len, b.ops}, &readers, count_growth, &(unsigned){0});
  batch_free(&b);
}

static const char user_key[] = {NS_USER, 'k', 0};

START_TEST(a_written_key_is_cached_with_its_newest_value) {
  static const char *const values[] = {"1", "22", "a value that needs a larger record", "", "3"};
  for (size_t i = 0; i < sizeof values / sizeof *values; i++) {
    update("k", values[i]);
    ck_assert_str_eq(find(user_key), values[i]);
  }
  update("k", NULL);
  ck_assert_str_eq(find(user_key), "-");
  char too_large[20000] = {0};
  memset(too_large, 'x', sizeof too_large - 1);
  update("k", "4");
  update("k", too_large);
  ck_assert_str_eq(find(user_key), "-");
}
END_TEST

START_TEST(rewriting_a_key_takes_no_more_memory) {
  struct store_cache_state before, after;
  update("k", "first");
  row_cache_stats(c, &before);
  for (unsigned i = 0; i < LIMIT / 64; i++) update("k", "again");
  row_cache_stats(c, &after);
  ck_assert_uint_eq(after.bytes, before.bytes);
}
END_TEST

START_TEST(only_writes_of_keys_that_were_read_enter_a_full_cache) {
  char key[16], val[1000] = {0};
  memset(val, 'v', sizeof val - 1);
  update("k", "1");
  for (unsigned i = 0; i < 2 * LIMIT / sizeof val; i++) {
    snprintf(key, sizeof key, "%u", i);
    update(key, val);
  }
  ck_assert(!row_cache_needs_eviction(c));
  ck_assert_str_eq(find(user_key), "1");
  update("k", "a value that needs a larger record");
  ck_assert_str_eq(find(user_key), "a value that needs a larger record");
}
END_TEST

START_TEST(small_written_records_do_not_take_the_slot_of_another) {
  char key[16];
  update("k", "1");
  for (unsigned i = 0; i < LIMIT / 16; i++) {
    snprintf(key, sizeof key, "%u", i);
    update(key, "");
  }
  ck_assert_str_eq(find(user_key), "1");
}
END_TEST

START_TEST(growth_is_reported_during_a_large_update) {
  struct test_batch b = {0};
  const char val[100] = {0};
  unsigned calls = 0;
  for (unsigned i = 0; i < LIMIT / 4 / sizeof val; i++) batch_put(&b, &i, sizeof i, val, sizeof val);
  row_cache_update(c, &(struct store_body){b.body.data, b.body.len, b.ops}, &readers, count_growth, &calls);
  ck_assert_uint_ge(calls, 8); /* a quarter of 32 chunks */
  batch_free(&b);
}
END_TEST

static void *update_in_place(void *unused) {
  update("k", "2");
  return unused;
}

START_TEST(a_value_stays_unchanged_while_a_reader_uses_it) {
  const char *val;
  size_t n;
  pthread_t writer;
  update("k", "1");
  const unsigned ticket = readers_enter(&readers), phase = atomic_load(&readers.phase);
  ck_assert(row_cache_find(c, ticket / 2, key_hash(user_key, 2), user_key, 2, &val, &n));
  ck_assert_int_eq(pthread_create(&writer, NULL, update_in_place, NULL), 0);
  AWAIT("the writer to wait or finish", atomic_load(&readers.phase) != phase || *val != '1');
  ck_assert_int_eq(*val, '1');
  readers_leave(&readers, ticket);
  pthread_join(writer, NULL);
  ck_assert_str_eq(find(user_key), "2");
}
END_TEST

START_TEST(what_a_writer_may_wait_for_does_not_grow_with_the_cache) {
  row_cache_free(c);
  c = row_cache_new(256u << 20);
  char key[16], val[8000];
  memset(val, 'v', sizeof val - 1);
  val[sizeof val - 1] = 0;
  size_t bytes = 0;
  for (unsigned i = 0;; i++) { /* until a chunk is full: as much is cleared at a time */
    snprintf(key, sizeof key, "%u", i);
    if (keep(ask(key), key, val)) break;
    bytes += sizeof val;
    ck_assert_uint_le(bytes, 2u << 20);
  }
}
END_TEST

START_TEST(a_cache_takes_memory_when_it_is_used_and_too_little_makes_none) {
  struct store_cache_state s;
  row_cache_stats(c, &s);
  ck_assert_uint_eq(s.bytes, 0);
  keep(ask("k"), "k", "v");
  row_cache_stats(c, &s);
  ck_assert_uint_gt(s.bytes, 0);
  ck_assert_uint_le(s.bytes, LIMIT / 4);
  ck_assert_ptr_null(row_cache_new(1));
}
END_TEST

/* ---- in front of the store -------------------------------------------------------------------- */

/* Every value is the number of the write that it came with, in two keys at once, so each answer can be judged: not
 * older than what had been written when the question came, nor than what this reader has seen of any key of the pair.
 */
#define PAIRS 40u
#define READERS 3u
#define ROUNDS 320u

static struct store_fixture f;
static atomic_uint written[PAIRS]; /* and answered */
static atomic_bool over, is_wrong;
static char wrong[200]; /* of who set is_wrong */

static size_t key_of(char *out, size_t cap, unsigned pair, char which) {
  return (size_t)snprintf(out, cap, "pair-%u-%c", pair, which);
}

static unsigned value_of(unsigned pair, char which) {
  char key[32], out[32];
  key_of(key, sizeof key, pair, which);
  return (unsigned)strtoul(got(&f, key, out, sizeof out), NULL, 10);
}

static int see_value(void *out, const char *val, size_t n) {
  char text[32];
  snprintf(text, sizeof text, "%.*s", (int)n, val);
  *(unsigned *)out = (unsigned)strtoul(text, NULL, 10);
  return DW_OK;
}

/* Both at one point in time; false: this time there was none. */
static bool values_at_once(unsigned pair, unsigned *a, unsigned *b) {
  struct store_point p;
  char key[33] = {NS_USER};
  if (!f.ops->point_begin(f.store, &p)) return false;
  (void)f.ops->point_look(f.store, &p, key, 1 + key_of(key + 1, sizeof key - 1, pair, 'a'), see_value, a);
  (void)f.ops->point_look(f.store, &p, key, 1 + key_of(key + 1, sizeof key - 1, pair, 'b'), see_value, b);
  return f.ops->point_end(f.store, &p);
}

/* As a pipeline does before it reads. */
static void look_ahead(unsigned pair) {
  char key[33] = {NS_USER};
  uint64_t hashes[2];
  for (unsigned i = 0; i < 2; i++) hashes[i] = key_hash(key, 1 + key_of(key + 1, sizeof key - 1, pair, "ab"[i]));
  f.ops->ahead(f.store, hashes, 2);
}

static void *judge(void *arg) {
  unsigned seen[PAIRS] = {0}, x = (unsigned)(uintptr_t)arg * 2654435761u + 1;
  while (!atomic_load(&over)) {
    for (unsigned i = 0; i < 4; i++) { /* the same again soon: then it comes from the cache */
      x = x * 1664525u + 1013904223u;
      const unsigned pair = (x >> 20) % PAIRS % (i + 1 < 3 ? 8 : PAIRS), had = atomic_load(&written[pair]);
      unsigned a = 0, b = 0;
      if (x >> 30 & 1) look_ahead(pair);
      const bool at_once = x >> 31 && values_at_once(pair, &a, &b);
      if (!at_once) a = value_of(pair, 'a'), b = value_of(pair, 'b');
      if ((a < had || b < a || a < seen[pair] || (at_once && a != b)) && !atomic_exchange(&is_wrong, true)) {
        snprintf(wrong, sizeof wrong, "pair %u: a is %u, b is %u%s; %u was written, %u seen", pair, a, b,
                 at_once ? " at once" : "", had, seen[pair]);
        return NULL;
      }
      seen[pair] = b;
    }
  }
  return NULL;
}

/* An iterator shows one point: all pairs as they were then, none of them older than what had been written before. */
static bool scan_is_right(unsigned seen[PAIRS], char *why, size_t cap) {
  unsigned had[PAIRS], a = 0, pair;
  char which;
  struct store_iter *it;
  for (unsigned i = 0; i < PAIRS; i++) had[i] = atomic_load(&written[i]);
  if (f.ops->iter_create(f.store, NS_USER, &it)) return false;
  bool right = true;
  for (it->ops->iter_first(it); right && it->ops->iter_valid(it); it->ops->iter_next(it)) {
    char key[32];
    size_t klen, vlen;
    unsigned value = 0;
    const char *k = it->ops->iter_key(it, &klen), *v = it->ops->iter_value(it, &vlen);
    snprintf(key, sizeof key, "%.*s", (int)klen, k);
    (void)see_value(&value, v, vlen);
    right = sscanf(key, "pair-%u-%c", &pair, &which) == 2 && pair < PAIRS && value >= had[pair] &&
            value >= seen[pair] && (which == 'a' || value == a);
    if (!right)
      snprintf(why, cap, "a scan: %s is %u, a is %u; %u was written, %u seen", key, value, a, had[pair], seen[pair]);
    a = value;
    if (which == 'b') seen[pair] = value;
  }
  it->ops->iter_destroy(it);
  return right;
}

static void *judge_scans(void *arg) {
  unsigned seen[PAIRS] = {0};
  char why[sizeof wrong] = "no iterator";
  (void)arg;
  while (!atomic_load(&over))
    if (!scan_is_right(seen, why, sizeof why) && !atomic_exchange(&is_wrong, true)) {
      memcpy(wrong, why, sizeof wrong);
      return NULL;
    }
  return NULL;
}

static void put_pair(struct test_batch *b, unsigned pair, unsigned value, size_t padding) {
  char key[32], *val = malloc(16 + padding);
  const size_t n = (size_t)sprintf(val, "%u ", value);
  memset(val + n, 'x', padding);
  for (const char *which = "ab"; *which; which++)
    batch_put(b, key, key_of(key, sizeof key, pair, *which), val, n + padding);
  free(val);
}

/* A write, in one of the ways in which it can pass what is in front: into a part, also into one that is made larger for
 * it; past them, as two bodies that are larger together; as a file made before. */
static void write_some(unsigned round) {
  struct test_batch b = {0};
  struct wal_pos pos = pos_at(round);
  const unsigned way = round % 16, first = round * 7 % PAIRS, n = 1 + round % 5;
  const bool through = way == 3, file = way == 11, large = through || file || way == 14;
  for (unsigned i = 0; i < n; i++)
    put_pair(&b, (first + i) % PAIRS, round, large ? f.opt.memtable_bytes / n / 3 : round % 50);
  struct store_body body[] = {{b.body.data, b.body.len, b.ops}, {b.body.data, b.body.len, b.ops}};
  struct store_file *made = file ? f.ops->make(f.store, body, 1, NULL, 0, &pos) : NULL;
  int rc = made ? f.ops->take(f.store, made, &pos) : f.ops->write(f.store, body, through ? 2 : 1, NULL, 0, &pos);
  ck_assert_int_eq(rc, DW_OK);
  for (unsigned i = 0; i < n; i++) atomic_store(&written[(first + i) % PAIRS], round);
  if (way == 7) ck_assert_int_eq(f.ops->flush(f.store, true), DW_OK);
  batch_free(&b);
}

static struct store_cache_state cached(void) {
  struct store_cache_state s;
  f.ops->cached(f.store, &s);
  return s;
}

START_TEST(no_reader_gets_an_old_value_whichever_way_it_was_written) {
  pthread_t t[READERS];
  fixture_init(&f, FIXTURE_FRONT);
  f.opt.memtable_bytes = 65536;
  fixture_open(&f);
  for (unsigned i = 0; i < READERS; i++) pthread_create(&t[i], NULL, i ? judge : judge_scans, (void *)(uintptr_t)i);
  for (unsigned round = 1; round <= ROUNDS && !atomic_load(&is_wrong); round++) write_some(round);
  AWAIT("hits", atomic_load(&is_wrong) || cached().hits > 1000);
  atomic_store(&over, true);
  for (unsigned i = 0; i < READERS; i++) pthread_join(t[i], NULL);
  ck_assert_msg(!atomic_load(&is_wrong), "%s", wrong);
  fixture_free(&f);
}
END_TEST

/* Unlike the test above, this one depends on no race. */
START_TEST(a_cached_scan_sees_a_write_whichever_way_it_was_written) {
  static const unsigned rounds[] = {2, 3, 11}; /* write_some: into the write buffer, past it, and as a file */
  struct test_batch b = {0};
  unsigned seen[PAIRS] = {0};
  char why[sizeof wrong] = "no iterator";
  fixture_init(&f, FIXTURE_FRONT);
  f.opt.memtable_bytes = 65536;
  fixture_open(&f);
  for (unsigned i = 0; i < PAIRS; i++) {
    put_pair(&b, i, 1, 0);
    atomic_store(&written[i], 1);
  }
  must_write(&f, &b, 1);
  batch_free(&b);
  ck_assert_int_eq(f.ops->flush(f.store, true), DW_OK);
  for (int times = 0; times < 10; times++) ck_assert_msg(scan_is_right(seen, why, sizeof why), "%s", why);
  ck_assert_uint_gt(cached().range_bytes, 0);
  write_some(rounds[_i]);
  ck_assert_int_eq(f.ops->flush(f.store, true), DW_OK);
  ck_assert_msg(scan_is_right(seen, why, sizeof why), "%s", why);
  fixture_free(&f);
}
END_TEST

START_TEST(gets_after_a_scan_skip_the_files_and_see_a_write_whichever_way_it_was_written) {
  static const unsigned rounds[] = {2, 3, 11}; /* as above */
  static struct block_counts counts;
  struct test_batch b = {0};
  unsigned seen[PAIRS] = {0};
  char why[sizeof wrong] = "no iterator";
  fixture_init(&f, FIXTURE_FRONT);
  f.opt.memtable_bytes = 65536;
  f.opt.record_cache_bytes = 1;
  f.opt.counts = &counts;
  fixture_open(&f);
  for (unsigned i = 0; i < PAIRS; i++) {
    put_pair(&b, i, 1, 0);
    atomic_store(&written[i], 1);
  }
  must_write(&f, &b, 1);
  batch_free(&b);
  ck_assert_int_eq(f.ops->flush(f.store, true), DW_OK);
  ck_assert_msg(scan_is_right(seen, why, sizeof why), "%s", why);
  const uint64_t blocks = counts.hits + counts.misses;
  for (unsigned i = 0; i < PAIRS; i++) ck_assert_uint_eq(value_of(i, 'a') + value_of(i, 'b'), 2);
  ck_assert_uint_eq(counts.hits + counts.misses, blocks);
  write_some(rounds[_i]);
  ck_assert_int_eq(f.ops->flush(f.store, true), DW_OK);
  for (unsigned i = 0; i < PAIRS; i++) ck_assert_uint_eq(value_of(i, 'a'), atomic_load(&written[i]));
  fixture_free(&f);
}
END_TEST

/* In the store's files, and in the cache. */
static void put_and_read(const char *key, const char *val, dw_lsn lsn) {
  struct test_batch b = {0};
  char out[32];
  batch_put(&b, key, strlen(key), val, strlen(val));
  must_write(&f, &b, lsn);
  ck_assert_int_eq(f.ops->flush(f.store, true), DW_OK);
  ck_assert_str_eq(got(&f, key, out, sizeof out), val);
  batch_free(&b);
}

START_TEST(that_a_key_is_not_there_is_known_until_it_is_written) {
  char out[2], val[40000];
  memset(val, 'x', sizeof val);
  fixture_init(&f, FIXTURE_FRONT);
  f.opt.memtable_bytes = 65536;
  fixture_open(&f);
  for (unsigned way = 0; way < 3; way++) {
    const char key[] = {(char)('a' + way), 0};
    struct test_batch b = {0};
    struct wal_pos pos = pos_at(way + 1);
    const struct wal_op epoch = {OP_PUT, (const uint8_t *)"\0e", 2, (const uint8_t *)"1", 1};
    const uint64_t before = cached().hits;
    for (int times = 0; times < 3; times++) ck_assert_str_eq(got(&f, key, out, sizeof out), "-");
    ck_assert_uint_eq(cached().hits, before + 2);
    batch_put(&b, key, 1, val, sizeof val);
    struct store_body body = {b.body.data, b.body.len, b.ops};
    if (way == 0) { /* through a part */
      must_write(&f, &b, 1);
      ck_assert_int_eq(f.ops->flush(f.store, true), DW_OK);
    } else if (way == 1) { /* past them */
      ck_assert_int_eq(f.ops->write(f.store, &body, 1, &epoch, 1, &pos), DW_OK);
    } else {
      struct store_file *made = f.ops->make(f.store, &body, 1, NULL, 0, &pos);
      ck_assert_ptr_nonnull(made);
      ck_assert_int_eq(f.ops->take(f.store, made, &pos), DW_OK);
    }
    for (int times = 0; times < 3; times++) ck_assert_str_eq(got(&f, key, out, sizeof out), "x");
    batch_free(&b);
  }
  fixture_free(&f);
}
END_TEST

START_TEST(a_refused_write_leaves_the_old_value_and_a_cache_that_goes_on) {
  char out[32];
  struct test_batch b = {0};
  struct wal_pos pos = pos_at(2);
  const struct wal_op not_allowed = {OP_PUT, (const uint8_t *)STORE_MARKER_KEY, STORE_MARKER_KEY_BYTES, NULL, 0};
  fixture_init(&f, FIXTURE_FRONT);
  fixture_open(&f);
  put_and_read("k", "1", 1);
  struct store_body body = body_of(&b, "k");
  ck_assert_int_eq(f.ops->write(f.store, &body, 1, &not_allowed, 1, &pos), DW_INVALID);
  ck_assert_str_eq(got(&f, "k", out, sizeof out), "1"); /* from the files */
  const uint64_t before = cached().hits;
  ck_assert_str_eq(got(&f, "k", out, sizeof out), "1");
  ck_assert_uint_eq(cached().hits, before + 1);
  put_and_read("k", "3", 3);
  batch_free(&b);
  fixture_free(&f);
}
END_TEST

START_TEST(a_store_that_is_only_read_or_gets_too_little_has_no_cache) {
  char out[32];
  fixture_init(&f, FIXTURE_FRONT);
  fixture_open(&f);
  put_and_read("k", "1", 1);
  for (int i = 0; i < 2; i++) {
    f.opt.read_only = f.opt.must_exist = i == 0;
    f.opt.record_cache_bytes = (uint64_t)i;
    fixture_reopen(&f);
    for (int times = 0; times < 3; times++) ck_assert_str_eq(got(&f, "k", out, sizeof out), "1");
    ck_assert_uint_eq(cached().hits + cached().misses + cached().bytes, 0);
  }
  fixture_free(&f);
}
END_TEST

/* ---- in an engine ---------------------------------------------------------------------------- */

START_TEST(the_status_tells_what_the_cache_did) {
  dw_status s;
  open_engine();
  put("k", "v");
  for (int i = 0; i < 2; i++) {
    close_engine();                           /* from then on the files have it */
    options.record_cache_bytes = (uint64_t)i; /* 1: none */
    open_engine();
    for (int times = 0; times < 3; times++) expect("k", "v");
    ck_assert_int_eq(dw_status_get(e, &s), DW_OK);
    ck_assert_uint_eq(s.record_cache_hits, i ? 0 : 2);
    ck_assert_uint_eq(s.record_cache_misses, i ? 0 : 1);
    ck_assert((s.record_cache_bytes > 0) == !i);
  }
}
END_TEST

int main(void) {
  key_hash_seed("fixed", 5); /* a full bucket drops a record, so what stays in the cache depends on the hash */
  Suite *s = suite_create("store_cache");
  TCase *t = tcase_create("alone"), *in_front = tcase_create("in front of the store"),
        *in_engine = tcase_create("in an engine");
  tcase_add_checked_fixture(t, setup_alone, teardown_alone);
  tcase_add_test(t, what_was_brought_is_found_until_it_is_forgotten);
  tcase_add_test(t, who_was_overtaken_by_a_write_brings_nothing);
  tcase_add_test(t, it_keeps_to_its_limit_and_what_is_asked_for_stays);
  tcase_add_test(t, what_is_read_once_drives_out_nothing);
  tcase_add_test(t, a_written_key_is_cached_with_its_newest_value);
  tcase_add_test(t, rewriting_a_key_takes_no_more_memory);
  tcase_add_test(t, only_writes_of_keys_that_were_read_enter_a_full_cache);
  tcase_add_test(t, small_written_records_do_not_take_the_slot_of_another);
  tcase_add_test(t, growth_is_reported_during_a_large_update);
  tcase_add_test(t, a_value_stays_unchanged_while_a_reader_uses_it);
  tcase_add_test(in_front, no_reader_gets_an_old_value_whichever_way_it_was_written);
  tcase_add_loop_test(in_front, a_cached_scan_sees_a_write_whichever_way_it_was_written, 0, 3);
  tcase_add_loop_test(in_front, gets_after_a_scan_skip_the_files_and_see_a_write_whichever_way_it_was_written, 0, 3);
  tcase_add_test(t, what_a_writer_may_wait_for_does_not_grow_with_the_cache);
  tcase_add_test(t, a_cache_takes_memory_when_it_is_used_and_too_little_makes_none);
  tcase_add_test(in_front, that_a_key_is_not_there_is_known_until_it_is_written);
  tcase_add_test(in_front, a_refused_write_leaves_the_old_value_and_a_cache_that_goes_on);
  tcase_add_test(in_front, a_store_that_is_only_read_or_gets_too_little_has_no_cache);
  tcase_add_checked_fixture(in_engine, engine_fixture_start, engine_fixture_end);
  tcase_add_test(in_engine, the_status_tells_what_the_cache_did);
  suite_add_tcase(s, t);
  suite_add_tcase(s, in_front);
  suite_add_tcase(s, in_engine);
  return check_main(s);
}
