/* One line of an audit log, made and checked; no I/O. docs/operations/security/audit.md has the format.
 *
 *   {"seq":7,"time":"...Z","node":"3","event":"log-in",...,"prev":"<32 hex>","sha256":"<64 hex>","hash":"<32 hex>"}
 *
 * Two chains run through a file. `prev` and `hash` (XXH3) are the one that every release checks and can go on with.
 * `sha256` is the one that holds against people; it takes in lines of older releases too, which do not show it.
 */
#ifndef DW_CMD_AUDIT_LINE_H
#define DW_CMD_AUDIT_LINE_H

#include "replication/failover/machine.h"
#include "replication/util/audit.h"
#include "wal/base/hash.h"

#define AUDIT_LINE_BYTES 4096u /* at most, with the line feed */
#define AUDIT_SHA_BYTES 32u
#define AUDIT_SHA_HEX (2 * AUDIT_SHA_BYTES + 1)

/* An event with texts of its own: clean, and so short that they fit a line however they have to be escaped. */
struct audit_entry {
  enum audit_kind kind;
  char event[32], via[8], address[64], user[128], certificate[128], what[1000], why[300];
  uint64_t wall_ms;
  uint64_t count, since_ms; /* it stands for so many events from then on; 0: for one */
  bool decided;
  struct {
    uint64_t from_node, to_node, from_epoch, to_epoch, from_lsn, to_lsn, duration_ms;
  } decision;
};
void audit_entry_of(struct audit_entry *, const struct audit_event *, uint64_t wall_ms);

/* What the first line of each file but the very first says. */
struct audit_head {
  uint64_t file;      /* its number, from 1 */
  uint64_t kept_from; /* the node itself has removed the files before this one */
  uint8_t after[AUDIT_SHA_BYTES]; /* sha256 of the last line of the file before */
};

/* A file so far. Begin with AUDIT_CHAIN_INIT. */
struct audit_chain {
  struct audit_head head;
  uint64_t seq;
  struct hash128 hash;
  uint8_t sha[AUDIT_SHA_BYTES];
  uint64_t torn; /* pieces of lines that crashes left */
  bool after_piece, open_end; /* the last line was such a piece; it has no line feed */
};
#define AUDIT_CHAIN_INIT ((struct audit_chain){.head = {.file = 1, .kept_from = 1}})

/* Makes the next line, with its line feed, and moves the chain on; the first one says what the chain's head holds.
 * DW_NO_MEMORY: the chain is as it was. */
int audit_line_make(struct audit_chain *, uint64_t node_id, const struct audit_entry *, char line[AUDIT_LINE_BYTES],
                    size_t *n);
/* Takes the next line of a file, n > 0 bytes with its line feed if it has one. DW_CORRUPT: the message names the line. */
int audit_line_take(struct audit_chain *, const char *line, size_t n);
/* May the file end here? DW_CORRUPT. */
int audit_chain_ends(const struct audit_chain *);

void audit_hex(const uint8_t *, size_t n, char *out); /* 2n digits and a terminator */
/* Exactly 2n digits in lower case, of which `text` has `have` bytes. */
bool audit_unhex(const char *text, size_t have, uint8_t *out, size_t n);

#endif
