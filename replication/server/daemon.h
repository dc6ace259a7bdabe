/* A node with everything that a daemon runs around its engine: the log, security, failover, and the ports.
 *
 * It has two hosts. daemon_process.c is the daemons' main function, and server_api.c is libdabbawal-server. Whatever
 * belongs to the whole process, such as signals, resource limits and systemd, is the host's job. The order of calls is:
 *
 *   config_load, daemon_prepare, daemon_open, [daemon_ready], daemon_shut_down or daemon_close, daemon_free
 *
 * The functions return exit codes (config.h). */
#ifndef DW_CMD_DAEMON_H
#define DW_CMD_DAEMON_H

#include "dabbawal_server.h"
#include "replication/failover/machine.h"
#include "replication/server/config/config.h"
#include "replication/server/data_dir.h"
#include "replication/server/security_setup.h"
#include "replication/util/address.h"

#define DAEMON_CANCELLED (-1) /* the host ended the wait for a role; not an exit code */

struct node_view;

struct daemon_host {
  dw_server_options options;
  void (*failed)(void *arg, const char *line); /* receives each line that says why the node cannot start or stop */
  void (*refused)(void *arg);                  /* protected mode refuses the cluster that it tried to join; any thread */
  /* The others may be NULL. */
  void (*waiting)(void *arg);                    /* the node starts to wait for the coordinator */
  struct replay_progress *(*opening)(void *arg); /* the engine is about to open */
  int (*close)(void *arg);                       /* daemon_hooks.close */
  void (*awaits_reads)(void *arg, bool begins);  /* daemon_hooks.awaits_reads */
  void *arg;
};

struct daemon {
  /* The host sets these three. */
  enum daemon_kind kind;
  struct config c;
  struct daemon_host host;

  int rc; /* the result code of the last failure */
  struct logger *log;
  struct live_config *live_config;
  uint32_t client_limit; /* by the limit of open files; 0: any number */
  dw_engine *engine;
  struct resp_server *resp;
  struct http_server *http;
  struct failover_run *failover; /* NULL: no coordinator */
  struct drill *drill;
  struct audit *audit;
  struct role_hook *role_hook;
  struct security_setup security_setup;
  struct tls_context *tls;     /* of the front ends; NULL: none */
  struct users *_Atomic users; /* NULL until the engine is open */
  char follow[FAILOVER_TEXT];
  int resp_bound; /* a socket that has --resp's port already; 0: none */
  char client_address[DW_ADDRESS_BYTES + 8];
  double started_s;
  struct data_dir_own own;
  char default_name[ADDRESS_BYTES];
};

/* Opens the log. Borrows `argv`, from which the configuration was loaded, until daemon_free. */
int daemon_prepare(struct daemon *, int argc, char **argv);
/* Waits for a role if there is a coordinator, and opens the engine and the ports. May return DAEMON_CANCELLED. */
int daemon_open(struct daemon *);
void daemon_ready(struct daemon *); /* logs "ready", and lets role changes be reported */
/* Stops in good order: a primary hands over, and writes finish. `why` goes into the log and the audit log. */
int daemon_shut_down(struct daemon *, const char *why);
int daemon_close(struct daemon *, int code); /* after a failed start; returns `code` */
void daemon_free(struct daemon *);

/* Logs the line, notes `rc`, and tells the host. */
void daemon_fail(struct daemon *, int rc, const char *fmt, ...) __attribute__((format(printf, 3, 4)));
/* Collects what the status and the metrics show. Without a daemon, it collects only the engine's part. Any thread. */
int daemon_collect(struct daemon *, dw_engine *, struct node_view *);

/* Exit code of an engine or server error. */
int daemon_exit_code(int rc);

/* daemon_process.c: the life of both daemons, from argv to exit code. */
int daemon_main(enum daemon_kind, int argc, char **argv);

#endif
