/* RocksDB's C functions let C++ exceptions through: where it gets no thread, or no memory. C can't catch them, and one that
 * nobody catches ends the process. So there is one function in C++, which needs no header of RocksDB and calls back. */
#ifndef DW_STORE_TRY_H
#define DW_STORE_TRY_H

#ifdef __cplusplus
extern "C" {
#endif

/* Calls fn. 0: it returned; 1: an exception ended it, with whatever it had begun left as it was. */
int store_try(void (*fn)(void *), void *arg);

#ifdef __cplusplus
}
#endif

#endif
