/* The NODE file and a data directory's names; see identity.h. Byte table: engine/FILES.md. */
#include "engine/lifecycle/identity.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "engine/apply/delay_file.h"
#include "wal/base/bytes.h"
#include "wal/base/status.h"
#include "wal/wal.h"

static const char node_magic[8] = {'D', 'W', 'N', 'O', 'D', 'E', '\r', '\n'};

char *path_join(const char *dir, const char *name) {
  size_t n = strlen(dir) + strlen(name) + 2;
  char *path = malloc(n);
  if (!path) {
    dw_fail_nomem(n);
    return NULL;
  }
  snprintf(path, n, "%s/%s", dir, name);
  return path;
}

int state_file_exists(struct env *env, const char *dir, const char *name, bool *exists) {
  char *path = path_join(dir, name);
  const int rc = path ? env->ops->exists(env, path, exists) : DW_NO_MEMORY;
  free(path);
  return rc;
}

int state_file_delete(struct env *env, const char *dir, const char *name) {
  char *path = path_join(dir, name);
  const int rc = path ? env->ops->unlink(env, path) : DW_NO_MEMORY;
  free(path);
  return rc == DW_NOT_FOUND ? DW_OK : rc ? rc : env->ops->sync_dir(env, dir);
}

char *path_generation(const char *dir, const char *prefix, uint32_t generation) {
  char name[64];
  snprintf(name, sizeof name, "%s-%06u", prefix, generation);
  return path_join(dir, name);
}

char *path_store(const char *dir, uint32_t generation, uint32_t number) {
  char name[64];
  snprintf(name, sizeof name, number ? "store-%06u.%u" : "store-%06u", generation, number);
  return path_join(dir, name);
}

char *path_store_new(const char *dir, uint32_t generation) {
  char name[64];
  snprintf(name, sizeof name, "store-%06u.new", generation);
  return path_join(dir, name);
}

/* Returns the lowest version that can hold the fields, so that an older release opens what it can. */
static uint32_t lowest_version(const struct node_file *n) {
  return n->removed ? 3 : n->lacks_epoch ? 2 : 1;
}

void node_file_update(struct node_file *to, const struct node_file *from) {
  if (!hash128_eq(&to->cluster_id, &from->cluster_id)) to->cluster_id = from->cluster_id;
  if (to->generation != from->generation) to->generation = from->generation;
  to->promised_epoch = from->promised_epoch;
  to->promised_node = from->promised_node;
  to->own_epoch = from->own_epoch;
  to->follows = from->follows;
  to->removed = from->removed;
  to->lacks_lsn = from->lacks_lsn;
  to->lacks_epoch = from->lacks_epoch;
}

void node_file_encode(const struct node_file *n, uint8_t out[NODE_FILE_BYTES]) {
  memset(out, 0, NODE_FILE_BYTES);
  memcpy(out, node_magic, 8);
  put_u32(out + 8, lowest_version(n));
  put_u32(out + 12, NODE_FILE_BYTES);
  memcpy(out + 16, n->cluster_id.b, 16);
  memcpy(out + 32, n->incarnation.b, 16);
  put_u64(out + 48, n->node_id);
  put_u32(out + 56, n->generation);
  put_u64(out + 64, n->created_wall_ns);
  put_u64(out + 72, n->promised_epoch);
  put_u64(out + 80, n->promised_node);
  put_u64(out + 88, n->own_epoch);
  out[96] = n->follows;
  out[97] = n->removed;
  put_u64(out + 104, n->lacks_lsn);
  put_u64(out + 112, n->lacks_epoch);
  put_u64(out + 120, hash64(out, 120));
}

