/* dabbawal.hpp as a C++ program uses it, with exceptions. */
#include <dabbawal.hpp>

#include <sys/wait.h>
#include <unistd.h>

#include <dlfcn.h>
#include <chrono>
#include <filesystem>
#include <future>
#include <iterator>
#include <map>
#include <sstream>
#include <string>
#include <type_traits>

extern "C" {
#include "tests/support/await.h"
#include "tests/support/check_main.h"
#include "tests/support/etcd_proc.h"
#include "tests/support/patience.h"
#include "tests/support/ports.h"
#include "tests/support/faults/proxy.h"
}

using dabbawal::batch;
using dabbawal::engine;
using dabbawal::error;
using dabbawal::result;
using dabbawal::value;

static_assert(!std::is_copy_constructible_v<engine> && std::is_nothrow_move_constructible_v<engine>);
static_assert(!std::is_copy_constructible_v<value> && std::is_nothrow_move_constructible_v<value>);
static_assert(!std::is_copy_constructible_v<batch> && std::is_move_constructible_v<batch>);
static_assert(!std::is_convertible_v<value, std::string_view>, "a view of a value that is about to go");
static_assert(std::is_convertible_v<const value &, std::string_view>);
#if __cplusplus >= 202002L && defined(__cpp_lib_ranges)
#include <ranges>
static_assert(std::ranges::input_range<dabbawal::iterator>);
#endif

static std::filesystem::path root;

static void setup() {
  std::string name = (std::filesystem::temp_directory_path() / "dw-cpp.XXXXXX").string();
  ck_assert_ptr_nonnull(mkdtemp(name.data()));
  root = name;
}
static void teardown() {
  std::filesystem::remove_all(root);
}

/* The code that a call throws; DW_OK if it does not. */
template <class F> static int thrown(F call) {
  try {
    call();
    return DW_OK;
  } catch (const error &e) {
    return e.code();
  }
}

START_TEST(what_was_put_is_there_until_it_is_erased) {
  engine db(root / "db");
  dw_lsn lsn = db.put("city", "Mumbai");
  auto city = db.get("city", {DW_SESSION, 0, lsn, 0});
  ck_assert(city && *city == "Mumbai" && city->size() == 6);
  std::ostringstream out;
  out << *city << '.';
  ck_assert(out.str() == "Mumbai.");
  ck_assert_uint_eq(db.erase("city"), lsn + 1);
  ck_assert(!db.get("city"));
  ck_assert_int_eq(db.try_get("city").error().code(), DW_NOT_FOUND);
}
END_TEST

START_TEST(a_value_may_have_a_deadline) {
  engine db(root / "db");
  db.write(batch().put_for("hour", "1", 3600000).put_for("day", "2", 86400000).put_until("past", "3", 5));
  ck_assert_uint_eq(db.deadline("day") - db.deadline("hour"), 82800000);
  ck_assert(*db.get("hour") == "1" && !db.get("past"));
}
END_TEST

START_TEST(counters_are_added_to_and_reserved) {
  engine db(root / "db");
  ck_assert_int_eq(db.add("stock", 5), 5);
  ck_assert_int_eq(db.add("stock", -2, {0, 9}), 3);
  auto refused = db.try_add("stock", -4, {0, 9});
  ck_assert(!refused && refused.error().code() == DW_CONFLICT);
  db.write(batch().add("stock", 4).put("note", "more").add("orders", 1));
  ck_assert(dabbawal::added() == std::vector<std::int64_t>({7, 1}));

  const dw_token id = dabbawal::make_token();
  dw_lsn lsn = db.reserve(id, "stock", 6, 60000);
  ck_assert_uint_eq(db.reserve(id, "stock", 6, 60000), lsn);
  ck_assert(*db.get("stock") == "1");
  db.cancel(id);
  ck_assert(*db.get("stock") == "7");
  ck_assert_int_eq(thrown([&] { db.confirm(id); }), DW_CONFLICT);
}
END_TEST

START_TEST(keys_and_values_are_any_bytes) {
  engine db(root / "db");
  const std::string odd("\0\xff\n", 3);
  db.put(odd, odd);
  db.put("empty", "");
  ck_assert(db.get(odd)->str() == odd);
  ck_assert(db.get("empty")->str().empty());
}
END_TEST

