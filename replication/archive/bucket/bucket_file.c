/* An archive in a directory. Each object is a file with the object's name.
 *
 * A put writes a file with a random name in .incoming/, syncs it, renames it and syncs the directories above it. So
 * any number
 * of processes and machines can share the directory. The first put of a handle deletes files that a crash left in
 * .incoming/
 * more than a day ago. Names that begin with a dot (.incoming, .nfs*, .snapshot) are not listed.
 *
 * A delete also removes directories that become empty, because S3 has none. A concurrent put creates its directory
 * again.
 *
 * A file is reported as missing only if the marker file still exists afterwards, because the disk can be unmounted
 * at any time. */
#include <inttypes.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "replication/archive/bucket/bucket_internal.h"
#include "wal/base/service/clock.h"
#include "wal/base/status.h"

#define INCOMING ".incoming"
#define ABANDONED_AFTER_S 86400u
#define PIECE_BYTES ((size_t)8 << 20) /* bytes between two checks for cancellation */
#define PLACING_TRIES 32

struct folder {
  struct bucket bucket;
  struct env *env;
  char root[BUCKET_URL_MAX + 1];
  bool swept;
};

struct path {
  char text[BUCKET_URL_MAX + BUCKET_NAME_MAX + NAME_MAX + 8];
};

static struct path path_of(const struct folder *f, const char *name) {
  struct path p;
  snprintf(p.text, sizeof p.text, "%s/%s", f->root, name);
  return p;
}

/* Replaces `p` with its parent directory. Returns false if that is the archive's root. */
static bool go_up(const struct folder *f, struct path *p) {
  *strrchr(p->text, '/') = 0;
  return strlen(p->text) > strlen(f->root);
}

static struct env_place place_of(const struct folder *f, const char *name) {
  struct env_place at = {0};
  if (f->env->ops->place) (void)f->env->ops->place(f->env, f->root, name, &at);
  return at;
}

/* The second check makes sure that no mount has changed the directory meanwhile. */
static void note_missing_mark(struct folder *f) {
  struct marker_absence *absence = &f->bucket.marker_absence;
  const uint64_t dir_inode = place_of(f, ".").dir_inode;
  bool has_returned = false;
  if (f->env->ops->exists(f->env, path_of(f, BUCKET_MARK).text, &has_returned) || has_returned) return;
  if (!absence->since_ns) absence->since_ns = env_wall_ns(f->env);
  absence->dir_inode = dir_inode;
}

/* A disk that is mounted again brings another directory, with an old marker. Not every file system has birth times. */
static void note_returned_mark(struct folder *f) {
  struct marker_absence *absence = &f->bucket.marker_absence;
  const struct env_place at = place_of(f, BUCKET_MARK);
  f->bucket.has_new_marker |= (at.dir_inode && at.dir_inode == absence->dir_inode) || at.birth_ns > absence->since_ns;
  *absence = (struct marker_absence){0};
}

static int check_mark(struct folder *f) {
  bool there = false;
  int rc = f->env->ops->exists(f->env, path_of(f, BUCKET_MARK).text, &there);
  if (rc == DW_OK && !there) note_missing_mark(f);
  if (rc == DW_OK && there && f->bucket.marker_absence.since_ns) note_returned_mark(f);
  if (rc || there) return rc;
  return dw_fail(DW_IO, "%s is not an archive, or its disk is not mounted: the file " BUCKET_MARK " is missing",
                 f->bucket.url);
}

/* ---- sorted directory entries ---- */

struct names {
  char **at; /* directory names end with '/', so that they sort like the objects in them */
  size_t count, room;
  int rc;
};

static int take_name(void *arg, const char *name, bool is_dir) {
  struct names *all = arg;
  if (name[0] == '.' || strcmp(name, "lost+found") == 0) return 0;
  if (all->count == all->room) {
    size_t room = all->room ? all->room * 2 : 64;
    char **at = realloc(all->at, room * sizeof *at);
    if (!at) return all->rc = dw_fail_nomem(room * sizeof *at);
    all->at = at, all->room = room;
  }
  size_t n = strlen(name) + 2;
  char *copy = malloc(n);
  if (!copy) return all->rc = dw_fail_nomem(n);
  snprintf(copy, n, "%s%s", name, is_dir ? "/" : "");
  all->at[all->count++] = copy;
  return 0;
}

static int by_name(const void *a, const void *b) {
  return strcmp(*(char *const *)a, *(char *const *)b);
}

static void names_free(struct names *all) {
  for (size_t i = 0; i < all->count; i++) free(all->at[i]);
  free(all->at);
}

/* `dir` is "" or ends with '/'. A missing directory counts as empty. */
static int names_read(struct folder *f, const char *dir, struct names *all) {
  struct path p = path_of(f, dir);
  p.text[strlen(p.text) - 1] = 0;
  int rc = f->env->ops->list(f->env, p.text, take_name, all);
  if (rc == DW_NOT_FOUND) return check_mark(f);
  if (rc || all->rc) return rc ? rc : all->rc;
  if (all->count) qsort(all->at, all->count, sizeof *all->at, by_name);
  return DW_OK;
}

