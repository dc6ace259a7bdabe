/* Configures glibc's malloc and C++'s `new` for a long-running daemon. */
#ifndef DW_PROCESS_ALLOCATOR_H
#define DW_PROCESS_ALLOCATOR_H

/* Limits how much freed memory malloc retains. This affects the whole process, so only programs should call it, before
 * they start threads. Settings in glibc's environment variables take precedence. */
void allocator_configure(void);
/* RocksDB reacts to a failed allocation with a C++ exception that ends the process. After this call, its threads
 * first retry for one minute in case memory is freed, and then print the reason to stderr. This affects the whole
 * process, so only programs should call it, at startup. */
void oom_retry_install(void);

#endif
