/* The interface through which any part of a node records an audit event. The daemons write events to DATA/audit.log
 * (replication/server/audit/audit_writer.h, docs/operations/security/audit.md). A program that embeds the library
 * has no audit log and passes NULL.
 *
 *   audit_record(audit, &(struct audit_event){.kind = AUDIT_REFUSAL, .event = "log-in-refused", .address = peer,
 *                                             .user = name, .via = "resp", .why = "wrong password"});
 */
#ifndef DW_UTIL_AUDIT_H
#define DW_UTIL_AUDIT_H

#include <stddef.h>

/* Clients control how many logins and refusals occur, so these two kinds are rate limited: excess events are counted
 * and written as a summary line. Each kind has its own queue capacity. */
enum audit_kind {
  AUDIT_ACTION, /* a user or setting change, an administrative command or a failover decision; not rate limited */
  AUDIT_LOGIN,
  AUDIT_REFUSAL
};

struct failover_audit;

/* Strings may be NULL or untrusted; they are truncated and sanitized. Never pass a value, a password or its hash, a
 * script, or command arguments that may contain one. */
struct audit_event {
  enum audit_kind kind;
  const char *event;       /* "log-in", "log-in-refused", "refused", "tls-refused", "user", "setting", "command" */
  const char *via;         /* "resp", "http", "node", "cli" */
  const char *address;     /* the peer's "HOST:PORT" */
  const char *user;        /* the authenticated or claimed user name */
  const char *certificate; /* the name in the peer's certificate */
  const char *what;        /* "CONFIG SET ack", "ACL SETUSER alice +write ~pay:*", "GET /status" */
  const char *why;         /* the reason for a refusal or failure */
  const struct failover_audit *decision; /* set only for failover events */
};

struct audit {
  void (*record)(struct audit *, const struct audit_event *);
};

/* Records an event from any thread. Copies what it needs, never waits for the disk, cannot fail, and preserves
 * dw_last_error(). `audit` may be NULL. */
static inline void audit_record(struct audit *audit, const struct audit_event *event) {
  if (audit) audit->record(audit, event);
}

#endif
