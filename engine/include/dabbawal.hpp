/* The dabbawal API for C++17 and later. It wraps the C API with destructors, exceptions and std::string_view.
 *
 *   dabbawal::engine db("/var/lib/app");
 *   db.put("city", "Mumbai");
 *   if (auto city = db.get("city")) std::cout << *city << '\n';
 *   for (auto [key, value] : db.prefix("user:")) std::cout << key << " is " << value << '\n';
 *
 * Each function behaves like the corresponding C function. See the C headers for timeouts, thread safety and
 * guarantees.
 *
 * The wrapper consists only of headers, and its names are in the namespace `dabbawal`. dabbawal_engine.hpp has
 * `engine`, `snapshot` and `transaction`. dabbawal_types.hpp has `batch`, `value`, `iterator` and the option structs,
 * which start with the defaults. `erase` deletes a key, `name` sets an idempotency token, and `write_options::regions`
 * stands for DW_ACK_REGIONS.
 *
 * The other functions are in one namespace per feature: `dabbawal_NAME.hpp` has `dabbawal::NAME`. They have the C names
 * without `dw_` and the namespace's own name, so dw_link_add is `multi_primary::link_add` and dw_server_set is
 * `server::set`. They take and return the C structs, and return a list as a `std::vector`. To compile faster, include
 * only dabbawal_engine.hpp and the features that you use.
 *
 * - A function that fails throws `dabbawal::error`, which has `code()`, `lsn()`, `in_doubt()` and `what()`.
 * - Each throwing function has a `try_` variant that returns a `result<T>`. Those of the constructors are
 *   `engine::try_open`, `snapshot::try_create` and `transaction::try_begin`. With -fno-exceptions only these variants
 *   exist. `write_try` and `commit_try` always return a `result`.
 * - `get` returns an empty `std::optional` for a missing key, and throws DW_WRONG_TYPE for a collection. `get_many`
 *   returns no value for either. A feed's `next` returns `nullptr` if no change arrives in time.
 * - If a C function changes data but returns no LSN, `in_doubt()` and `lsn()` come from dw_last_in_doubt, except that
 *   `in_doubt()` is always true after DW_CLOSED.
 * - `two_phase::commit_across({{east, from}, {west, to}})` takes engines with their transactions. It returns the id, or
 *   throws `across_error`, which has `id`, `decider` and `state`, as the result of `try_commit_across` does. If
 *   `in_doubt()` is true, the transaction has committed or may still commit, so do not run it again.
 * - A `batch` remembers its first failed operation. `write` then reports that error and writes nothing.
 * - A range-based `for` loop throws if the iteration fails. If you step manually or use a `try_` method, check
 *   `status()` at the end.
 * - An exception that escapes from a commit callback or a resolver terminates the program. One from the function of
 *   `transact` discards the transaction and is rethrown, except that DW_CONFLICT causes a retry.
 * - A function that lists items through `visit` lends each item for that call. An exception from `visit` ends the
 *   listing and reaches the caller.
 * - Destroy iterators and snapshots before their engine, for example by declaring them after it. Values may outlive the
 *   engine. The engine borrows a `resolver`. Its destructor cannot report errors, so call `close` for the result.
 * - To call a C function, pass it `handle()`, and pass its return code to `dabbawal::check`. */
#ifndef DABBAWAL_HPP
#define DABBAWAL_HPP

#include "dabbawal_admin.hpp"
#include "dabbawal_cluster.hpp"
#include "dabbawal_collections.hpp"
#include "dabbawal_engine.hpp"
#include "dabbawal_feed.hpp"
#include "dabbawal_multi_primary.hpp"
#include "dabbawal_operations.hpp"
#include "dabbawal_server.hpp"
#include "dabbawal_shards.hpp"
#include "dabbawal_two_phase.hpp"

#endif
