/* engine_fixture.h without threads, and with clocks that move only when the test says so. */
#ifndef DW_TESTS_OWN_TIME_H
#define DW_TESTS_OWN_TIME_H

#include <stdatomic.h>
#include <stdint.h>

#define BEGIN_MS 1790000000000ull
extern atomic_uint_fast64_t passed_ms;

void own_time_start(void); /* in place of engine_fixture_start */
void step(void);           /* what the engine does by itself it does here */
void pass(uint64_t ms);    /* and steps */

#endif
