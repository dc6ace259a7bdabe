/* dabbawal.hpp in a program without exceptions, and without libdabbawal-server. */
#include <dabbawal.hpp>

#include <cstdio>
#include <cstdlib>
#include <string>

#ifdef __cpp_exceptions
#error "built with exceptions"
#endif

static int use(const std::string &dir) {
  auto db = dabbawal::engine::try_open(dir);
  if (!db) return std::fprintf(stderr, "%s\n", db.error().what());
  auto twice = dabbawal::engine::try_open(dir);
  if (twice || twice.error().code() != DW_LOCKED) return 1;

  auto lsn = db->try_write(dabbawal::batch().put("user:1", "Anna").put("user:2", "Ravi"));
  if (!lsn || *lsn != 1) return 2;
  auto anna = db->try_get("user:1", {DW_SESSION, 0, *lsn, 0});
  if (!anna || *anna != "Anna") return 3;
  auto nobody = db->try_get("user:3");
  if (nobody || nobody.error().code() != DW_NOT_FOUND) return 4;

  {
    std::string seen;
    auto users = db->try_prefix("user:");
    if (!users) return 5;
    for (auto [key, value] : *users) seen.append(key).append("=").append(value).append(" ");
    if (!users->status() || seen != "user:1=Anna user:2=Ravi ") return 6;
  }
  auto added = dabbawal::collections::try_set_add(*db, "tags", {"new", "red"});
  if (!added || added->count != 2 || dabbawal::collections::try_set_find(*db, "tags", "old")) return 7;
  int copies = 0;
  if (!dabbawal::admin::try_residency_copies(*db, [&](const dw_copy &) { copies++; }) || copies != 1) return 8;
  return db->try_close() ? 0 : 9;
}

int main() {
  char dir[] = "/tmp/dw-cpp-plain.XXXXXX";
  if (!mkdtemp(dir)) return 1;
  const int rc = use(std::string(dir) + "/db");
  if (rc) std::fprintf(stderr, "step %d failed\n", rc);
  const std::string clean = std::string("rm -rf ") + dir;
  return std::system(clean.c_str()) || rc;
}
