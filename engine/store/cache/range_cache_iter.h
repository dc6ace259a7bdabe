/* Iterators over the files of a store: by stretches (range_cache.h) where there are any, else by the store's own iterator, which
 * brings what is missing as it goes.
 *
 * To make one costs next to nothing: all that are made between two changes of the files share one point in time, a snapshot
 * of the store below, and its iterator is made only where a stretch is missing.
 *
 * Who changes the files calls
 *
 *   scans_changed            behind the change, before what hides it from new iterators ceases to do so
 *   scans_close, scans_open  around it, where nothing hides it: in between iterators are the store's own
 *
 * An iterator that is made while the files change, behind something that hides it, may or may not have the change below; so may
 * what it brings, which nobody but its like sees before scans_changed. */
#ifndef DW_STORE_SCAN_H
#define DW_STORE_SCAN_H

#include "engine/store/run.h"
#include "engine/store/store.h"

struct scans;

/* Over `under`, of whose block cache of so many bytes they take a part as they fill. NULL: too few, or no memory. */
struct scans *scans_new(struct store *under, uint64_t cache_bytes);
void scans_free(struct scans *); /* NULL is fine. Before `under` is closed; no iterator may be left */
/* The cache of single records has so many of these bytes, and another piece of it is full. `under` hears of it from here. */
void scans_beside(struct scans *, uint64_t bytes);

/* In user keys, as iter_range. Nobody else changes whether the front hides what is written meanwhile. */
int scans_iter(struct scans *, const dw_range *, struct store_iter **out);

/* Also where it failed. The runs have all keys that were written; 0 of them: any key may have been. */
void scans_changed(struct scans *, struct run *const *, unsigned n);
bool scans_any(struct scans *); /* is there anything that could be forgotten? */
void scans_close(struct scans *);
void scans_open(struct scans *);

#endif
