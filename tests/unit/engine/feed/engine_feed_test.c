/* Tests the change feed and its named consumers on one node. Changes are compared as text; see describe. */
#include <inttypes.h>
#include <pthread.h>
#include <stdio.h>
#include <string.h>

#include "engine/collections/list.h"
#include "engine/collections/stream.h"
#include "engine/collections/zset.h"
#include "engine/commit/batch_v2.h"
#include "engine/commit/submit/write_user.h"
#include "engine/feed/feed.h"
#include "engine/conditional/conditional_write.h"
#include "tests/support/await.h"
#include "tests/support/check_main.h"
#include "tests/support/fixtures/engine_fixture.h"

#define OK(call) ck_assert_msg((call) == DW_OK, "%s", dw_last_error())
#define OPEN(...) open_feed(&(dw_feed_options){__VA_ARGS__})
#define LARGE 100u /* elements */
#define LONG_WAIT_MS 600000u

static dw_feed *feed;

static void start(void) {
  engine_fixture_start();
  options.durability = DW_DURABILITY_OS;
}

static void setup(void) {
  start();
  open_engine();
}

static void teardown(void) {
  dw_feed_close(feed);
  feed = NULL;
  engine_fixture_end();
}

/* ---- writing --------------------------------------------------------------------------------------- */

static struct slice text(const char *s) {
  return (struct slice){(const uint8_t *)s, strlen(s)};
}

struct edit {
  const char *key;
  uint8_t type;
  int (*run)(struct collection *, const void *arg);
  const void *arg;
};

static int decide(void *arg, struct write_view *v, dw_batch *out) {
  const struct edit *x = arg;
  struct collection c;
  int rc = collection_open(&c, &(struct keyspace){.log = v, .out = out}, NS_USER, text(x->key), x->type);
  if (rc == DW_OK) rc = x->run(&c, x->arg);
  collection_close(&c);
  return rc;
}

static void edit(const char *key, uint8_t type, int (*run)(struct collection *, const void *), const void *arg) {
  dw_lsn lsn;
  OK(engine_upgrade(e, false, NULL));
  OK(conditional_write(e, NULL, NULL, &(struct conditional_write){decide, &(struct edit){key, type, run, arg}}, &lsn));
}

static int push_large(struct collection *c, const void *arg) {
  for (unsigned i = 0; i < LARGE; i++) OK(list_push(c, LIST_RIGHT, text(arg)));
  return collection_save(c, DID_RPUSH);
}

static int push_left(struct collection *c, const void *arg) {
  OK(list_push(c, LIST_LEFT, text(arg)));
  return collection_save(c, DID_LPUSH);
}

static int pop_left(struct collection *c, const void *arg) {
  struct slice element;
  (void)arg;
  OK(list_pop(c, LIST_LEFT, &element));
  return collection_save(c, DID_LPOP);
}

static int add_member(struct collection *c, const void *arg) {
  OK(zset_put(c, text(arg), 1.5));
  return collection_save(c, DID_ZADD);
}

static int rename_to(struct collection *c, const void *arg) {
  return collection_rename(c, NS_USER, text(arg), DID_RENAME);
}

static int add_entries(struct collection *c, const void *count) {
  for (unsigned i = 0; i < *(const unsigned *)count; i++)
    OK(stream_add(c, (struct stream_id){stream_get_state(c).last_id.ms + 1, 0}, text("\1f\1v")));
  return collection_save(c, DID_XADD);
}

static int read_in_group(struct collection *c, const void *group) {
  const struct stream_id id = {1, 0};
  OK(stream_put_group(c, text(group), id, 1));
  OK(stream_put_consumer(c, text(group), text("c"), 7));
  OK(stream_put_pending(c, text(group), &(struct stream_pending){id, text("c"), 7, 1}));
  return collection_save(c, DID_XREADGROUP);
}

static int acknowledge_entry(struct collection *c, const void *group) {
  OK(stream_remove_pending(c, text(group), (struct stream_id){1, 0}));
  return collection_save(c, DID_XACK);
}

