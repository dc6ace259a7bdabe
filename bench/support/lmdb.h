/* LMDB, a memory-mapped B-tree, is the baseline for embedded reads of keys that fit in memory. Only the benchmarks
 * use it, and it is optional: without BENCH_LMDB they have no such baseline. */
#ifndef BENCH_SUPPORT_LMDB_H
#define BENCH_SUPPORT_LMDB_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

struct lmdb;
struct lmdb_reader;

extern const bool lmdb_there;

/* The first n records of the fixed set (records.h), in key order: so its pages are full and lie side by side. */
struct lmdb *lmdb_load(const char *dir, uint64_t n);
void lmdb_close(struct lmdb *);

struct lmdb_reader *lmdb_reader_new(struct lmdb *); /* of this thread */
void lmdb_reader_free(struct lmdb_reader *);
/* What is there now, in a malloc'd copy; dies if there is none. */
char *lmdb_get(struct lmdb_reader *, const void *key, size_t klen, size_t *vlen);

#endif
