/* Catches C++ exceptions for C code. RocksDB's C API lets exceptions escape when it cannot start a thread or
 * allocate memory, and an uncaught exception terminates the process. This function
 * takes a callback, so it needs no RocksDB header. */
#ifndef DW_ENGINE_STORE_ROCKSDB_EXCEPTION_GUARD_H
#define DW_ENGINE_STORE_ROCKSDB_EXCEPTION_GUARD_H

#ifdef __cplusplus
extern "C" {
#endif

/* Calls fn(arg). Returns 0 if it returned, or 1 if it threw an exception. Work that was interrupted is not cleaned
 * up. */
int exception_guard_call(void (*fn)(void *), void *arg);

#ifdef __cplusplus
}
#endif

#endif