/* ---- put ---- */

static void sweep_incoming(struct folder *f) {
  struct names all = {0};
  f->swept = names_read(f, INCOMING "/", &all) == DW_OK;
  for (size_t i = 0; i < all.count; i++) {
    char name[sizeof INCOMING + NAME_MAX + 2], *end;
    uint64_t begun_s = strtoull(all.at[i], &end, 10), now_s = env_wall_s(f->env);
    snprintf(name, sizeof name, INCOMING "/%s", all.at[i]);
    if (*end == '-' && begun_s < now_s && now_s - begun_s > ABANDONED_AFTER_S)
      (void)f->env->ops->unlink(f->env, path_of(f, name).text); /* after a failure, the next handle tries again */
  }
  names_free(&all);
}

static int write_synced(struct folder *f, const char *path, const uint8_t *data, size_t n) {
  struct env *env = f->env;
  struct env_file *file;
  int rc = env->ops->open(env, path, ENV_CREATE_NEW, &file);
  if (rc) return rc;
  for (size_t done = 0; done < n && rc == DW_OK; done += PIECE_BYTES) {
    rc = bucket_check_cancelled(&f->bucket);
    if (rc == DW_OK) rc = env_pwrite(env, file, done, data + done, n - done < PIECE_BYTES ? n - done : PIECE_BYTES);
  }
  if (rc == DW_OK) rc = env->ops->fdatasync(file);
  env->ops->close(file);
  return rc;
}

static int make_folders(const struct folder *f, struct path p) {
  int rc = DW_OK;
  for (char *slash = p.text + strlen(f->root); rc == DW_OK && (slash = strchr(slash + 1, '/')); *slash = '/') {
    *slash = 0;
    rc = f->env->ops->mkdir(f->env, p.text);
  }
  return rc;
}

/* Syncs every parent, because an existing directory may have been created by a process that crashed before syncing
 * it. */
static int sync_folders(const struct folder *f, struct path p) {
  int rc = DW_OK;
  for (bool more = true; more && rc == DW_OK;) {
    more = go_up(f, &p);
    rc = f->env->ops->sync_dir(f->env, p.text);
  }
  return rc;
}

static int place(const struct folder *f, const char *from, const struct path *to) {
  int rc = DW_OK;
  for (int i = 0; i < PLACING_TRIES; i++) {
    rc = make_folders(f, *to);
    if (rc == DW_OK) rc = f->env->ops->rename(f->env, from, to->text);
    if (rc == DW_OK) return sync_folders(f, *to);
    const struct dw_message why = dw_error_keep();
    bool there = false;
    if (f->env->ops->exists(f->env, from, &there) || !there) return dw_fail_again(rc, &why);
  }
  return rc;
}

static int write_object(struct folder *f, const char *name, const void *data, size_t n) {
  struct env *env = f->env;
  char unique[64];
  uint64_t random = 0;
  int rc = env->ops->random(env, &random, sizeof random);
  if (rc == DW_OK) rc = env->ops->mkdir(env, path_of(f, INCOMING).text);
  if (rc) return rc;
  snprintf(unique, sizeof unique, INCOMING "/%" PRIu64 "-%016" PRIx64, env_wall_s(f->env), random);
  const struct path from = path_of(f, unique), to = path_of(f, name);
  rc = write_synced(f, from.text, data, n);
  if (rc == DW_OK) rc = place(f, from.text, &to);
  if (rc == DW_OK) return DW_OK;
  const struct dw_message why = dw_error_keep();
  (void)env->ops->unlink(env, from.text);
  dw_fail_again(rc, &why);
  return dw_fail_prefix(rc == DW_NOT_FOUND ? DW_IO : rc, "%s/%s was not stored", f->bucket.url, name);
}

static int folder_put(struct bucket *b, const char *name, const void *data, size_t n) {
  struct folder *f = (struct folder *)b;
  int rc = check_mark(f);
  if (rc) return rc;
  if (!f->swept) sweep_incoming(f);
  rc = write_object(f, name, data, n);
  return rc ? rc : check_mark(f);
}

static int folder_begin(struct bucket *b) {
  struct folder *f = (struct folder *)b;
  bool there = false;
  int rc = f->env->ops->exists(f->env, path_of(f, BUCKET_MARK).text, &there);
  if (rc || there) return rc;
  rc = f->env->ops->exists(f->env, f->root, &there);
  if (rc == DW_OK && !there) rc = f->env->ops->mkdir(f->env, f->root);
  if (rc == DW_OK && !there) rc = env_sync_parent(f->env, f->root);
  if (rc) return dw_fail_prefix(rc == DW_NOT_FOUND ? DW_IO : rc, "cannot create an archive at %s", b->url);
  return write_object(f, BUCKET_MARK, BUCKET_MARK_TEXT, strlen(BUCKET_MARK_TEXT));
}

/* ---- get, list, delete ---- */

