/* dabbawal for C++17 and later: dabbawal.h with destructors, exceptions and std::string_view.
 *
 *   dabbawal::engine db("/var/lib/app");
 *   db.put("city", "Mumbai");
 *   if (auto city = db.get("city")) std::cout << *city << '\n';
 *   for (auto [key, value] : db.prefix("user:")) std::cout << key << " is " << value << '\n';
 *
 * Each function does what dabbawal.h says of the dw_ function of its name: times, threads and promises stand there.
 *
 *   Errors      are thrown as dabbawal::error. Each function that throws has a sibling try_* that returns a result instead; in a
 *               program that is built with -fno-exceptions the siblings are all there is.
 *   Lifetimes   Iterators and snapshots go before their engine, as locals that are declared after it do. Values may outlive it.
 *   The rest    of dabbawal.h takes handle(): dabbawal::check(dw_follow(db.handle(), "db2:7400"));
 */
#ifndef DABBAWAL_HPP
#define DABBAWAL_HPP

#include <dabbawal.h>

#include <cstddef>
#include <cstdint>
#include <exception>
#include <iterator>
#include <memory>
#include <optional>
#include <stdexcept>
#include <string>
#include <string_view>
#include <type_traits>
#include <utility>
#include <variant>
#include <vector>

namespace dabbawal {

/* A code other than DW_OK, and what() there is to say about it. */
class error : public std::runtime_error {
public:
  explicit error(int code, dw_lsn lsn = 0, const char *detail = dw_last_error())
      : std::runtime_error(std::string(dw_rc_name(code)) + ": " + detail), code_(code), lsn_(lsn) {}
  int code() const noexcept { return code_; }
  dw_lsn lsn() const noexcept { return lsn_; } /* of a write that is in doubt: ask again with wait(); else 0 */
  bool in_doubt() const noexcept { return lsn_ != 0; }

private:
  int code_;
  dw_lsn lsn_;
};

/* What a try_ function returns: a T or an error. */
template <class T = std::monostate> class [[nodiscard]] result {
public:
  result(T value = T()) : outcome_(std::in_place_index<0>, std::move(value)) {}
  result(dabbawal::error why) : outcome_(std::in_place_index<1>, std::move(why)) {}
  explicit operator bool() const noexcept { return outcome_.index() == 0; }
  T &operator*() & noexcept { return *std::get_if<0>(&outcome_); }
  const T &operator*() const & noexcept { return *std::get_if<0>(&outcome_); }
  T operator*() && noexcept { return std::move(*std::get_if<0>(&outcome_)); }
  T *operator->() noexcept { return std::get_if<0>(&outcome_); }
  const dabbawal::error &error() const noexcept { return *std::get_if<1>(&outcome_); } /* only where there is one */
#ifdef __cpp_exceptions
  T &value() & {
    if (!*this) throw error();
    return **this;
  }
  T value() && { return std::move(value()); }
#endif

private:
  std::variant<T, dabbawal::error> outcome_;
};

/* For the functions of dabbawal.h that have no other name here. */
inline result<> try_check(int rc) {
  return rc == DW_OK ? result<>() : error(rc);
}
#ifdef __cpp_exceptions
inline void check(int rc) {
  if (rc != DW_OK) throw error(rc);
}
#endif

namespace detail {
template <auto destroy> struct destroyer {
  template <class T> void operator()(T *object) const noexcept { static_cast<void>(destroy(object)); }
};
template <class T, auto destroy> using owned = std::unique_ptr<T, destroyer<destroy>>;
/* Options as the call that this stands in wants them. */
inline const dw_write_options *in_c(const dw_write_options &how) noexcept { return &how; }
inline const dw_read_options *in_c(const dw_read_options &how) noexcept { return &how; }
/* What a call has made, or its error. By reference: the call that gives rc writes it. */
template <class T, class Made> result<T> made(int rc, const Made &object) {
  if (rc != DW_OK) return error(rc);
  return T(object);
}
} // namespace detail

/* dw_options with its defaults: options o; o.listen = "127.0.0.1:7400"; */
struct options : dw_options {
  options() noexcept { dw_options_init(this); }
};

/* The same names and meanings as in dw_write_options and dw_read_options. From C++20 on also in place:
 *   db.put("paid", "100", {.mode = DW_SYNC, .acks = 2}); */
struct write_options {
  dw_mode mode = DW_MODE_DEFAULT;
  dw_ack ack = DW_ACK_DEFAULT;
  std::uint32_t acks = 0;
  std::uint32_t timeout_ms = 0;
  dw_durability durability = DW_DURABILITY_DEFAULT;
  operator dw_write_options() const noexcept { return {mode, ack, acks, timeout_ms, durability}; }
};

struct read_options {
  dw_consistency consistency = DW_EVENTUAL;
  std::uint64_t max_staleness_ms = 0;
  dw_lsn min_lsn = 0;
  std::uint32_t wait_ms = 0;
  operator dw_read_options() const noexcept { return {consistency, max_staleness_ms, min_lsn, wait_ms}; }
};

/* A value read; owns its bytes. */
class value {
public:
  explicit value(dw_value raw) noexcept : raw_(raw) {} /* takes it over */
  value(value &&other) noexcept : raw_(std::exchange(other.raw_, dw_value())) {}
  value &operator=(value &&other) noexcept {
    std::swap(raw_, other.raw_);
    return *this;
  }
  ~value() { dw_value_release(&raw_); }

