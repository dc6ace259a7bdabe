/* Roles, automatic failover, members and health in C++. See dabbawal.hpp. */
#ifndef DABBAWAL_CLUSTER_HPP
#define DABBAWAL_CLUSTER_HPP

#include "dabbawal_failover.h"
#include "dabbawal_members.h"
#include "dabbawal_engine.hpp"

namespace dabbawal::cluster {

/* ---- roles ---- */

DABBAWAL_CALL(void, promote, (engine & db, const dw_promote_options &how = {}),
              try_check(dw_promote(db.handle(), &how)));
/* An empty address stands for NULL: follow() then follows no node, and rejoin() uses the current primary. */
DABBAWAL_CALL(void, follow, (engine & db, const std::string &primary),
              try_check(dw_follow(db.handle(), primary.empty() ? nullptr : primary.c_str())));
DABBAWAL_CALL(void, rejoin, (engine & db, const std::string &primary = {}),
              try_check(dw_rejoin(db.handle(), primary.empty() ? nullptr : primary.c_str())));
DABBAWAL_CALL(void, hold_at, (engine & db, const dw_hold &hold), try_check(dw_hold_at(db.handle(), &hold)));
DABBAWAL_CALL(dw_primary, primary_get, (const engine &db), detail::output<dw_primary>(dw_primary_get, db.handle()));

/* dw_coordinator, initialized with the defaults. */
struct coordinator : dw_coordinator {
  coordinator() noexcept { dw_coordinator_init(this, sizeof(dw_coordinator)); }
};
DABBAWAL_CALL(engine, open_coordinated, (const std::string &dir, const dw_options &how, const dw_coordinator &with),
              detail::output<engine, dw_engine *>(dw_open_coordinated, dir.c_str(), &how, sizeof how, &with,
                                                  sizeof with));

/* ---- members ---- */

DABBAWAL_CALL(dw_membership, member_list, (const engine &db),
              detail::output<dw_membership>(dw_member_list, db.handle()));
DABBAWAL_CALL(dw_regions, regions_get, (const engine &db), detail::output<dw_regions>(dw_regions_get, db.handle()));
DABBAWAL_CALL(void, member_add, (engine & db, const std::string &address, const dw_member_options &how = {}),
              detail::changed(dw_member_add(db.handle(), address.c_str(), &how)));
DABBAWAL_CALL(void, member_remove, (engine & db, const std::string &member, const dw_member_options &how = {}),
              detail::changed(dw_member_remove(db.handle(), member.c_str(), &how)));
DABBAWAL_CALL(void, member_set,
              (engine & db, const std::string &member, const std::string &name, const std::string &text,
               const dw_member_options &how = {}),
              detail::changed(dw_member_set(db.handle(), member.c_str(), name.c_str(), text.c_str(), &how)));
DABBAWAL_CALL(void, set,
              (engine & db, const std::string &name, const std::string &text, const dw_member_options &how = {}),
              detail::changed(dw_cluster_set(db.handle(), name.c_str(), text.c_str(), &how)));
DABBAWAL_CALL(void, forget, (engine & db, std::uint64_t node_id), try_check(dw_forget(db.handle(), node_id)));
DABBAWAL_CALL(dw_lsn, upgrade_finish, (engine & db), detail::logged(dw_upgrade_finish, db.handle()));

/* ---- health ---- */

/* What the C function returns, and the first 4095 bytes of its explanation. */
template <class T> struct report {
  T code;
  std::string text;
};
namespace impl {
template <class T> report<T> ask(T (*function)(dw_engine *, char *, std::uint32_t), const engine &db) {
  char text[4096] = "";
  const T code = function(db.handle(), text, sizeof text);
  return {code, text};
}
} // namespace impl

inline report<std::uint32_t> problems(const engine &db) {
  return impl::ask(dw_problems, db);
}
inline report<int> failover_ready(const engine &db) {
  return impl::ask(dw_failover_ready, db);
}
inline std::string settings_differ(const engine &db) {
  return impl::ask(dw_settings_differ, db).text;
}
inline std::vector<std::uint64_t> uncounted_followers(const engine &db) {
  std::vector<std::uint64_t> ids(DW_STATUS_MAX_FOLLOWERS);
  ids.resize(dw_uncounted_followers(db.handle(), ids.data(), DW_STATUS_MAX_FOLLOWERS));
  return ids;
}

} // namespace dabbawal::cluster
#endif
