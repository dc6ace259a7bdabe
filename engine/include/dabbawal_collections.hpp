/* Hashes and sets in C++. See dabbawal.hpp. */
#ifndef DABBAWAL_COLLECTIONS_HPP
#define DABBAWAL_COLLECTIONS_HPP

#include "dabbawal_engine.hpp"

namespace dabbawal::collections {

DABBAWAL_FIND(dw_key_info, key_describe, (const engine &db, std::string_view key, const read_options &how = {}),
              detail::output<dw_key_info>(dw_key_describe, db.handle(), detail::in_c(how), key.data(), key.size()));
DABBAWAL_FIND(value, hash_get,
              (const engine &db, std::string_view key, std::string_view name, const read_options &how = {}),
              detail::output<value, dw_value>(dw_hash_get, db.handle(), detail::in_c(how), key.data(), key.size(),
                                              name.data(), name.size()));
/* Succeeds if the set has the member, and gives DW_NOT_FOUND if it does not. */
inline result<> try_set_find(const engine &db, std::string_view key, std::string_view member,
                             const read_options &how = {}) {
  return try_check(dw_set_find(db.handle(), detail::in_c(how), key.data(), key.size(), member.data(), member.size()));
}
#ifdef __cpp_exceptions
inline bool set_find(const engine &db, std::string_view key, std::string_view member, const read_options &how = {}) {
  return detail::or_none(try_set_find(db, key, member, how)).has_value();
}
#endif

/* The result of a write: the number of elements that were new or were removed, and the LSN. */
struct change {
  std::uint64_t count;
  dw_lsn lsn;
};
using field = std::pair<std::string_view, std::string_view>; /* the name and the value */

namespace impl {
inline std::vector<dw_field> in_c(const std::vector<field> &fields) {
  std::vector<dw_field> all;
  for (const field &one : fields) all.push_back({to_bytes(one.first), to_bytes(one.second)});
  return all;
}
template <class F, class T>
result<change> write(F function, engine &db, std::string_view key, const std::vector<T> &elements,
                     const dw_write_options &how, const dw_token *token) {
  change done{};
  const int rc = function(db.handle(), &how, token, key.data(), key.size(), elements.data(), elements.size(),
                          &done.count, &done.lsn);
  if (rc != DW_OK) return error(rc, done.lsn);
  return done;
}
} // namespace impl

DABBAWAL_CALL(change, hash_put,
              (engine & db, std::string_view key, const std::vector<field> &fields, const write_options &how = {},
               const dw_token *token = nullptr),
              impl::write(dw_hash_put, db, key, impl::in_c(fields), how, token));
DABBAWAL_CALL(change, hash_delete,
              (engine & db, std::string_view key, const std::vector<std::string_view> &names,
               const write_options &how = {}, const dw_token *token = nullptr),
              impl::write(dw_hash_delete, db, key, detail::in_bytes(names), how, token));
DABBAWAL_CALL(change, set_add,
              (engine & db, std::string_view key, const std::vector<std::string_view> &members,
               const write_options &how = {}, const dw_token *token = nullptr),
              impl::write(dw_set_add, db, key, detail::in_bytes(members), how, token));
DABBAWAL_CALL(change, set_remove,
              (engine & db, std::string_view key, const std::vector<std::string_view> &members,
               const write_options &how = {}, const dw_token *token = nullptr),
              impl::write(dw_set_remove, db, key, detail::in_bytes(members), how, token));

/* Reads the elements of a hash or a set. The results are valid until the reader's next call. */
class reader {
public:
  explicit reader(dw_fields *raw) noexcept : raw_(raw) {} /* Takes ownership. */
  std::uint64_t count() const noexcept { return dw_fields_count(raw_.get()); }
  DABBAWAL_CALL(dw_field, at, (std::uint64_t index), detail::output<dw_field>(dw_fields_at, raw_.get(), index));
  DABBAWAL_FIND(dw_bytes, find, (std::string_view name),
                detail::output<dw_bytes>(dw_fields_find, raw_.get(), name.data(), name.size()));

private:
  detail::owned<dw_fields, dw_fields_destroy> raw_;
};
/* The snapshot must outlive the reader, so it cannot be a temporary. */
DABBAWAL_CALL(reader, read, (snapshot & view, std::string_view key, dw_type type),
              detail::output<reader, dw_fields *>(dw_fields_create, view.handle(), key.data(), key.size(), type));

} // namespace dabbawal::collections
#endif
