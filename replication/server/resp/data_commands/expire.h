/* Times as commands give them, and the options of SET and GETEX. */
#ifndef DW_RESP_EXPIRE_H
#define DW_RESP_EXPIRE_H

#include "replication/server/resp/command.h"
#include "wal/base/bytes.h"

struct when {
  size_t at; /* the argument that has the number; 0: there is none */
  bool seconds, from_now;
};
#define SETEX_WHEN ((struct when){.at = 2, .seconds = true, .from_now = true})
#define PSETEX_WHEN ((struct when){.at = 2, .from_now = true})
/* The deadline for a value that is written. 0: the number is not one above 0, or too large; when_refuse answers that. */
uint64_t when_deadline(const struct cmd *, struct when, uint64_t now_ms);
int when_refuse(struct buf *reply, const struct cmd *, struct when);

struct value_options {
  bool wrong; /* a syntax error */
  bool nx, xx, get, keep_ttl, persist;
  struct when when;
};
struct value_options value_options(const struct cmd *, bool of_set); /* else of GETEX */

#endif
