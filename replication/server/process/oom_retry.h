/* Makes RocksDB retry failed allocations. */
#ifndef DW_PROCESS_OOM_RETRY_H
#define DW_PROCESS_OOM_RETRY_H

/* RocksDB reacts to a failed allocation with a C++ exception that ends the process. After this call, its threads
 * first retry for one minute in case memory is freed, and then print the reason to stderr. This affects the whole
 * process, so only programs should call it, at startup. */
void oom_retry_install(void);

#endif
