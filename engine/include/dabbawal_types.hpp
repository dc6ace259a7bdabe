/* The options, values, batches and iterators of the C++ API. See dabbawal.hpp. */
#ifndef DABBAWAL_TYPES_HPP
#define DABBAWAL_TYPES_HPP

#include "dabbawal_collections.h"
#include "dabbawal_result.hpp"

namespace dabbawal {

/* These convert between views and the borrowed bytes of the C structs. They do not copy. */
inline std::string_view to_view(dw_bytes bytes) noexcept {
  return {static_cast<const char *>(bytes.data), bytes.size};
}
inline dw_bytes to_bytes(std::string_view view) noexcept {
  return {view.data(), view.size()};
}
namespace detail {
inline std::vector<dw_bytes> in_bytes(const std::vector<std::string_view> &views) {
  std::vector<dw_bytes> all;
  for (std::string_view view : views) all.push_back(to_bytes(view));
  return all;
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
template <class F> void answer(void *arg, int rc, dw_lsn lsn) noexcept {
  const std::unique_ptr<F> done(static_cast<F *>(arg));
  (*done)(written(rc, lsn));
}
/* Calls an asynchronous C function with `arguments`, and with a callback that calls `done`. */
template <class F, class Call, class... A> result<> queued(F done, Call call, A... arguments) {
  auto kept = std::make_unique<F>(std::move(done));
  if (int rc = call(arguments..., answer<F>, kept.get())) return error(rc);
  static_cast<void>(kept.release()); /* answer() owns it now */
  return {};
}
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

/* After DW_CONFLICT, returns the index of the batch's condition that failed, if one did. Call it like added(). */
inline std::optional<std::uint32_t> failed_condition() noexcept {
  const std::uint32_t index = dw_failed_condition();
  return index == UINT32_MAX ? std::nullopt : std::optional(index);
}

/* After a commit has failed with DW_CONFLICT, returns whether a new transaction can succeed. Call it like added(). */
inline bool reads_changed() noexcept {
  return dw_reads_changed() != 0;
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
  /* These add a condition. Unless all conditions hold, the write fails with DW_CONFLICT. */
  batch &if_absent(std::string_view key) {
    if (!failed_) keep(dw_batch_if_absent(raw_.get(), key.data(), key.size()));
    return *this;
  }
  batch &if_present(std::string_view key) {
    if (!failed_) keep(dw_batch_if_present(raw_.get(), key.data(), key.size()));
    return *this;
  }
  batch &if_value(std::string_view key, std::string_view value) {
    if (!failed_) keep(dw_batch_if_value(raw_.get(), key.data(), key.size(), value.data(), value.size()));
    return *this;
  }
  batch &if_unchanged(std::string_view key, const dw_point &at) {
    if (!failed_) keep(dw_batch_if_unchanged(raw_.get(), key.data(), key.size(), &at));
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
  std::uint64_t deadline() const noexcept { return dw_iter_deadline(raw_.get()); } /* 0: no expiry */
  dw_point point() const noexcept { return dw_iter_point(raw_.get()); }
  void show_collections(bool show = true) noexcept { dw_iter_show_collections(raw_.get(), show); }
  dw_type type() const noexcept { return dw_iter_type(raw_.get()); }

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

} // namespace dabbawal
#endif