  const char *data() const noexcept { return raw_.data; }
  std::size_t size() const noexcept { return raw_.size; }
  std::string str() const { return std::string(raw_.data, raw_.size); }
  operator std::string_view() const & noexcept { return {raw_.data, raw_.size}; }
  operator std::string_view() const && = delete; /* it would outlive its bytes: keep the value, or take str() */

  friend bool operator==(const value &a, std::string_view b) noexcept { return std::string_view(a) == b; }
  friend bool operator!=(const value &a, std::string_view b) noexcept { return std::string_view(a) != b; }
  template <class Stream> friend Stream &operator<<(Stream &out, const value &v) {
    out << std::string_view(v);
    return out;
  }

private:
  dw_value raw_;
};

namespace detail {
inline result<value> found(int rc, const dw_value &raw) {
  return rc == DW_NOT_FOUND ? error(rc, 0, "no such key") : made<value>(rc, raw);
}
#ifdef __cpp_exceptions
template <class T> std::optional<T> or_none(result<T> found) {
  if (!found && found.error().code() == DW_NOT_FOUND) return std::nullopt;
  return std::move(found).value();
}
#endif
} // namespace detail

/* A new name for a write: batch::name, engine::outcome. */
inline result<dw_token> try_make_token() {
  dw_token made{};
  return detail::made<dw_token>(dw_token_make(&made), made);
}
#ifdef __cpp_exceptions
inline dw_token make_token() { return try_make_token().value(); }
#endif

/* For counters that may come to any number. */
inline constexpr dw_bounds any_number = {INT64_MIN, INT64_MAX};
/* After a batch with adds, in the thread that wrote it or in its callback: the numbers that they have come to. */
inline std::vector<std::int64_t> added() {
  std::vector<std::int64_t> all(dw_added(nullptr, 0));
  dw_added(all.data(), static_cast<std::uint32_t>(all.size()));
  return all;
}

/* Writes that happen together or not at all. A put or erase that fails is remembered: write() then answers with it, and writes
 * nothing. */
class batch {
public:
  batch() : raw_(dw_batch_create()) {
    if (!raw_) failed_ = error(DW_NO_MEMORY, 0, "no memory for a batch");
  }
  batch &put(std::string_view key, std::string_view value) {
    if (!failed_) keep(dw_batch_put(raw_.get(), key.data(), key.size(), value.data(), value.size()));
    return *this;
  }
  /* Values that end: after so long, or then. */
  batch &put_for(std::string_view key, std::string_view value, std::uint64_t life_ms) {
    if (!failed_) keep(dw_batch_put_for(raw_.get(), key.data(), key.size(), value.data(), value.size(), life_ms));
    return *this;
  }
  batch &put_until(std::string_view key, std::string_view value, std::uint64_t deadline_ms) {
    if (!failed_) keep(dw_batch_put_until(raw_.get(), key.data(), key.size(), value.data(), value.size(), deadline_ms));
    return *this;
  }
  batch &erase(std::string_view key) {
    if (!failed_) keep(dw_batch_delete(raw_.get(), key.data(), key.size()));
    return *this;
  }
  batch &add(std::string_view key, std::int64_t delta, const dw_bounds &within = any_number) {
    if (!failed_) keep(dw_batch_add(raw_.get(), key.data(), key.size(), delta, &within));
    return *this;
  }
  /* However often a write of this name is sent, it happens once. */
  batch &name(const dw_token &token) {
    if (!failed_) keep(dw_batch_token(raw_.get(), &token));
    return *this;
  }
  void clear() {
    if (!raw_) return;
    dw_batch_clear(raw_.get());
    failed_.reset();
  }
  std::uint32_t count() const noexcept { return raw_ ? dw_batch_count(raw_.get()) : 0; }
  const std::optional<error> &failed() const noexcept { return failed_; }
  const dw_batch *handle() const noexcept { return raw_.get(); }

private:
  void keep(int rc) {
    if (rc != DW_OK) failed_ = error(rc);
  }
  detail::owned<dw_batch, dw_batch_destroy> raw_;
  std::optional<error> failed_;
};

/* Entries in the order of their keys, at one point in time. In range-for, or step by step:
 *   for (it.seek_last(); it.valid(); it.prev()) ...
 * What key() and value() point to, and what range-for hands out, stays until the next step. */
class iterator {
public:
  explicit iterator(dw_iter *raw) noexcept : raw_(raw) {} /* takes it over */
  /* From now on `check` hears how a range-for has ended. Without one ask status(). */
  iterator(iterator &&other, void (*check)(int rc)) noexcept : raw_(std::move(other.raw_)), check_(check) {}

