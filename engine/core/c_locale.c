/* See c_locale.h. */
#include "engine/core/c_locale.h"

static locale_t c_locale;

/* For this name, glibc returns a static object and cannot fail. */
__attribute__((constructor)) static void find_c_locale(void) {
  c_locale = newlocale(LC_ALL_MASK, "C", (locale_t)0);
}

locale_t c_locale_begin(void) {
  return uselocale(c_locale);
}

void c_locale_end(const locale_t *previous) {
  if (*previous != c_locale) uselocale(*previous);
}
