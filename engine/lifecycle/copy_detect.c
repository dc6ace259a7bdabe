/* See copy_detect.h. */
#include "engine/lifecycle/copy_detect.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "engine/core/internal.h"
#include "wal/base/bytes.h"
#include "wal/base/status.h"

#define NAME "PLACE"
#define VERSION 1u
#define HEAD_BYTES 56u

typedef unsigned long long ull;

static const char magic[8] = {'D', 'W', 'P', 'L', 'A', 'C', 'E', '\n'};

/* ---- the file --------------------------------------------------------------------------------- */

size_t place_encode(const struct place_file *p, uint8_t out[PLACE_MAX_BYTES]) {
  const size_t where = strlen(p->here.where), of = strlen(p->copy_of), n = HEAD_BYTES + where + of;
  memcpy(out, magic, sizeof magic);
  put_u32(out + 8, VERSION);
  put_u16(out + 12, (uint16_t)where);
  put_u16(out + 14, (uint16_t)of);
  memcpy(out + 16, p->incarnation.b, 16);
  put_u64(out + 32, p->here.dir_inode);
  put_u64(out + 40, p->here.inode);
  put_u64(out + 48, p->here.birth_ns);
  memcpy(out + HEAD_BYTES, p->here.where, where);
  memcpy(out + HEAD_BYTES + where, p->copy_of, of);
  put_u64(out + n, hash64(out, n));
  return n + 8;
}

bool place_decode(const uint8_t *in, size_t n, struct place_file *p) {
  if (n < HEAD_BYTES + 8 || memcmp(in, magic, sizeof magic) != 0 || get_u32(in + 8) != VERSION) return false;
  const size_t where = get_u16(in + 12), of = get_u16(in + 14);
  if (!where || where >= ENV_WHERE_BYTES || of >= ENV_WHERE_BYTES || n != HEAD_BYTES + where + of + 8) return false;
  if (get_u64(in + n - 8) != hash64(in, n - 8) || memchr(in + HEAD_BYTES, 0, where + of)) return false;
  *p = (struct place_file){.here = {get_u64(in + 32), get_u64(in + 40), get_u64(in + 48), ""}};
  memcpy(p->incarnation.b, in + 16, 16);
  memcpy(p->here.where, in + HEAD_BYTES, where);
  memcpy(p->copy_of, in + HEAD_BYTES + where, of);
  return true;
}

static bool load(struct env *env, const char *dir, struct place_file *p) {
  char *path = path_join(dir, NAME);
  uint8_t *bytes = NULL;
  size_t n = 0;
  const bool valid =
      path && env_read_file(env, path, PLACE_MAX_BYTES, &bytes, &n) == DW_OK && place_decode(bytes, n, p);
  free(bytes);
  free(path);
  return valid;
}

/* Overwrites the file in place, because the record holds this file's own inode number. */
static int store(struct env *env, struct env_file *f, const struct place_file *p) {
  uint8_t bytes[PLACE_MAX_BYTES];
  const size_t n = place_encode(p, bytes);
  const int rc = env_pwrite(env, f, 0, bytes, n);
  return rc ? rc : env->ops->truncate(f, n);
}

/* ---- is it a copy? ---------------------------------------------------------------------------- */

struct copy_status {
  char copy_of[ENV_WHERE_BYTES];
  bool newly_detected;                   /* no earlier open detected the copy */
  bool original_is_local, original_runs; /* the original is on this machine with the same identity; it is also open */
};

/* Birth times are compared only if both are available. */
static bool same_files(const struct env_place *a, const struct env_place *b) {
  return a->dir_inode == b->dir_inode && a->inode == b->inode &&
         (a->birth_ns == b->birth_ns || !a->birth_ns || !b->birth_ns);
}

/* Returns true if `where` is another directory on this machine with the same identity. Our own PLACE file already
 * holds `now`. If the file at `where` holds it too, `where` is only a second path to our directory. */
static bool original_exists_at(struct env *env, const char *where, const struct place_file *now) {
  const size_t host = strcspn(now->here.where, "/");
  struct node_file node;
  struct place_file theirs;
  if (strncmp(where, now->here.where, host + 1) != 0 || strcmp(where, now->here.where) == 0) return false;
  return node_file_load(env, where + host, &node) == DW_OK && hash128_eq(&node.incarnation, &now->incarnation) &&
         load(env, where + host, &theirs) && strcmp(theirs.here.where, now->here.where) != 0;
}

static bool runs_at(struct env *env, const char *where) {
  char *lock = path_join(where + strcspn(where, "/"), "LOCK");
  bool runs = false;
  if (lock && env->ops->locked) (void)env->ops->locked(env, lock, &runs);
  free(lock);
  return runs;
}

