/* See tracking_table.h. */
#include "replication/server/resp/notify/tracking_table.h"

#include <search.h>
#include <stdlib.h>

#include "wal/base/hash.h"

#define BUCKETS 16384u
#define INTEREST_BYTES 112u /* of TRACKING_OVERHEAD_BYTES: the struct and its tree node */

/* It exists while a client is interested in it. */
struct name {
  enum interest_kind kind;
  uint32_t hash;
  struct slice text;
  void *by_client; /* a tree of its interests */
  LIST_HEAD(, interest) interests;
};

struct interest {
  struct table_client *client;
  struct name *name;
  LIST_ENTRY(interest) of_name, of_client;
  TAILQ_ENTRY(interest) by_age;
};

void tracking_table_init(struct tracking_table *t) {
  *t = (struct tracking_table){0};
  TAILQ_INIT(&t->by_age);
}

/* ---- names ----------------------------------------------------------------------------------------- */

static int compare_names(const void *left, const void *right) {
  const struct name *a = left, *b = right;
  if (a->hash != b->hash) return a->hash < b->hash ? -1 : 1;
  if (a->kind != b->kind) return a->kind < b->kind ? -1 : 1;
  if (a->text.n != b->text.n) return a->text.n < b->text.n ? -1 : 1;
  return a->text.n ? memcmp(a->text.data, b->text.data, a->text.n) : 0;
}

static struct name name_of(enum interest_kind kind, struct slice text) {
  return (struct name){.kind = kind, .hash = (uint32_t)hash64(text.data, text.n), .text = text};
}

static struct name *find_name(const struct tracking_table *t, struct name wanted) {
  void *const *node = t->buckets ? tfind(&wanted, &t->buckets[wanted.hash % BUCKETS], compare_names) : NULL;
  return node ? *node : NULL;
}

static size_t name_bytes(const struct name *name) {
  return TRACKING_OVERHEAD_BYTES - INTEREST_BYTES + name->text.n;
}

static void free_buckets_if_empty(struct tracking_table *t) {
  if (t->names[INTEREST_KEY] || t->names[INTEREST_PREFIX]) return;
  free((void *)t->buckets);
  t->buckets = NULL;
}

static struct name *open_name(struct tracking_table *t, struct name wanted) {
  struct name *name = find_name(t, wanted);
  if (name) return name;
  if (!t->buckets) t->buckets = (void **)calloc(BUCKETS, sizeof *t->buckets);
  if (t->buckets && (name = malloc(sizeof *name + wanted.text.n))) {
    *name = wanted;
    name->text.data = (const uint8_t *)(name + 1);
    if (wanted.text.n) memcpy(name + 1, wanted.text.data, wanted.text.n);
  }
  if (!name || !tsearch(name, &t->buckets[name->hash % BUCKETS], compare_names)) {
    free(name);
    free_buckets_if_empty(t);
    return NULL;
  }
  t->names[name->kind]++;
  t->bytes[name->kind] += name_bytes(name);
  if (name->kind == INTEREST_PREFIX) t->prefix_lengths[name->text.n]++;
  return name;
}

static void close_name(struct tracking_table *t, struct name *name) {
  if (!LIST_EMPTY(&name->interests)) return;
  tdelete(name, &t->buckets[name->hash % BUCKETS], compare_names);
  t->names[name->kind]--;
  t->bytes[name->kind] -= name_bytes(name);
  if (name->kind == INTEREST_PREFIX) t->prefix_lengths[name->text.n]--;
  free(name);
  free_buckets_if_empty(t);
}

/* ---- interests ------------------------------------------------------------------------------------- */

static int compare_clients(const void *left, const void *right) {
  const uintptr_t a = (uintptr_t)((const struct interest *)left)->client;
  const uintptr_t b = (uintptr_t)((const struct interest *)right)->client;
  return (a > b) - (a < b);
}

static struct interest *find_interest(const struct name *name, struct table_client *client) {
  void *const *node = name ? tfind(&(struct interest){.client = client}, &name->by_client, compare_clients) : NULL;
  return node ? *node : NULL;
}

