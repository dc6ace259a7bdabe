/* See spool.h. The file has no name, and its key exists only in memory, so nothing readable outlasts the process. */
#include "replication/cli/migrate/spool.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <poll.h>
#include <stdlib.h>
#include <string.h>
#include <sys/eventfd.h>
#include <unistd.h>

#include "wal/base/env.h"
#include "wal/base/minmax.h"

#define CIPHER_BYTES (1u << 30) /* for one call */
#define KEPT_BYTES (64u << 20)
#define FREED_AT_ONCE (16u << 20)

static const char *directory(void) {
  const char *dir = getenv("TMPDIR");
  return dir && *dir ? dir : "/var/tmp"; /* /tmp is often in memory */
}

static int failed(void) {
  return dw_fail_errno(errno, "cannot use a temporary file in %s (TMPDIR chooses another directory)", directory());
}

static int create_key(struct spool *s) {
  uint8_t key[CIPHER_KEY_BYTES];
  int rc = cipher_load();
  if (rc == DW_OK) rc = env_posix()->ops->random(env_posix(), key, sizeof key);
  if (rc == DW_OK) rc = cipher_new(CIPHER_CTR, key, &s->encrypts);
  if (rc == DW_OK) rc = cipher_new(CIPHER_CTR, key, &s->decrypts);
  explicit_bzero(key, sizeof key);
  return rc;
}

static int apply_cipher(struct cipher *cipher, uint64_t at, uint8_t *bytes, size_t n) {
  int rc = DW_OK;
  for (size_t done = 0; rc == DW_OK && done < n; done += CIPHER_BYTES)
    rc = cipher_ctr(cipher, at + done, bytes + done, least(n - done, (size_t)CIPHER_BYTES), bytes + done);
  return rc;
}

int spool_open(struct spool *s) {
  char path[PATH_MAX];
  snprintf(path, sizeof path, "%s/dabbawal-load-XXXXXX", directory());
  *s = (struct spool){.wake_fd = eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK)};
  s->fd = s->wake_fd < 0 ? -1 : mkostemp(path, O_CLOEXEC);
  return s->fd >= 0 && unlink(path) == 0 ? create_key(s) : failed();
}

void spool_close(struct spool *s) {
  cipher_free(s->encrypts);
  cipher_free(s->decrypts);
  if (s->fd >= 0) close(s->fd);
  if (s->wake_fd >= 0) close(s->wake_fd);
}

void spool_wake(struct spool *s) {
  (void)eventfd_write(s->wake_fd, 1);
}

bool spool_wait(const struct spool *s, int other_fd, int timeout_ms) {
  struct pollfd fds[] = {{.fd = s->wake_fd, .events = POLLIN}, {.fd = other_fd, .events = POLLIN}};
  const bool woken = poll(fds, 2, timeout_ms) != 0;
  (void)eventfd_read(s->wake_fd, &(eventfd_t){0});
  return woken;
}

static int write_at(const struct spool *s, uint64_t *at, struct slice bytes) {
  for (size_t done = 0; done < bytes.n;) {
    const ssize_t n = pwrite(s->fd, bytes.data + done, bytes.n - done, (off_t)*at);
    if (n <= 0) return failed();
    done += (size_t)n;
    *at += (size_t)n;
  }
  return DW_OK;
}

int spool_append(struct spool *s, const struct spool_entry *entry, uint8_t *commands) {
  uint64_t at = atomic_load(&s->end);
  int rc = write_at(s, &at, (struct slice){(const uint8_t *)entry, sizeof *entry});
  if (rc == DW_OK) rc = apply_cipher(s->encrypts, at, commands, entry->bytes);
  if (rc == DW_OK) rc = write_at(s, &at, (struct slice){commands, entry->bytes});
  if (rc) return rc;
  atomic_store(&s->end, at);
  spool_wake(s);
  return DW_OK;
}

static int read_at(const struct spool *s, uint64_t at, void *bytes, size_t n) {
  return pread(s->fd, bytes, n, (off_t)at) == (ssize_t)n ? DW_OK : failed();
}

int spool_read(const struct spool *s, uint64_t *at, struct spool_entry *entry, struct buf *commands) {
  int rc = read_at(s, *at, entry, sizeof *entry);
  if (rc == DW_OK && commands) rc = buf_reserve(commands, entry->bytes);
  if (rc == DW_OK && commands) rc = read_at(s, *at + sizeof *entry, commands->data + commands->len, entry->bytes);
  if (rc == DW_OK && commands)
    rc = apply_cipher(s->decrypts, *at + sizeof *entry, commands->data + commands->len, entry->bytes);
  if (rc) return rc;
  if (commands) commands->len += entry->bytes;
  *at += sizeof *entry + entry->bytes;
  return DW_OK;
}

/* Steps are consecutive. The one after the last entry is found at the end. */
int spool_find(const struct spool *s, uint64_t step, uint64_t *at) {
  struct spool_entry entry;
  for (uint64_t next = *at = s->first; *at < atomic_load(&s->end); *at = next) {
    const int rc = spool_read(s, &next, &entry, NULL);
    if (rc || entry.state.step >= step) return rc ? rc : entry.state.step == step ? DW_OK : DW_NOT_FOUND;
  }
  return DW_OK;
}

int spool_release(struct spool *s, uint64_t committed) {
  struct spool_entry entry;
  for (uint64_t next = s->first; committed > s->first + KEPT_BYTES; s->first = next) {
    const int rc = spool_read(s, &next, &entry, NULL);
    if (rc) return rc;
    if (next >= committed) break; /* spool_find needs one committed entry */
  }
  if (s->first - s->freed < FREED_AT_ONCE) return DW_OK;
  /* If the file system cannot do this, the file only grows. */
  (void)fallocate(s->fd, FALLOC_FL_PUNCH_HOLE | FALLOC_FL_KEEP_SIZE, (off_t)s->freed, (off_t)(s->first - s->freed));
  s->freed = s->first;
  return DW_OK;
}
