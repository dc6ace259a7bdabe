/* See tracking_table.h. */
#include "replication/server/resp/notify/tracking_table.h"

#include <search.h>
#include <stdlib.h>

#include "wal/base/index/key_hash.h"

#define INTEREST_BYTES 112u /* of TRACKING_OVERHEAD_BYTES: the struct and its tree node */

/* It exists while a client is interested in it. */
struct name {
  struct hash_link link;
  enum interest_kind kind;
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

static struct name *find_name(const struct tracking_table *t, enum interest_kind kind, struct slice text) {
  struct name *name = hash_index_first(&t->by_name, key_hash(text.data, text.n));
  while (name && (name->kind != kind || !slice_equal(name->text, text))) name = hash_index_next(&name->link);
  return name;
}

static size_t name_bytes(const struct name *name) {
  return TRACKING_OVERHEAD_BYTES - INTEREST_BYTES + name->text.n;
}

static struct name *open_name(struct tracking_table *t, enum interest_kind kind, struct slice text) {
  struct name *name = find_name(t, kind, text);
  if (name) return name;
  name = malloc(sizeof *name + text.n);
  if (!name || !hash_index_reserve(&t->by_name, 1)) {
    free(name);
    return NULL;
  }
  *name = (struct name){.kind = kind, .text = {(const uint8_t *)(name + 1), text.n}};
  if (text.n) memcpy(name + 1, text.data, text.n);
  hash_index_add(&t->by_name, &name->link, key_hash(text.data, text.n));
  t->names[name->kind]++;
  t->bytes[name->kind] += name_bytes(name);
  if (name->kind == INTEREST_PREFIX) t->prefix_lengths[name->text.n]++;
  return name;
}

static void close_name(struct tracking_table *t, struct name *name) {
  if (!LIST_EMPTY(&name->interests)) return;
  hash_index_remove(&t->by_name, &name->link);
  t->names[name->kind]--;
  t->bytes[name->kind] -= name_bytes(name);
  if (name->kind == INTEREST_PREFIX) t->prefix_lengths[name->text.n]--;
  free(name);
  if (!t->by_name.count) hash_index_free(&t->by_name);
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
  struct name *name = open_name(t, kind, text);
  struct interest *i = find_interest(name, client);
  if (i && kind == INTEREST_KEY) TAILQ_REMOVE(&t->by_age, i, by_age);
  if (!i && name) i = create_interest(t, name, client);
  if (i && kind == INTEREST_KEY) TAILQ_INSERT_TAIL(&t->by_age, i, by_age);
  return i != NULL;
}

void tracking_table_remove_key(struct tracking_table *t, struct table_client *client, struct slice key) {
  struct interest *i = find_interest(find_name(t, INTEREST_KEY, key), client);
  if (i) remove_interest(t, i);
}

bool tracking_table_remove_any(struct tracking_table *t, struct table_client *client, enum interest_kind kind) {
  struct interest *i = LIST_FIRST(&client->interests[kind]);
  if (!i) return false;
  remove_interest(t, i);
  return true;
}

static void tell_prefix(const struct tracking_table *t, struct slice key, size_t n, interest_fn tell, void *arg) {
  const struct name *name = find_name(t, INTEREST_PREFIX, (struct slice){key.data, n});
  for (struct interest *i = name ? LIST_FIRST(&name->interests) : NULL; i; i = LIST_NEXT(i, of_name))
    tell(arg, i->client, key, (uint32_t)name->link.hash | 1);
}

void tracking_table_key_changed(struct tracking_table *t, struct slice key, interest_fn tell, void *arg) {
  for (size_t n = 0, left = t->names[INTEREST_PREFIX]; left && n <= key.n; left -= t->prefix_lengths[n++])
    if (t->prefix_lengths[n]) tell_prefix(t, key, n, tell, arg);
  const struct name *name = t->names[INTEREST_KEY] ? find_name(t, INTEREST_KEY, key) : NULL;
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
