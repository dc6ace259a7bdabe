/* A mark shows in which epoch a primary has made an idempotency token, whatever the clocks were. It replaces 24 random
 * bits with a hash of the epoch's record and the token's time. Pure. */
#ifndef DW_ENGINE_TXN_TOKEN_MARK_H
#define DW_ENGINE_TXN_TOKEN_MARK_H

#include <stdbool.h>

#include "dabbawal.h"

/* `epoch_hash` is an epoch_record_hash. Set the token's first 9 bytes and its last one before you mark it. */
void token_mark_epoch(dw_token *, uint64_t epoch_hash);
bool token_is_of_epoch(const dw_token *, uint64_t epoch_hash);

#endif
