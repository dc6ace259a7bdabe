/* The engine, its snapshots and its transactions in C++. See dabbawal.hpp. */
#ifndef DABBAWAL_ENGINE_HPP
#define DABBAWAL_ENGINE_HPP

#include "dabbawal_types.hpp"

namespace dabbawal {

class transaction;

/* An open data directory. Any number of threads may use it concurrently. */
class engine {
public:
#ifdef __cpp_exceptions
  explicit engine(const std::string &dir, const dw_options &how = options()) : engine(try_open(dir, how).value()) {}
  static engine open_read_only(const std::string &dir, const dw_options &how = options()) {
    return try_open_read_only(dir, how).value();
  }
  /* Destroy all iterators and snapshots first. The destructor also closes the engine, but cannot report errors. */
  void close() {
    try_close().value();
  }

  /* Each of these writes returns its LSN. */
  dw_lsn put(std::string_view key, std::string_view value, const write_options &how = {}) {
    return try_put(key, value, how).value();
  }
  dw_lsn erase(std::string_view key, const write_options &how = {}) {
    return try_erase(key, how).value();
  }
  dw_lsn write(const batch &all, const write_options &how = {}) {
    return try_write(all, how).value();
  }
  /* Adds `delta` to a counter, which is stored as decimal text. Returns the new value. */
  std::int64_t add(std::string_view key, std::int64_t delta, const dw_bounds &within = any_number,
                   const write_options &how = {}) {
    return try_add(key, delta, within, how).value();
  }
  /* Reserves `amount` from a counter. The amount returns to the counter unless confirm() is called within `hold_ms`. */
  dw_lsn reserve(const dw_token &id, std::string_view key, std::int64_t amount, std::uint64_t hold_ms,
                 const write_options &how = {}) {
    return try_reserve(id, key, amount, hold_ms, how).value();
  }
  dw_lsn confirm(const dw_token &id, const write_options &how = {}) {
    return try_confirm(id, how).value();
  }
  dw_lsn cancel(const dw_token &id, const write_options &how = {}) {
    return try_cancel(id, how).value();
  }
  void wait(dw_lsn lsn, const write_options &how = {}) {
    try_wait(lsn, how).value();
  }
  /* Returns the LSN of the write with this idempotency token. Returns no value if the write did not happen; it can
   * then no longer happen. */
  std::optional<dw_lsn> outcome(const dw_token &name, const write_options &how = {}) {
    return detail::or_none(try_outcome(name, how));
  }
  /* Returns once the batch is queued. done(result<dw_lsn>) is called as described for dw_commit_fn. An exception
   * that escapes from `done` terminates the program, as with std::thread. */
  template <class F> void write_async(const batch &all, F done, const write_options &how = {}) {
    try_write_async(all, std::move(done), how).value();
  }
  /* Waits for all earlier writes. Call it before close(), which leaves unfinished writes in doubt. */
  void drain(std::uint32_t timeout_ms) {
    try_drain(timeout_ms).value();
  }
  dw_lsn sync() {
    return try_sync().value();
  }

  /* Runs a transaction: db.transact([&](dabbawal::transaction &t) { ... }). Commits the function's writes, and calls
   * the function again if another writer changed what it read. A bound or condition that does not hold throws
   * DW_CONFLICT at once. If the function throws, the transaction ends and nothing is written. */
  template <class F> dw_lsn transact(F body, const write_options &how = {});

  /* These read one key, its expiry time, or several keys from one consistent view. */
  std::optional<value> get(std::string_view key, const read_options &how = {}) const {
    return detail::or_none(try_get(key, how));
  }
  std::uint64_t deadline(std::string_view key, const read_options &how = {}) const {
    return try_deadline(key, how).value();
  }
  std::vector<std::optional<value>> get_many(const std::vector<std::string_view> &keys,
                                             const read_options &how = {}) const {
    return try_get_many(keys, how).value();
  }
  /* Iterates from `from` up to, but not including, `to`. Pass {} to leave either end open.
   *   for (auto [key, value] : db.range("a", "c")) ... */
  iterator range(std::string_view from = {}, std::string_view to = {}, const read_options &how = {}) const {
    return iterator(try_range(from, to, how).value(), check);
  }
  iterator prefix(std::string_view begin, const read_options &how = {}) const {
    return iterator(try_prefix(begin, how).value(), check);
  }
#endif

  static result<engine> try_open(const std::string &dir, const dw_options &how = options()) {
    dw_engine *raw = nullptr;
    return detail::made<engine>(dw_open(dir.c_str(), &how, &raw), raw);
  }
  static result<engine> try_open_read_only(const std::string &dir, const dw_options &how = options()) {
    dw_engine *raw = nullptr;
    return detail::made<engine>(dw_open_read_only(dir.c_str(), &how, &raw), raw);
  }
  result<> try_close() {
    return try_check(dw_close(raw_.release()));
  }