static void put_field(const char *key, const char *name, const char *value) {
  OK(dw_hash_put(e, NULL, NULL, key, strlen(key), &(dw_field){{name, strlen(name)}, {value, strlen(value)}}, 1, NULL,
                 NULL));
}

static void write_batch(dw_batch *b) {
  OK(engine_upgrade(e, false, NULL));
  OK(dw_write(e, NULL, b, NULL));
  dw_batch_destroy(b);
}

/* ---- reading --------------------------------------------------------------------------------------- */

static void open_feed(const dw_feed_options *o) {
  dw_feed_close(feed);
  OK(dw_feed_open(e, o, &feed));
}

static dw_position position(void) {
  dw_position p;
  OK(dw_feed_position(feed, &p));
  return p;
}

#define BYTES(b) (int)(b).size, (b).size ? (const char *)(b).data : ""

static void describe_element(FILE *out, const dw_change *c) {
  if (c->type == DW_TYPE_LIST) fprintf(out, "%" PRId64, c->list_position);
  if (c->type == DW_TYPE_STREAM) fprintf(out, "%" PRIu64, c->id.ms);
  fprintf(out, "%.*s", BYTES(c->field));
  if (c->value.size) fprintf(out, "=%.*s", BYTES(c->value));
  if (c->type == DW_TYPE_ZSET) fprintf(out, "=%g", c->score);
  for (size_t i = 0; i < c->field_count; i++)
    fprintf(out, ":%.*s=%.*s", BYTES(c->fields[i].name), BYTES(c->fields[i].value));
}

/* A commit ends with ";", and a snapshot is in braces. "!" marks a reset, "^" one that is ahead, "-" a removed element
 * and "~" an unchanged one. */
static void describe(FILE *out, const dw_change *c) {
  if (c->flags & (DW_CHANGE_REMOVED | DW_CHANGE_UNCHANGED)) fputc(c->flags & DW_CHANGE_REMOVED ? '-' : '~', out);
  if (c->database) fprintf(out, "%u/", c->database);
  switch (c->kind) {
  case DW_CHANGE_STRING: fprintf(out, "%.*s=%.*s%s", BYTES(c->key), BYTES(c->value), c->deadline_ms ? "@" : ""); break;
  case DW_CHANGE_DELETE: fprintf(out, "%s(%.*s)", c->operation, BYTES(c->key)); break;
  case DW_CHANGE_DELETE_RANGE: fprintf(out, "%s(%.*s,%.*s)", c->operation, BYTES(c->key), BYTES(c->value)); break;
  case DW_CHANGE_RENAME: fprintf(out, "%.*s->%.*s", BYTES(c->old_key), BYTES(c->key)); break;
  case DW_CHANGE_COLLECTION:
    fprintf(out, "%s[%.*s,%" PRIu64 "]%s%s", c->operation, BYTES(c->key), c->count,
            c->flags & DW_CHANGE_RESET ? "!" : "", c->flags & DW_CHANGE_AHEAD ? "^" : "");
    break;
  case DW_CHANGE_ELEMENT: describe_element(out, c); break;
  case DW_CHANGE_STREAM_GROUP: fprintf(out, "group:%.*s", BYTES(c->group)); break;
  case DW_CHANGE_STREAM_CONSUMER: fprintf(out, "consumer:%.*s:%.*s", BYTES(c->group), BYTES(c->consumer)); break;
  case DW_CHANGE_STREAM_PENDING: fprintf(out, "pending:%.*s:%" PRIu64, BYTES(c->group), c->id.ms); break;
  case DW_CHANGE_COMMIT: fputc(';', out); break;
  case DW_CHANGE_SNAPSHOT_BEGIN: fputc('{', out); break;
  case DW_CHANGE_SNAPSHOT_END: fputc('}', out); break;
  case DW_CHANGE_FAILOVER: fputs("failover", out); break;
  case DW_CHANGE_SKIPPED: fputs("skipped", out); break;
  case DW_CHANGE_PROGRESS: return;
  }
  fputc(' ', out);
}