  void seek(std::string_view key) noexcept { dw_iter_seek(raw_.get(), key.data(), key.size()); }
  void seek_first() noexcept { dw_iter_seek_first(raw_.get()); }
  void seek_last() noexcept { dw_iter_seek_last(raw_.get()); }
  void next() noexcept { dw_iter_next(raw_.get()); }
  void prev() noexcept { dw_iter_prev(raw_.get()); }
  bool valid() const noexcept { return dw_iter_valid(raw_.get()) != 0; }
  std::string_view key() const noexcept { return view(dw_iter_key); }
  std::string_view value() const noexcept { return view(dw_iter_value); }
  result<> status() const { return try_check(dw_iter_status(raw_.get())); } /* once it is not valid: the end, or an error */

  class position {
  public:
    using iterator_category = std::input_iterator_tag;
    using value_type = std::pair<std::string_view, std::string_view>;
    using difference_type = std::ptrdiff_t;
    using pointer = void;
    using reference = value_type;
    position() = default;
    explicit position(iterator *in) : in_(in) { look(); }
    value_type operator*() const noexcept { return {in_->key(), in_->value()}; }
    position &operator++() {
      in_->next();
      look();
      return *this;
    }
    void operator++(int) { ++*this; }
    friend bool operator==(position a, position b) noexcept { return a.in_ == b.in_; }
    friend bool operator!=(position a, position b) noexcept { return a.in_ != b.in_; }

  private:
    void look() {
      if (in_->valid()) return;
      if (in_->check_) in_->check_(dw_iter_status(in_->raw_.get()));
      in_ = nullptr;
    }
    iterator *in_ = nullptr;
  };
  position begin() {
    seek_first();
    return position(this);
  }
  position end() noexcept { return position(); }

private:
  std::string_view view(const char *(*part)(const dw_iter *, std::size_t *)) const noexcept {
    std::size_t size = 0;
    const char *data = part(raw_.get(), &size);
    return {data, size};
  }
  detail::owned<dw_iter, dw_iter_destroy> raw_;
  void (*check_)(int rc) = nullptr;
};

class transaction;

/* A node: its directory, open. Any number of threads may use it at once. */
class engine {
public:
#ifdef __cpp_exceptions
  explicit engine(const std::string &dir, const dw_options &how = options()) : engine(try_open(dir, how).value()) {}
  static engine open_read_only(const std::string &dir, const dw_options &how = options()) {
    return try_open_read_only(dir, how).value();
  }
  /* Iterators and snapshots must be gone. The destructor closes as well, but can't say what went wrong. */
  void close() { try_close().value(); }