START_TEST(a_value_outlives_its_engine_and_moves) {
  std::optional<engine> db(std::in_place, root / "db");
  db->put("a", "first");
  db->put("b", "second");
  value a = *db->get("a"), b = *db->get("b");
  engine moved = std::move(*db);
  db.reset();
  moved.close();
  a = std::move(b);
  ck_assert(a == "second" && a != "first");
}
END_TEST

START_TEST(a_batch_is_written_whole_or_not_at_all) {
  engine db(root / "db");
  batch both;
  db.write(both.put("a", "1").put("b", "2").erase("a"));
  ck_assert(!db.get("a") && *db.get("b") == "2");
  both.clear();
  both.put("c", "3").put("", "no key").put("d", "4");
  ck_assert_int_eq(thrown([&] { db.write(both); }), DW_INVALID);
  ck_assert(!db.get("c") && !db.get("d"));
  both.clear();
  db.write(both.put("c", "3"));
  ck_assert(*db.get("c") == "3");
}
END_TEST

START_TEST(a_write_with_a_name_happens_once) {
  engine db(root / "db");
  const dw_token paid = dabbawal::make_token(), never = dabbawal::make_token();
  batch payment;
  payment.put("balance", "100").name(paid);
  const dw_lsn lsn = db.write(payment);
  db.put("balance", "90");
  ck_assert_uint_eq(db.write(payment), lsn);
  ck_assert(*db.get("balance") == "90");
  ck_assert(db.outcome(paid) == lsn);
  ck_assert(!db.outcome(never));
  ck_assert_int_eq(thrown([&] { db.write(batch().put("balance", "80").name(never)); }), DW_CONFLICT);
}
END_TEST

START_TEST(an_asynchronous_write_calls_whatever_can_be_called) {
  engine db(root / "db");
  std::promise<dw_lsn> logged; /* can't be copied */
  auto answer = logged.get_future();
  db.write_async(batch().put("a", "1"),
                 [logged = std::move(logged)](result<dw_lsn> lsn) mutable { logged.set_value(lsn.value()); });
  ck_assert_uint_eq(answer.get(), 1);
  ck_assert(*db.get("a") == "1");
  auto never = [](result<dw_lsn>) { ck_abort_msg("called for a write that was refused"); };
  ck_assert_int_eq(thrown([&] {
                     db.write_async(batch().put("a", "2"), never, {DW_SYNC, DW_ACK_DURABLE, 1});
                   }),
                   DW_NOT_ENOUGH_FOLLOWERS);
}
END_TEST

START_TEST(what_was_accepted_can_be_waited_for) {
  engine db(root / "db");
  int answered = 0; /* callbacks come one at a time, and drain() after them */
  for (int i = 0; i < 100; i++) {
    auto count = [&answered](result<dw_lsn> lsn) { answered += lsn ? 1 : 0; };
    if (i % 2)
      db.write_async(batch().put("a", "1"), count);
    else if (auto queued = db.write_try(batch().put("a", "1"), count); !queued)
      ck_abort_msg("%s", queued.error().what());
  }
  db.drain(60000 * PATIENCE);
  ck_assert_int_eq(answered, 100);
  ck_assert_uint_eq(db.sync(), 100);
}
END_TEST

START_TEST(an_exception_that_leaves_a_callback_ends_the_program) {
  const pid_t child = fork();
  if (child == 0) {
    std::set_terminate([] { _exit(42); });
    engine db(root / "db");
    std::promise<void> forever;
    db.write_async(batch().put("a", "1"), [](result<dw_lsn>) { throw std::runtime_error("out of a callback"); });
    forever.get_future().wait_for(std::chrono::seconds(60 * PATIENCE));
    _exit(0);
  }
  int status = 0;
  ck_assert_int_eq(waitpid(child, &status, 0), child);
  ck_assert(WIFEXITED(status) && WEXITSTATUS(status) == 42);
}
END_TEST