/* Reads all that there is. The elements of a large collection are only counted, after the first one. */
static const char *drain(void) {
  static char all[1 << 16];
  FILE *out = fmemopen(all, sizeof all, "w");
  const dw_change *c;
  unsigned run = 0;
  int rc;
  while ((rc = dw_feed_next(feed, 0, &c)) == DW_OK) {
    const bool counted = c->kind == DW_CHANGE_ELEMENT && c->count >= LARGE - 1;
    if (!counted && run > 1) fprintf(out, "+%u ", run - 1);
    run = counted ? run + 1 : 0;
    if (run <= 1) describe(out, c);
  }
  ck_assert_msg(rc == DW_TIMEOUT || rc == DW_NOT_FOUND, "%s", dw_last_error());
  fputc('\0', out);
  fclose(out);
  return all;
}
#define EXPECT(changes) ck_assert_str_eq(drain(), changes)

static const dw_change *next(uint32_t wait_ms) {
  const dw_change *c = NULL;
  OK(dw_feed_next(feed, wait_ms, &c));
  return c;
}

static const dw_status *status(void) {
  static dw_status s;
  OK(dw_status_get(e, &s));
  return &s;
}

/* ---- changes --------------------------------------------------------------------------------------- */

START_TEST(whole_commits_arrive_in_order_and_a_position_survives_a_restart) {
  put("before", "1");
  open_feed(NULL);
  dw_batch *b = dw_batch_create();
  OK(dw_batch_put(b, "a", 1, "1", 1));
  OK(dw_batch_delete(b, "before", 6));
  OK(batch_put_in(b, NS_USERS, "secret", 6, "x", 1));
  OK(batch_put_in(b, database_ns(15), "b", 1, "2", 1));
  write_batch(b);
  EXPECT("a=1 del(before) 15/b=2 ; ");
  const dw_position saved = position();
  write_user_set(42);
  const dw_lsn lsn = put("c", "3");
  write_user_set(0);
  const dw_change *c = next(0);
  ck_assert(c->lsn == lsn && c->user_id == 42 && c->node_id == status()->node_id && !c->position);
  ck_assert(c->time_ms <= dw_now_ms(e) && c->time_ms + LONG_WAIT_MS > dw_now_ms(e));
  ck_assert_uint_eq(position().lsn, saved.lsn); /* the commit is not complete */
  close_engine();
  ck_assert_int_eq(dw_feed_next(feed, 0, &c), DW_CLOSED);
  open_engine();
  OK(dw_put_for(e, NULL, "d", 1, "4", 1, LONG_WAIT_MS, NULL));
  OPEN(.from = &saved);
  EXPECT("c=3 ; d=4@ ; ");
  OPEN(.from = &(dw_position){0}, .databases = 1);
  EXPECT("before=1 ; a=1 del(before) ; c=3 ; d=4@ ; ");
}
END_TEST

static void ignore_result(void *arg, int rc, dw_lsn lsn) {
  (void)arg, (void)rc, (void)lsn;
}

START_TEST(a_write_that_waits_for_a_follower_is_not_delivered) {
  open_feed(NULL);
  acks(e, 0, 0);
  OK(put_async(&(dw_write_options){.mode = DW_SYNC, .acks = 1, .timeout_ms = LONG_WAIT_MS}, "k", ignore_result, NULL));
  AWAIT("the write is logged", at(e).tail.lsn == 1);
  EXPECT("");
  acks(e, 1, 1);
  ck_assert_uint_eq(next(LONG_WAIT_MS)->lsn, 1);
}
END_TEST

START_TEST(expiry_and_eviction_differ_from_deletes) {
  static const char value[4096];
  const dw_change *c;
  unsigned evicted = 0, expired = 0;
  options.max_bytes = 1u << 20;
  open_engine();
  open_feed(NULL);
  OK(dw_put_for(e, NULL, "short", 5, "v", 1, 1, NULL));
  for (int i = 0; !evicted || !expired; i++) {
    OK(dw_put(e, NULL, &i, sizeof i, value, sizeof value, NULL));
    while (dw_feed_next(feed, i > 300 ? 5 : 0, &c) == DW_OK) {
      if (c->kind != DW_CHANGE_DELETE) continue;
      ck_assert_str_eq(c->operation, c->key.size == 5 ? "expired" : "evicted");
      ++*(c->key.size == 5 ? &expired : &evicted);
    }
    if (i == 0) AWAIT("the key expires", status()->expired_keys);
  }
}
END_TEST

