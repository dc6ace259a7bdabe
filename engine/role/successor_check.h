/* Asks peers whether another node became primary while this one was down. */
#ifndef DW_ENGINE_ROLE_SUCCESSOR_CHECK_H
#define DW_ENGINE_ROLE_SUCCESSOR_CHECK_H

#include "engine/core/engine.h"

/* At open: returns true if a peer has data that a newer primary wrote. Blocks on the network. */
bool role_has_successor(dw_engine *);

#endif