static struct interest *create_interest(struct tracking_table *t, struct name *name, struct table_client *client) {
  struct interest *i = malloc(sizeof *i);
  if (i) *i = (struct interest){.client = client, .name = name};
  if (!i || !tsearch(i, &name->by_client, compare_clients)) {
    free(i);
    close_name(t, name);
    return NULL;
  }
  LIST_INSERT_HEAD(&name->interests, i, of_name);
  LIST_INSERT_HEAD(&client->interests[name->kind], i, of_client);
  t->interests[name->kind]++;
  t->bytes[name->kind] += INTEREST_BYTES;
  return i;
}

static void remove_interest(struct tracking_table *t, struct interest *i) {
  struct name *name = i->name;
  tdelete(i, &name->by_client, compare_clients);
  LIST_REMOVE(i, of_name);
  LIST_REMOVE(i, of_client);
  if (name->kind == INTEREST_KEY) TAILQ_REMOVE(&t->by_age, i, by_age);
  t->interests[name->kind]--;
  t->bytes[name->kind] -= INTEREST_BYTES;
  free(i);
  close_name(t, name);
}

bool tracking_table_add(struct tracking_table *t, struct table_client *client, enum interest_kind kind,
                        struct slice text) {
  struct name *name = open_name(t, name_of(kind, text));
  struct interest *i = find_interest(name, client);
  if (i && kind == INTEREST_KEY) TAILQ_REMOVE(&t->by_age, i, by_age);
  if (!i && name) i = create_interest(t, name, client);
  if (i && kind == INTEREST_KEY) TAILQ_INSERT_TAIL(&t->by_age, i, by_age);
  return i != NULL;
}

void tracking_table_remove_key(struct tracking_table *t, struct table_client *client, struct slice key) {
  struct interest *i = find_interest(find_name(t, name_of(INTEREST_KEY, key)), client);
  if (i) remove_interest(t, i);
}

bool tracking_table_remove_any(struct tracking_table *t, struct table_client *client, enum interest_kind kind) {
  struct interest *i = LIST_FIRST(&client->interests[kind]);
  if (!i) return false;
  remove_interest(t, i);
  return true;
}

static void tell_prefix(const struct tracking_table *t, struct slice key, size_t n, interest_fn tell, void *arg) {
  const struct name *name = find_name(t, name_of(INTEREST_PREFIX, (struct slice){key.data, n}));
  for (struct interest *i = name ? LIST_FIRST(&name->interests) : NULL; i; i = LIST_NEXT(i, of_name))
    tell(arg, i->client, key, name->hash | 1);
}

void tracking_table_key_changed(struct tracking_table *t, struct slice key, interest_fn tell, void *arg) {
  for (size_t n = 0, left = t->names[INTEREST_PREFIX]; left && n <= key.n; left -= t->prefix_lengths[n++])
    if (t->prefix_lengths[n]) tell_prefix(t, key, n, tell, arg);
  const struct name *name = t->names[INTEREST_KEY] ? find_name(t, name_of(INTEREST_KEY, key)) : NULL;
  for (struct interest *i = name ? LIST_FIRST(&name->interests) : NULL, *next; i; i = next) {
    next = LIST_NEXT(i, of_name);
    tell(arg, i->client, key, 0);
    if (!i->client->keeps_interests) remove_interest(t, i);
  }
}

bool tracking_table_evict(struct tracking_table *t, interest_fn tell, void *arg) {
  struct interest *i = TAILQ_FIRST(&t->by_age);
  if (!i) return false;
  tell(arg, i->client, i->name->text, 0);
  remove_interest(t, i);
  return true;
}

const struct interest *tracking_table_next_prefix(const struct table_client *client, const struct interest *after,
                                                  struct slice *name) {
  const struct interest *i = after ? LIST_NEXT(after, of_client) : LIST_FIRST(&client->interests[INTEREST_PREFIX]);
  if (i) *name = i->name->text;
  return i;
}
