/* Marks the functions that depend on the commit mutex (`mu` in internal.h). `./dw lint` has Clang check each call in
 * the files that use engine_lock and engine_unlock. Other compilers ignore the marks.
 *
 * Clang cannot name a struct's member in C, so one symbol stands for the mutex of whichever engine a function has. */
#ifndef DW_ENGINE_CORE_COMMIT_MUTEX_H
#define DW_ENGINE_CORE_COMMIT_MUTEX_H

#ifdef __clang__
extern struct __attribute__((capability("mutex"))) commit_mutex { char unused; } commit_mutex;
#define REQUIRES_MU __attribute__((requires_capability(commit_mutex))) /* it may release the mutex for a while */
#define WITHOUT_MU __attribute__((locks_excluded(commit_mutex)))
#define ACQUIRES_MU __attribute__((acquire_capability(commit_mutex), no_thread_safety_analysis))
#define RELEASES_MU __attribute__((release_capability(commit_mutex), no_thread_safety_analysis))
#else
#define REQUIRES_MU
#define WITHOUT_MU
#define ACQUIRES_MU
#define RELEASES_MU
#endif

#endif
