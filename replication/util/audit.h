/* Who did what: how any part of a node puts an event on record. The daemons write it to DATA/audit.log
 * (replication/server/audit/audit_writer.h, docs/operations/security/audit.md); a program that embeds the library has no record, and passes NULL.
 *
 *   audit_record(audit, &(struct audit_event){.kind = AUDIT_REFUSAL, .event = "log-in-refused", .address = peer,
 *                                             .user = name, .via = "resp", .why = "wrong password"});
 */
#ifndef DW_REPLICATION_AUDIT_H
#define DW_REPLICATION_AUDIT_H

#include <stddef.h>

/* Strangers choose how often they are refused, and clients how often they log in: of these two kinds, what comes too
 * often is counted, and summed up in a line of its own. Neither takes room from the other, or from actions. */
enum audit_kind {
  AUDIT_ACTION, /* a change of users or settings, an administrative command, a decision: each gets its line */
  AUDIT_LOG_IN,
  AUDIT_REFUSAL
};

struct failover_audit;

/* Texts may be NULL, and hostile: they are cut, and stay text. Never hand over a value, a password or its hash, a
 * script, or the arguments of a command that may hold one. */
struct audit_event {
  enum audit_kind kind;
  const char *event;       /* "log-in", "log-in-refused", "refused", "tls-refused", "user", "setting", "command" */
  const char *via;         /* "resp", "http", "node", "cli" */
  const char *address;     /* of the other side, "HOST:PORT" */
  const char *user;        /* who did it, or claimed to be */
  const char *certificate; /* the name in the one that was shown */
  const char *what;        /* "CONFIG SET ack", "ACL SETUSER alice +write ~pay:*", "GET /status" */
  const char *why;         /* of a refusal or a failure: a sentence */
  const struct failover_audit *decision; /* failover's alone */
};

struct audit {
  void (*record)(struct audit *, const struct audit_event *);
};

/* Any thread. Copies what it needs, never waits for a disk, can't fail, and leaves dw_last_error() as it is. `audit`
 * may be NULL. */
static inline void audit_record(struct audit *audit, const struct audit_event *event) {
  if (audit) audit->record(audit, event);
}

#endif
