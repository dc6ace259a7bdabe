/* The errors and results of the C++ API, and the helpers that its functions share. See dabbawal.hpp. */
#ifndef DABBAWAL_RESULT_HPP
#define DABBAWAL_RESULT_HPP

#include "dabbawal.h"

#include <cstddef>
#include <cstdint>
#include <exception>
#include <functional>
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
  /* Creates the error of a change that may have taken effect, but has no LSN. */
  static error without_lsn(int code) {
    error made(code);
    made.in_doubt_ = true;
    return made;
  }
  int code() const noexcept { return code_; }
  dw_lsn lsn() const noexcept { return lsn_; } /* The LSN of a write in doubt, to pass to wait(); otherwise 0. */
  bool in_doubt() const noexcept { return in_doubt_ || lsn_ != 0; }

private:
  int code_;
  bool in_doubt_ = false;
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

/* Converts the return code of a C function. */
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
inline result<dw_lsn> written(int rc, const dw_lsn &lsn) {
  if (rc != DW_OK) return error(rc, lsn);
  return lsn;
}
/* Converts the code of a write whose C function returns no LSN. Released programs expect that DW_CLOSED always leaves
 * such a write in doubt. */
inline result<> changed(int rc) {
  dw_lsn lsn = 0;
  if (rc == DW_OK || !(dw_last_in_doubt(&lsn) || rc == DW_CLOSED)) return try_check(rc);
  return lsn ? error(rc, lsn) : error::without_lsn(rc);
}
#ifdef __cpp_exceptions
template <class T> std::optional<T> or_none(result<T> found) {
  if (!found && found.error().code() == DW_NOT_FOUND) return std::nullopt;
  return std::move(found).value();
}
#endif

/* The next four call a C function with `arguments`, and supply its last parameters. This one supplies an output. */
template <class T, class Raw = T, class F, class... A> result<T> output(F function, A... arguments) {
  Raw raw{};
  return made<T>(function(arguments..., &raw), raw);
}
/* Supplies the LSN of a write. */
template <class F, class... A> result<dw_lsn> logged(F function, A... arguments) {
  dw_lsn lsn = 0;
  return written(function(arguments..., &lsn), lsn);
}
/* Supplies an array, its capacity and a count. The list can grow between two calls. */
template <class T, class F, class... A> result<std::vector<T>> listed(F function, A... arguments) {
  for (std::vector<T> all;;) {
    std::size_t count = 0;
    if (int rc = function(arguments..., all.data(), all.size(), &count)) return error(rc);
    const bool complete = count <= all.size();
    all.resize(count);
    if (complete) return all;
  }
}
/* Supplies a callback and its argument. An exception must not propagate through C code, so it is thrown afterwards. */
template <class T> using visitor = std::function<void(const T &)>;
template <class T, class F, class... A> result<> visited(const visitor<T> &visit, F function, A... arguments) {
  struct state {
    const visitor<T> &visit;
    std::exception_ptr thrown;
  } visiting{visit, nullptr};
  const auto callback = [](void *arg, const T *item) noexcept -> int {
#ifdef __cpp_exceptions
    try {
      static_cast<state *>(arg)->visit(*item);
    } catch (...) {
      static_cast<state *>(arg)->thrown = std::current_exception();
      return DW_INVALID;
    }
#else
    static_cast<state *>(arg)->visit(*item);
#endif
    return DW_OK;
  };
  const int rc = function(arguments..., callback, &visiting);
  if (visiting.thrown) std::rethrow_exception(visiting.thrown);
  return try_check(rc);
}

template <class T> using result_for = result<std::conditional_t<std::is_void_v<T>, std::monostate, T>>;
} // namespace detail

/* DABBAWAL_CALL(T, name, (parameters), expression) defines the two forms of a function:
 *
 *   T name(parameters)                 throws dabbawal::error. It does not exist with -fno-exceptions
 *   result<T> try_name(parameters)     returns result<> if T is void
 *
 * With DABBAWAL_FIND, name() returns a std::optional<T>, which is empty if try_name() gives DW_NOT_FOUND. */
#define DABBAWAL_TRY(T, name, parameters, ...)                                                                         \
  inline detail::result_for<T> try_##name parameters {                                                                 \
    return __VA_ARGS__;                                                                                                \
  }                                                                                                                    \
  static_assert(true, "takes the semicolon")
#ifdef __cpp_exceptions
#define DABBAWAL_CALL(T, name, parameters, ...)                                                                        \
  inline T name parameters {                                                                                           \
    return static_cast<T>((__VA_ARGS__).value());                                                                      \
  }                                                                                                                    \
  DABBAWAL_TRY(T, name, parameters, __VA_ARGS__)
#define DABBAWAL_FIND(T, name, parameters, ...)                                                                        \
  inline std::optional<T> name parameters {                                                                            \
    return detail::or_none(__VA_ARGS__);                                                                               \
  }                                                                                                                    \
  DABBAWAL_TRY(T, name, parameters, __VA_ARGS__)
#else
#define DABBAWAL_CALL DABBAWAL_TRY
#define DABBAWAL_FIND DABBAWAL_TRY
#endif

} // namespace dabbawal
#endif
