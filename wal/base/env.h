/* The environment: every file, clock and random number that the engine touches, as one table.
 *
 * Production uses env_posix(); a simulator or a fault-injecting test supplies its own. No other code in
 * wal/, engine/ or the replication library opens a file, reads a clock or draws a random number.
 * (RocksDB does its own file I/O behind engine/store/store.h; sockets live in the transport driver.)
 *
 * All functions are thread-safe unless stated. They return DW_* codes and set the detail message with
 * the path in it. Reads and writes are complete or an error: no short counts, except env_pread at end
 * of file, which reports the bytes got.
 */
#ifndef DW_BASE_ENV_H
#define DW_BASE_ENV_H

#include <pthread.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <sys/uio.h>
#include <time.h>

struct env;
struct env_file; /* an open file; positional I/O only */

enum env_open_mode {
  ENV_READ,      /* must exist */
  ENV_WRITE,     /* read and write, must exist */
  ENV_CREATE,    /* read and write, made if missing */
  ENV_CREATE_NEW /* read and write, must not exist */
};

struct env_space {
  uint64_t free_bytes; /* that this process may still write */
  uint64_t total_bytes;
  bool copies; /* it copies on write: a write to a file needs new space also where that has bytes already */
};

/* What tells a file from a copy of it. */
#define ENV_WHERE_BYTES 1024
struct env_place {
  uint64_t dir_inode, inode;
  uint64_t birth_ns;           /* of the file; 0: the file system does not say */
  char where[ENV_WHERE_BYTES]; /* of its folder: "HOST:/PATH", cut if it is longer */
};

struct env_ops {
  int (*open)(struct env *, const char *path, enum env_open_mode, struct env_file **);
  void (*close)(struct env_file *);
  int (*pread)(struct env_file *, uint64_t off, void *buf, size_t n, size_t *got);
  int (*pwritev)(struct env_file *, uint64_t off, const struct iovec *, int iovcnt);
  int (*fdatasync)(struct env_file *);
  int (*size)(struct env_file *, uint64_t *bytes);
  int (*truncate)(struct env_file *, uint64_t bytes);
  /* Reserves blocks for [0, bytes) and extends the size; contents unspecified beyond the old size
   * but never another file's. DW_NO_SPACE if it can't. */
  int (*allocate)(struct env_file *, uint64_t bytes);

  int (*rename)(struct env *, const char *from, const char *to);
  /* A second name for a file, as for one that never changes again. NULL: this environment has no links. DW_NOT_FOUND if
   * `from` is not there. */
  int (*link)(struct env *, const char *from, const char *to);
  int (*unlink)(struct env *, const char *path);    /* DW_NOT_FOUND if it is not there */
  int (*mkdir)(struct env *, const char *path);     /* DW_OK if it is there already */
  int (*rmdir)(struct env *, const char *path);     /* must be empty */
  int (*sync_dir)(struct env *, const char *path);
  /* Calls fn for each entry but . and .. in unspecified order; stops at fn's first non-zero return. */
  int (*list)(struct env *, const char *path, int (*fn)(void *, const char *name, bool is_dir), void *arg);
  int (*exists)(struct env *, const char *path, bool *yes);
  /* *path leads to the directory itself from now on, whatever becomes of its name and of the working directory, until
   * let_go_dir, which frees it. RocksDB can use it, too. See dir_handle.h. NULL, both: names stay what they are here. */
  int (*hold_dir)(struct env *, const char *dir, char **path);
  void (*let_go_dir)(struct env *, const char *path);
  /* Leaves nothing in the tree, now and later, to users other than owner and group: file_perms.h. NULL: there are none. */
  int (*keep_others_out)(struct env *, const char *dir, bool made, bool *changed);
  /* Exclusive lock on a file (made if missing), held until unlock. DW_LOCKED if somebody has it. */
  int (*lock)(struct env *, const char *path, struct env_file **);
  void (*unlock)(struct env_file *);
  /* Has anybody? Only asks. NULL: nobody can tell. */
  int (*locked)(struct env *, const char *path, bool *yes);

  /* Monotonic, this machine only. Goes on while the machine sleeps: what it has not heard meanwhile is old. */
  uint64_t (*mono_ns)(struct env *);
  uint64_t (*wall_ns)(struct env *); /* since the Unix epoch; for people. Blocks have theirs from engine/clock/commit_clock.h */
  int (*random)(struct env *, void *buf, size_t n);
  /* Identifies this boot of the machine: equal ids mean that the page cache has survived. False: unknown. */
  bool (*boot_id)(struct env *, uint8_t id[16]);

  int (*disk_space)(struct env *, const char *path, struct env_space *); /* where `path` lies. NULL: it can't tell */
  int (*place)(struct env *, const char *dir, const char *name, struct env_place *); /* NULL: likewise */
};

struct env {
  const struct env_ops *ops;
};

/* The real thing. Static, never freed. */
struct env *env_posix(void);

/* Helpers over the table. */
int env_pread_exact(struct env *, struct env_file *, const char *path, uint64_t off, void *buf, size_t n); /* DW_CORRUPT if short */
int env_pwrite(struct env *, struct env_file *, uint64_t off, const void *buf, size_t n);
int env_read_file(struct env *, const char *path, size_t max, uint8_t **buf, size_t *n); /* caller frees */
/* Replaces `path` atomically and durably: temporary file, sync, rename, sync of the directory. */
int env_write_file_atomic(struct env *, const char *dir, const char *name, const void *buf, size_t n);
int env_sync_parent(struct env *, const char *path); /* so that the name of `path` outlives a power cut */
int env_remove_tree(struct env *, const char *path); /* DW_OK if it is not there */
/* When a sleeper has to be woken to see `until_ns` on mono_ns, by CLOCK_MONOTONIC: neither pthread nor futexes know a
 * clock that goes on while the machine sleeps. It wakes up late for that, and looks at mono_ns anyway. */
struct timespec env_wake_at(struct env *, uint64_t until_ns);
/* pthread_cond_wait until then; UINT64_MAX: for ever. False: that time has come. */
bool env_cond_wait(struct env *, pthread_cond_t *, pthread_mutex_t *, uint64_t until_ns);

#endif