  result<dw_lsn> try_put(std::string_view key, std::string_view value, const write_options &how = {}) {
    return detail::logged(dw_put, handle(), detail::in_c(how), key.data(), key.size(), value.data(), value.size());
  }
  result<std::uint64_t> try_deadline(std::string_view key, const read_options &how = {}) const { /* 0: no expiry */
    std::uint64_t ms = 0;
    int rc = dw_get_deadline(handle(), detail::in_c(how), key.data(), key.size(), nullptr, &ms);
    if (rc != DW_OK) return error(rc, 0);
    return ms;
  }
  result<dw_lsn> try_erase(std::string_view key, const write_options &how = {}) {
    return detail::logged(dw_delete, handle(), detail::in_c(how), key.data(), key.size());
  }
  result<dw_lsn> try_write(const batch &all, const write_options &how = {}) {
    if (all.failed()) return *all.failed();
    return detail::logged(dw_write, handle(), detail::in_c(how), all.handle());
  }
  result<std::int64_t> try_add(std::string_view key, std::int64_t delta, const dw_bounds &within = any_number,
                               const write_options &how = {}) {
    dw_lsn lsn = 0;
    std::int64_t now = 0;
    int rc = dw_add(handle(), detail::in_c(how), key.data(), key.size(), delta, &within, &now, &lsn);
    if (rc != DW_OK) return error(rc, lsn);
    return now;
  }
  result<dw_lsn> try_reserve(const dw_token &id, std::string_view key, std::int64_t amount, std::uint64_t hold_ms,
                             const write_options &how = {}) {
    return detail::logged(dw_reserve, handle(), detail::in_c(how), &id, key.data(), key.size(), amount, hold_ms);
  }
  result<dw_lsn> try_confirm(const dw_token &id, const write_options &how = {}) {
    return detail::logged(dw_confirm, handle(), detail::in_c(how), &id);
  }
  result<dw_lsn> try_cancel(const dw_token &id, const write_options &how = {}) {
    return detail::logged(dw_cancel, handle(), detail::in_c(how), &id);
  }
  result<dw_lsn> try_outcome(const dw_token &name, const write_options &how = {}) { /* DW_NOT_FOUND: not written */
    return detail::logged(dw_outcome, handle(), detail::in_c(how), &name);
  }
  result<> try_wait(dw_lsn lsn, const write_options &how = {}) {
    const int rc = dw_wait(handle(), lsn, detail::in_c(how));
    if (rc == DW_OK) return {};
    return error(rc, rc == DW_NOT_FOUND || rc == DW_INVALID ? 0 : lsn); /* otherwise the write is still in doubt */
  }
  template <class F> result<> try_write_async(const batch &all, F done, const write_options &how = {}) {
    return queue(dw_write_async, all, std::move(done), how);
  }
  /* Like try_write_async, but returns DW_WOULD_BLOCK instead of waiting for space in the queue. That is a normal
   * result, so there is no throwing variant. */
  template <class F> result<> write_try(const batch &all, F done, const write_options &how = {}) {
    return queue(dw_write_try, all, std::move(done), how);
  }
  /* Like transact, but the function returns a code. DW_OK commits the transaction. */
  template <class F> result<dw_lsn> try_transact(F body, const write_options &how = {});
  result<> try_drain(std::uint32_t timeout_ms) {
    return try_check(dw_drain(handle(), timeout_ms));
  }
  result<dw_lsn> try_sync() {
    return detail::logged(dw_sync, handle());
  }

  result<value> try_get(std::string_view key, const read_options &how = {}) const { /* DW_NOT_FOUND: no such key */
    dw_value raw{};
    return detail::made<value>(dw_get(handle(), detail::in_c(how), key.data(), key.size(), &raw), raw);
  }
  result<std::vector<std::optional<value>>> try_get_many(const std::vector<std::string_view> &keys,
                                                         const read_options &how = {}) const {
    const std::size_t n = keys.size();
    std::vector<const void *> data;
    std::vector<std::size_t> sizes;
    for (std::string_view key : keys) data.push_back(key.data()), sizes.push_back(key.size());
    std::vector<dw_value> raw(n);
    std::vector<int> rcs(n);
    std::vector<std::optional<value>> all(n);
    int rc = dw_get_many(handle(), detail::in_c(how), n, data.data(), sizes.data(), raw.data(), rcs.data());
    if (rc != DW_OK) return error(rc);
    for (std::size_t i = 0; i < n; i++)
      if (rcs[i] == DW_OK) all[i].emplace(raw[i]);
    return all;
  }
  result<iterator> try_range(std::string_view from = {}, std::string_view to = {}, const read_options &how = {}) const {
    const dw_range range = {from.data(), from.size(), to.data(), to.size()};
    dw_iter *raw = nullptr;
    return detail::made<iterator>(dw_iter_create_range(handle(), detail::in_c(how), &range, &raw), raw);
  }
  result<iterator> try_prefix(std::string_view begin, const read_options &how = {}) const {
    dw_iter *raw = nullptr;
    return detail::made<iterator>(dw_iter_create_prefix(handle(), detail::in_c(how), begin.data(), begin.size(), &raw),
                                  raw);
  }

