/* Formats and verifies audit log lines. No I/O. docs/operations/security/audit.md describes the format.
 *
 *   {"seq":7,"time":"...Z","node":"3","event":"log-in",...,"prev":"<32 hex>","sha256":"<64 hex>","hash":"<32 hex>"}
 *
 * A file has two hash chains. `prev` and `hash` (XXH3) form the one that every release can verify and extend.
 * `sha256` forms the one that resists tampering. It also covers lines from older releases, which lack the field.
 */
#ifndef DW_AUDIT_AUDIT_LINE_H
#define DW_AUDIT_AUDIT_LINE_H

#include "replication/failover/machine.h"
#include "replication/util/audit.h"
#include "wal/base/hash.h"

#define AUDIT_LINE_BYTES 4096u /* maximum length, including the line feed */
#define AUDIT_SHA_BYTES 32u
#define AUDIT_SHA_HEX (2 * AUDIT_SHA_BYTES + 1)

/* A copy of an event. Its strings are sanitized, and short enough to fit in a line after any escaping. */
struct audit_entry {
  enum audit_kind kind;
  char event[32], via[8], address[64], user[128], certificate[128], what[1000], why[300];
  uint64_t wall_ms;
  uint64_t count, since_ms; /* a summary of `count` events since `since_ms`; count is 0 for a single event */
  bool decided;
  struct {
    uint64_t from_node, to_node, from_epoch, to_epoch, from_lsn, to_lsn, duration_ms;
  } decision;
};
void audit_entry_of(struct audit_entry *, const struct audit_event *, uint64_t wall_ms);

/* The header fields in the first line of every file except the first. */
struct audit_head {
  uint64_t file;                  /* the file's number, starting at 1 */
  uint64_t kept_from;             /* the node itself removed the files before this number */
  uint8_t after[AUDIT_SHA_BYTES]; /* sha256 of the previous file's last line */
};

/* The state of a file up to its current line. Initialize with AUDIT_CHAIN_INIT. */
struct audit_chain {
  struct audit_head head;
  uint64_t seq;
  struct hash128 hash;
  uint8_t sha[AUDIT_SHA_BYTES];
  uint64_t torn;              /* number of partial lines left by crashes */
  bool after_piece, open_end; /* the last line was partial; the last line has no line feed */
};
#define AUDIT_CHAIN_INIT ((struct audit_chain){.head = {.file = 1, .kept_from = 1}})

/* Formats the next line, including its line feed, and advances the chain. A file's first line includes the chain's
 * head. After DW_NO_MEMORY the chain is unchanged. */
int audit_line_make(struct audit_chain *, uint64_t node_id, const struct audit_entry *, char line[AUDIT_LINE_BYTES],
                    size_t *n);
/* Verifies the next line and advances the chain. `n` must be positive and includes any line feed. Returns DW_CORRUPT
 * with a message that names the line. */
int audit_line_take(struct audit_chain *, const char *line, size_t n);
/* Returns DW_CORRUPT if the file must not end here. */
int audit_chain_ends(const struct audit_chain *);

void audit_hex(const uint8_t *, size_t n, char *out); /* writes 2n digits and a terminator */
/* Decodes `text`, which is `have` bytes long. Returns false unless it is exactly 2n lower-case hexadecimal digits. */
bool audit_unhex(const char *text, size_t have, uint8_t *out, size_t n);

#endif
