#include "tests/support/faults/fault_env.h"

#include <pthread.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <string.h>

#include "wal/base/status.h"

struct fault {
  unsigned calls, at;
  int rc;
  bool sticky;
  unsigned meanwhile_at;
  void (*meanwhile)(void *);
  void *arg;
};

struct fault_env {
  struct env env;
  struct env *base;
  pthread_mutex_t mu;
  struct fault faults[FAULT_OPS];
  bool own_boot;
  uint8_t boot;
  const char *only;
  const char *hold;
  unsigned held;
  pthread_cond_t go_on;
  const char *bad_path; /* bytes [bad_from, bad_to) of it can't be read */
  uint64_t bad_from, bad_to;
  bool copies, says_so;
  uint64_t left; /* bytes, in whole blocks */
  atomic_uint_fast64_t ahead_ns;
};

struct env_file {
  struct fault_env *f;
  struct env_file *base;
  char *path;
};

static struct fault_env *of(struct env *env) {
  return (struct fault_env *)env;
}

static int check(struct fault_env *f, enum fault_op op, const char *path) {
  static const char *const names[] = {"open",     "pread",  "pwritev", "fdatasync", "allocate",
                                      "truncate", "rename", "unlink",  "sync_dir"};
  pthread_mutex_lock(&f->mu);
  while (f->hold && strstr(path, f->hold)) {
    f->held++;
    pthread_cond_wait(&f->go_on, &f->mu);
    f->held--;
  }
  struct fault *t = &f->faults[op];
  void (*meanwhile)(void *) = NULL;
  int rc = DW_OK;
  /* What the engine notes in LOCK now and then is nobody's write. */
  const bool counts = f->only ? strstr(path, f->only) != NULL : op != FAULT_PWRITEV || !strstr(path, "/LOCK");
  if (counts) {
    t->calls++;
    if (t->at && (t->calls == t->at || (t->sticky && t->calls > t->at))) rc = t->rc;
    if (t->calls == t->meanwhile_at) meanwhile = t->meanwhile;
  }
  void *arg = t->arg;
  pthread_mutex_unlock(&f->mu);
  if (meanwhile) meanwhile(arg);
  return rc ? dw_fail(rc, "%s %s: injected fault", names[op], path) : DW_OK;
}

/* ---- a disk that copies on write; mu held ------------------------------------------------------------------- */

#define BLOCK 4096u
static uint64_t blocks(uint64_t bytes) {
  return (bytes + BLOCK - 1) / BLOCK * BLOCK;
}

static uint64_t size_of(struct env *base, struct env_file *file) {
  uint64_t n = 0;
  return base->ops->size(file, &n) ? 0 : blocks(n);
}

static uint64_t size_at(struct env *base, const char *path) {
  struct env_file *file;
  if (base->ops->open(base, path, ENV_READ, &file)) return 0;
  uint64_t n = size_of(base, file);
  base->ops->close(file);
  return n;
}

/* The first `most` bytes of it. */
static int write_part(struct env_file *base, struct env *env, uint64_t off, const struct iovec *iov, int n,
                      size_t most) {
  int rc = DW_OK;
  for (int i = 0; rc == DW_OK && i < n && most > 0; i++) {
    struct iovec part = iov[i];
    if (part.iov_len > most) part.iov_len = most;
    rc = env->ops->pwritev(base, off, &part, 1);
    off += part.iov_len;
    most -= part.iov_len;
  }
  return rc;
}

static int write_copying(struct fault_env *f, struct env_file *file, const char *path, uint64_t off,
                         const struct iovec *iov, int n) {
  size_t total = 0;
  for (int i = 0; i < n; i++) total += iov[i].iov_len;
  uint64_t had = size_of(f->base, file), from = off / BLOCK * BLOCK;
  bool fits = blocks(off + total) - from <= f->left;
  uint64_t most = fits ? total : from + f->left > off ? from + f->left - off : 0;
  int rc = write_part(file, f->base, off, iov, n, (size_t)most);
  f->left -= size_of(f->base, file) - had;
  return rc || fits ? rc : dw_fail(DW_NO_SPACE, "pwritev %s: no space to copy on write", path);
}

static int wrap(struct fault_env *f, struct env_file *base, const char *path, struct env_file **out) {
  struct env_file *file = malloc(sizeof *file);
  *file = (struct env_file){f, base, strdup(path)};
  *out = file;
  return DW_OK;
}