  /* Writing: each returns its LSN. */
  dw_lsn put(std::string_view key, std::string_view value, const write_options &how = {}) {
    return try_put(key, value, how).value();
  }
  dw_lsn erase(std::string_view key, const write_options &how = {}) { return try_erase(key, how).value(); }
  dw_lsn write(const batch &all, const write_options &how = {}) { return try_write(all, how).value(); }
  /* To a counter, which is decimal text: returns what it has come to. */
  std::int64_t add(std::string_view key, std::int64_t delta, const dw_bounds &within = any_number, const write_options &how = {}) {
    return try_add(key, delta, within, how).value();
  }
  /* So much of a counter, for a time: until then confirm it, or it goes back. */
  dw_lsn reserve(const dw_token &id, std::string_view key, std::int64_t amount, std::uint64_t hold_ms, const write_options &how = {}) {
    return try_reserve(id, key, amount, hold_ms, how).value();
  }
  dw_lsn confirm(const dw_token &id, const write_options &how = {}) { return try_confirm(id, how).value(); }
  dw_lsn cancel(const dw_token &id, const write_options &how = {}) { return try_cancel(id, how).value(); }
  void wait(dw_lsn lsn, const write_options &how = {}) { try_wait(lsn, how).value(); }
  /* What became of the write of this name: its LSN; none: it never happened, and can't any more. */
  std::optional<dw_lsn> outcome(const dw_token &name, const write_options &how = {}) {
    return detail::or_none(try_outcome(name, how));
  }
  /* Returns once the batch is queued. done(result<dw_lsn>) is called as dw_commit_fn says. An exception that leaves it ends the
   * program, as one that leaves a std::thread does. */
  template <class F> void write_async(const batch &all, F done, const write_options &how = {}) {
    try_write_async(all, std::move(done), how).value();
  }
  void drain(std::uint32_t timeout_ms) { try_drain(timeout_ms).value(); } /* before the end: what close() cuts short is in doubt */
  dw_lsn sync() { return try_sync().value(); }

  /* db.transact([&](dabbawal::transaction &t) { ... }): commits what the function has written, and calls it again if others have
   * written what it read. An exception that leaves it ends the transaction, and nothing is done. */
  template <class F> dw_lsn transact(F body, const write_options &how = {});

  /* Reading: one key, several at one moment, a range. */
  std::optional<value> get(std::string_view key, const read_options &how = {}) const { return detail::or_none(try_get(key, how)); }
  std::uint64_t deadline(std::string_view key, const read_options &how = {}) const { return try_deadline(key, how).value(); }
  std::vector<std::optional<value>> get_many(const std::vector<std::string_view> &keys, const read_options &how = {}) const {
    return try_get_many(keys, how).value();
  }
  /* for (auto [key, value] : db.range("a", "c")): from "a" on, before "c". Either may be {}: open on that side. */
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
  result<> try_close() { return try_check(dw_close(raw_.release())); }

