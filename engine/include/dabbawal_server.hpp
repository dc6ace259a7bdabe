/* The Redis, admin and HTTP ports in C++. Only a program that calls one of these functions needs libdabbawal-server,
 * which it links in place of libdabbawal. See dabbawal.hpp. */
#ifndef DABBAWAL_SERVER_HPP
#define DABBAWAL_SERVER_HPP

#include "dabbawal_server.h"
#include "dabbawal_engine.hpp"

namespace dabbawal::server {

struct bound_ports {
  std::uint16_t resp, http; /* 0: not open */
};

namespace impl {
inline std::vector<const char *> argv(const std::vector<std::string> &flags) {
  std::vector<const char *> all;
  for (const std::string &flag : flags) all.push_back(flag.c_str());
  all.push_back(nullptr);
  return all;
}
} // namespace impl

/* Takes a daemon's command line: open({"--data", "db", "--listen", "7400", "--resp", "6400"}). */
DABBAWAL_CALL(engine, open, (const std::vector<std::string> &flags, const dw_server_options &how = {}),
              detail::output<engine, dw_engine *>(dw_server_open, impl::argv(flags).data(), &how, sizeof how));
DABBAWAL_CALL(bound_ports, ports, (const engine &db), detail::output<bound_ports>([&](bound_ports *out) {
                return dw_server_ports(db.handle(), &out->resp, &out->http);
              }));
/* std::nullopt goes back to the configured value. */
DABBAWAL_CALL(void, set, (engine & db, const std::string &name, const std::optional<std::string> &text),
              try_check(dw_server_set(db.handle(), name.c_str(), text ? text->c_str() : nullptr)));
DABBAWAL_FIND(value, get, (const engine &db, const std::string &name),
              detail::output<value, dw_value>(dw_server_get, db.handle(), name.c_str()));
DABBAWAL_CALL(void, reload, (engine & db), try_check(dw_server_reload(db.handle())));
DABBAWAL_CALL(value, metrics, (const engine &db), detail::output<value, dw_value>(dw_metrics, db.handle()));

} // namespace dabbawal::server
#endif