START_TEST(collections_arrive_as_elements) {
  open_feed(NULL);
  put_field("h", "a", "1");
  put_field("h", "b", "2");
  EXPECT("hset[h,1]! a=1 ; hset[h,2]! ~a=1 b=2 ; ");
  edit("z", VALUE_ZSET, add_member, "m");
  edit("small", VALUE_LIST, push_left, "x");
  edit("small", VALUE_LIST, pop_left, NULL);
  EXPECT("zadd[z,1]! m=1.5 ; lpush[small,1]! -1=x ; lpop(small) ; ");
  edit("l", VALUE_LIST, push_large, "x");
  edit("l", VALUE_LIST, pop_left, NULL);
  edit("l", VALUE_LIST, push_left, "y");
  EXPECT("rpush[l,100]! 0=x +99 ; lpop[l,99] -0 ; lpush[l,100] 0=y ; ");
}
END_TEST

START_TEST(a_stream_arrives_with_its_groups) {
  edit("s", VALUE_STREAM, add_entries, &(unsigned){LARGE});
  open_feed(NULL);
  edit("s", VALUE_STREAM, add_entries, &(unsigned){3}); /* as pipelined commands do */
  EXPECT("xadd[s,103] 101:f=v +2 ; ");
  edit("s", VALUE_STREAM, read_in_group, "g");
  EXPECT("xreadgroup[s,103] group:g consumer:g:c pending:g:1 ; ");
  edit("s", VALUE_STREAM, read_in_group, "h");
  OPEN(.flags = DW_FEED_SNAPSHOT);
  EXPECT("{ snapshot[s,103]! 1:f=v +102 group:g consumer:g:c pending:g:1 group:h consumer:h:c pending:h:1 } ");
  edit("s", VALUE_STREAM, acknowledge_entry, "g");
  ck_assert_ptr_nonnull(strstr(drain(), "-pending:g:1"));
}
END_TEST

/* ---- filters --------------------------------------------------------------------------------------- */

static bool unless_secret(void *arg, unsigned database, const void *key, size_t klen) {
  (void)arg, (void)database;
  return !memmem(key, klen, "secret", 6);
}

START_TEST(a_filter_hides_keys_and_narrows_a_flush) {
  put("a-secret", "0");
  OPEN(.flags = DW_FEED_SNAPSHOT, .prefix = {"a", 1}, .databases = 1 | 4);
  feed_set_permission(feed, unless_secret, NULL, NULL);
  put("a1", "1");
  put("b1", "2");
  put("a-secret", "3");
  dw_batch *b = dw_batch_create();
  OK(batch_delete_range(b, database_ns(1), NULL));
  OK(batch_delete_range(b, database_ns(2), NULL));
  write_batch(b);
  EXPECT("{ } a1=1 ; 2/flush(a,b) ; ");
}
END_TEST

START_TEST(a_filtered_feed_reports_progress) {
  OPEN(.prefix = {"a", 1}, .progress_ms = 1);
  const dw_lsn lsn = put("b", "1");
  const dw_change *c = next(LONG_WAIT_MS);
  ck_assert(c->kind == DW_CHANGE_PROGRESS && c->position->lsn == lsn);
  ck_assert_int_eq(dw_feed_next(feed, 3, &c), DW_TIMEOUT);
}
END_TEST