  DABBAWAL_CALL(dw_lsn, put_for,
                (std::string_view key, std::string_view value, std::uint64_t life_ms, const write_options &how = {}),
                detail::logged(dw_put_for, handle(), detail::in_c(how), key.data(), key.size(), value.data(),
                               value.size(), life_ms));
  /* Copies up to `capacity` bytes of the value. Returns its whole size, which may be larger. */
  DABBAWAL_FIND(std::size_t, get_into,
                (std::string_view key, void *buffer, std::size_t capacity, const read_options &how = {}) const,
                detail::output<std::size_t>(dw_get_into, handle(), detail::in_c(how), key.data(), key.size(), buffer,
                                            capacity));
  /* Reads a key, and returns the point for batch::if_unchanged, also if the key is missing. */
  struct reading {
    std::optional<value> found;
    dw_point at;
  };
  DABBAWAL_CALL(reading, get_at, (std::string_view key, const read_options &how = {}) const, read_at(key, how));
  std::uint64_t now_ms() const noexcept {
    return dw_now_ms(handle());
  }

  void stop() noexcept {
    dw_stop(handle());
  }
  dw_status status() const noexcept {
    dw_status now;
    dw_status_get(handle(), &now);
    return now;
  }
  explicit engine(dw_engine *raw) noexcept : raw_(raw) {} /* Takes ownership. */
  dw_engine *handle() const noexcept {
    return raw_.get();
  }

private:
  template <class F> result<> queue(decltype(dw_write_async) call, const batch &all, F done, const write_options &how) {
    if (all.failed()) return *all.failed();
    return detail::queued(std::move(done), call, handle(), detail::in_c(how), all.handle());
  }
  result<reading> read_at(std::string_view key, const dw_read_options &how) const {
    dw_value raw{};
    reading read{};
    const int rc = dw_get_at(handle(), &how, key.data(), key.size(), &raw, &read.at);
    if (rc == DW_OK) read.found.emplace(raw);
    if (rc != DW_OK && rc != DW_NOT_FOUND) return error(rc);
    return read;
  }
  detail::owned<dw_engine, dw_close> raw_;
};

/* A consistent view for several reads, from any threads. dw_snapshot_create describes the cost of keeping one open. */
class snapshot {
public:
#ifdef __cpp_exceptions
  explicit snapshot(const engine &db, const read_options &how = {}) : snapshot(try_create(db, how).value()) {}
  std::optional<value> get(std::string_view key) const {
    return detail::or_none(try_get(key));
  }
  iterator range(std::string_view from = {}, std::string_view to = {}) const {
    return iterator(try_range(from, to).value(), check);
  }
#endif

  static result<snapshot> try_create(const engine &db, const read_options &how = {}) {
    dw_snapshot *raw = nullptr;
    return detail::made<snapshot>(dw_snapshot_create(db.handle(), detail::in_c(how), &raw), raw);
  }
  result<value> try_get(std::string_view key) const {
    dw_value raw{};
    return detail::made<value>(dw_snapshot_get(raw_.get(), key.data(), key.size(), &raw), raw);
  }
  result<iterator> try_range(std::string_view from = {}, std::string_view to = {}) const {
    const dw_range range = {from.data(), from.size(), to.data(), to.size()};
    dw_iter *raw = nullptr;
    return detail::made<iterator>(dw_snapshot_iter(raw_.get(), &range, &raw), raw);
  }

  /* Returns the last commit that the snapshot contains. */
  dw_lsn lsn() const noexcept {
    return dw_snapshot_lsn(raw_.get());
  }
  dw_point point() const noexcept {
    return dw_snapshot_point(raw_.get());
  }
  explicit snapshot(dw_snapshot *raw) noexcept : raw_(raw) {} /* Takes ownership. */
  dw_snapshot *handle() const noexcept {
    return raw_.get();
  }

private:
  detail::owned<dw_snapshot, dw_snapshot_destroy> raw_;
};

/* An optimistic transaction. It reads from a consistent view, and commits only if no other writer has changed what
 * it read. engine::transact creates, commits and retries it for you. If you create one yourself and commit() reports
 * DW_CONFLICT with reads_changed(), retry with a new transaction. */
class transaction {
public:
#ifdef __cpp_exceptions
  explicit transaction(const engine &db, const read_options &how = {}) : transaction(try_begin(db, how).value()) {}
  std::optional<value> get(std::string_view key) {
    return detail::or_none(try_get(key));
  }
  iterator range(std::string_view from = {}, std::string_view to = {}) {
    return iterator(try_range(from, to).value(), check);
  }
  void put(std::string_view key, std::string_view value) {
    try_put(key, value).value();
  }
  void erase(std::string_view key) {
    try_erase(key).value();
  }
  dw_lsn commit(const write_options &how = {}) {
    return try_commit(how).value();
  }
  template <class F> void commit_async(F done, const write_options &how = {}) {
    try_commit_async(std::move(done), how).value();
  }
#endif

