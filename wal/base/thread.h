/* Starts threads. All of the library's threads are created here.
 *
 * The threads run inside an application whose signals are meant for its own threads. A signal delivered to a library
 * thread would kill a process that waits for it with sigwait or signalfd. Library threads therefore block all
 * signals, except those that report a fault in the thread itself, which crash handlers must receive. Threads that
 * other libraries start from these threads inherit the mask. */
#ifndef DW_WAL_BASE_THREAD_H
#define DW_WAL_BASE_THREAD_H

#include <pthread.h>
#include <signal.h>
#include <stdint.h>

#define THREAD_NAME_BYTES 16

/* Works like pthread_create. `name` appears in top and in debuggers, and has at most 15 characters. Returns
 * DW_NO_MEMORY if the thread cannot be created. Thread-safe. */
int thread_start(pthread_t *thread, void *(*run)(void *), void *arg, const char *name);

/* Checks that `n` threads (at most 8) can run at once, by starting and joining them. Call it before a library that
 * aborts the process if it cannot start a thread. Nothing is reserved, so a later start can still fail. Returns
 * DW_NO_MEMORY if the check fails. */
int threads_available(unsigned n);

/* Call these around a library call that may start threads, so that those threads inherit the mask described above.
 * signals_block saves the previous mask in `before` for signals_restore. */
void signals_block(sigset_t *before);
void signals_restore(const sigset_t *before);

/* Returns this thread's CPU time. Elapsed time would overstate a cost on a busy machine. */
uint64_t thread_cpu_ns(void);

#endif
