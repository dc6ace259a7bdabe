/* Shows the C++ wrapper. The last write fails, because it is synchronous and the node has no follower. It prints:
 *
 * > LSN 1: Mumbai
 * > user:1 is Anna
 * > user:2 is Ravi
 * > DW_NOT_ENOUGH_FOLLOWERS: not done
 */
#include <dabbawal.hpp>
#include <iostream>

int main() {
  dabbawal::engine db("cpp");
  dw_lsn lsn = db.put("city", "Mumbai");
  if (auto city = db.get("city")) std::cout << "LSN " << lsn << ": " << *city << '\n';

  db.write(dabbawal::batch().put("user:1", "Anna").put("user:2", "Ravi"));
  for (auto [key, value] : db.prefix("user:")) std::cout << key << " is " << value << '\n';

  db.transact([](dabbawal::transaction &t) {
    if (t.get("user:1")) t.erase("user:2"); /* commits only if user:1 is unchanged */
  });

  db.write_async(dabbawal::batch().put("visits", "1"), [](dabbawal::result<dw_lsn> answer) {
    if (!answer) std::cerr << answer.error().what() << '\n';
  });
  db.drain(10000);
  try {
    db.put("paid", "100", {DW_SYNC});
  } catch (const dabbawal::error &e) {
    std::cout << dw_rc_name(e.code()) << (e.in_doubt() ? ": in doubt\n" : ": not done\n");
  }
}