  static result<transaction> try_begin(const engine &db, const read_options &how = {}) {
    dw_txn *raw = nullptr;
    return detail::made<transaction>(dw_txn_begin(db.handle(), detail::in_c(how), &raw), raw);
  }
  result<value> try_get(std::string_view key) {
    dw_value raw{};
    return detail::made<value>(dw_txn_get(handle(), key.data(), key.size(), &raw), raw);
  }
  result<iterator> try_range(std::string_view from = {}, std::string_view to = {}) {
    const dw_range range = {from.data(), from.size(), to.data(), to.size()};
    dw_iter *raw = nullptr;
    return detail::made<iterator>(dw_txn_iter(handle(), &range, &raw), raw);
  }
  result<> try_put(std::string_view key, std::string_view value) {
    return try_check(dw_txn_put(handle(), key.data(), key.size(), value.data(), value.size()));
  }
  result<> try_erase(std::string_view key) {
    return try_check(dw_txn_delete(handle(), key.data(), key.size()));
  }
  result<dw_lsn> try_commit(const write_options &how = {}) {
    return detail::logged(dw_txn_commit, handle(), detail::in_c(how));
  }
  /* These work like engine::try_write_async and engine::write_try. */
  template <class F> result<> try_commit_async(F done, const write_options &how = {}) {
    return detail::queued(std::move(done), dw_txn_commit_async, handle(), detail::in_c(how));
  }
  template <class F> result<> commit_try(F done, const write_options &how = {}) {
    return detail::queued(std::move(done), dw_txn_commit_try, handle(), detail::in_c(how));
  }

  /* These work like the methods of `batch`, but report an error at once. See dw_txn_batch. */
  DABBAWAL_CALL(void, put_for, (std::string_view key, std::string_view value, std::uint64_t life_ms),
                with_key(dw_batch_put_for, key, value.data(), value.size(), life_ms));
  DABBAWAL_CALL(void, put_until, (std::string_view key, std::string_view value, std::uint64_t deadline_ms),
                with_key(dw_batch_put_until, key, value.data(), value.size(), deadline_ms));
  DABBAWAL_CALL(void, add, (std::string_view key, std::int64_t delta, const dw_bounds &within = any_number),
                with_key(dw_batch_add, key, delta, &within));
  DABBAWAL_CALL(void, if_unchanged, (std::string_view key, const dw_point &at),
                with_key(dw_batch_if_unchanged, key, &at));
  DABBAWAL_CALL(void, name, (const dw_token &token), try_check(dw_batch_token(dw_txn_batch(handle()), &token)));

  explicit transaction(dw_txn *raw) noexcept : raw_(raw) {} /* Takes ownership. */
  dw_txn *handle() const noexcept {
    return raw_.get();
  }
  dw_txn *release() noexcept {
    return raw_.release();
  } /* Passes ownership to the caller. */

private:
  template <class F, class... A> result<> with_key(F function, std::string_view key, A... arguments) {
    return try_check(function(dw_txn_batch(handle()), key.data(), key.size(), arguments...));
  }
  detail::owned<dw_txn, dw_txn_destroy> raw_;
};

template <class F> result<dw_lsn> engine::try_transact(F body, const write_options &how) {
  const dw_txn_fn run = [](void *arg, dw_txn *lent) noexcept {
    transaction t(lent);
    int rc = (*static_cast<F *>(arg))(t);
    static_cast<void>(t.release());
    return rc;
  };
  return detail::logged(dw_transact, handle(), detail::in_c(how), run, &body);
}

#ifdef __cpp_exceptions
template <class F> dw_lsn engine::transact(F body, const write_options &how) {
  std::exception_ptr thrown; /* an exception must not propagate through C code */
  const auto answer = try_transact(
      [&](transaction &t) {
        thrown = nullptr;
        try {
          body(t);
          return static_cast<int>(DW_OK);
        } catch (const error &e) {
          thrown = std::current_exception();
          return e.code();
        } catch (...) {
          thrown = std::current_exception();
          return static_cast<int>(DW_INVALID);
        }
      },
      how);
  if (thrown) std::rethrow_exception(thrown);
  if (!answer) throw answer.error();
  return *answer;
}
#endif

} // namespace dabbawal
#endif
