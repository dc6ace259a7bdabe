/* See audit_verify.h. */
#include "replication/server/audit/audit_verify.h"

#include <errno.h>
#include <fcntl.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/file.h>
#include <unistd.h>

#include "dabbawal.h"
#include "replication/server/audit/audit_read.h"
#include "wal/base/status.h"

typedef unsigned long long ull;

struct checking {
  struct audit_check *c;
  const struct anchor *next, *end; /* not yet compared */
  const char *name;                /* of the file that is being read */
  bool differs;                    /* a mismatch was already reported for this file */
  uint64_t due;                    /* the expected number of the next file */
  bool linked;                     /* the previous file was read to its end */
};

static void found(struct checking *k, const char *fmt, ...) __attribute__((format(printf, 2, 3)));
static void found(struct checking *k, const char *fmt, ...) {
  char line[700];
  va_list ap;
  va_start(ap, fmt);
  vsnprintf(line, sizeof line, fmt, ap);
  va_end(ap);
  k->c->findings++;
  k->c->found(k->c->arg, line);
}

static int by_place(const void *a, const void *b) {
  const uint64_t x = anchor_position(a), y = anchor_position(b);
  return x != y ? (x > y) - (x < y) : memcmp(((const struct anchor *)a)->sha, ((const struct anchor *)b)->sha, 32);
}

static void sort_anchors(struct audit_check *c) {
  size_t n = 0;
  if (c->anchor_count) qsort(c->anchors, c->anchor_count, sizeof *c->anchors, by_place);
  for (size_t i = 0; i < c->anchor_count; i++)
    if (!n || by_place(&c->anchors[n - 1], &c->anchors[i]) != 0) c->anchors[n++] = c->anchors[i];
  c->anchor_count = n;
}

static void begins(struct checking *k, const struct audit_head *h) {
  if (h->file > k->due)
    found(k, "audit log files %llu to %llu are missing; use --from %llu to verify only the later files", (ull)k->due,
          (ull)h->file - 1, (ull)h->file);
  else if (h->file < k->due)
    found(k, "%s is out of sequence: its header has audit log file number %llu, but %llu was expected", k->name,
          (ull)h->file, (ull)k->due);
  else if (k->linked && memcmp(h->after, k->c->sha, sizeof h->after) != 0)
    found(k, "%s does not continue the hash chain of the previous file, which was truncated or changed", k->name);
  if (h->file > k->due) k->due = h->file;
  while (k->next < k->end && k->next->file < k->due) k->next++;
}

static int on_line(void *arg, const struct audit_chain *chain) {
  struct checking *k = arg;
  if (chain->seq == 1) begins(k, &chain->head);
  k->c->unanchored++;
  for (; k->next < k->end && k->next->file == k->due && k->next->line == chain->seq; k->next++) {
    if (memcmp(k->next->sha, chain->sha, sizeof chain->sha) == 0) {
      k->c->agreed++;
      k->c->unanchored = 0;
    } else if (!k->differs) {
      k->differs = true;
      found(k, "%s: line %llu does not match the hash stored in the cluster: that line or an earlier one was replaced",
            k->name, (ull)chain->seq);
    }
  }
  return DW_OK;
}

static int check_file(struct checking *k, int fd, const char *name) {
  struct audit_chain chain = AUDIT_CHAIN_INIT;
  uint64_t offset = 0, had = 0;
  k->name = name;
  k->differs = false;
  const int rc = audit_walk(fd, name, &offset, &chain, on_line, k);
  if (rc == DW_CORRUPT) found(k, "%s", dw_last_error());
  for (; k->next < k->end && k->next->file == k->due; k->next++) had = k->next->line;
  if (rc == DW_OK && had)
    found(k, "%s was truncated: it ends at line %llu, but the cluster has a hash of line %llu", name, (ull)chain.seq,
          (ull)had);
  else if (rc == DW_OK && !chain.seq && k->due > 1) /* every file except the first is created with one line */
    found(k, "%s was truncated: even its first line is missing", name);
  k->c->files++, k->c->lines += chain.seq, k->c->torn += chain.torn;
  memcpy(k->c->sha, chain.sha, sizeof chain.sha);
  k->linked = rc == DW_OK;
  k->due++;
  return rc == DW_CORRUPT ? DW_OK : rc;
}

static int stop_at_once(void *arg, const struct audit_chain *chain) {
  (void)arg, (void)chain;
  return DW_CLOSED;
}

/* Without audit.log there is no record of which files the node removed. */
static struct audit_head head_of(int fd) {
  struct audit_chain chain = AUDIT_CHAIN_INIT;
  uint64_t offset = 0;
  if (fd < 0) return chain.head;
  (void)audit_walk(fd, AUDIT_NAME, &offset, &chain, stop_at_once, NULL);
  (void)lseek(fd, 0, SEEK_SET);
  return chain.head;
}

static int check_files(struct audit_check *c, int dir, int last, const uint64_t *older, size_t n) {
  const struct audit_head head = head_of(last);
  c->first_file = head.kept_from > c->from ? head.kept_from : c->from;
  if (last >= 0 && c->first_file > head.file) c->first_file = head.file;
  struct checking k = {.c = c, .next = c->anchors, .end = c->anchors, .due = c->first_file};
  int rc = DW_OK;
  if (c->anchor_count) k.end += c->anchor_count;
  for (; k.next < k.end && k.next->file < k.due; k.next++) c->too_old++;
  for (size_t i = 0; rc == DW_OK && i < n; i++) {
    char name[AUDIT_NAME_BYTES];
    if (older[i] < c->first_file) continue;
    audit_older_name(older[i], name);
    const int fd = openat(dir, name, O_RDONLY | O_CLOEXEC);
    rc = fd < 0 ? dw_fail_errno(errno, "cannot open %s", name) : check_file(&k, fd, name);
    if (fd >= 0) close(fd);
  }
  if (rc == DW_OK && last >= 0) rc = check_file(&k, last, AUDIT_NAME);
  if (rc == DW_OK && last < 0) found(&k, AUDIT_NAME " is missing");
  if (rc == DW_OK && k.next < k.end)
    found(&k, "the cluster has a hash of line %u of audit log file %u, but that file is missing", k.end[-1].line,
          k.end[-1].file);
  return rc;
}

int audit_check_dir(const char *path, struct audit_check *c) {
  uint64_t *older = NULL;
  size_t n = 0;
  const int dir = open(path, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
  if (dir < 0) return dw_fail_errno(errno, "cannot open the directory %s to verify its audit log", path);
  (void)flock(dir, LOCK_SH); /* waits for a rotation in progress */
  const int last = openat(dir, AUDIT_NAME, O_RDONLY | O_CLOEXEC);
  int rc = last < 0 && errno != ENOENT ? dw_fail_errno(errno, "cannot open " AUDIT_NAME)
                                       : audit_older_files(dir, &older, &n);
  (void)flock(dir, LOCK_UN);
  sort_anchors(c);
  if (rc == DW_OK && last < 0 && !n && !c->anchor_count) rc = dw_fail(DW_NOT_FOUND, "%s has no audit log", path);
  if (rc == DW_OK) rc = check_files(c, dir, last, older, n);
  free(older);
  if (last >= 0) close(last);
  close(dir);
  return rc;
}
