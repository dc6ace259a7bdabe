/* Settings, backups, encryption, erasure, policies and residency rules in C++. See dabbawal.hpp. */
#ifndef DABBAWAL_ADMIN_HPP
#define DABBAWAL_ADMIN_HPP

#include "dabbawal_admin.h"
#include "dabbawal_erasure.h"
#include "dabbawal_policy.h"
#include "dabbawal_residency.h"
#include "dabbawal_engine.hpp"

namespace dabbawal::admin {

inline const char *version() noexcept {
  return dw_version();
}
DABBAWAL_CALL(void, options_change, (engine & db, const dw_options &how),
              try_check(dw_options_change(db.handle(), &how, sizeof how)));

/* ---- backups ---- */

DABBAWAL_CALL(dw_backup_result, backup, (const engine &db, const std::string &url, const dw_backup_options &how = {}),
              detail::output<dw_backup_result>([&](dw_backup_result *out) {
                return dw_backup(db.handle(), url.c_str(), &how, out);
              }));
DABBAWAL_CALL(dw_restore_result, restore,
              (const std::string &url, const std::string &dir, const dw_restore_options &how = {}),
              detail::output<dw_restore_result>([&](dw_restore_result *out) {
                return dw_restore(url.c_str(), dir.c_str(), &how, sizeof how, out, sizeof *out);
              }));
DABBAWAL_CALL(dw_lsn, go_on, (engine & db), detail::logged(dw_go_on, db.handle()));
DABBAWAL_CALL(dw_history, history_get, (const engine &db), detail::output<dw_history>(dw_history_get, db.handle()));
DABBAWAL_CALL(void, declare_copy, (engine & db), try_check(dw_declare_copy(db.handle())));
DABBAWAL_CALL(void, declare_copy_dir, (const std::string &dir), try_check(dw_declare_copy_dir(dir.c_str())));

/* ---- encryption ---- */

DABBAWAL_CALL(engine, open_encrypted,
              (const std::string &dir, const dw_master_key &key, const dw_options &how = options()),
              detail::output<engine, dw_engine *>(dw_open_encrypted, dir.c_str(), &how, sizeof how, &key));
DABBAWAL_CALL(engine, open_read_only_encrypted,
              (const std::string &dir, const dw_master_key &key, const dw_options &how = options()),
              detail::output<engine, dw_engine *>(dw_open_read_only_encrypted, dir.c_str(), &how, &key));
DABBAWAL_CALL(void, keys_change, (engine & db, dw_key_change change),
              detail::changed(dw_keys_change(db.handle(), change)));
/* `master_id` receives the fingerprint of the master key. */
DABBAWAL_CALL(std::vector<dw_data_key>, keys_list, (const engine &db, std::uint64_t &master_id),
              detail::listed<dw_data_key>(dw_keys_list, db.handle(), &master_id));

/* ---- erasure ---- */

namespace impl {
inline result<dw_erasure> erase(engine &db, std::string_view key, unsigned flags, const dw_write_options &how) {
  dw_erasure erasure{};
  if (int rc = dw_erase(db.handle(), &how, key.data(), key.size(), flags, &erasure)) return error(rc, erasure.lsn);
  return erasure;
}
} // namespace impl
/* Removes a key from all files of all nodes. For an ordinary delete, use engine::erase. */
DABBAWAL_CALL(dw_erasure, erase, (engine & db, std::string_view key, unsigned flags = 0, const write_options &how = {}),
              impl::erase(db, key, flags, how));
DABBAWAL_CALL(std::vector<dw_erasure>, erasure_list, (const engine &db),
              detail::listed<dw_erasure>(dw_erasure_list, db.handle()));
DABBAWAL_FIND(dw_erasure, erasure_get, (const engine &db, const std::string &id),
              detail::output<dw_erasure>(dw_erasure_get, db.handle(), id.c_str()));
DABBAWAL_CALL(std::vector<dw_unpurged_node>, erasure_unpurged_nodes, (const engine &db, const std::string &id),
              detail::listed<dw_unpurged_node>(dw_erasure_unpurged_nodes, db.handle(), id.c_str()));
DABBAWAL_CALL(std::uint64_t, erasure_kept_keys, (const engine &db, const std::string &id),
              detail::output<std::uint64_t>(dw_erasure_kept_keys, db.handle(), id.c_str()));

/* ---- policies ---- */

/* A dw_policy with only its kind and name set. policy_set() refuses a name that is too long. */
struct policy : dw_policy {
  policy(dw_policy_kind applies_to, std::string_view prefix_or_user) noexcept : dw_policy() {
    kind = applies_to;
    name_len = static_cast<std::uint32_t>(prefix_or_user.copy(name, sizeof name));
  }
};
DABBAWAL_CALL(void, policy_set, (engine & db, const dw_policy &what, const write_options &how = {}),
              detail::changed(dw_policy_set(db.handle(), detail::in_c(how), &what)));
DABBAWAL_CALL(void, policy_remove,
              (engine & db, dw_policy_kind kind, std::string_view name, const write_options &how = {}),
              detail::changed(dw_policy_remove(db.handle(), detail::in_c(how), kind, name.data(), name.size())));
DABBAWAL_CALL(std::vector<dw_policy>, policy_list, (const engine &db),
              detail::listed<dw_policy>(dw_policy_list, db.handle()));
DABBAWAL_CALL(void, overload_target_set, (engine & db, std::uint32_t ms),
              try_check(dw_overload_target_set(db.handle(), ms)));

/* ---- residency ---- */

DABBAWAL_CALL(void, residency_set,
              (engine & db, dw_residency_kind kind, std::string_view name, const std::string &regions,
               const write_options &how = {}),
              detail::changed(dw_residency_set(db.handle(), detail::in_c(how), kind, name.data(), name.size(),
                                               regions.c_str())));
DABBAWAL_CALL(void, residency_remove,
              (engine & db, dw_residency_kind kind, std::string_view name, const write_options &how = {}),
              detail::changed(dw_residency_remove(db.handle(), detail::in_c(how), kind, name.data(), name.size())));
DABBAWAL_CALL(std::vector<dw_residency>, residency_list, (const engine &db),
              detail::listed<dw_residency>(dw_residency_list, db.handle()));
DABBAWAL_CALL(void, residency_copies, (const engine &db, const detail::visitor<dw_copy> &visit),
              detail::visited(visit, dw_residency_copies, db.handle()));
DABBAWAL_CALL(void, residency_forget, (engine & db, const std::string &cluster_name, const write_options &how = {}),
              detail::changed(dw_residency_forget(db.handle(), detail::in_c(how), cluster_name.c_str())));

} // namespace dabbawal::admin
#endif
