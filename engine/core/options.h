/* Validation and copying of dw_options. */
#ifndef DW_ENGINE_CORE_OPTIONS_H
#define DW_ENGINE_CORE_OPTIONS_H

#include "dabbawal.h"

/* Validates the options and replaces zeros with defaults. */
int options_normalize(dw_options *);
/* Like options_normalize, on a copy that owns its strings. Release the copy with options_free. */
int options_copy(dw_options *dst, const dw_options *src);
void options_free(dw_options *);

#endif
