/* Validation and copying of dw_options. */
#ifndef DW_ENGINE_CORE_OPTIONS_H
#define DW_ENGINE_CORE_OPTIONS_H

#include "dabbawal.h"

/* Validates the options and replaces zeros with defaults. */
int options_normalize(dw_options *);
/* Like options_normalize, on a copy that owns its strings. Release the copy with options_free. */
int options_copy(dw_options *dst, const dw_options *src);
/* Records what the program itself passed, if the library adjusted the options before it made the copy. Call it before
 * the program gets the engine. */
void options_set_given(const dw_options *copy, const dw_options *given);
#define OPTIONS_KEPT_BYTES 512u
/* Lists the options that cannot change at run time and differ in `wanted`. A string is read only if its pointer is not
 * the one that was given. */
void options_list_fixed_changes(const dw_options *copy, const dw_options *wanted, char names[OPTIONS_KEPT_BYTES]);
void options_free(dw_options *);

#endif
