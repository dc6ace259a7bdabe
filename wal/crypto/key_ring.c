/* See key_ring.h. The serialized form is in engine/encryption/README.md. */
#include "wal/crypto/key_ring.h"

#include <inttypes.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>

#include "wal/base/process/fork_guard.h"
#include "wal/base/hash.h"
#include "wal/base/status.h"

#define HEADER_BYTES 32u /* magic, master key id, current key id, first use of the master key */
#define LABEL_BYTES 16u  /* key id, creation time */
#define ENTRY_BYTES ((size_t)LABEL_BYTES + GCM_NONCE_BYTES + CIPHER_KEY_BYTES + GCM_TAG_BYTES)
#define CHECKSUM_BYTES 8u
#define MAX_BYTES (HEADER_BYTES + KEY_RING_MAX_KEYS * ENTRY_BYTES + CHECKSUM_BYTES)

static const uint8_t magic[8] = {'D', 'W', 'K', 'E', 'Y', 'S', '0', '1'};

struct data_key {
  uint64_t id, created_ns;
  uint8_t key[CIPHER_KEY_BYTES];
};

/* The whole struct is in secret memory. Keys below `count` never change, so readers take no lock. */
struct key_ring {
  struct key_ring *next; /* in open_rings */
  struct env *env;
  char *dir; /* NULL: changes are not saved */
  char *file, *command;
  struct key_source source;
  pthread_mutex_t mu;         /* serializes changes, and guards the next four fields */
  struct master_keys masters; /* as the source last gave them */
  struct master_key wrapping; /* wraps the data keys; once there are some, only key_ring_rewrap changes it */
  struct master_key previous; /* lets key_ring_rewrap undo its change */
  uint64_t since_id;          /* the master key that since_ns is about */
  atomic_uint_fast64_t current, master_id, since_ns;
  atomic_size_t count;
  struct data_key keys[KEY_RING_MAX_KEYS];
};

/* Guarded by fork_guard_lock. The list lets every reader of log blocks decrypt them without being handed a ring. */
static struct key_ring *open_rings;

static const struct data_key *find_among(const struct key_ring *r, size_t count, uint64_t id) {
  while (count--)
    if (r->keys[count].id == id) return &r->keys[count];
  return NULL;
}

static const struct data_key *find(const struct key_ring *r, uint64_t id) {
  return r ? find_among(r, atomic_load(&r->count), id) : NULL;
}

#define WHERE_COPIES_ARE "from another node, or use the largest object in the folder keys/ of the cluster's archive"

static int missing(uint64_t id) {
  return dw_fail(DW_BAD_KEY,
                 "the data is encrypted with data key %016" PRIx64
                 ", which is not in the key ring. Give the master key "
                 "with --key-file or --key-command; if the file " KEY_RING_FILE " was lost, copy it " WHERE_COPIES_ARE,
                 id);
}

uint64_t key_ring_current(const struct key_ring *r) {
  return r ? atomic_load(&r->current) : 0;
}

uint64_t key_ring_master_id(const struct key_ring *r) {
  return r ? atomic_load(&r->master_id) : 0;
}

uint64_t key_ring_master_since_ns(const struct key_ring *r) {
  return r ? atomic_load(&r->since_ns) : 0;
}

int key_ring_check(const struct key_ring *r, uint64_t id) {
  return find(r, id) ? DW_OK : missing(id);
}

bool key_ring_at(const struct key_ring *r, size_t index, uint64_t *id, uint64_t *created_ns) {
  if (!r || index >= atomic_load(&r->count)) return false;
  *id = r->keys[index].id;
  *created_ns = r->keys[index].created_ns;
  return true;
}

int key_ring_derive(const struct key_ring *r, uint64_t id, const char *purpose, const void *salt, size_t salt_bytes,
                    uint8_t out[CIPHER_KEY_BYTES]) {
  const struct data_key *k = find(r, id);
  if (r) return k ? cipher_derive(k->key, purpose, salt, salt_bytes, out) : missing(id);
  uint8_t key[CIPHER_KEY_BYTES];
  fork_guard_lock();
  for (r = open_rings; r && !k; r = r->next) k = find(r, id);
  if (k) memcpy(key, k->key, sizeof key);
  fork_guard_unlock();
  const int rc = k ? cipher_derive(key, purpose, salt, salt_bytes, out) : missing(id);
  explicit_bzero(key, sizeof key);
  return rc;
}

int key_ring_cipher(const struct key_ring *r, uint64_t id, const char *purpose, const void *salt, size_t salt_bytes,
                    enum cipher_mode mode, struct cipher **out) {
  uint8_t key[CIPHER_KEY_BYTES];
  int rc = key_ring_derive(r, id, purpose, salt, salt_bytes, key);
  if (rc == DW_OK) rc = cipher_new(mode, key, out);
  explicit_bzero(key, sizeof key);
  return rc;
}

