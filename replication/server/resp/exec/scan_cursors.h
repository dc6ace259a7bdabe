/* Where SCANs stand. A scan goes on at a key, but clients carry a decimal number about; 64 bits can't hold a key, so the
 * server remembers which number stands for which.
 *
 * What is bounded is the number of scans, not of their calls: a scan keeps its newest cursor and the one before it, for
 * a client that has lost an answer and asks again. Scans are told apart by what they have done, and each sort has room of
 * its own, where the one that has not been used for longest gives way:
 *
 *   SCAN_FIRST  a first page was given. Many clients want no more than that, so all whose first page ended at the same
 *               key share one entry, which never changes; who goes on from it becomes a scan
 *   SCAN_GOING  goes on
 *   SCAN_ENDED  has had its last page, but may ask for it again
 *
 * So neither many calls nor many first pages nor many complete scans make one that goes on slowly give way; only more than
 * SCANS_MAX that go on at the same time do.
 */
#ifndef DW_RESP_CURSORS_H
#define DW_RESP_CURSORS_H

#include <pthread.h>
#include <stddef.h>
#include <stdint.h>

#define SCANS_MAX 8000u              /* that go on; likewise first pages */
#define SCANS_ENDED_MAX 300u
#define SCAN_KEY_BYTES_MAX (8u << 20) /* of one sort's keys */
#define SCAN_SLOTS 16384u            /* a power of two, with room for all three sorts and one more */

struct cursor {
  uint64_t number; /* 0: none. Below 2^53, for clients that take it for a floating-point number */
  uint8_t *key;
  size_t n;
};

enum scan_sort { SCAN_FIRST, SCAN_GOING, SCAN_ENDED, SCAN_SORTS };

struct scan {
  struct cursor newest, before;
  uint64_t begun; /* serial of its first cursor */
  enum scan_sort sort;
  struct scan *older, *newer; /* by last use; `newer` also links free ones */
};

/* Any thread may call; all of it under mu. Zero-initialise, then cursors_init. */
struct cursors {
  pthread_mutex_t mu;
  uint64_t start, serial; /* of cursors: before the first one, and the latest */
  struct {
    struct scan *oldest, *newest;
    uint32_t count;
    size_t bytes;
  } of[SCAN_SORTS];
  struct scan *unused; /* given back */
  uint32_t used;       /* slots that have ever been */
  struct scan at[SCAN_SLOTS];
};

/* start: random, so that cursors of an earlier run are not taken for ours. */
void cursors_init(struct cursors *, uint32_t start);
void cursors_free(struct cursors *);

/* A copy of the key that a cursor stands for, the caller's to free, in *key and *n. DW_OK, DW_NO_MEMORY, DW_INVALID: there is no
 * such cursor, or not any more; the message says which. */
int cursors_find(struct cursors *, uint64_t number, uint8_t **key, size_t *n);
/* A page was given to who came with `from` (0: the first page), and the scan goes on at this key. Returns the cursor for it, which
 * may be one that was given before; 0: no memory. */
uint64_t cursors_go_on(struct cursors *, uint64_t from, const void *key, size_t n);
/* The last page was given to who came with `from`. */
void cursors_end(struct cursors *, uint64_t from);

#endif
