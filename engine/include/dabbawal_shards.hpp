/* Slots and shards in C++. See dabbawal.hpp. */
#ifndef DABBAWAL_SHARDS_HPP
#define DABBAWAL_SHARDS_HPP

#include "dabbawal_shards.h"
#include "dabbawal_engine.hpp"

namespace dabbawal::shards {

inline uint32_t key_slot(std::string_view key) noexcept {
  return dw_key_slot(key.data(), key.size());
}
DABBAWAL_CALL(dw_slot, slot_get, (const engine &db, uint32_t slot),
              detail::output<dw_slot>(dw_slot_get, db.handle(), slot));
DABBAWAL_CALL(std::vector<dw_shard>, list, (const engine &db), detail::listed<dw_shard>(dw_shard_list, db.handle()));
DABBAWAL_CALL(dw_shard_status, status_get, (const engine &db),
              detail::output<dw_shard_status>(dw_shard_status_get, db.handle()));

} // namespace dabbawal::shards
#endif