static int no_source(void) {
  return dw_fail(DW_BAD_KEY, "cannot wrap the data keys: no master key was given");
}

static uint64_t wrapping_since_ns(const struct key_ring *r) {
  return r->since_id == r->wrapping.id ? atomic_load(&r->since_ns) : r->env->ops->wall_ns(r->env);
}

/* A serialized ring with the same master key may have used it for longer. */
static void learn_first_use(struct key_ring *r, const uint8_t *header) {
  if (get_u64(header + 8) != r->wrapping.id) return;
  if (r->since_id != r->wrapping.id || get_u64(header + 24) < atomic_load(&r->since_ns))
    atomic_store(&r->since_ns, get_u64(header + 24));
  r->since_id = r->wrapping.id;
}

static int serialize(struct key_ring *r, size_t count, uint64_t current, struct buf *out) {
  const size_t n = HEADER_BYTES + count * ENTRY_BYTES;
  struct cipher *c = NULL;
  if (!r->masters.count) return no_source();
  int rc = buf_reserve(out, n + CHECKSUM_BYTES);
  if (rc == DW_OK) rc = cipher_new(CIPHER_GCM, r->wrapping.key, &c);
  if (rc) return rc;
  uint8_t *p = out->data + out->len;
  memcpy(p, magic, sizeof magic);
  put_u64(p + 8, r->wrapping.id);
  put_u64(p + 16, current);
  put_u64(p + 24, wrapping_since_ns(r));
  for (size_t i = 0; rc == DW_OK && i < count; i++) {
    uint8_t *entry = p + HEADER_BYTES + i * ENTRY_BYTES;
    put_u64(entry, r->keys[i].id);
    put_u64(entry + 8, r->keys[i].created_ns);
    rc = r->env->ops->random(r->env, entry + LABEL_BYTES, GCM_NONCE_BYTES);
    if (rc == DW_OK) rc = cipher_encrypt(c, entry, LABEL_BYTES, r->keys[i].key, CIPHER_KEY_BYTES, entry + LABEL_BYTES);
  }
  cipher_free(c);
  if (rc) return rc;
  put_u64(p + n, hash64(p, n));
  out->len += n + CHECKSUM_BYTES;
  return DW_OK;
}

/* Saves the first `count` keys, and then lets readers see them. */
static int publish(struct key_ring *r, size_t count, uint64_t current) {
  struct buf file = {0};
  const bool save = r->dir && count;
  int rc = save ? serialize(r, count, current, &file) : DW_OK;
  if (rc == DW_OK && save) rc = env_write_file_atomic(r->env, r->dir, KEY_RING_FILE, file.data, file.len);
  buf_free(&file);
  if (rc) return rc;
  if (count) {
    atomic_store(&r->since_ns, wrapping_since_ns(r));
    r->since_id = r->wrapping.id;
  }
  atomic_store(&r->count, count);
  atomic_store(&r->current, current);
  atomic_store(&r->master_id, r->wrapping.id);
  return DW_OK;
}

static int damaged(void) {
  return dw_fail(DW_BAD_KEY, "the key ring is damaged or was written by a newer release. The data is intact; copy the "
                             "file " KEY_RING_FILE " " WHERE_COPIES_ARE);
}

static int full(void) {
  return dw_fail(DW_INVALID, "cannot add a data key: the key ring has reached its limit of %u keys", KEY_RING_MAX_KEYS);
}

int key_ring_peek(const void *wrapped, size_t n, uint64_t *master_id, uint64_t *current) {
  const uint8_t *p = wrapped;
  if (n < HEADER_BYTES + CHECKSUM_BYTES || n > MAX_BYTES || (n - HEADER_BYTES - CHECKSUM_BYTES) % ENTRY_BYTES ||
      memcmp(p, magic, sizeof magic) != 0 || get_u64(p + n - CHECKSUM_BYTES) != hash64(p, n - CHECKSUM_BYTES))
    return damaged();
  *master_id = get_u64(p + 8);
  *current = get_u64(p + 16);
  return DW_OK;
}

bool key_ring_lists(const void *wrapped, size_t n, uint64_t id) {
  for (size_t at = HEADER_BYTES; at + ENTRY_BYTES <= n; at += ENTRY_BYTES)
    if (get_u64((const uint8_t *)wrapped + at) == id) return true;
  return false;
}

