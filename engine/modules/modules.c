/* See modules.h. */
#include "engine/modules/modules.h"

#include <stdlib.h>

#include "engine/modules/system_records.h"
#include "wal/base/status.h"

#define DECLARE(name) extern const struct engine_module name##_module;
ENGINE_MODULES(DECLARE)

#define ADDRESS(name) &name##_module,
const struct engine_module *const engine_modules[MODULE_COUNT + 1] = {ENGINE_MODULES(ADDRESS) NULL};

int modules_create(dw_engine *e, struct modules *all) {
  int rc = DW_OK;
  for (size_t i = 0; rc == DW_OK && i < MODULE_COUNT; i++) {
    const struct engine_module *m = engine_modules[i];
    if (m->record) all->record_features |= m->record->feature;
    if (m->state_bytes && !(all->state[i] = calloc(1, m->state_bytes))) return dw_fail_nomem(m->state_bytes);
    if (m->init) rc = m->init(e);
  }
  return rc;
}

void modules_destroy(dw_engine *e, struct modules *all) {
  for (size_t i = MODULE_COUNT; i--;) {
    if (all->state[i] && engine_modules[i]->destroy) engine_modules[i]->destroy(e);
    free(all->state[i]);
    free(all->installed[i].decoded);
  }
}
