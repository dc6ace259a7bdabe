/* See frozen_ages.h. */
#include "replication/two_phase/frozen_ages.h"

#include <stdlib.h>
#include <string.h>

struct sighting {
  dw_token id; /* must be the first member */
  uint64_t first_ms;
};

static int compare_ids(const void *a, const void *b) {
  return memcmp(a, b, sizeof(dw_token));
}

void frozen_ages_begin_scan(struct frozen_ages *a) {
  buf_free(&a->previous);
  *a = (struct frozen_ages){.previous = a->current};
}

uint64_t frozen_ages_note(struct frozen_ages *a, const dw_prepared *p, uint64_t now_ms) {
  if (p->age_ms || p->state != DW_TXN_PREPARED) return p->age_ms;
  const size_t count = a->previous.len / sizeof(struct sighting);
  const struct sighting *earlier =
      count ? bsearch(&p->id, a->previous.data, count, sizeof *earlier, compare_ids) : NULL;
  const struct sighting seen = {p->id, earlier ? earlier->first_ms : now_ms};
  (void)buf_append(&a->current, &seen, sizeof seen); /* without memory, its age begins again */
  return now_ms - seen.first_ms;
}

void frozen_ages_free(struct frozen_ages *a) {
  buf_free(&a->previous);
  buf_free(&a->current);
}
