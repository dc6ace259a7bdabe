/* Operations on all types in C++. See dabbawal.hpp and dabbawal_operations.h.
 *
 *   operate(db, operation(DW_OP_LIST_PUSH, "jobs").value("resize"));
 *   for (const dw_element &job : operate(txn, operation(DW_OP_LIST_POP, "jobs").limit(10))) run(to_view(job.value));
 */
#ifndef DABBAWAL_OPERATIONS_HPP
#define DABBAWAL_OPERATIONS_HPP

#include <limits>

#include "dabbawal_engine.hpp"
#include "dabbawal_operations.h"

namespace dabbawal::collections {

/* Builds a dw_operation. It borrows all strings. By default, a read returns all elements, a trim keeps all, and a pop
 * or a delivery to a consumer takes one. */
class operation {
public:
  operation(dw_operation_kind kind, std::string_view key) noexcept {
    raw_.kind = kind;
    raw_.key = to_bytes(key);
    range(0);
    scores(-std::numeric_limits<double>::infinity(), std::numeric_limits<double>::infinity());
    limit(kind == DW_OP_STREAM_RANGE || kind == DW_OP_STREAM_TRIM ? DW_ALL : 1);
  }
  /* Each of these adds an element. */
  operation &name(std::string_view text, double score = 0) { return add({to_bytes(text), {}, score, {}, 0}); }
  operation &value(std::string_view text) { return field({}, text); }
  operation &field(std::string_view name, std::string_view text) {
    return add({to_bytes(name), to_bytes(text), 0, {}, 0});
  }
  operation &entry(dw_stream_id id) { return add({{}, {}, 0, id, 0}); }

  /* Each of these sets members of the dw_operation. */
  operation &reverse() noexcept { return raw_.reverse = 1, *this; }
  operation &range(std::int64_t start, std::int64_t stop = DW_ALL) noexcept {
    return raw_.start = start, raw_.stop = stop, *this;
  }
  operation &limit(std::uint64_t count) noexcept { return raw_.limit = count, *this; }
  operation &scores(double min, double max) noexcept { return raw_.min = min, raw_.max = max, *this; }
  operation &id(dw_stream_id entry_id) noexcept { return raw_.id = entry_id, *this; }
  operation &group(std::string_view name, std::string_view consumer = {}) noexcept {
    return raw_.group = to_bytes(name), raw_.consumer = to_bytes(consumer), *this;
  }
  operation &ms(std::uint64_t time) noexcept { return raw_.ms = time, *this; }

  dw_operation in_c() const noexcept {
    dw_operation all = raw_;
    all.elements = elements_.data();
    all.element_count = elements_.size();
    return all;
  }

private:
  operation &add(const dw_element &element) { return elements_.push_back(element), *this; }
  dw_operation raw_{};
  std::vector<dw_element> elements_;
};

/* Owns a dw_result, and is the range of its elements. */
class reply {
public:
  reply(const dw_result &raw, dw_lsn at) noexcept : raw_(raw), lsn_(at) {} /* Takes ownership. */
  reply(reply &&other) noexcept : raw_(std::exchange(other.raw_, dw_result{})), lsn_(other.lsn_) {}
  reply &operator=(reply other) noexcept { return std::swap(raw_, other.raw_), lsn_ = other.lsn_, *this; }
  ~reply() { dw_result_release(&raw_); }

  std::uint64_t count() const noexcept { return raw_.count; }
  dw_stream_id id() const noexcept { return raw_.id; }
  dw_lsn lsn() const noexcept { return lsn_; } /* 0 unless the operation was a commit of its own */
  std::size_t size() const noexcept { return raw_.element_count; }
  const dw_element *begin() const noexcept { return raw_.elements; }
  const dw_element *end() const noexcept { return begin() + size(); }
  const dw_element &operator[](std::size_t index) const noexcept { return begin()[index]; }

private:
  dw_result raw_;
  dw_lsn lsn_;
};

namespace impl {
template <class F, class... A> result<reply> run(const operation &op, F function, A... arguments) {
  const dw_operation raw = op.in_c();
  dw_result out{};
  if (const int rc = function(arguments..., &raw, &out)) return error(rc);
  return reply(out, 0);
}
inline result<reply> commit(engine &db, const operation &op, const dw_write_options &how, const dw_token *token) {
  const dw_operation raw = op.in_c();
  dw_result out{};
  dw_lsn lsn = 0;
  const int rc = dw_operate(db.handle(), &how, token, &raw, &out, &lsn);
  reply done(out, lsn);
  if (rc != DW_OK) return error(rc, lsn);
  return result<reply>(std::move(done));
}
} // namespace impl

DABBAWAL_CALL(reply, query, (const engine &db, const operation &op, const read_options &how = {}),
              impl::run(op, dw_query, db.handle(), detail::in_c(how)));
DABBAWAL_CALL(reply, query, (const snapshot &view, const operation &op),
              impl::run(op, dw_snapshot_query, view.handle()));
DABBAWAL_CALL(reply, operate,
              (engine & db, const operation &op, const write_options &how = {}, const dw_token *token = nullptr),
              impl::commit(db, op, how, token));
DABBAWAL_CALL(reply, operate, (transaction & txn, const operation &op), impl::run(op, dw_txn_operate, txn.handle()));

} // namespace dabbawal::collections
#endif