static int f_open(struct env *env, const char *path, enum env_open_mode mode, struct env_file **out) {
  struct env_file *base;
  int rc = check(of(env), FAULT_OPEN, path);
  if (rc == DW_OK) rc = of(env)->base->ops->open(of(env)->base, path, mode, &base);
  return rc ? rc : wrap(of(env), base, path, out);
}
static void f_close(struct env_file *x) {
  if (!x) return;
  x->f->base->ops->close(x->base);
  free(x->path);
  free(x);
}
static int f_pread(struct env_file *x, uint64_t off, void *buf, size_t n, size_t *got) {
  struct fault_env *f = x->f;
  int rc = check(f, FAULT_PREAD, x->path);
  pthread_mutex_lock(&f->mu);
  bool bad = f->bad_path && strstr(x->path, f->bad_path) && off < f->bad_to && off + n > f->bad_from;
  pthread_mutex_unlock(&f->mu);
  if (rc == DW_OK && bad) rc = dw_fail(DW_IO, "pread %s: bad sector", x->path);
  return rc ? rc : x->f->base->ops->pread(x->base, off, buf, n, got);
}
static int f_pwritev(struct env_file *x, uint64_t off, const struct iovec *iov, int n) {
  struct fault_env *f = x->f;
  int rc = check(f, FAULT_PWRITEV, x->path);
  if (rc == DW_OK) {
    pthread_mutex_lock(&f->mu);
    bool copies = f->copies;
    if (copies) rc = write_copying(f, x->base, x->path, off, iov, n);
    pthread_mutex_unlock(&f->mu);
    return copies ? rc : f->base->ops->pwritev(x->base, off, iov, n);
  }
  size_t total = 0;
  for (int i = 0; i < n; i++) total += iov[i].iov_len;
  (void)write_part(x->base, f->base, off, iov, n, total / 2);
  return dw_fail(rc, "pwritev %s: injected fault", x->path);
}
static int f_fdatasync(struct env_file *x) {
  int rc = check(x->f, FAULT_FDATASYNC, x->path);
  return rc ? rc : x->f->base->ops->fdatasync(x->base);
}
static int f_size(struct env_file *x, uint64_t *n) {
  return x->f->base->ops->size(x->base, n);
}
static int f_truncate(struct env_file *x, uint64_t n) {
  struct fault_env *f = x->f;
  int rc = check(f, FAULT_TRUNCATE, x->path);
  pthread_mutex_lock(&f->mu);
  uint64_t had = f->copies ? size_of(f->base, x->base) : 0;
  if (rc == DW_OK) rc = f->base->ops->truncate(x->base, n);
  if (f->copies) f->left += had - size_of(f->base, x->base); /* nothing makes a file longer by this */
  pthread_mutex_unlock(&f->mu);
  return rc;
}
static int f_allocate(struct env_file *x, uint64_t n) {
  struct fault_env *f = x->f;
  int rc = check(f, FAULT_ALLOCATE, x->path);
  pthread_mutex_lock(&f->mu);
  uint64_t had = f->copies ? size_of(f->base, x->base) : 0;
  if (rc == DW_OK && f->copies && blocks(n) > had + f->left)
    rc = dw_fail(DW_NO_SPACE, "allocate %s: no space", x->path);
  if (rc == DW_OK) rc = f->base->ops->allocate(x->base, n);
  if (f->copies) f->left -= size_of(f->base, x->base) - had;
  pthread_mutex_unlock(&f->mu);
  return rc;
}
static int f_disk_space(struct env *env, const char *path, struct env_space *out) {
  struct fault_env *f = of(env);
  struct env *base = f->base;
  pthread_mutex_lock(&f->mu);
  bool ours = f->copies && f->says_so;
  if (ours) *out = (struct env_space){f->left, 1ull << 40, true};
  pthread_mutex_unlock(&f->mu);
  if (ours) return DW_OK;
  return base->ops->disk_space ? base->ops->disk_space(base, path, out) : dw_fail(DW_UNSUPPORTED, "not known");
}
static int f_rename(struct env *env, const char *from, const char *to) {
  struct fault_env *f = of(env);
  int rc = check(f, FAULT_RENAME, from);
  pthread_mutex_lock(&f->mu);
  uint64_t replaced = f->copies ? size_at(f->base, to) : 0;
  if (rc == DW_OK) rc = f->base->ops->rename(f->base, from, to);
  if (rc == DW_OK) f->left += replaced;
  pthread_mutex_unlock(&f->mu);
  return rc;
}
static int f_unlink(struct env *env, const char *path) {
  struct fault_env *f = of(env);
  int rc = check(f, FAULT_UNLINK, path);
  pthread_mutex_lock(&f->mu);
  uint64_t removed = f->copies ? size_at(f->base, path) : 0;
  if (rc == DW_OK) rc = f->base->ops->unlink(f->base, path);
  if (rc == DW_OK) f->left += removed;
  pthread_mutex_unlock(&f->mu);
  return rc;
}
static int f_mkdir(struct env *env, const char *path) {
  return of(env)->base->ops->mkdir(of(env)->base, path);
}
static int f_rmdir(struct env *env, const char *path) {
  return of(env)->base->ops->rmdir(of(env)->base, path);
}
static int f_sync_dir(struct env *env, const char *path) {
  int rc = check(of(env), FAULT_SYNC_DIR, path);
  return rc ? rc : of(env)->base->ops->sync_dir(of(env)->base, path);
}
static int f_list(struct env *env, const char *path, int (*fn)(void *, const char *, bool), void *arg) {
  return of(env)->base->ops->list(of(env)->base, path, fn, arg);
}
static int f_exists(struct env *env, const char *path, bool *yes) {
  return of(env)->base->ops->exists(of(env)->base, path, yes);
}
static int f_lock(struct env *env, const char *path, struct env_file **out) {
  struct env_file *base;
  int rc = of(env)->base->ops->lock(of(env)->base, path, &base);
  return rc ? rc : wrap(of(env), base, path, out);
}
static void f_unlock(struct env_file *x) {
  x->f->base->ops->unlock(x->base);
  free(x->path);
  free(x);
}
static int f_locked(struct env *env, const char *path, bool *yes) {
  return of(env)->base->ops->locked(of(env)->base, path, yes);
}
static uint64_t f_mono(struct env *env) {
  return of(env)->base->ops->mono_ns(of(env)->base) + atomic_load(&of(env)->ahead_ns);
}
static uint64_t f_wall(struct env *env) {
  return of(env)->base->ops->wall_ns(of(env)->base);
}
static int f_random(struct env *env, void *buf, size_t n) {
  return of(env)->base->ops->random(of(env)->base, buf, n);
}
static bool f_boot(struct env *env, uint8_t id[16]) {
  if (!of(env)->own_boot) return of(env)->base->ops->boot_id(of(env)->base, id);
  memset(id, of(env)->boot, 16);
  return of(env)->boot != 0;
}

