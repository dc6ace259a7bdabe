/* See quorum_settings.h. */
#include "engine/role/quorum_settings.h"

#include <string.h>

#include "dabbawal.h"

void node_settings_join(struct node_settings *all, const struct node_settings *one) {
  if (!one->mode) return;
  if (!all->mode) {
    *all = *one;
  } else if (one->mode != DW_ASYNC && (all->mode == DW_ASYNC || one->acks < all->acks)) {
    all->mode = one->mode;
    all->acks = one->acks;
  }
}

bool node_settings_eq(const struct node_settings *a, const struct node_settings *b) {
  return memcmp(a, b, sizeof *a) == 0;
}
