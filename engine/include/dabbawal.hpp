/* The dabbawal API for C++17 and later. It wraps the C API with destructors, exceptions and std::string_view.
 *
 *   dabbawal::engine db("/var/lib/app");
 *   db.put("city", "Mumbai");
 *   if (auto city = db.get("city")) std::cout << *city << '\n';
 *   for (auto [key, value] : db.prefix("user:")) std::cout << key << " is " << value << '\n';
 *
 * Each function behaves like the corresponding dw_ function. See the C headers for timeouts, thread safety and
 * guarantees.
 *
 *   Errors      Functions throw dabbawal::error. Each has a try_* variant that returns a result instead. With
 *               -fno-exceptions only these variants exist.
 *   Lifetimes   Destroy iterators and snapshots before their engine, for example by declaring them after it. Values
 *               may outlive the engine.
 *   Features    dabbawal_NAME.hpp has the namespace dabbawal::NAME: dabbawal::cluster::follow(db, "db2:7400"). To
 *               compile faster, include only dabbawal_engine.hpp and the features that you use.
 *   Visitors    A function that lists items through `visit` lends each item for that call. An exception from `visit`
 *               ends the listing and reaches the caller.
 *   C API       Pass handle() to a C function, and its return code to dabbawal::check. */
#ifndef DABBAWAL_HPP
#define DABBAWAL_HPP

#include "dabbawal_admin.hpp"
#include "dabbawal_cluster.hpp"
#include "dabbawal_collections.hpp"
#include "dabbawal_engine.hpp"
#include "dabbawal_feed.hpp"
#include "dabbawal_multi_primary.hpp"
#include "dabbawal_server.hpp"
#include "dabbawal_two_phase.hpp"

#endif