START_TEST(a_renamed_large_collection_arrives_with_its_elements) {
  edit("secret", VALUE_LIST, push_large, "x");
  OPEN(.flags = _i ? DW_FEED_RENAMES : 0);
  feed_set_permission(feed, unless_secret, NULL, NULL);
  edit("secret", VALUE_LIST, rename_to, "a");
  EXPECT("rename_to[a,100]! 0=x +99 ; ");
  edit("a", VALUE_LIST, rename_to, "b");
  EXPECT(_i ? "a->b rename_to[b,100] ; " : "rename_from(a) rename_to[b,100]! 0=x +99 ; ");

  /* The reader is behind, so the store has later elements, under another key. */
  edit("b", VALUE_LIST, rename_to, "secret");
  edit("secret", VALUE_LIST, rename_to, "c");
  edit("c", VALUE_LIST, pop_left, NULL);
  edit("c", VALUE_LIST, rename_to, "d");
  EXPECT(
      _i ? "rename_from(b) ; rename_to[c,100]!^ 1=x +98 ; lpop[c,99] -0 ; c->d rename_to[d,99] ; "
         : "rename_from(b) ; rename_to[c,100]!^ 1=x +98 ; lpop[c,99] -0 ; rename_from(c) rename_to[d,99]! 1=x +98 ; ");

  /* What was added under a hidden key stays hidden. */
  edit("d", VALUE_LIST, rename_to, "secret");
  edit("secret", VALUE_LIST, rename_to, "e");
  edit("e", VALUE_LIST, rename_to, "secret");
  edit("secret", VALUE_LIST, push_left, "hidden");
  EXPECT("rename_from(d) ; rename_to[e,99]!^ ; rename_from(e) ; ");
}
END_TEST

/* ---- snapshots ------------------------------------------------------------------------------------- */

START_TEST(changes_follow_a_snapshot_without_a_gap_or_an_overlap) {
  dw_position p;
  put("a", "1");
  edit("l", VALUE_LIST, push_large, "x");
  put("z", "1");
  OPEN(.flags = DW_FEED_SNAPSHOT);
  put("a", "2");
  ck_assert_int_eq(next(0)->kind, DW_CHANGE_SNAPSHOT_BEGIN);
  ck_assert_int_eq(dw_feed_position(feed, &p), DW_NOT_FOUND);
  edit("l", VALUE_LIST, pop_left, NULL);
  OK(dw_delete(e, NULL, "z", 1, NULL));
  EXPECT("a=1 snapshot[l,100]! 0=x +99 z=1 } a=2 ; lpop[l,99] -0 ; del(z) ; ");
}
END_TEST

START_TEST(a_read_only_engine_gives_a_snapshot_whose_position_is_valid_on_the_node) {
  dw_engine *reader;
  const dw_change *c;
  put_field("h", "a", "1");
  OK(dw_open_read_only(dir, NULL, &reader));
  ck_assert_int_eq(dw_feed_open(reader, NULL, &feed), DW_READ_ONLY);
  OK(dw_feed_open(reader, &(dw_feed_options){.flags = DW_FEED_SNAPSHOT_ONLY}, &feed));
  put("later", "2");
  EXPECT("{ snapshot[h,1]! a=1 } ");
  ck_assert_int_eq(dw_feed_next(feed, 0, &c), DW_NOT_FOUND);
  const dw_position end = position();
  OK(engine_close(reader));
  OPEN(.from = &end);
  EXPECT("later=2 ; ");
}
END_TEST

static int expire_at(struct collection *c, const void *ms) {
  c->deadline_ms = *(const uint64_t *)ms;
  return collection_save(c, c->deadline_ms ? DID_EXPIRE : DID_PERSIST);
}

/* Logs a renewal whose old expiry time has passed, without racing the clock. */
static int expire_and_renew(struct collection *c, const void *ms) {
  OK(expire_at(c, &(uint64_t){1}));
  return expire_at(c, ms);
}

START_TEST(a_renewed_large_collection_is_sent_once_to_a_reader_that_may_lack_it) {
  const uint64_t late = dw_now_ms(e) + 10 * LONG_WAIT_MS, later = late + 1, never = 0;
  edit("l", VALUE_LIST, push_large, "x");
  open_feed(NULL);
  const dw_position start = position();
  edit("l", VALUE_LIST, expire_at, &late);
  edit("l", VALUE_LIST, expire_at, &later);
  edit("l", VALUE_LIST, expire_and_renew, _i ? &never : &late);
  edit("l", VALUE_LIST, expire_and_renew, &late);
  ck_assert_ptr_null(strchr(drain(), '!'));
  OPEN(.from = &start);
  EXPECT(
      _i ? "expire[l,100] ; expire[l,100] ; expire[l,100] persist[l,100]!^ ~0=x +99 ; expire[l,100] expire[l,100] ; "
         : "expire[l,100] ; expire[l,100] ; expire[l,100] expire[l,100]!^ ~0=x +99 ; expire[l,100] expire[l,100] ; ");
}
END_TEST

