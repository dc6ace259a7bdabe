/* See open_handles.h. */
#include "engine/read/open_handles.h"

#include <sched.h>
#include <stdlib.h>

#include "wal/base/status.h"

struct held_list {
  pthread_mutex_t mu; /* guards the rest */
  pthread_cond_t given;
  struct held *first;
  unsigned giving; /* the number of owners that are running `release` now */
  unsigned shells; /* the number of registered handles, including revoked ones */
  bool closed;     /* the engine is closed; the last handle frees the list */
};

struct held_list *held_list_create(void) {
  struct held_list *l = calloc(1, sizeof *l);
  if (!l) {
    dw_fail_nomem(sizeof *l);
    return NULL;
  }
  pthread_mutex_init(&l->mu, NULL);
  pthread_cond_init(&l->given, NULL);
  return l;
}

/* Unlocks mu, and frees the list if it is no longer needed. */
static void leave(struct held_list *l) {
  const bool last = l->closed && !l->shells;
  pthread_mutex_unlock(&l->mu);
  if (!last) return;
  pthread_cond_destroy(&l->given);
  pthread_mutex_destroy(&l->mu);
  free(l);
}

static void unlink_held(struct held *h) {
  *(h->prev ? &h->prev->next : &h->in->first) = h->next;
  if (h->next) h->next->prev = h->prev;
}

void held_begin(struct held *h, struct held_list *l, void (*give_back)(struct held *)) {
  *h = (struct held){.in = l, .give_back = give_back, .forks = atomic_load(&forked_times)};
  pthread_mutex_lock(&l->mu);
  h->next = l->first;
  if (h->next) h->next->prev = h;
  l->first = h;
  l->shells++;
  pthread_mutex_unlock(&l->mu);
}

void held_let_go(struct held *h) {
  struct held_list *l = h->in;
  pthread_mutex_lock(&l->mu);
  if (!held_over(h)) {
    unlink_held(h);
    l->giving++;
    pthread_mutex_unlock(&l->mu);
    h->give_back(h);
    pthread_mutex_lock(&l->mu);
    if (--l->giving == 0) pthread_cond_broadcast(&l->given);
  }
  l->shells--;
  leave(l);
}

unsigned held_end_all(struct held_list *l) {
  unsigned n = 0;
  if (!l) return 0;
  pthread_mutex_lock(&l->mu);
  while (l->first || l->giving) {
    struct held *h = l->first;
    unsigned idle = 0;
    if (!h) {
      pthread_cond_wait(&l->given, &l->mu);
    } else if (atomic_compare_exchange_strong(&h->uses, &idle, HELD_OVER)) {
      unlink_held(h);
      h->give_back(h);
      n++;
    } else { /* the handle is in use, and that use may need the lock: a snapshot can create an iterator */
      pthread_mutex_unlock(&l->mu);
      sched_yield();
      pthread_mutex_lock(&l->mu);
    }
  }
  l->closed = true;
  leave(l);
  return n;
}