  result<dw_lsn> try_put(std::string_view key, std::string_view value, const write_options &how = {}) {
    dw_lsn lsn = 0;
    return written(dw_put(handle(), detail::in_c(how), key.data(), key.size(), value.data(), value.size(), &lsn), lsn);
  }
  result<std::uint64_t> try_deadline(std::string_view key, const read_options &how = {}) const { /* 0: it has none */
    std::uint64_t ms = 0;
    int rc = dw_get_deadline(handle(), detail::in_c(how), key.data(), key.size(), nullptr, &ms);
    if (rc != DW_OK) return error(rc, 0);
    return ms;
  }
  result<dw_lsn> try_erase(std::string_view key, const write_options &how = {}) {
    dw_lsn lsn = 0;
    return written(dw_delete(handle(), detail::in_c(how), key.data(), key.size(), &lsn), lsn);
  }
  result<dw_lsn> try_write(const batch &all, const write_options &how = {}) {
    if (all.failed()) return *all.failed();
    dw_lsn lsn = 0;
    return written(dw_write(handle(), detail::in_c(how), all.handle(), &lsn), lsn);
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
    dw_lsn lsn = 0;
    return written(dw_reserve(handle(), detail::in_c(how), &id, key.data(), key.size(), amount, hold_ms, &lsn), lsn);
  }
  result<dw_lsn> try_confirm(const dw_token &id, const write_options &how = {}) {
    dw_lsn lsn = 0;
    return written(dw_confirm(handle(), detail::in_c(how), &id, &lsn), lsn);
  }
  result<dw_lsn> try_cancel(const dw_token &id, const write_options &how = {}) {
    dw_lsn lsn = 0;
    return written(dw_cancel(handle(), detail::in_c(how), &id, &lsn), lsn);
  }
  result<dw_lsn> try_outcome(const dw_token &name, const write_options &how = {}) { /* never: DW_NOT_FOUND */
    dw_lsn lsn = 0;
    return written(dw_outcome(handle(), detail::in_c(how), &name, &lsn), lsn);
  }
  result<> try_wait(dw_lsn lsn, const write_options &how = {}) { return try_check(dw_wait(handle(), lsn, detail::in_c(how))); }
  template <class F> result<> try_write_async(const batch &all, F done, const write_options &how = {}) {
    return queue(dw_write_async, all, std::move(done), how);
  }
  /* Where write_async waits for room this is DW_WOULD_BLOCK, which is no exception: so it has no sibling. */
  template <class F> result<> write_try(const batch &all, F done, const write_options &how = {}) {
    return queue(dw_write_try, all, std::move(done), how);
  }
  /* Here the function returns a code: DW_OK commits. */
  template <class F> result<dw_lsn> try_transact(F body, const write_options &how = {});
  result<> try_drain(std::uint32_t timeout_ms) { return try_check(dw_drain(handle(), timeout_ms)); }
  result<dw_lsn> try_sync() {
    dw_lsn synced = 0;
    return written(dw_sync(handle(), &synced), synced);
  }

  result<value> try_get(std::string_view key, const read_options &how = {}) const { /* without one: DW_NOT_FOUND */
    dw_value raw{};
    return detail::found(dw_get(handle(), detail::in_c(how), key.data(), key.size(), &raw), raw);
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
    return detail::made<iterator>(dw_iter_create_prefix(handle(), detail::in_c(how), begin.data(), begin.size(), &raw), raw);
  }

  void stop() noexcept { dw_stop(handle()); }
  dw_status status() const noexcept {
    dw_status now;
    dw_status_get(handle(), &now);
    return now;
  }
  explicit engine(dw_engine *raw) noexcept : raw_(raw) {} /* takes it over */
  dw_engine *handle() const noexcept { return raw_.get(); }

private:
  static result<dw_lsn> written(int rc, const dw_lsn &lsn) {
    if (rc != DW_OK) return error(rc, lsn);
    return lsn;
  }
  template <class F> static void answer(void *arg, int rc, dw_lsn lsn) noexcept {
    const std::unique_ptr<F> done(static_cast<F *>(arg));
    (*done)(written(rc, lsn));
  }
  template <class F> result<> queue(decltype(dw_write_async) call, const batch &all, F done, const write_options &how) {
    if (all.failed()) return *all.failed();
    auto kept = std::make_unique<F>(std::move(done));
    int rc = call(handle(), detail::in_c(how), all.handle(), answer<F>, kept.get());
    if (rc != DW_OK) return error(rc);
    static_cast<void>(kept.release()); /* answer() has it */
    return {};
  }
  detail::owned<dw_engine, dw_close> raw_;
};

/* One point in time for several reads, by any threads; dw_snapshot_create says what it costs to keep one. */
class snapshot {
public:
#ifdef __cpp_exceptions
  explicit snapshot(const engine &db, const read_options &how = {}) : snapshot(try_create(db, how).value()) {}
  std::optional<value> get(std::string_view key) const { return detail::or_none(try_get(key)); }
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
    return detail::found(dw_snapshot_get(raw_.get(), key.data(), key.size(), &raw), raw);
  }
  result<iterator> try_range(std::string_view from = {}, std::string_view to = {}) const {
    const dw_range range = {from.data(), from.size(), to.data(), to.size()};
    dw_iter *raw = nullptr;
    return detail::made<iterator>(dw_snapshot_iter(raw_.get(), &range, &raw), raw);
  }