/* ---- waiting --------------------------------------------------------------------------------------- */

static void count_call(void *calls) {
  atomic_fetch_add((atomic_uint *)calls, 1);
}

START_TEST(a_watch_is_called_once) {
  atomic_uint calls = 0;
  open_feed(NULL);
  EXPECT("");
  ck_assert(feed_watch(feed, count_call, &calls));
  put("a", "1");
  put("b", "2");
  AWAIT("the watch is called", calls == 1);
  ck_assert(!feed_watch(feed, count_call, &calls));
  EXPECT("a=1 ; b=2 ; ");
  ck_assert(feed_watch(feed, count_call, &calls));
  feed_unwatch(feed);
  put("c", "3");
  EXPECT("c=3 ; ");
  ck_assert(feed_watch(feed, count_call, &calls) && calls == 1);
  close_engine();
  ck_assert_uint_eq(calls, 2);
}
END_TEST

static void *read_until_error(void *changes) {
  const dw_change *c;
  int rc;
  while ((rc = dw_feed_next(feed, LONG_WAIT_MS, &c)) == DW_OK) count_call(changes);
  return rc == DW_CLOSED ? changes : NULL;
}

START_TEST(closing_the_engine_ends_a_wait) {
  atomic_uint changes = 0;
  pthread_t thread;
  void *closed;
  open_feed(NULL);
  ck_assert_int_eq(pthread_create(&thread, NULL, read_until_error, &changes), 0);
  put("a", "1");
  AWAIT("the reader has the commit", changes == 2);
  close_engine();
  pthread_join(thread, &closed);
  ck_assert_ptr_nonnull(closed);
}
END_TEST

/* ---- consumers and retention ----------------------------------------------------------------------- */

static dw_consumer first_consumer(void) {
  dw_consumer c;
  size_t count;
  OK(dw_consumer_list(e, NULL, &c, 1, &count));
  ck_assert_uint_ge(count, 1);
  return c;
}

START_TEST(a_consumer_continues_where_it_has_acknowledged) {
  put("a", "1");
  OK(dw_consumer_create(e, NULL, "index", &(dw_consumer_options){.snapshot = 1}));
  ck_assert_int_eq(dw_consumer_create(e, NULL, "index", NULL), DW_CONFLICT);
  for (int i = 0; i < 2; i++) { /* a snapshot that was not acknowledged is sent again */
    OPEN(.consumer = "index");
    EXPECT("{ a=1 } ");
  }
  const dw_position first = position();
  OK(dw_consumer_ack(e, NULL, "index", &first));
  put("b", "2");
  ck_assert_uint_eq(first_consumer().lag, 2);
  close_engine();
  open_engine();
  put("c", "3");
  OPEN(.consumer = "index", .progress_ms = 1);
  EXPECT("failover b=2 ; c=3 ; ");
  const dw_position second = position();
  OK(dw_consumer_ack(e, NULL, "index", &second));
  OK(dw_consumer_create(e, NULL, "other", NULL));

  /* Acknowledgements neither reach the reader nor count as lag, and repeating one writes nothing. */
  const dw_change *c;
  const dw_lsn end = at(e).tail.lsn;
  ck_assert_int_eq(dw_feed_next(feed, 3, &c), DW_TIMEOUT);
  ck_assert_uint_eq(position().lsn, second.lsn);
  OK(dw_consumer_ack(e, NULL, "index", &second));
  OK(dw_consumer_ack(e, NULL, "index", &first));
  const dw_consumer listed = first_consumer();
  ck_assert(at(e).tail.lsn == end && listed.position.lsn == second.lsn && !listed.lag && !listed.snapshot);
  ck_assert_uint_eq(listed.retain_bytes, DW_CONSUMER_RETAIN_BYTES);

  OK(dw_consumer_remove(e, NULL, "index"));
  ck_assert_str_eq(first_consumer().name, "other");
  ck_assert_int_eq(dw_consumer_ack(e, NULL, "index", &second), DW_NOT_FOUND);
  ck_assert_int_eq(dw_feed_open(e, &(dw_feed_options){.consumer = "index"}, &(dw_feed *){NULL}), DW_NOT_FOUND);

  put("missed", "3");
  OK(dw_consumer_create(e, NULL, "index", NULL));
  put("d", "4");
  OPEN(.consumer = "index");
  EXPECT("skipped d=4 ; ");
}
END_TEST