START_TEST(an_error_says_whether_the_write_is_in_doubt) {
  dabbawal::options o;
  o.listen = "127.0.0.1:0";
  engine primary(root / "primary", o);
  ck_assert_int_eq(thrown([&] { engine twice(root / "primary"); }), DW_LOCKED);
  const dabbawal::write_options sync{DW_SYNC, DW_ACK_DURABLE, 1, 60000 * PATIENCE};
  try {
    primary.put("paid", "100", sync);
    ck_abort_msg("acknowledged by nobody");
  } catch (const error &e) {
    ck_assert_int_eq(e.code(), DW_NOT_ENOUGH_FOLLOWERS);
    ck_assert(!e.in_doubt());
  }

  dabbawal::write_options remote = sync;
  remote.regions = 2;
  ck_assert_uint_eq(dw_write_options(remote).acks, 1 + (2u << 16));

  proxy *link = proxy_start(primary.status().listen_port);
  const std::string address = "127.0.0.1:" + std::to_string(proxy_port(link));
  dabbawal::options f;
  f.role = DW_FOLLOWER;
  f.primary = address.c_str();
  engine follower(root / "follower", f);
  const dw_lsn lsn = primary.put("paid", "100");
  ck_assert(*follower.get("paid", {DW_SESSION, 0, lsn, 60000 * PATIENCE}) == "100");
  ck_assert_int_eq(thrown([&] { follower.put("paid", "200"); }), DW_READ_ONLY);
  primary.wait(lsn, sync); /* the follower can get data just before the primary counts it as connected */
  dabbawal::feed::consumer_create(primary, "audit", {}, sync);
  proxy_mode(link, PROXY_STALL);
  dw_lsn doubt = 0;
  try {
    primary.put("paid", "200", {DW_SYNC, DW_ACK_DURABLE, 1, 20});
    ck_abort_msg("acknowledged over a link that hangs");
  } catch (const error &e) {
    ck_assert_int_eq(e.code(), DW_TIMEOUT);
    ck_assert(e.in_doubt());
    ck_assert_msg(std::string(e.what()).rfind("DW_TIMEOUT: ", 0) == 0, "%s", e.what());
    doubt = e.lsn();
  }
  const auto waited = primary.try_wait(doubt, {DW_SYNC, DW_ACK_DURABLE, 1, 20});
  ck_assert(!waited && waited.error().in_doubt());
  const auto removed = dabbawal::feed::try_consumer_remove(primary, "audit", {DW_SYNC, DW_ACK_DURABLE, 1, 20});
  ck_assert(!removed && removed.error().in_doubt() && removed.error().lsn() > doubt);
  proxy_mode(link, PROXY_PASS);
  primary.wait(doubt, sync);
  ck_assert(*primary.get("paid") == "200");
  follower.close();
  proxy_stop(link);
}
END_TEST

static std::string keys(dabbawal::iterator range) {
  std::string all;
  for (auto [key, value] : range) all.append(key).append(value == key ? " " : "? ");
  return all;
}

START_TEST(a_range_is_walked_in_order_forwards_and_backwards) {
  engine db(root / "db");
  batch some;
  for (const char *key : {"b", "user:2", "d", "user:1", "a", "c"}) some.put(key, key);
  db.write(some);
  ck_assert(keys(db.range()) == "a b c d user:1 user:2 ");
  ck_assert(keys(db.range("b", "d")) == "b c ");
  ck_assert(keys(db.range({}, "b")) == "a ");
  ck_assert(keys(db.prefix("user:")) == "user:1 user:2 ");
  ck_assert(keys(db.prefix("nobody:")).empty());

  auto users = db.prefix("user:");
  users.seek_last();
  ck_assert(users.valid() && users.key() == "user:2");
  users.prev();
  users.prev();
  ck_assert(!users.valid() && users.status());
  std::map<std::string, std::string> copy(users.begin(), users.end());
  ck_assert_uint_eq(copy.size(), 2);
}
END_TEST

START_TEST(a_snapshot_stays_while_others_write) {
  engine db(root / "db");
  db.write(batch().put("a", "a").put("b", "b"));
  dabbawal::snapshot then(db);
  db.write(batch().erase("a").put("c", "c"));
  ck_assert_uint_eq(then.lsn(), 1);
  ck_assert(*then.get("a") == "a" && !then.get("c"));
  ck_assert(keys(then.range()) == "a b ");
  auto now = db.get_many({"a", "b", "c"});
  ck_assert(!now[0] && *now[1] == "b" && *now[2] == "c");
}
END_TEST

