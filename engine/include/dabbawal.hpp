/* The dabbawal API for C++17 and later. It wraps dabbawal.h with destructors, exceptions and std::string_view.
 *
 *   dabbawal::engine db("/var/lib/app");
 *   db.put("city", "Mumbai");
 *   if (auto city = db.get("city")) std::cout << *city << '\n';
 *   for (auto [key, value] : db.prefix("user:")) std::cout << key << " is " << value << '\n';
 *
 * Each function behaves like the corresponding dw_ function. See dabbawal.h for timeouts, thread safety and
 * guarantees.
 *
 *   Errors      Functions throw dabbawal::error. Each has a try_* variant that returns a result instead. With
 *               -fno-exceptions only these variants exist.
 *   Lifetimes   Destroy iterators and snapshots before their engine, for example by declaring them after it. Values
 *               may outlive the engine.
 *   C API       Pass handle() to any other function: dabbawal::check(dw_follow(db.handle(), "db2:7400")); */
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

/* An error code (never DW_OK). what() returns its name and the detailed message. */
class error : public std::runtime_error {
public:
  explicit error(int code, dw_lsn lsn = 0, const char *detail = dw_last_error())
      : std::runtime_error(std::string(dw_rc_name(code)) + ": " + detail), code_(code), lsn_(lsn) {}
  int code() const noexcept { return code_; }
  dw_lsn lsn() const noexcept { return lsn_; } /* The LSN of a write in doubt, to pass to wait(); otherwise 0. */
  bool in_doubt() const noexcept { return lsn_ != 0; }

private:
  int code_;
  dw_lsn lsn_;
};

/* The return type of the try_ functions. It holds either a T or an error. */
template <class T = std::monostate> class [[nodiscard]] result {
public:
  result(T value = T()) : outcome_(std::in_place_index<0>, std::move(value)) {}
  result(dabbawal::error why) : outcome_(std::in_place_index<1>, std::move(why)) {}
  explicit operator bool() const noexcept { return outcome_.index() == 0; }
  T &operator*() &noexcept { return *std::get_if<0>(&outcome_); }
  const T &operator*() const &noexcept { return *std::get_if<0>(&outcome_); }
  T operator*() &&noexcept { return std::move(*std::get_if<0>(&outcome_)); }
  T *operator->() noexcept { return std::get_if<0>(&outcome_); }
  const dabbawal::error &error() const noexcept { return *std::get_if<1>(&outcome_); } /* Requires an error. */
#ifdef __cpp_exceptions
  T &value() & {
    if (!*this) throw error();
    return **this;
  }
  T value() && {
    return std::move(value());
  }
#endif

private:
  std::variant<T, dabbawal::error> outcome_;
};

/* Converts the return code of a dabbawal.h function that has no wrapper here. */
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
/* Converts options to the C type. The pointer is valid until the end of the calling expression. */
inline const dw_write_options *in_c(const dw_write_options &how) noexcept {
  return &how;
}
inline const dw_read_options *in_c(const dw_read_options &how) noexcept {
  return &how;
}
/* Returns the object that a C call created, or its error. `object` is a reference because the call that produces
 * `rc` writes it. */
template <class T, class Made> result<T> made(int rc, const Made &object) {
  if (rc != DW_OK) return error(rc);
  return T(object);
}
} // namespace detail

/* dw_options, initialized with the defaults: options o; o.listen = "127.0.0.1:7400"; */
struct options : dw_options {
  options() noexcept { dw_options_init(this); }
};

/* The fields match dw_write_options and dw_read_options. C++20 also allows designated initializers:
 *   db.put("paid", "100", {.mode = DW_SYNC, .acks = 2}); */
struct write_options {
  dw_mode mode = DW_MODE_DEFAULT;
  dw_ack ack = DW_ACK_DEFAULT;
  std::uint32_t acks = 0;
  std::uint32_t timeout_ms = 0;
  dw_durability durability = DW_DURABILITY_DEFAULT;
  std::uint16_t regions = 0; /* wait for voters in this many other regions; see DW_ACK_REGIONS */
  operator dw_write_options() const noexcept {
    return {mode, ack, acks | static_cast<std::uint32_t>(regions) << 16, timeout_ms, durability};
  }
};

struct read_options {
  dw_consistency consistency = DW_EVENTUAL;
  std::uint64_t max_staleness_ms = 0;
  dw_lsn min_lsn = 0;
  std::uint32_t wait_ms = 0;
  operator dw_read_options() const noexcept { return {consistency, max_staleness_ms, min_lsn, wait_ms}; }
};

/* A value that was read. It owns its bytes. */
class value {
public:
  explicit value(dw_value raw) noexcept : raw_(raw) {} /* Takes ownership. */
  value(value &&other) noexcept : raw_(std::exchange(other.raw_, dw_value())) {}
  value &operator=(value &&other) noexcept {
    std::swap(raw_, other.raw_);
    return *this;
  }
  ~value() { dw_value_release(&raw_); }

