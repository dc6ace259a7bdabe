/* A program that embeds the server may have called setlocale. The C library would then write and read 1.5 as "1,5", and
 * in a Turkish locale "PING" would not match "ping". Code that handles commands, stored values, settings or metrics
 * therefore begins with C_LOCALE_GUARD, which selects the C locale for this thread until the end of the block. */
#ifndef DW_ENGINE_CORE_C_LOCALE_H
#define DW_ENGINE_CORE_C_LOCALE_H

#include <locale.h>

locale_t c_locale_begin(void); /* returns the thread's previous locale */
void c_locale_end(const locale_t *previous);

#define C_LOCALE_GUARD const locale_t previous_locale __attribute__((cleanup(c_locale_end), unused)) = c_locale_begin()

#endif
