/* See scan_cursors.h. The low bits of a cursor are its slot number, and the high bits are a unique serial number. */
#include "replication/server/resp/exec/scan_cursors.h"

#include <stdlib.h>
#include <string.h>

#include "wal/base/status.h"

#define SERIAL_MASK ((1ull << 39) - 1) /* with the 14 bits of the slot, a cursor has 53 bits */
#define SERIAL_MIN (1u << 18)          /* cursors start at 2^32, so a small or truncated number is not taken for one */
#define SHARED_LOOKED_AT 8u            /* how many recent first pages are searched for an entry to share */

_Static_assert(2 * SCANS_MAX + SCANS_ENDED_MAX < SCAN_SLOTS && SCAN_SLOTS == 1u << 14,
               "SCAN_SLOTS must be 2^14 and hold all scans; see scan_cursors.h");

static const uint32_t room[SCAN_SORTS] = {SCANS_MAX, SCANS_MAX, SCANS_ENDED_MAX};

void cursors_init(struct cursors *all, uint32_t start) {
  pthread_mutex_init(&all->mu, NULL);
  all->start = all->serial = start < SERIAL_MIN ? start + SERIAL_MIN : start;
}

void cursors_free(struct cursors *all) {
  for (uint32_t i = 0; i < all->used; i++) {
    free(all->at[i].newest.key);
    free(all->at[i].before.key);
  }
  pthread_mutex_destroy(&all->mu);
}

/* ---- scans by last use --------------------------------------------------------------------------- */

static void leave(struct cursors *all, struct scan *s) {
  *(s->older ? &s->older->newer : &all->of[s->sort].oldest) = s->newer;
  *(s->newer ? &s->newer->older : &all->of[s->sort].newest) = s->older;
  all->of[s->sort].count--;
  all->of[s->sort].bytes -= s->newest.n + s->before.n;
}

static void drop(struct cursors *all, struct scan *s) {
  leave(all, s);
  free(s->newest.key);
  free(s->before.key);
  *s = (struct scan){.newer = all->unused};
  all->unused = s;
}

/* Inserts the scan as the most recently used of its kind, and evicts the oldest ones if a limit is exceeded. */
static void enter(struct cursors *all, struct scan *s, enum scan_sort sort) {
  s->sort = sort;
  s->newer = NULL;
  s->older = all->of[sort].newest;
  *(s->older ? &s->older->newer : &all->of[sort].oldest) = s;
  all->of[sort].newest = s;
  all->of[sort].count++;
  all->of[sort].bytes += s->newest.n + s->before.n;
  for (struct scan *oldest; (oldest = all->of[sort].oldest);) {
    if (all->of[sort].count <= room[sort] && all->of[sort].bytes <= SCAN_KEY_BYTES_MAX) break;
    drop(all, oldest);
  }
}

static struct scan *take_slot(struct cursors *all) {
  struct scan *s = all->unused;
  if (s)
    all->unused = s->newer;
  else
    s = &all->at[all->used++];
  *s = (struct scan){.begun = all->serial + 1};
  return s;
}

/* ---- cursors ------------------------------------------------------------------------------------- */

static struct scan *scan_of(struct cursors *all, uint64_t number) {
  struct scan *s = &all->at[number % SCAN_SLOTS];
  return number && (s->newest.number == number || s->before.number == number) ? s : NULL;
}

static bool set(struct cursors *all, struct scan *s, const void *key, size_t n) {
  uint8_t *copy = realloc(s->newest.key, n);
  if (!copy) return false;
  memcpy(copy, key, n);
  s->newest = (struct cursor){.key = copy, .n = n};
  all->serial += (all->serial & SERIAL_MASK) == SERIAL_MASK ? 1 + SERIAL_MIN : 1;
  s->newest.number = (all->serial & SERIAL_MASK) * SCAN_SLOTS + (uint64_t)(s - all->at);
  return true;
}

static bool points_at(const struct cursor *c, const void *key, size_t n) {
  return c->n == n && memcmp(c->key, key, n) == 0;
}

