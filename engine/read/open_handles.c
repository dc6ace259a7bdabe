/* See open_handles.h. */
#include "engine/read/open_handles.h"

#include <sched.h>
#include <stdlib.h>

#include "wal/base/status.h"

struct handle_list {
  pthread_mutex_t mu; /* guards the rest */
  pthread_cond_t released;
  struct open_handle *first;
  unsigned releasing; /* the number of owners that are running `release` now */
  unsigned handles;   /* the number of registered handles, including revoked ones */
  bool closed;        /* the engine is closed; the last handle frees the list */
};

struct handle_list *handle_list_create(void) {
  struct handle_list *l = calloc(1, sizeof *l);
  if (!l) {
    dw_fail_nomem(sizeof *l);
    return NULL;
  }
  pthread_mutex_init(&l->mu, NULL);
  pthread_cond_init(&l->released, NULL);
  return l;
}

/* Unlocks mu, and frees the list if it is no longer needed. */
static void leave(struct handle_list *l) {
  const bool last = l->closed && !l->handles;
  pthread_mutex_unlock(&l->mu);
  if (!last) return;
  pthread_cond_destroy(&l->released);
  pthread_mutex_destroy(&l->mu);
  free(l);
}

static void unlink_handle(struct open_handle *h) {
  *(h->prev ? &h->prev->next : &h->in->first) = h->next;
  if (h->next) h->next->prev = h->prev;
}

void handle_register(struct open_handle *h, struct handle_list *l, void (*release)(struct open_handle *)) {
  *h = (struct open_handle){.in = l, .release = release, .forks = atomic_load(&fork_guard_count)};
  pthread_mutex_lock(&l->mu);
  h->next = l->first;
  if (h->next) h->next->prev = h;
  l->first = h;
  l->handles++;
  pthread_mutex_unlock(&l->mu);
}

void handle_unregister(struct open_handle *h) {
  struct handle_list *l = h->in;
  pthread_mutex_lock(&l->mu);
  if (!handle_revoked(h)) {
    unlink_handle(h);
    l->releasing++;
    pthread_mutex_unlock(&l->mu);
    h->release(h);
    pthread_mutex_lock(&l->mu);
    if (--l->releasing == 0) pthread_cond_broadcast(&l->released);
  }
  l->handles--;
  leave(l);
}

unsigned handle_list_close(struct handle_list *l) {
  unsigned n = 0;
  if (!l) return 0;
  pthread_mutex_lock(&l->mu);
  while (l->first || l->releasing) {
    struct open_handle *h = l->first;
    unsigned idle = 0;
    if (!h) {
      pthread_cond_wait(&l->released, &l->mu);
    } else if (atomic_compare_exchange_strong(&h->uses, &idle, HANDLE_REVOKED)) {
      unlink_handle(h);
      h->release(h);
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
