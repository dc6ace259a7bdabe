/* The positions of SCANs. A scan continues at a key, but clients expect the cursor to be a number. A key does not
 * fit into 64 bits, so the server maps numbers to keys.
 *
 * The limit applies to the number of scans, not of SCAN calls. Each scan keeps its newest cursor and the previous
 * one, for a client that lost a reply and asks again. There are three kinds of scan. Each kind has its own capacity
 * and evicts its least recently used entry:
 *
 *   SCAN_FIRST  The first page was returned. Many clients stop there, so all first pages that ended at the same
 *               key share one entry, which never changes. A client that continues gets an entry of its own.
 *   SCAN_ACTIVE  The scan is in progress.
 *   SCAN_ENDED  The last page was returned, but the client may ask for it again.
 *
 * So a slow scan is not evicted by many calls, many first pages or many completed scans. That happens only if the
 * scans in progress exceed SCANS_MAX or SCAN_KEY_BYTES_MAX. */
#ifndef DW_RESP_EXEC_SCAN_CURSORS_H
#define DW_RESP_EXEC_SCAN_CURSORS_H

#include <pthread.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#define SCANS_MAX 8000u /* scans in progress; first pages have the same limit */
#define SCANS_ENDED_MAX 300u
#define SCAN_KEY_BYTES_MAX (8u << 20) /* the total size of the keys of one kind of scan */
#define SCAN_SLOTS 16384u             /* a power of two that exceeds the capacity of all three kinds together */

struct cursor {
  uint64_t number; /* 0: none. Below 2^53, because some clients store it as a floating-point number */
  uint8_t *key;
  size_t n;
};

enum scan_sort { SCAN_FIRST, SCAN_ACTIVE, SCAN_ENDED, SCAN_SORTS };

struct scan {
  struct cursor newest, before;
  uint64_t begun; /* the serial number of its first cursor */
  enum scan_sort sort;
  struct scan *older, *newer; /* the LRU list; `newer` also links the free slots */
};

/* Zero this struct, then call cursors_init. Any thread may call the functions below; `mu` guards all fields. */
struct cursors {
  pthread_mutex_t mu;
  uint64_t start, serial; /* the serial number before the first cursor, and that of the latest cursor */
  struct {
    struct scan *oldest, *newest;
    uint32_t count;
    size_t bytes;
  } of[SCAN_SORTS];
  struct scan *unused; /* the list of freed slots */
  uint32_t used;       /* the number of slots that have ever been used */
  struct scan at[SCAN_SLOTS];
};

/* `start` must be random, so that cursors from an earlier run of the server are not mistaken for current ones. */
void cursors_init(struct cursors *, uint32_t start);
void cursors_free(struct cursors *);

/* Sets *key and *n to a copy of the cursor's key, which the caller frees. Returns DW_OK, DW_NO_MEMORY, or DW_INVALID
 * if the cursor never existed or is too old; the error message says which. */
int cursors_find(struct cursors *, uint64_t number, uint8_t **key, size_t *n);
/* True if another server may have issued the number, and this one has not since it started. */
bool cursors_is_foreign(struct cursors *, uint64_t number);
/* Records that the call with cursor `from` (0 for the first page) returned a page, and that the scan continues at
 * `key`. Returns the next cursor, which may have been returned before, or 0 if out of memory. */
uint64_t cursors_continue(struct cursors *, uint64_t from, const void *key, size_t n);
/* Records that the call with cursor `from` returned the last page. */
void cursors_end(struct cursors *, uint64_t from);

#endif