/* Finds a recent first page that ended at the same key. */
static struct scan *same_first(const struct cursors *all, const void *key, size_t n) {
  struct scan *s = all->of[SCAN_FIRST].newest;
  for (unsigned i = 0; s && i < SHARED_LOOKED_AT; i++, s = s->older)
    if (points_at(&s->newest, key, n)) return s;
  return NULL;
}

static bool was_issued(const struct cursors *all, uint64_t serial) {
  return ((serial - all->start - 1) & SERIAL_MASK) < all->serial - all->start;
}

bool cursors_is_foreign(struct cursors *all, uint64_t number) {
  const uint64_t serial = number / SCAN_SLOTS;
  pthread_mutex_lock(&all->mu);
  const bool foreign = serial >= SERIAL_MIN && serial <= SERIAL_MASK && !was_issued(all, serial);
  pthread_mutex_unlock(&all->mu);
  return foreign;
}

/* Returns an error that explains why the cursor is unknown. */
static int refuse(const struct cursors *all, uint64_t number) {
  uint64_t serial = number / SCAN_SLOTS, begun = all->at[number % SCAN_SLOTS].begun;
  if (!was_issued(all, serial))
    return dw_fail(
        DW_INVALID,
        "invalid cursor: this server has not issued that SCAN cursor since it started. Restart the scan with cursor 0");
  if (begun && ((serial - begun) & SERIAL_MASK) <= all->serial - begun)
    return dw_fail(
        DW_INVALID,
        "invalid cursor: too old. Only the two latest cursors of a SCAN can be used. Restart the scan with cursor 0");
  return dw_fail(DW_INVALID,
                 "invalid cursor: too old. The server discarded this SCAN to make space for newer ones (it keeps at "
                 "most %u at a time). Restart the scan with cursor 0",
                 SCANS_MAX);
}

int cursors_find(struct cursors *all, uint64_t number, uint8_t **key, size_t *n) {
  pthread_mutex_lock(&all->mu);
  const struct scan *s = scan_of(all, number);
  int rc = s ? DW_OK : refuse(all, number);
  if (s) {
    const struct cursor *c = s->newest.number == number ? &s->newest : &s->before;
    *key = malloc(c->n);
    *n = c->n;
    if (*key)
      memcpy(*key, c->key, c->n);
    else
      rc = dw_fail_nomem(c->n);
  }
  pthread_mutex_unlock(&all->mu);
  return rc;
}

static uint64_t first_page(struct cursors *all, const void *key, size_t n) {
  struct scan *s = same_first(all, key, n);
  bool there = s != NULL;
  if (there)
    leave(all, s);
  else
    s = take_slot(all);
  there = there || set(all, s, key, n);
  uint64_t number = s->newest.number;
  enter(all, s, SCAN_FIRST);
  if (!there) drop(all, s);
  return there ? number : 0;
}

static uint64_t next_page(struct cursors *all, uint64_t from, const void *key, size_t n) {
  struct scan *s = scan_of(all, from);
  if (s && s->sort != SCAN_FIRST) {
    leave(all, s);
  } else {
    if (s) { /* keep the shared entry, because other clients may also continue from it */
      leave(all, s);
      enter(all, s, SCAN_FIRST);
    }
    s = take_slot(all);
  }
  bool again = s->before.number == from && s->newest.number && points_at(&s->newest, key, n);
  if (s->newest.number == from) {
    struct cursor spare = s->before;
    s->before = s->newest;
    s->newest = (struct cursor){.key = spare.key};
  }
  bool there = again || set(all, s, key, n);
  uint64_t number = s->newest.number;
  enter(all, s, SCAN_ACTIVE);
  if (!there && !s->before.number) drop(all, s);
  return there ? number : 0;
}

uint64_t cursors_continue(struct cursors *all, uint64_t from, const void *key, size_t n) {
  pthread_mutex_lock(&all->mu);
  uint64_t number = from ? next_page(all, from, key, n) : first_page(all, key, n);
  pthread_mutex_unlock(&all->mu);
  return number;
}

void cursors_end(struct cursors *all, uint64_t from) {
  pthread_mutex_lock(&all->mu);
  struct scan *s = scan_of(all, from);
  if (s && s->sort == SCAN_ACTIVE) {
    leave(all, s);
    enter(all, s, SCAN_ENDED);
  }
  pthread_mutex_unlock(&all->mu);
}
