/* Controls the clocks of a C test, and of the daemons that it starts after test_clock_start. support/clock.py does the
 * same for scripts.
 *
 * clock_gettime and the timeouts of poll, epoll_wait, pthread_cond_clockwait and futexes follow the controlled clock.
 * Everything else keeps the real time: sleeps, socket timeouts, time, gettimeofday, pthread's waits by the wall clock,
 * etcd, and the tests' own mono_s, now_ms and AWAIT. Only one thread at a time may call these functions. */
#ifndef DW_TESTS_PRELOAD_CLOCK_H
#define DW_TESTS_PRELOAD_CLOCK_H

#include <stdint.h>

#pragma GCC visibility push(default)
/* Call it before the threads and daemons start, so that they also notice a step in the middle of a wait. */
void test_clock_start(void);
/* Lets the clocks run again, and sets the wall clock to the real time. Later daemons get the real clocks. */
void test_clock_end(void);

/* No timer expires while the clocks are stopped, not even a heartbeat or a reconnect. If in doubt, slow them down. */
void test_clock_stop(void);
/* For a step that needs short timers to expire, but not long ones: each timer takes `factor` times as long. */
void test_clock_slow_down(unsigned factor);
void test_clock_resume(void);
/* Moves all clocks forward at once. Stopped clocks stay stopped. A wait that begins later gets its full timeout. */
void test_clock_skip_ms(uint64_t ms);
/* Sets all clocks back to the real time. Check aborts if a case seems to have taken over 35 minutes. */
void test_clock_rewind(void);
#pragma GCC visibility pop

#endif
