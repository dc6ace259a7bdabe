/* Validation and copying of dw_options. */
#ifndef DW_ENGINE_CORE_OPTIONS_H
#define DW_ENGINE_CORE_OPTIONS_H

#include "dabbawal.h"

/* Validates the options and replaces zeros with defaults. */
int options_normalize(dw_options *);
/* Like options_normalize, on a copy that owns its strings. Release the copy with options_free. */
int options_copy(dw_options *dst, const dw_options *src);
/* Returns DW_INVALID if `wanted` asks for a new value of an option that cannot change at run time. A default value asks
 * for nothing. It does not read the strings. */
int options_check_fixed(const dw_options *opened, const dw_options *wanted);
void options_free(dw_options *);

#endif