static int folder_get(struct bucket *b, const char *name, uint64_t offset, size_t n, struct buf *out) {
  struct folder *f = (struct folder *)b;
  struct env_file *file;
  uint64_t size = 0;
  int rc = f->env->ops->open(f->env, path_of(f, name).text, ENV_READ, &file);
  if (rc == DW_NOT_FOUND)
    return (rc = check_mark(f)) ? rc : dw_fail(DW_NOT_FOUND, "%s/%s does not exist", b->url, name);
  if (rc) return rc;
  rc = f->env->ops->size(file, &size);
  uint64_t has = size > offset ? size - offset : 0;
  if (has < n) n = (size_t)has;
  if (rc == DW_OK) rc = buf_reserve(out, n);
  for (size_t got = 1; rc == DW_OK && n && got;) {
    rc = bucket_check_cancelled(b);
    if (rc == DW_OK)
      rc = f->env->ops->pread(file, offset, out->data + out->len, n < PIECE_BYTES ? n : PIECE_BYTES, &got);
    if (rc == DW_OK) out->len += got, offset += got, n -= got;
  }
  f->env->ops->close(file);
  return rc;
}

struct walk {
  struct folder *folder;
  const char *prefix, *after;
  bool folders;
  bucket_visitor *visit;
  void *arg;
};

static int visit_file(const struct walk *w, const char *name) {
  struct env *env = w->folder->env;
  struct bucket_entry entry = {.name = name};
  struct env_file *file;
  int rc = env->ops->open(env, path_of(w->folder, name).text, ENV_READ, &file);
  if (rc) return rc == DW_NOT_FOUND ? check_mark(w->folder) : rc; /* deleted meanwhile */
  rc = env->ops->size(file, &entry.bytes);
  env->ops->close(file);
  return rc ? rc : w->visit(w->arg, &entry);
}

static int walk(const struct walk *w, const char *dir) {
  struct names all = {0};
  int rc = names_read(w->folder, dir, &all);
  for (size_t i = 0; i < all.count && rc == DW_OK; i++) {
    char name[BUCKET_NAME_MAX + NAME_MAX + 2];
    size_t n = (size_t)snprintf(name, sizeof name, "%s%s", dir, all.at[i]);
    if (strncmp(name, w->prefix, strlen(w->prefix)) != 0) continue;
    if (name[n - 1] != '/') {
      if (strcmp(name, w->after) > 0) rc = visit_file(w, name);
    } else if (w->folders) {
      rc = w->visit(w->arg, &(struct bucket_entry){.name = name, .folder = true});
    } else if (n < BUCKET_NAME_MAX && strncmp(name, w->after, n) >= 0) { /* longer names cannot be objects */
      rc = walk(w, name);
    }
  }
  names_free(&all);
  return rc;
}

static int folder_list(struct bucket *b, const char *prefix, const char *after, bool folders, bucket_visitor *visit,
                       void *arg) {
  const struct walk w = {(struct folder *)b, prefix, after, folders, visit, arg};
  const char *slash = strrchr(prefix, '/');
  char dir[BUCKET_NAME_MAX + 1];
  snprintf(dir, sizeof dir, "%.*s", slash ? (int)(slash + 1 - prefix) : 0, prefix);
  int rc = check_mark(w.folder);
  if (rc == DW_OK) rc = walk(&w, dir);
  return rc ? rc : check_mark(w.folder);
}

/* Other processes delete and recreate empty directories, so one that exists after a failed sync may be a new one. */
static int sync_if_there(const struct folder *f, const char *path, bool *there) {
  int rc = DW_OK;
  for (int i = 0; i < PLACING_TRIES && *there; i++)
    if ((rc = f->env->ops->sync_dir(f->env, path)) == DW_OK || f->env->ops->exists(f->env, path, there)) break;
  return rc;
}

static int folder_remove(struct bucket *b, const char *name) {
  struct folder *f = (struct folder *)b;
  struct path p = path_of(f, name);
  int rc = check_mark(f);
  if (rc == DW_OK) rc = f->env->ops->unlink(f->env, p.text);
  if (rc) return rc == DW_NOT_FOUND ? check_mark(f) : rc;
  /* Deletes are synced because their order can matter: a manifest or index is deleted before the objects that it
   * lists. */
  for (;;) {
    bool below_root = go_up(f, &p), there = true;
    if (below_root && f->env->ops->rmdir(f->env, p.text) == DW_OK) continue;
    rc = sync_if_there(f, p.text, &there);
    if (there || !below_root) return rc;
  }
}

static void folder_close(struct bucket *b) {
  free(b);
}

int bucket_file_open(struct env *env, const char *place, struct bucket **out) {
  static const struct bucket_ops ops = {folder_begin, folder_put, folder_get, folder_list, folder_remove, folder_close};
  struct folder *f = calloc(1, sizeof *f);
  if (!f) return dw_fail_nomem(sizeof *f);
  f->bucket.ops = &ops;
  f->env = env;
  snprintf(f->root, sizeof f->root, "%s", place);
  *out = &f->bucket;
  return DW_OK;
}