/* The same happens to a feed that a follower opens with a consumer's old record. */
START_TEST(an_open_feed_is_told_that_its_consumer_now_needs_a_snapshot) {
  const dw_consumer_options with_snapshot = {.snapshot = 1};
  OK(dw_consumer_create(e, NULL, "index", NULL));
  OPEN(.consumer = "index");
  const dw_position old = position();
  OK(dw_consumer_create(e, NULL, "other", &with_snapshot));
  put("a", "1");
  OK(dw_consumer_remove(e, NULL, "index"));
  OK(dw_consumer_create(e, NULL, "index", &with_snapshot));
  EXPECT("a=1 ; skipped ");
  OK(dw_consumer_ack(e, NULL, "index", &old));
  ck_assert(first_consumer().snapshot);
}
END_TEST

START_TEST(a_restart_may_have_dropped_a_consumer_that_was_created_after_the_removal) {
  OK(engine_upgrade(e, false, NULL));
  put("a", "1");
  OK(dw_consumer_create(e, NULL, "index", NULL));
  OK(dw_consumer_remove(e, NULL, "index"));
  close_engine();
  open_engine();
  OK(dw_consumer_create(e, NULL, "other", NULL));
  OK(dw_consumer_create(e, NULL, "index", NULL));
  OPEN(.consumer = "index");
  EXPECT("skipped ");
}
END_TEST

START_TEST(the_creation_of_a_consumer_is_synced) {
  OK(engine_upgrade(e, false, NULL));
  put("a", "1");
  OK(dw_consumer_create(e, &(dw_write_options){.durability = DW_DURABILITY_OS}, "index", NULL));
  ck_assert_uint_eq(status()->durable_lsn, at(e).tail.lsn);
}
END_TEST

START_TEST(bad_arguments_write_nothing) {
  dw_feed *none;
  put("a", "1");
  open_feed(NULL);
  dw_position foreign = position(), future = position();
  foreign.history[2] ^= 1ull << 40;
  future.lsn += 5;
  ck_assert_int_eq(dw_feed_open(e, &(dw_feed_options){.from = &foreign}, &none), DW_INVALID);
  ck_assert_int_eq(dw_feed_open(e, &(dw_feed_options){.consumer = "c", .flags = DW_FEED_SNAPSHOT}, &none), DW_INVALID);
  ck_assert_int_eq(dw_feed_open(e, &(dw_feed_options){.databases = 1u << 16}, &none), DW_INVALID);
  ck_assert_int_eq(dw_consumer_create(e, NULL, "two words", NULL), DW_INVALID);
  ck_assert_int_eq(dw_consumer_create(e, NULL, "", NULL), DW_INVALID);
  ck_assert_int_eq(dw_consumer_create(e, NULL, "c", &(dw_consumer_options){.from = &future}), DW_INVALID);
  ck_assert_int_eq(dw_consumer_remove(e, NULL, "c"), DW_NOT_FOUND);
  ck_assert(at(e).tail.lsn == 1 && status()->format == 1);
  for (unsigned i = 0; i <= DW_MAX_CONSUMERS; i++) {
    char name[16];
    snprintf(name, sizeof name, "c%u", i);
    ck_assert_int_eq(dw_consumer_create(e, NULL, name, NULL), i < DW_MAX_CONSUMERS ? DW_OK : DW_INVALID);
  }
}
END_TEST