static const struct master_key *find_in_source(const struct key_ring *r, uint64_t id) {
  for (size_t i = 0; i < r->masters.count; i++)
    if (r->masters.keys[i].id == id) return &r->masters.keys[i];
  return NULL;
}

static const struct master_key *find_master(const struct key_ring *r, uint64_t id) {
  return r->masters.count && r->wrapping.id == id ? &r->wrapping : find_in_source(r, id);
}

static uint64_t sum_of_master_ids(const struct key_ring *r) {
  uint64_t sum = 0;
  for (size_t i = 0; i < r->masters.count; i++) sum += r->masters.keys[i].id;
  return sum;
}

const struct key_source *key_ring_source(const struct key_ring *r) {
  return &r->source;
}

bool key_ring_source_changed(struct key_ring *r) {
  pthread_mutex_lock(&r->mu);
  const uint64_t before = sum_of_master_ids(r);
  const bool changed = master_keys_read(&r->source, &r->masters) == DW_OK && sum_of_master_ids(r) != before;
  pthread_mutex_unlock(&r->mu);
  return changed;
}

/* Call it before data first depends on a master key: a key that exists only in this process is lost at the next
 * restart. A source that cannot be read twice, such as a pipe, passes. */
static int check_source_repeats(struct key_ring *r, uint64_t id) {
  if (master_keys_read(&r->source, &r->masters) || find_in_source(r, id)) return DW_OK;
  return dw_fail(DW_BAD_KEY,
                 "no key was changed: the master key was %016" PRIx64 " and is now %016" PRIx64
                 ". A key command must print the same key each time. If you replaced the key, restart the node",
                 id, r->masters.keys[0].id);
}

static int master_cipher(struct key_ring *r, uint64_t id, struct cipher **out) {
  const int rc = find_master(r, id) ? DW_OK : master_keys_read(&r->source, &r->masters);
  if (rc) return dw_fail_prefix(rc, "the data is encrypted and needs master key %016" PRIx64, id);
  const struct master_key *m = find_master(r, id);
  if (m) return cipher_new(CIPHER_GCM, m->key, out);
  return dw_fail(DW_BAD_KEY,
                 "wrong master key: the data needs master key %016" PRIx64 ", but the given key is %016" PRIx64
                 ". Add the right key to the key file or to the key command's output",
                 id, r->masters.keys[0].id);
}

static int merge(struct key_ring *r, const uint8_t *p, size_t n) {
  uint64_t master_id = 0, current = 0;
  struct cipher *c = NULL;
  size_t count = atomic_load(&r->count);
  int rc = key_ring_peek(p, n, &master_id, &current);
  for (size_t at = HEADER_BYTES; rc == DW_OK && at + CHECKSUM_BYTES < n; at += ENTRY_BYTES) {
    if (find_among(r, count, get_u64(p + at))) continue;
    rc = count == KEY_RING_MAX_KEYS ? full() : c ? DW_OK : master_cipher(r, master_id, &c);
    if (rc) break;
    struct data_key *k = &r->keys[count++];
    k->id = get_u64(p + at);
    k->created_ns = get_u64(p + at + 8);
    if (!cipher_decrypt(c, p + at, LABEL_BYTES, p + at + LABEL_BYTES, CIPHER_KEY_BYTES, k->key)) rc = damaged();
  }
  cipher_free(c);
  if (rc == DW_OK && count == atomic_load(&r->count)) learn_first_use(r, p);
  if (rc || count == atomic_load(&r->count)) return rc;
  if (!find_among(r, count, current)) return damaged();
  if (!atomic_load(&r->count)) r->wrapping = r->masters.keys[0]; /* the source may have been corrected since the open */
  learn_first_use(r, p);
  return publish(r, count, find(r, current) ? atomic_load(&r->current) : current);
}

int key_ring_merge(struct key_ring *r, const void *wrapped, size_t n) {
  pthread_mutex_lock(&r->mu);
  const int rc = merge(r, wrapped, n);
  pthread_mutex_unlock(&r->mu);
  return rc;
}

static int generate(struct key_ring *r) {
  const size_t count = atomic_load(&r->count);
  if (count == KEY_RING_MAX_KEYS) return full();
  struct data_key *k = &r->keys[count];
  int rc = !r->masters.count ? no_source() : count ? DW_OK : check_source_repeats(r, r->wrapping.id);
  if (rc == DW_OK) rc = r->env->ops->random(r->env, k, sizeof *k);
  k->id |= 1; /* 0 means "not encrypted" */
  k->created_ns = r->env->ops->wall_ns(r->env);
  return rc ? rc : publish(r, count + 1, k->id);
}

int key_ring_generate(struct key_ring *r) {
  pthread_mutex_lock(&r->mu);
  const int rc = generate(r);
  pthread_mutex_unlock(&r->mu);
  return rc;
}