int node_file_decode(const uint8_t *in, size_t n, struct node_file *node) {
  if (n < NODE_FILE_BYTES || memcmp(in, node_magic, 8) != 0) return dw_fail(DW_CORRUPT, "not a NODE file");
  /* A newer version may be longer, but keeps magic, version and size in place and ends with the checksum: so it is told
   * from a version number that rotted. */
  if (get_u32(in + 12) != n || get_u64(in + n - 8) != hash64(in, n - 8))
    return dw_fail(DW_CORRUPT, "checksum mismatch");
  if (get_u32(in + 8) > NODE_FILE_VERSION)
    return dw_fail(DW_UNSUPPORTED, "the file has format version %u, but this release reads only up to version %u",
                   get_u32(in + 8), NODE_FILE_VERSION);
  if (n != NODE_FILE_BYTES || get_u32(in + 8) == 0)
    return dw_fail(DW_CORRUPT, "the file's size or format version is invalid");
  bool reserved = get_u32(in + 60) != 0 || in[96] > 1 || in[97] > 1;
  for (size_t i = 98; i < 104; i++) reserved |= in[i] != 0;
  if (reserved) return dw_fail(DW_CORRUPT, "the file's reserved bytes are not zero");
  memcpy(node->cluster_id.b, in + 16, 16);
  memcpy(node->incarnation.b, in + 32, 16);
  node->node_id = get_u64(in + 48);
  node->generation = get_u32(in + 56);
  node->created_wall_ns = get_u64(in + 64);
  node->promised_epoch = get_u64(in + 72);
  node->promised_node = get_u64(in + 80);
  node->own_epoch = get_u64(in + 88);
  node->follows = in[96] != 0;
  node->removed = in[97] != 0;
  node->lacks_lsn = get_u64(in + 104);
  node->lacks_epoch = get_u64(in + 112);
  if (node->node_id == 0 || node->generation == 0) return dw_fail(DW_CORRUPT, "the file's node id or generation is 0");
  if ((node->promised_epoch == 0) != (node->promised_node == 0))
    return dw_fail(DW_CORRUPT, "the file's election promise lacks its epoch or its node id");
  if ((node->lacks_lsn == 0) != (node->lacks_epoch == 0))
    return dw_fail(DW_CORRUPT, "the file's record of missing log data lacks its LSN or its epoch");
  if (get_u32(in + 8) != lowest_version(node))
    return dw_fail(DW_CORRUPT, "the file's fields do not match its format version");
  return DW_OK;
}

struct foreign {
  const char *const *own;
  char name[128];
};

/* Files that a crash while the directory was being made can leave: they do not make it foreign. */
static int note_foreign(void *arg, const char *name, bool is_dir) {
  struct foreign *f = arg;
  (void)is_dir;
  for (const char *const *own = f->own; own && *own; own++)
    if (strcmp(name, *own) == 0) return 0;
  if (strcmp(name, "LOCK") == 0 || strncmp(name, "NODE.", 5) == 0 || strcmp(name, "lost+found") == 0) return 0;
  snprintf(f->name, sizeof f->name, "%s", name);
  return 1;
}

int node_file_load(struct env *env, const char *dir, struct node_file *node) {
  return node_file_load_beside(env, dir, NULL, node);
}

int node_file_load_beside(struct env *env, const char *dir, const char *const *own, struct node_file *node) {
  char *path = path_join(dir, "NODE");
  if (!path) return DW_NO_MEMORY;
  bool there = false;
  uint8_t *bytes = NULL;
  size_t n = 0;
  int rc = env->ops->exists(env, path, &there);
  if (rc) goto out;
  if (!there) {
    struct foreign foreign = {.own = own};
    rc = env->ops->list(env, dir, note_foreign, &foreign);
    if (foreign.name[0])
      rc =
          dw_fail(DW_INVALID, "%s is not a dabbawal directory: it has no NODE file, but holds '%s'", dir, foreign.name);
    else if (rc == DW_OK)
      rc = dw_fail(DW_NOT_FOUND, "%s is empty", dir);
    goto out;
  }
  rc = env_read_file(env, path, 65536, &bytes, &n);
  if (rc == DW_OK) {
    rc = node_file_decode(bytes, n, node);
    if (rc) dw_fail_prefix(rc, "%s", path);
  }
out:
  free(bytes);
  free(path);
  return rc;
}

int node_file_renew(struct env *env, struct node_file *node, uint64_t node_id) {
  int rc = env->ops->random(env, node->incarnation.b, sizeof node->incarnation.b);
  node->removed = false;
  for (node->node_id = node_id; rc == DW_OK && node->node_id == 0;)
    rc = env->ops->random(env, &node->node_id, sizeof node->node_id);
  return rc;
}