/* The same inodes at a new path mean that the directory was moved, unless they also still exist at the old path. */
static bool is_snapshot(struct env *env, const struct place_file *was, const struct place_file *now) {
  struct env_place there;
  const char *where = was->here.where;
  return original_exists_at(env, where, now) &&
         env->ops->place(env, where + strcspn(where, "/"), NAME, &there) == DW_OK && same_files(&there, &was->here);
}

/* Rewriting the file would withdraw an operator's declaration. */
static int make_unverified(dw_engine *e) {
  return history_declared(e) ? DW_OK : history_suspect(e);
}

/* Once PLACE is updated, no later open detects the copy. So the node becomes unverified first. */
static int compare(dw_engine *e, struct env_file *f, const struct place_file *was, struct place_file *now,
                   struct copy_status *v) {
  struct env *env = e->env;
  const bool same = same_files(&was->here, &now->here);
  int rc = same ? DW_OK : make_unverified(e);
  v->newly_detected = !same;
  memcpy(now->copy_of, same ? was->copy_of : was->here.where, sizeof now->copy_of);
  if (rc == DW_OK && (!same || strcmp(was->here.where, now->here.where) != 0)) rc = store(env, f, now);
  if (rc == DW_OK && same && is_snapshot(env, was, now)) {
    v->newly_detected = true;
    memcpy(now->copy_of, was->here.where, sizeof now->copy_of);
    rc = make_unverified(e);
    if (rc == DW_OK) rc = store(env, f, now);
  }
  memcpy(v->copy_of, now->copy_of, sizeof v->copy_of);
  v->original_is_local = rc == DW_OK && v->copy_of[0] && original_exists_at(env, v->copy_of, now);
  v->original_runs = v->original_is_local && runs_at(env, v->copy_of);
  return rc;
}

static int look(dw_engine *e, struct copy_status *v) {
  struct env *env = e->env;
  const char *dir = e->dir;
  const struct node_file *node = &e->node;
  struct place_file was, now = {.incarnation = node->incarnation};
  struct env_file *f;
  const bool known = load(env, dir, &was) && hash128_eq(&was.incarnation, &node->incarnation);
  char *path = path_join(dir, NAME);
  int rc = path ? env->ops->open(env, path, ENV_CREATE, &f) : DW_NO_MEMORY;
  free(path);
  if (rc) return rc;
  rc = env->ops->place(env, dir, NAME, &now.here);
  if (rc == DW_OK) rc = known ? compare(e, f, &was, &now, v) : store(env, f, &now);
  env->ops->close(f);
  return rc;
}

/* ---- acting on the result ---- */

static int take_new_identity(dw_engine *e, struct copy_status *v) {
  const ull old = e->node.node_id;
  int rc = node_file_renew(e->env, &e->node, e->opt.node_id);
  if (rc == DW_OK) rc = node_file_save(e->env, e->dir, &e->node);
  if (rc) return rc;
  engine_log(e, DW_LOG_WARN,
             "%s is a copy of %s, which is running as node %llu. The copy now has a new identity, node %llu", e->dir,
             v->copy_of, old, (ull)e->node.node_id);
  (void)look(e, v); /* on failure the next open does it */
  return DW_OK;
}

/* A copy that is opened only for inspection keeps its identity, because it may replace the original later. */
static bool meets_others(const dw_options *o) {
  return o->primary || o->peers || o->listen;
}

int copy_detect_open(dw_engine *e) {
  struct copy_status v = {0};
  if (!e->env->ops->place) return DW_OK;
  const int rc = history_open(e);
  if (rc) return rc;
  if (look(e, &v) != DW_OK)
    engine_log(e, DW_LOG_WARN, "cannot update the PLACE file, so copies of this data directory may not be detected: %s",
               dw_last_error());
  if (v.original_runs && !is_primary(e) && meets_others(&e->opt) && e->opt.node_id != e->node.node_id)
    return take_new_identity(e, &v);
  snprintf(e->copy_of, sizeof e->copy_of, "%.255s", v.copy_of);
  if (v.original_is_local)
    engine_log(e, DW_LOG_WARN,
               "%s is a copy of %s, which is %s. Only one of them may be node %llu. To run both, stop this node and "
               "give it a new identity: dabbawal new-identity DIR",
               e->dir, v.copy_of, v.original_runs ? "running" : "still on this machine", (ull)e->node.node_id);
  else if (v.newly_detected)
    engine_log(e, DW_LOG_WARN,
               "%s is a copy of %s, or was moved from another file system. It continues as node %llu, without any "
               "writes or election promises that the original has made since. If the original is also running, run: "
               "dabbawal new-identity DIR",
               e->dir, v.copy_of, (ull)e->node.node_id);
  return DW_OK;
}
