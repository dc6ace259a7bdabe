/* Transactions over several clusters in C++. See dabbawal.hpp. */
#ifndef DABBAWAL_TWO_PHASE_HPP
#define DABBAWAL_TWO_PHASE_HPP

#include "dabbawal_two_phase.h"
#include "dabbawal_engine.hpp"

namespace dabbawal::two_phase {

/* A connection to the primary of a cluster of daemons. One thread at a time may use it. */
class remote {
public:
  explicit remote(dw_remote *raw) noexcept : raw_(raw) {} /* Takes ownership. */
  /* Runs a Redis command now, such as call({"GET", key}). A null reply gives no value. */
  DABBAWAL_FIND(std::string, call, (const std::vector<std::string_view> &command), run(detail::in_bytes(command)));
  /* Adds a Redis command to this cluster's part of the next commit_across(). */
  DABBAWAL_CALL(void, queue, (const std::vector<std::string_view> &command),
                try_check(dw_remote_queue(handle(), detail::in_bytes(command).data(), command.size())));
  void discard() noexcept { dw_remote_discard(handle()); }
  dw_remote *handle() const noexcept { return raw_.get(); }

private:
  result<std::string> run(const std::vector<dw_bytes> &command) {
    dw_bytes reply{};
    if (int rc = dw_remote_call(handle(), command.data(), command.size(), &reply)) return detail::changed(rc).error();
    return std::string(to_view(reply));
  }
  detail::owned<dw_remote, dw_remote_close> raw_;
};
DABBAWAL_CALL(remote, remote_open, (const std::string &remotes, const dw_remote_options &how = {}),
              detail::output<remote, dw_remote *>(dw_remote_open, remotes.c_str(), &how));

/* One cluster's part, which this struct borrows: commit_across({{db, txn}, connection}). */
struct participant : dw_participant {
  participant(dabbawal::engine &db, transaction &part) noexcept : dw_participant{db.handle(), part.handle(), nullptr} {}
  participant(two_phase::remote &part) noexcept : dw_participant{nullptr, nullptr, part.handle()} {}
};

/* The result of try_commit_across(). It has the transaction's id and state after an error too. The error's in_doubt()
 * is true if the transaction has committed or may still commit; do not run it again then. */
struct [[nodiscard]] across_result : result<> {
  dw_token id;
  dw_txn_state state;
  std::string decider;
};
inline across_result try_commit_across(const std::vector<participant> &parts, const dw_across_options &how = {}) {
  const std::vector<dw_participant> all(parts.begin(), parts.end());
  dw_across_result out{};
  const int rc = dw_commit_across(all.data(), all.size(), &how, &out);
  const bool in_doubt = rc != DW_OK && out.state != DW_TXN_ABORTED;
  return {in_doubt ? error::without_lsn(rc) : try_check(rc), out.id, out.state, out.decider};
}

#ifdef __cpp_exceptions
/* The error that commit_across() throws. */
struct across_error : error {
  explicit across_error(const across_result &failed)
      : error(failed.error()), id(failed.id), state(failed.state), decider(failed.decider) {}
  dw_token id;
  dw_txn_state state;
  std::string decider;
};
/* Commits all parts or none, and returns the transaction's id. */
inline dw_token commit_across(const std::vector<participant> &parts, const dw_across_options &how = {}) {
  const across_result outcome = try_commit_across(parts, how);
  if (!outcome) throw across_error(outcome);
  return outcome.id;
}
#endif

namespace impl {
inline result<> recover(const std::vector<engine *> &engines) {
  std::vector<dw_engine *> all;
  for (engine *db : engines) all.push_back(db ? db->handle() : nullptr);
  return detail::changed(dw_recover_across(all.data(), all.size()));
}
template <class F, class... A> result<dw_txn_state> state(F function, A... arguments) {
  dw_txn_state out{};
  if (int rc = function(arguments..., &out)) return detail::changed(rc).error();
  return out;
}
} // namespace impl
DABBAWAL_CALL(void, recover_across, (const std::vector<engine *> &engines), impl::recover(engines));

/* ---- the single steps ---- */

DABBAWAL_CALL(dw_token, prepared_make_id, (const engine &decider),
              detail::output<dw_token>(dw_prepared_make_id, decider.handle()));
DABBAWAL_CALL(dw_lsn, txn_prepare,
              (transaction & part, const dw_token &id, const dw_prepare_options &what = {},
               const write_options &how = {}),
              detail::logged(dw_txn_prepare, part.handle(), detail::in_c(how), &id, &what));
DABBAWAL_CALL(dw_lsn, prepared_commit,
              (engine & db, const dw_token &id, unsigned flags = 0, const write_options &how = {}),
              detail::logged(dw_prepared_commit, db.handle(), detail::in_c(how), &id, flags));
DABBAWAL_CALL(dw_lsn, prepared_abort,
              (engine & db, const dw_token &id, unsigned flags = 0, const write_options &how = {}),
              detail::logged(dw_prepared_abort, db.handle(), detail::in_c(how), &id, flags));
DABBAWAL_CALL(dw_txn_state, prepared_decision,
              (engine & db, const dw_token &id, const std::string &decider, unsigned flags = 0,
               const write_options &how = {}),
              impl::state(dw_prepared_decision, db.handle(), detail::in_c(how), &id, decider.c_str(), flags));
DABBAWAL_CALL(dw_txn_state, prepared_confirm,
              (engine & db, const dw_token &id, const std::string &decider, std::uint32_t number, unsigned flags = 0,
               const write_options &how = {}),
              impl::state(dw_prepared_confirm, db.handle(), detail::in_c(how), &id, decider.c_str(), number, flags));
DABBAWAL_CALL(void, prepared_forget,
              (engine & db, const dw_token &id, unsigned flags = 0, const write_options &how = {}),
              detail::changed(dw_prepared_forget(db.handle(), detail::in_c(how), &id, flags)));
DABBAWAL_CALL(std::vector<dw_prepared>, prepared_list, (const engine &db, const read_options &how = {}),
              detail::listed<dw_prepared>(dw_prepared_list, db.handle(), detail::in_c(how)));
DABBAWAL_FIND(dw_prepared, prepared_get, (const engine &db, const dw_token &id, const read_options &how = {}),
              detail::output<dw_prepared>(dw_prepared_get, db.handle(), detail::in_c(how), &id));
DABBAWAL_CALL(void, prepared_locks,
              (const engine &db, const dw_token &id, const detail::visitor<dw_lock> &visit,
               const read_options &how = {}),
              detail::visited(visit, dw_prepared_locks, db.handle(), detail::in_c(how), &id));
inline std::string_view txn_state_name(dw_txn_state state) noexcept {
  return dw_txn_state_name(state);
}

} // namespace dabbawal::two_phase
#endif