/* Each value takes 4 KiB of log. */
static void write_log(unsigned commits) {
  char value[4096];
  for (size_t i = 0; i < sizeof value; i++) value[i] = (char)rand();
  for (unsigned i = 0; i < commits; i++) OK(dw_put(e, NULL, &i, sizeof i, value, sizeof value, NULL));
}

START_TEST(the_log_is_retained_for_a_consumer_up_to_its_limit) {
  const dw_change *c;
  unsigned commits = 0;
  int rc;
  options.segment_bytes = options.memtable_bytes = 65536;
  options.retain_bytes = 1;
  open_engine();
  OK(dw_consumer_create(e, NULL, "limited", &(dw_consumer_options){.retain_bytes = 300000}));
  OPEN(.consumer = "limited");
  write_log(200);
  OK(dw_consumer_create(e, NULL, "patient", NULL));
  const dw_lsn kept = at(e).tail.lsn;
  write_log(400);
  AWAIT("the store has persisted most of the log", at(e).persisted_lsn > kept + 200 || (write_log(1), false));
  AWAIT("the log is trimmed", status()->oldest_lsn > kept - 40);
  ck_assert(first_consumer().trimmed && first_consumer().lag_bytes > 400 * 4096);
  ck_assert_int_eq(dw_feed_next(feed, 0, &c), DW_STALE);
  ck_assert_ptr_nonnull(strstr(dw_last_error(), "too far behind"));

  close_engine(); /* the log is now read from its files, in several batches */
  open_engine();
  OPEN(.consumer = "patient");
  while ((rc = dw_feed_next(feed, 0, &c)) == DW_OK)
    if (c->kind == DW_CHANGE_COMMIT) ck_assert_uint_eq(c->lsn, kept + ++commits);
  ck_assert(rc == DW_TIMEOUT && kept + commits == at(e).tail.lsn);

  OPEN(.consumer = "patient"); /* a reader in the middle of a segment does not keep it */
  (void)next(0);
  OK(dw_consumer_remove(e, NULL, "patient"));
  AWAIT("the log is trimmed", status()->oldest_lsn > kept + 100);
}
END_TEST

int main(void) {
  Suite *s = suite_create("engine_feed");
  TCase *t = tcase_create("feed");
  tcase_add_checked_fixture(t, setup, teardown);
  tcase_add_test(t, whole_commits_arrive_in_order_and_a_position_survives_a_restart);
  tcase_add_test(t, a_write_that_waits_for_a_follower_is_not_delivered);
  tcase_add_test(t, collections_arrive_as_elements);
  tcase_add_test(t, a_stream_arrives_with_its_groups);
  tcase_add_test(t, a_filter_hides_keys_and_narrows_a_flush);
  tcase_add_test(t, a_filtered_feed_reports_progress);
  tcase_add_loop_test(t, a_renamed_large_collection_arrives_with_its_elements, 0, 2);
  tcase_add_test(t, changes_follow_a_snapshot_without_a_gap_or_an_overlap);
  tcase_add_test(t, a_read_only_engine_gives_a_snapshot_whose_position_is_valid_on_the_node);
  tcase_add_loop_test(t, a_renewed_large_collection_is_sent_once_to_a_reader_that_may_lack_it, 0, 2);
  tcase_add_test(t, a_watch_is_called_once);
  tcase_add_test(t, closing_the_engine_ends_a_wait);
  tcase_add_test(t, a_consumer_continues_where_it_has_acknowledged);
  tcase_add_test(t, an_open_feed_is_told_that_its_consumer_now_needs_a_snapshot);
  tcase_add_test(t, a_restart_may_have_dropped_a_consumer_that_was_created_after_the_removal);
  tcase_add_test(t, the_creation_of_a_consumer_is_synced);
  tcase_add_test(t, bad_arguments_write_nothing);
  suite_add_tcase(s, t);
  t = tcase_create("options");
  tcase_add_checked_fixture(t, start, teardown);
  tcase_add_test(t, expiry_and_eviction_differ_from_deletes);
  tcase_add_test(t, the_log_is_retained_for_a_consumer_up_to_its_limit);
  suite_add_tcase(s, t);
  return check_main(s);
}
