/* The TLS, login and master key options, and their environment variables, that all CLI commands share.
 *
 * cli_run parses the options. They are evaluated only when replication/server/resp/client/dial.h opens a
 * connection, so a command that contacts no node reads no TLS files and prompts for no password. Not thread-safe. */
#ifndef DW_CLI_CONNECT_OPTIONS_H
#define DW_CLI_CONNECT_OPTIONS_H

#include "replication/cli/cli.h"
#include "replication/server/resp/client/dial.h"
#include "replication/tls/tls.h"
#include "wal/crypto/key_ring.h"

extern const struct cli_flag cli_access_flags[];
extern const char cli_access_text[]; /* introduces them in the help */

void cli_access_install(void); /* makes these options dial.h's default; call once, in main */
/* Returns the default TLS context and credentials, for callers that need a modified copy. They stay valid until the
 * process exits. The first call may prompt for a password. Fails with DW_INVALID. */
int cli_access_get(struct dial_access *);
/* Makes later connections log in with the files in a directory instead: `user`, `password` and those of --tls-dir. Each
 * may be missing. NULL returns to the options. Fails with DW_INVALID. */
int cli_access_use(const char *dir);
struct tls_settings cli_access_tls(void); /* for connections to a --listen port; unset fields are NULL */

/* Returns --key-file or --key-command, or else their environment variables. The result is static and may be empty. */
const struct key_source *cli_key_source(void);
bool cli_key_options_valid(const char *command); /* prints the problem */
/* As dw_open_read_only, with that master key. */
int cli_open_read_only(const char *dir, dw_engine **);
/* Opens the key ring that belongs to a data directory, or to a file or directory in it, such as a file of diverged
 * writes. Log blocks can be decrypted until the caller closes it. A plain directory gives an empty ring. */
int cli_open_keys(const char *path, struct key_ring **);

/* Parses a node argument: an address (see parse_address), or the path of a data directory or of its local socket.
 * The caller frees the result. Returns NULL on error and sets dw_last_error(). */
char *cli_node(const char *text);

#endif