START_TEST(a_transaction_begins_again_if_others_write_what_it_read) {
  engine db(root / "db");
  db.put("n", "1");
  int calls = 0;
  dw_lsn lsn = db.transact([&](dabbawal::transaction &t) {
    const std::string n = t.get("n")->str();
    if (calls++ == 0) db.put("n", "2");
    t.put("n", n + "!");
    ck_assert(*t.get("n") == n + "!" && keys(t.range("o")).empty());
  });
  ck_assert(calls == 2 && lsn == 3 && *db.get("n") == "2!");

  ck_assert_int_eq(thrown([&] {
                     db.transact([&](dabbawal::transaction &t) {
                       t.erase("n");
                       throw error(DW_NO_SPACE);
                     });
                   }),
                   DW_NO_SPACE);
  ck_assert(db.get("n").has_value());

  const auto overdraw = [&](dabbawal::transaction &t) {
    calls++;
    t.add("balance", -10, {0, 100});
  };
  ck_assert_int_eq(thrown([&] { db.transact(overdraw); }), DW_CONFLICT);
  ck_assert(calls == 3 && !dabbawal::reads_changed());

  dabbawal::transaction t(db);
  t.get("n");
  t.erase("n");
  db.put("n", "3");
  ck_assert_int_eq(t.try_commit().error().code(), DW_CONFLICT);
}
END_TEST

START_TEST(a_report_reads_beside_the_program_that_writes) {
  engine db(root / "db");
  db.write(batch().put("a", "a").put("b", "b"));
  const engine report = engine::open_read_only(root / "db");
  db.put("c", "c");
  ck_assert(*report.get("a") == "a" && !report.get("c"));
  ck_assert(keys(report.range("b")) == "b ");
  dabbawal::snapshot same(report);
  ck_assert(keys(same.range()) == "a b " && *same.get("b") == "b");
  ck_assert_uint_eq(same.lsn(), 1);
}
END_TEST

/* A disk that fails under an iterator: this program's functions stand before the library's. */
static bool broken;
extern "C" int dw_iter_valid(const dw_iter *i) {
  static const auto real = reinterpret_cast<int (*)(const dw_iter *)>(dlsym(RTLD_NEXT, "dw_iter_valid"));
  return broken ? 0 : real(i);
}
extern "C" int dw_iter_status(const dw_iter *i) {
  static const auto real = reinterpret_cast<int (*)(const dw_iter *)>(dlsym(RTLD_NEXT, "dw_iter_status"));
  return broken ? DW_CORRUPT : real(i);
}

START_TEST(a_range_that_breaks_off_does_not_look_like_its_end) {
  engine db(root / "db");
  db.write(batch().put("a", "1").put("b", "2"));
  int seen = 0;
  auto read = [&](dabbawal::iterator &&range) {
    for (auto entry : range) {
      ck_assert(entry.first == "a");
      seen++;
      broken = true;
    }
  };
  ck_assert_int_eq(thrown([&] { read(db.range()); }), DW_CORRUPT);
  broken = false;
  auto quiet = db.try_range();
  ck_assert(quiet);
  ck_assert_int_eq(thrown([&] { read(std::move(*quiet)); }), DW_OK);
  ck_assert_int_eq(quiet->status().error().code(), DW_CORRUPT);
  ck_assert_int_eq(seen, 2);
  broken = false;
}
END_TEST

#include "tests/bindings/cpp_feature_cases.hpp"

int main() {
  Suite *s = suite_create("cpp");
  TCase *t = tcase_create("cpp");
  tcase_set_timeout(t, 120);
  tcase_add_checked_fixture(t, setup, teardown);
  tcase_add_test(t, what_was_put_is_there_until_it_is_erased);
  tcase_add_test(t, counters_are_added_to_and_reserved);
  tcase_add_test(t, a_value_may_have_a_deadline);
  tcase_add_test(t, keys_and_values_are_any_bytes);
  tcase_add_test(t, a_value_outlives_its_engine_and_moves);
  tcase_add_test(t, a_batch_is_written_whole_or_not_at_all);
  tcase_add_test(t, a_write_with_a_name_happens_once);
  tcase_add_test(t, an_asynchronous_write_calls_whatever_can_be_called);
  tcase_add_test(t, what_was_accepted_can_be_waited_for);
  tcase_add_test(t, an_exception_that_leaves_a_callback_ends_the_program);
  tcase_add_test(t, an_error_says_whether_the_write_is_in_doubt);
  tcase_add_test(t, a_range_is_walked_in_order_forwards_and_backwards);
  tcase_add_test(t, a_snapshot_stays_while_others_write);
  tcase_add_test(t, a_transaction_begins_again_if_others_write_what_it_read);
  tcase_add_test(t, a_report_reads_beside_the_program_that_writes);
  tcase_add_test(t, a_range_that_breaks_off_does_not_look_like_its_end);
  add_feature_cases(t);
  suite_add_tcase(s, t);
  return check_main(s);
}
