/* The change feed and its named consumers in C++. See dabbawal.hpp. */
#ifndef DABBAWAL_FEED_HPP
#define DABBAWAL_FEED_HPP

#include "dabbawal_feed.h"
#include "dabbawal_engine.hpp"

namespace dabbawal::feed {

inline std::string position_format(const dw_position &position) {
  char text[DW_POSITION_BYTES];
  return dw_position_format(&position, text);
}
DABBAWAL_CALL(dw_position, position_parse, (std::string_view text),
              detail::output<dw_position>(dw_position_parse, text.data(), text.size()));

/* An open feed. One thread at a time may use it. */
class reader {
public:
  explicit reader(dw_feed *raw) noexcept : raw_(raw) {} /* Takes ownership. */
  /* Returns the next change, which is valid until the next call, or nullptr if none came within `wait_ms`. Reading past
   * the end of DW_FEED_SNAPSHOT_ONLY fails with DW_NOT_FOUND. */
  DABBAWAL_CALL(const dw_change *, next, (std::uint32_t wait_ms = 0), read(wait_ms));
  DABBAWAL_FIND(dw_position, position, () const, detail::output<dw_position>(dw_feed_position, raw_.get()));
  DABBAWAL_FIND(dw_dropped, dropped, () const, detail::output<dw_dropped>(dw_feed_dropped, raw_.get()));

private:
  result<const dw_change *> read(std::uint32_t wait_ms) {
    const dw_change *change = nullptr;
    const int rc = dw_feed_next(raw_.get(), wait_ms, &change);
    if (rc != DW_OK && rc != DW_TIMEOUT) return error(rc);
    return rc == DW_OK ? change : nullptr;
  }
  detail::owned<dw_feed, dw_feed_close> raw_;
};
DABBAWAL_CALL(reader, open, (const engine &db, const dw_feed_options &what = {}),
              detail::output<reader, dw_feed *>(dw_feed_open, db.handle(), &what));

DABBAWAL_CALL(void, consumer_create,
              (engine & db, const std::string &name, const dw_consumer_options &what = {},
               const write_options &how = {}),
              detail::changed(dw_consumer_create(db.handle(), detail::in_c(how), name.c_str(), &what)));
DABBAWAL_CALL(void, consumer_ack,
              (engine & db, const std::string &name, const dw_position &position, const write_options &how = {}),
              detail::changed(dw_consumer_ack(db.handle(), detail::in_c(how), name.c_str(), &position)));
DABBAWAL_CALL(void, consumer_remove, (engine & db, const std::string &name, const write_options &how = {}),
              detail::changed(dw_consumer_remove(db.handle(), detail::in_c(how), name.c_str())));
DABBAWAL_CALL(std::vector<dw_consumer>, consumer_list, (const engine &db, const read_options &how = {}),
              detail::listed<dw_consumer>(dw_consumer_list, db.handle(), detail::in_c(how)));

} // namespace dabbawal::feed
#endif