uint64_t node_epoch_begun(struct env *env, const char *dir, const struct node_file *node) {
  bool logged = true;
  char *path = node->own_epoch && node->generation == 1 ? path_generation(dir, "wal", 1) : NULL;
  if (path && wal_exists(env, path, &logged) != DW_OK) logged = true; /* the opening will say what is wrong */
  free(path);
  return logged ? node->own_epoch : 0;
}

int node_file_save(struct env *env, const char *dir, const struct node_file *node) {
  uint8_t bytes[NODE_FILE_BYTES];
  node_file_encode(node, bytes);
  return env_write_file_atomic(env, dir, "NODE", bytes, sizeof bytes);
}

struct clean_scan {
  uint32_t keep;
  bool delayed;
  char found[64];
};

/* A store's name; *number: 0 if it has none, UINT32_MAX: it is not complete. */
static bool store_name_parse(const char *name, uint32_t *generation, uint32_t *number) {
  int end = 0;
  char rest;
  *number = 0;
  if (sscanf(name, "store-%6" SCNu32 "%n", generation, &end) != 1) return false;
  if (!name[end]) return true;
  if (strcmp(name + end, ".new") == 0 || strcmp(name + end, ".new.tmp") == 0) {
    *number = UINT32_MAX;
    return true;
  }
  return sscanf(name + end, ".%9" SCNu32 "%c", number, &rest) == 1;
}

static int find_leftover(void *arg, const char *name, bool is_dir) {
  struct clean_scan *scan = arg;
  uint32_t generation, number;
  char rest;
  scan->delayed |= strcmp(name, DELAY_FILE_NAME) == 0;
  if (!is_dir) return 0;
  bool leftover = strcmp(name, "checkpoints") == 0;
  if (store_name_parse(name, &generation, &number))
    leftover = generation != scan->keep || number == UINT32_MAX;
  else if (sscanf(name, "wal-%6" SCNu32 "%c", &generation, &rest) == 1)
    leftover = generation != scan->keep;
  if (!leftover) return 0;
  snprintf(scan->found, sizeof scan->found, "%s", name);
  return 1;
}

int node_dir_clean(struct env *env, const char *dir, uint32_t generation, bool *delayed) {
  for (;;) {
    struct clean_scan scan = {.keep = generation};
    int rc = env->ops->list(env, dir, find_leftover, &scan);
    *delayed = scan.delayed;
    if (!scan.found[0]) return rc;
    char *path = path_join(dir, scan.found);
    if (!path) return DW_NO_MEMORY;
    rc = env_remove_tree(env, path);
    free(path);
    if (rc) return rc;
  }
}

struct store_scan {
  uint32_t generation, highest, second; /* 0: the plain name, or none */
};

static int find_stores(void *arg, const char *name, bool is_dir) {
  struct store_scan *scan = arg;
  uint32_t generation, number;
  if (!is_dir || !store_name_parse(name, &generation, &number) || generation != scan->generation) return 0;
  if (number > scan->highest) {
    scan->second = scan->highest;
    scan->highest = number;
  } else if (number < scan->highest && number > scan->second) {
    scan->second = number;
  }
  return 0;
}

int store_dir_present(struct env *env, const char *dir, uint32_t generation, char **path) {
  struct store_scan scan = {.generation = generation};
  int rc = env->ops->list(env, dir, find_stores, &scan);
  if (rc) return rc;
  *path = path_store(dir, generation, scan.highest);
  return *path ? DW_OK : DW_NO_MEMORY;
}

/* The plain one goes last: as long as any other is there, the highest is the one to keep. */
int store_dirs_settle(struct env *env, const char *dir, uint32_t generation) {
  for (;;) {
    struct store_scan scan = {.generation = generation};
    int rc = env->ops->list(env, dir, find_stores, &scan);
    if (rc || scan.highest == 0) return rc;
    char *kept = path_store(dir, generation, scan.highest), *other = path_store(dir, generation, scan.second);
    rc = kept && other ? env_remove_tree(env, other) : DW_NO_MEMORY;
    if (rc == DW_OK && scan.second == 0) rc = env->ops->rename(env, kept, other);
    if (rc == DW_OK && scan.second == 0) rc = env->ops->sync_dir(env, dir);
    free(kept);
    free(other);
    if (rc) return rc;
  }
}