  dw_lsn lsn() const noexcept { return dw_snapshot_lsn(raw_.get()); } /* all up to here is in it, and nothing behind */
  explicit snapshot(dw_snapshot *raw) noexcept : raw_(raw) {}         /* takes it over */

private:
  detail::owned<dw_snapshot, dw_snapshot_destroy> raw_;
};

/* Reads at one point, and writes that happen only if nobody else has written what was read. engine::transact makes it, commits it and
 * tries again; who begins one himself does that himself: after commit() has answered DW_CONFLICT with a new one. */
class transaction {
public:
#ifdef __cpp_exceptions
  explicit transaction(const engine &db, const read_options &how = {}) : transaction(try_begin(db, how).value()) {}
  std::optional<value> get(std::string_view key) { return detail::or_none(try_get(key)); }
  iterator range(std::string_view from = {}, std::string_view to = {}) { return iterator(try_range(from, to).value(), check); }
  void put(std::string_view key, std::string_view value) { try_put(key, value).value(); }
  void erase(std::string_view key) { try_erase(key).value(); }
  dw_lsn commit(const write_options &how = {}) { return try_commit(how).value(); }
#endif

  static result<transaction> try_begin(const engine &db, const read_options &how = {}) {
    dw_txn *raw = nullptr;
    return detail::made<transaction>(dw_txn_begin(db.handle(), detail::in_c(how), &raw), raw);
  }
  result<value> try_get(std::string_view key) {
    dw_value raw{};
    return detail::found(dw_txn_get(handle(), key.data(), key.size(), &raw), raw);
  }
  result<iterator> try_range(std::string_view from = {}, std::string_view to = {}) {
    const dw_range range = {from.data(), from.size(), to.data(), to.size()};
    dw_iter *raw = nullptr;
    return detail::made<iterator>(dw_txn_iter(handle(), &range, &raw), raw);
  }
  result<> try_put(std::string_view key, std::string_view value) {
    return try_check(dw_txn_put(handle(), key.data(), key.size(), value.data(), value.size()));
  }
  result<> try_erase(std::string_view key) { return try_check(dw_txn_delete(handle(), key.data(), key.size())); }
  result<dw_lsn> try_commit(const write_options &how = {}) {
    dw_lsn lsn = 0;
    int rc = dw_txn_commit(handle(), detail::in_c(how), &lsn);
    if (rc != DW_OK) return error(rc, lsn);
    return lsn;
  }

  explicit transaction(dw_txn *raw) noexcept : raw_(raw) {} /* takes it over */
  dw_txn *handle() const noexcept { return raw_.get(); }
  dw_txn *release() noexcept { return raw_.release(); } /* it is the caller's again */

private:
  detail::owned<dw_txn, dw_txn_destroy> raw_;
};

template <class F> result<dw_lsn> engine::try_transact(F body, const write_options &how) {
  const dw_txn_fn run = [](void *arg, dw_txn *lent) noexcept {
    transaction t(lent);
    int rc = (*static_cast<F *>(arg))(t);
    static_cast<void>(t.release());
    return rc;
  };
  dw_lsn lsn = 0;
  return written(dw_transact(handle(), detail::in_c(how), run, &body, &lsn), lsn);
}

#ifdef __cpp_exceptions
template <class F> dw_lsn engine::transact(F body, const write_options &how) {
  std::exception_ptr thrown; /* it can't go through C */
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