  const char *data() const noexcept { return raw_.data; }
  std::size_t size() const noexcept { return raw_.size; }
  std::string str() const { return std::string(raw_.data, raw_.size); }
  operator std::string_view() const &noexcept { return {raw_.data, raw_.size}; }
  operator std::string_view() const && = delete; /* The view would dangle. Keep the value, or use str(). */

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

/* Creates an idempotency token for batch::name and engine::outcome. */
inline result<dw_token> try_make_token() {
  dw_token made{};
  return detail::made<dw_token>(dw_token_make(&made), made);
}
#ifdef __cpp_exceptions
inline dw_token make_token() {
  return try_make_token().value();
}
#endif

/* Bounds that allow a counter to take any value. */
inline constexpr dw_bounds any_number = {INT64_MIN, INT64_MAX};
/* Returns the new counter values after a batch with add() operations. Call it in the thread that wrote the batch, or
 * in the batch's callback. */
inline std::vector<std::int64_t> added() {
  std::vector<std::int64_t> all(dw_added(nullptr, 0));
  dw_added(all.data(), static_cast<std::uint32_t>(all.size()));
  return all;
}

/* A set of writes that is applied atomically. If adding an operation fails, the batch keeps the error; write() then
 * reports it and writes nothing. */
class batch {
public:
  batch() : raw_(dw_batch_create()) {
    if (!raw_) failed_ = error(DW_NO_MEMORY, 0, "out of memory while creating a batch");
  }
  batch &put(std::string_view key, std::string_view value) {
    if (!failed_) keep(dw_batch_put(raw_.get(), key.data(), key.size(), value.data(), value.size()));
    return *this;
  }
  /* These put a value that expires: put_for after a TTL, and put_until at a Unix time in milliseconds. */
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
  /* Sets the idempotency token. A write with this token takes effect at most once, however often it is sent. */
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

/* Iterates in key order over a consistent view of the data. Use it in a range-based for loop, or step by step:
 *   for (it.seek_last(); it.valid(); it.prev()) ...
 * The views from key(), value() and the loop are valid until the iterator moves. */
class iterator {
public:
  explicit iterator(dw_iter *raw) noexcept : raw_(raw) {} /* Takes ownership. */
  /* Calls `check` with the final status when a range-based for loop reaches the end. Without `check`, call status(). */
  iterator(iterator &&other, void (*check)(int rc)) noexcept : raw_(std::move(other.raw_)), check_(check) {}

  void seek(std::string_view key) noexcept { dw_iter_seek(raw_.get(), key.data(), key.size()); }
  void seek_first() noexcept { dw_iter_seek_first(raw_.get()); }
  void seek_last() noexcept { dw_iter_seek_last(raw_.get()); }
  void next() noexcept { dw_iter_next(raw_.get()); }
  void prev() noexcept { dw_iter_prev(raw_.get()); }
  bool valid() const noexcept { return dw_iter_valid(raw_.get()) != 0; }
  std::string_view key() const noexcept { return view(dw_iter_key); }
  std::string_view value() const noexcept { return view(dw_iter_value); }
  result<> status() const { return try_check(dw_iter_status(raw_.get())); } /* Tells an error from the normal end. */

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
   * the function again if another writer changed what it read. If the function throws, the transaction ends and
   * nothing is written. */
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
    dw_lsn lsn = 0;
    return written(dw_put(handle(), detail::in_c(how), key.data(), key.size(), value.data(), value.size(), &lsn), lsn);
  }
  result<std::uint64_t> try_deadline(std::string_view key, const read_options &how = {}) const { /* 0: no expiry */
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
  result<dw_lsn> try_outcome(const dw_token &name, const write_options &how = {}) { /* DW_NOT_FOUND: not written */
    dw_lsn lsn = 0;
    return written(dw_outcome(handle(), detail::in_c(how), &name, &lsn), lsn);
  }
  result<> try_wait(dw_lsn lsn, const write_options &how = {}) {
    return try_check(dw_wait(handle(), lsn, detail::in_c(how)));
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
    dw_lsn synced = 0;
    return written(dw_sync(handle(), &synced), synced);
  }

  result<value> try_get(std::string_view key, const read_options &how = {}) const { /* DW_NOT_FOUND: no such key */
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
    return detail::made<iterator>(dw_iter_create_prefix(handle(), detail::in_c(how), begin.data(), begin.size(), &raw),
                                  raw);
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
    static_cast<void>(kept.release()); /* answer() owns it now */
    return {};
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
    return detail::found(dw_snapshot_get(raw_.get(), key.data(), key.size(), &raw), raw);
  }
  result<iterator> try_range(std::string_view from = {}, std::string_view to = {}) const {
    const dw_range range = {from.data(), from.size(), to.data(), to.size()};
    dw_iter *raw = nullptr;
    return detail::made<iterator>(dw_snapshot_iter(raw_.get(), &range, &raw), raw);
  }

  dw_lsn lsn() const noexcept {
    return dw_snapshot_lsn(raw_.get());
  }                                                           /* The last commit that the snapshot contains. */
  explicit snapshot(dw_snapshot *raw) noexcept : raw_(raw) {} /* Takes ownership. */

private:
  detail::owned<dw_snapshot, dw_snapshot_destroy> raw_;
};

/* An optimistic transaction. It reads from a consistent view, and commits only if no other writer has changed what
 * it read. engine::transact creates, commits and retries it for you. If you create one yourself and commit() reports
 * DW_CONFLICT, retry with a new transaction. */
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
  result<> try_erase(std::string_view key) {
    return try_check(dw_txn_delete(handle(), key.data(), key.size()));
  }
  result<dw_lsn> try_commit(const write_options &how = {}) {
    dw_lsn lsn = 0;
    int rc = dw_txn_commit(handle(), detail::in_c(how), &lsn);
    if (rc != DW_OK) return error(rc, lsn);
    return lsn;
  }

  explicit transaction(dw_txn *raw) noexcept : raw_(raw) {} /* Takes ownership. */
  dw_txn *handle() const noexcept {
    return raw_.get();
  }
  dw_txn *release() noexcept {
    return raw_.release();
  } /* Passes ownership to the caller. */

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