int key_ring_rewrap(struct key_ring *r) {
  pthread_mutex_lock(&r->mu);
  r->previous = r->wrapping;
  int rc = master_keys_read(&r->source, &r->masters);
  if (rc == DW_OK) r->wrapping = r->masters.keys[0];
  if (rc == DW_OK && r->wrapping.id != r->previous.id) rc = check_source_repeats(r, r->wrapping.id);
  if (rc == DW_OK) rc = publish(r, atomic_load(&r->count), atomic_load(&r->current));
  if (rc) r->wrapping = r->previous;
  explicit_bzero(&r->previous, sizeof r->previous);
  pthread_mutex_unlock(&r->mu);
  return rc;
}

int key_ring_export(struct key_ring *r, struct buf *out) {
  pthread_mutex_lock(&r->mu);
  const int rc = serialize(r, atomic_load(&r->count), atomic_load(&r->current), out);
  pthread_mutex_unlock(&r->mu);
  return rc;
}

int key_ring_write_file(struct key_ring *r, const char *dir) {
  struct buf file = {0};
  int rc = key_ring_export(r, &file);
  if (rc == DW_OK) rc = env_write_file_atomic(r->env, dir, KEY_RING_FILE, file.data, file.len);
  buf_free(&file);
  return rc;
}

int key_ring_take_file(struct env *env, const char *dir, int (*take)(void *, const void *, size_t), void *arg) {
  char path[4200];
  uint8_t *bytes = NULL;
  size_t n = 0;
  bool exists = false;
  snprintf(path, sizeof path, "%s/" KEY_RING_FILE, dir);
  int rc = env->ops->exists(env, path, &exists);
  if (rc || !exists) return rc;
  rc = env_read_file(env, path, MAX_BYTES, &bytes, &n);
  if (rc == DW_OK) rc = take(arg, bytes, n);
  free(bytes);
  return rc ? rc : env->ops->unlink(env, path);
}

static int copy_source(struct key_ring *r, const struct key_source *s) {
  r->source = *s;
  if (s->file && !(r->source.file = r->file = strdup(s->file))) return dw_fail_nomem(strlen(s->file));
  if (s->command && !(r->source.command = r->command = strdup(s->command))) return dw_fail_nomem(strlen(s->command));
  const int rc = master_keys_read(&r->source, &r->masters);
  r->wrapping = r->masters.keys[0];
  atomic_store(&r->master_id, r->wrapping.id);
  return rc;
}

static int load(struct key_ring *r, const char *dir) {
  char path[4200];
  uint8_t *bytes = NULL;
  size_t n = 0;
  bool exists = false;
  snprintf(path, sizeof path, "%s/" KEY_RING_FILE, dir);
  int rc = r->env->ops->exists(r->env, path, &exists);
  if (rc || !exists) return rc;
  rc = env_read_file(r->env, path, MAX_BYTES, &bytes, &n);
  if (rc == DW_CORRUPT) rc = damaged();
  if (rc == DW_OK) rc = merge(r, bytes, n);
  const struct master_key *used = rc == DW_OK && bytes ? find_master(r, get_u64(bytes + 8)) : NULL;
  if (used) r->wrapping = *used;
  if (used) learn_first_use(r, bytes);
  atomic_store(&r->master_id, r->wrapping.id);
  free(bytes);
  return rc ? dw_fail_prefix(rc, "%s", path) : DW_OK;
}

int key_ring_open(struct env *env, const char *dir, bool writable, const struct key_source *source,
                  struct key_ring **out) {
  struct key_ring *r = secret_new(sizeof *r);
  if (!r) return dw_fail_nomem(sizeof *r);
  r->env = env;
  pthread_mutex_init(&r->mu, NULL);
  fork_guard_lock();
  r->next = open_rings;
  open_rings = r;
  fork_guard_unlock();
  int rc = key_source_set(source) ? copy_source(r, source) : DW_OK;
  if (rc == DW_OK && dir) rc = load(r, dir);
  if (rc == DW_OK && dir && writable && !(r->dir = strdup(dir))) rc = dw_fail_nomem(strlen(dir));
  if (rc)
    key_ring_close(r);
  else
    *out = r;
  return rc;
}

void key_ring_close(struct key_ring *r) {
  if (!r) return;
  fork_guard_lock();
  struct key_ring **link = &open_rings;
  while (*link != r) link = &(*link)->next;
  *link = r->next;
  fork_guard_unlock();
  pthread_mutex_destroy(&r->mu);
  free(r->dir);
  free(r->file);
  free(r->command);
  secret_free(r, sizeof *r);
}
