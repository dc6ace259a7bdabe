/* A Redis or Valkey server that a command line names by its URL. Its login and TLS options are separate from those of
 * the nodes, so that neither side gets the other's password. */
#ifndef DW_CLI_REDIS_REDIS_SERVER_H
#define DW_CLI_REDIS_REDIS_SERVER_H

#include "replication/cli/cli.h"
#include "replication/failover/connect/password_input.h"
#include "replication/server/resp/client/call.h"
#include "replication/util/address.h"

extern struct redis_flags { const char *password_file, *tls_dir; } redis_flags;
/* clang-format off */
#define REDIS_FLAGS \
  OPTION("--redis-password-file", "FILE", redis_flags.password_file, "read the password of Redis from this file, " \
         "instead of DABBAWAL_REDIS_PASSWORD; name a user as in redis://USER@HOST:PORT"), \
  OPTION("--redis-tls-dir", "DIR", redis_flags.tls_dir, "for rediss://, trust ca.crt from DIR instead of the " \
         "system's certificates, and present tls.crt and tls.key if they exist")
/* clang-format on */

/* Do not move it after redis_server_init. */
struct redis_server {
  char address[ADDRESS_BYTES];
  struct dial_access access;
  char user[256];
  struct secret password;
};

bool redis_is_url(const char *text);
/* Parses redis://[USER@]HOST[:PORT] or rediss://..., and reads the files of REDIS_FLAGS. Call redis_server_free even
 * after an error. Errors: DW_INVALID, with a message that does not repeat the URL. */
int redis_server_init(struct redis_server *, const char *url);
void redis_server_free(struct redis_server *);
int redis_connect(const struct redis_server *, struct resp_client **); /* has the errors of resp_client_open_as */

#define REDIS_ID_BYTES 41u

struct redis_info {
  char run_id[REDIS_ID_BYTES], replication_id[REDIS_ID_BYTES];
  uint64_t offset, now_ms; /* now_ms is 0 if the server does not report its time */
  bool is_primary;
  uint32_t databases; /* bit i is set if database i has keys */
};
/* Returns DW_UNSUPPORTED if the server is part of a Redis Cluster, or has keys in a database above 15. */
int redis_read_info(struct resp_client *, struct redis_info *);
int redis_read_primary_info(struct resp_client *, struct redis_info *); /* also if it is a replica */
int redis_read_time(struct resp_client *, uint64_t *now_ms);            /* also from a node */
/* Prints each command that the server's clients have used and that dabbawal lacks, and sets *count. */
int redis_report_missing_commands(struct resp_client *, const char *program, unsigned *count);

#endif
