/* Asks peers whether another node became primary while this one was down. */
#ifndef DW_ROLE_SUCCESSOR_CHECK_H
#define DW_ROLE_SUCCESSOR_CHECK_H

#include "engine/core/engine.h"

/* At open: returns true if a peer has data that a newer primary wrote. Blocks on the network. */
bool role_succeeded(dw_engine *);

#endif