struct fault_env *fault_env_create(struct env *base) {
  static const struct env_ops ops = {.open = f_open,
                                     .close = f_close,
                                     .pread = f_pread,
                                     .pwritev = f_pwritev,
                                     .fdatasync = f_fdatasync,
                                     .size = f_size,
                                     .truncate = f_truncate,
                                     .allocate = f_allocate,
                                     .disk_space = f_disk_space,
                                     .rename = f_rename,
                                     .unlink = f_unlink,
                                     .mkdir = f_mkdir,
                                     .rmdir = f_rmdir,
                                     .sync_dir = f_sync_dir,
                                     .list = f_list,
                                     .exists = f_exists,
                                     .lock = f_lock,
                                     .unlock = f_unlock,
                                     .locked = f_locked,
                                     .mono_ns = f_mono,
                                     .wall_ns = f_wall,
                                     .random = f_random,
                                     .boot_id = f_boot};
  struct fault_env *f = calloc(1, sizeof *f);
  f->env.ops = &ops;
  f->base = base;
  pthread_mutex_init(&f->mu, NULL);
  pthread_cond_init(&f->go_on, NULL);
  return f;
}

void fault_env_destroy(struct fault_env *f) {
  if (!f) return;
  pthread_mutex_destroy(&f->mu);
  pthread_cond_destroy(&f->go_on);
  free(f);
}

struct env *fault_env_env(struct fault_env *f) {
  return &f->env;
}

void fault_env_fail(struct fault_env *f, enum fault_op op, unsigned nth, int rc, bool sticky) {
  pthread_mutex_lock(&f->mu);
  struct fault *t = &f->faults[op];
  t->at = nth ? t->calls + nth : 0;
  t->rc = rc;
  t->sticky = sticky;
  pthread_mutex_unlock(&f->mu);
}

void fault_env_meanwhile(struct fault_env *f, enum fault_op op, unsigned nth, void (*fn)(void *), void *arg) {
  pthread_mutex_lock(&f->mu);
  struct fault *t = &f->faults[op];
  t->meanwhile_at = t->calls + nth;
  t->meanwhile = fn;
  t->arg = arg;
  pthread_mutex_unlock(&f->mu);
}

unsigned fault_env_calls(struct fault_env *f, enum fault_op op) {
  pthread_mutex_lock(&f->mu);
  unsigned n = f->faults[op].calls;
  pthread_mutex_unlock(&f->mu);
  return n;
}

void fault_env_boot(struct fault_env *f, uint8_t id) {
  f->own_boot = true;
  f->boot = id;
}

void fault_env_bad_sector(struct fault_env *f, const char *path, uint64_t from, uint64_t to) {
  pthread_mutex_lock(&f->mu);
  f->bad_path = path;
  f->bad_from = from;
  f->bad_to = to;
  pthread_mutex_unlock(&f->mu);
}

void fault_env_copies(struct fault_env *f, uint64_t left, bool said) {
  pthread_mutex_lock(&f->mu);
  f->copies = true;
  f->says_so = said;
  f->left = blocks(left);
  pthread_mutex_unlock(&f->mu);
}

void fault_env_advance(struct fault_env *f, uint64_t ns) {
  atomic_fetch_add(&f->ahead_ns, ns);
}

void fault_env_only(struct fault_env *f, const char *text) {
  pthread_mutex_lock(&f->mu);
  f->only = text;
  pthread_mutex_unlock(&f->mu);
}

void fault_env_hold(struct fault_env *f, const char *text) {
  pthread_mutex_lock(&f->mu);
  f->hold = text;
  pthread_cond_broadcast(&f->go_on);
  pthread_mutex_unlock(&f->mu);
}

unsigned fault_env_held(struct fault_env *f) {
  pthread_mutex_lock(&f->mu);
  unsigned n = f->held;
  pthread_mutex_unlock(&f->mu);
  return n;
}
