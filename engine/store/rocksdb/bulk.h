/* Large batches go into RocksDB as a file of their own. */
#ifndef DW_STORE_BULK_H
#define DW_STORE_BULK_H

#include <rocksdb/c.h>

#include "engine/store/sort.h"

/* A write of less is not worth a file, unless the store's options say so. */
#define STORE_BULK_BYTES (8u << 20)

uint64_t rocks_property(rocksdb_t *, const char *name); /* a number; 0 also if it does not know that one */

struct bulk;
/* dir: of an open store. options: of its tables; taken over, also where it fails. NULL: no memory. */
struct bulk *bulk_create(const char *dir, rocksdb_options_t *options);
void bulk_destroy(struct bulk *); /* NULL is fine */

/* The store could not be opened. If that was for lack of the file that a failed ingestion has left here, gives it back
 * its name: true, and it is worth another try. */
bool bulk_restore(const char *dir, const char *why);

int bulk_level0_files(rocksdb_t *); /* any thread */

bool bulk_usable(const struct bulk *, rocksdb_t *); /* false after an error, until the store is reopened; any thread */
/* Returns how many more files RocksDB ingests without any risk of waiting for a compaction. Any thread. */
unsigned bulk_room(const struct bulk *, rocksdb_t *);

/* One write made into a file: `head`, in any order, whose keys are below all others, and what store_sort_items gave; of
 * equal keys the last one counts. Any thread. NULL: it could not be made, or two are being made; an ordinary write may
 * still succeed. */
struct store_file *bulk_make(struct bulk *, const struct wal_op *head, size_t n, const struct sort_item *items,
                             size_t count);
/* What RocksDB writes in this way it has the kernel forget, megabyte by megabyte. This has it read again, while others
 * go on: for the newest records, which gets and the next merge ask for. A backlog would take a sixth longer by it. */
void bulk_fetch_back(const struct store_file *);
void bulk_drop(struct store_file *);
/* Ingests the file, atomically and durably. Only one thread may call this at a time. Blocks while RocksDB stalls
 * writes. Always consumes the file. On an error nothing is written, and an ordinary write may still succeed. */
int bulk_take(struct bulk *, rocksdb_t *, struct store_file *);

#endif
