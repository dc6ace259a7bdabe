/* Links, merge rules and the conflict log in C++. See dabbawal.hpp. */
#ifndef DABBAWAL_MULTI_PRIMARY_HPP
#define DABBAWAL_MULTI_PRIMARY_HPP

#include "dabbawal_links.h"
#include "dabbawal_merge.h"
#include "dabbawal_engine.hpp"

namespace dabbawal::multi_primary {

/* ---- links ---- */

DABBAWAL_CALL(void, link_add,
              (engine & db, const std::string &name, const dw_link_options &what, const write_options &how = {}),
              detail::changed(dw_link_add(db.handle(), detail::in_c(how), name.c_str(), &what)));
DABBAWAL_CALL(void, link_pause, (engine & db, const std::string &name, const write_options &how = {}),
              detail::changed(dw_link_pause(db.handle(), detail::in_c(how), name.c_str())));
DABBAWAL_CALL(void, link_resume, (engine & db, const std::string &name, const write_options &how = {}),
              detail::changed(dw_link_resume(db.handle(), detail::in_c(how), name.c_str())));
DABBAWAL_CALL(void, link_remove, (engine & db, const std::string &name, const write_options &how = {}),
              detail::changed(dw_link_remove(db.handle(), detail::in_c(how), name.c_str())));
DABBAWAL_CALL(std::vector<dw_link>, link_list, (const engine &db, const read_options &how = {}),
              detail::listed<dw_link>(dw_link_list, db.handle(), detail::in_c(how)));
inline std::string_view link_state_name(dw_link_state state) noexcept {
  return dw_link_state_name(state);
}
inline std::string_view link_priority_name(dw_link_priority priority) noexcept {
  return dw_link_priority_name(priority);
}

/* ---- merging ---- */

DABBAWAL_CALL(void, merge_set_name, (engine & db, const std::string &name),
              detail::changed(dw_merge_set_name(db.handle(), name.c_str())));
DABBAWAL_CALL(void, merge_forget, (engine & db, const std::string &name, unsigned flags = 0),
              detail::changed(dw_merge_forget(db.handle(), name.c_str(), flags)));
DABBAWAL_CALL(void, merge_stop_waiting, (engine & db, const std::string &name),
              detail::changed(dw_merge_stop_waiting(db.handle(), name.c_str())));
DABBAWAL_CALL(void, merge_confirm_starts, (engine & db, bool on),
              detail::changed(dw_merge_confirm_starts(db.handle(), on)));
DABBAWAL_CALL(void, merge_replace, (engine & db, const std::string &name, std::uint64_t incarnation),
              detail::changed(dw_merge_replace(db.handle(), name.c_str(), incarnation)));
DABBAWAL_CALL(void, merge_unlink, (engine & db, std::string_view prefix, unsigned flags = 0),
              detail::changed(dw_merge_unlink(db.handle(), prefix.data(), prefix.size(), flags)));
DABBAWAL_CALL(void, merge_relink, (engine & db, std::string_view prefix, unsigned flags = 0),
              detail::changed(dw_merge_relink(db.handle(), prefix.data(), prefix.size(), flags)));
DABBAWAL_CALL(void, merge_set_rule, (engine & db, std::string_view prefix, const std::string &rule, unsigned flags = 0),
              detail::changed(dw_merge_set_rule(db.handle(), prefix.data(), prefix.size(), rule.c_str(), flags)));
DABBAWAL_CALL(void, merge_rules, (const engine &db, const detail::visitor<dw_merge_rule> &visit),
              detail::visited(visit, dw_merge_rules, db.handle()));
DABBAWAL_CALL(dw_merge_status, merge_get_status, (const engine &db),
              detail::output<dw_merge_status>(dw_merge_get_status, db.handle()));

/* Works like dw_resolver_fn. An exception that escapes from it terminates the program. */
using resolver = std::function<int(const dw_merge_conflict &, dw_merge_version &)>;
namespace impl {
inline int resolve(void *arg, const dw_merge_conflict *conflict, dw_merge_version *merged) noexcept {
  return (*static_cast<resolver *>(arg))(*conflict, *merged);
}
inline result<std::vector<dw_share>> shares(const engine &db, std::string_view key, unsigned database) {
  std::vector<dw_share> all(DW_MAX_SHARES);
  std::size_t count = 0;
  if (int rc = dw_merge_shares(db.handle(), database, key.data(), key.size(), all.data(), &count)) return error(rc);
  all.resize(count);
  return all;
}
} // namespace impl
/* The engine borrows the resolver until it is closed or gets another one. nullptr removes it. */
DABBAWAL_CALL(void, merge_set_resolver, (engine & db, resolver *function),
              try_check(dw_merge_set_resolver(db.handle(), function ? impl::resolve : nullptr, function)));
DABBAWAL_CALL(std::vector<dw_share>, merge_shares, (const engine &db, std::string_view key, unsigned database = 0),
              impl::shares(db, key, database));

/* ---- the conflict log ---- */

DABBAWAL_CALL(void, conflicts_list,
              (const engine &db, std::uint64_t from_id, std::size_t limit, const detail::visitor<dw_conflict> &visit),
              detail::visited(visit, dw_conflicts_list, db.handle(), from_id, limit));
DABBAWAL_CALL(void, conflict_get, (const engine &db, std::uint64_t id, const detail::visitor<dw_conflict> &visit),
              detail::visited(visit, dw_conflict_get, db.handle(), id));
DABBAWAL_CALL(dw_lsn, conflict_restore, (engine & db, std::uint64_t id, const write_options &how = {}),
              detail::logged(dw_conflict_restore, db.handle(), detail::in_c(how), id));

} // namespace dabbawal::multi_primary
#endif
