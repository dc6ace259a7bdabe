/* See connect_options.h. */
#include "replication/cli/connect_options.h"

#include <limits.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

#include "dabbawal_encryption.h"
#include "replication/failover/connect/password_input.h"
#include "replication/server/resp/client/dial.h"
#include "replication/util/values.h"
#include "wal/base/status.h"

static struct {
  struct tls_settings tls;
  const char *user, *password_file;
  bool ask;
  struct key_source key;
} given;

/* clang-format off */
const char cli_access_text[] =
  "Every command accepts these options for connecting to a node and for reading encrypted data. An option that takes a "
  "value can also be set with an environment variable: DABBAWAL_TLS_DIR, DABBAWAL_USER and so on. If you give a data "
  "directory instead of HOST:PORT, the command connects through that node's local socket, and the directory's owner "
  "needs no TLS or login options.";

const struct cli_flag cli_access_flags[] = {
  OPTION("--tls-dir", "DIR", given.tls.dir,
         "connect with TLS, using ca.crt from DIR, and also tls.crt, tls.key and ca.crl if they exist"),
  OPTION("--tls-ca", "FILE", given.tls.ca, "trusted CA certificates; overrides ca.crt in --tls-dir"),
  OPTION("--tls-cert", "FILE", given.tls.cert, "client certificate to present; overrides tls.crt in --tls-dir"),
  OPTION("--tls-key", "FILE", given.tls.key, "private key of the client certificate; overrides tls.key in --tls-dir"),
  OPTION("--tls-crl", "FILE", given.tls.crl, "certificate revocation lists; overrides ca.crl in --tls-dir"),
  OPTION("--tls-nodes", "NAME,...", given.tls.nodes,
         "the nodes' --tls-nodes setting; needed by commands that connect to a --listen port"),
  OPTION("--user", "NAME", given.user,
         "log in as this user; prompts for the password unless DABBAWAL_PASSWORD or --password-file supplies it"),
  OPTION("--password-file", "FILE", given.password_file, "read the password from this file"),
  SWITCH("--ask-password", given.ask, "always prompt for the password"),
  OPTION("--key-file", "FILE", given.key.file, "read the master key from this file; needed to read an encrypted data "
         "directory or to restore an encrypted archive"),
  OPTION("--key-command", "COMMAND", given.key.command,
         "run this shell command to get the master key, instead of --key-file"),
  {0}};
/* clang-format on */

static bool or_variable(const char **value, const char *variable) {
  const char *text = getenv(variable);
  if (!*value && text && *text) *value = text;
  return *value != NULL;
}

struct tls_settings cli_access_tls(void) {
  struct tls_settings s = given.tls;
  or_variable(&s.dir, "DABBAWAL_TLS_DIR");
  or_variable(&s.ca, "DABBAWAL_TLS_CA");
  or_variable(&s.cert, "DABBAWAL_TLS_CERT");
  or_variable(&s.key, "DABBAWAL_TLS_KEY");
  or_variable(&s.crl, "DABBAWAL_TLS_CRL");
  or_variable(&s.nodes, "DABBAWAL_TLS_NODES");
  return s;
}

const struct key_source *cli_key_source(void) {
  static atomic_bool warned;
  if (!key_source_set(&given.key) && !or_variable(&given.key.file, "DABBAWAL_KEY_FILE"))
    or_variable(&given.key.command, "DABBAWAL_KEY_COMMAND");
  if (key_source_set(&given.key)) master_keys_disable_core_dumps();
  if (master_key_file_exposed(&given.key) && !atomic_exchange(&warned, true))
    fprintf(stderr, "dabbawal: warning: " MASTER_KEY_EXPOSED "\n", given.key.file);
  return &given.key;
}

bool cli_key_options_valid(const char *command) {
  return !given.key.file || !given.key.command ||
         cli_wrong(command, "give either --key-file or --key-command, not both");
}

int cli_open_read_only(const char *dir, dw_engine **out) {
  const struct key_source *key = cli_key_source();
  if (!key_source_set(key)) return dw_open_read_only(dir, NULL, out);
  return dw_open_read_only_encrypted(dir, NULL, &(dw_master_key){.file = key->file, .command = key->command}, out);
}

int cli_open_keys(const char *path, struct key_ring **out) {
  char dir[PATH_MAX];
  struct stat st;
  const char *slash = strrchr(path, '/');
  if (stat(path, &st) == 0 && S_ISDIR(st.st_mode))
    snprintf(dir, sizeof dir, "%s", path);
  else
    snprintf(dir, sizeof dir, "%.*s", slash ? (int)(slash - path + 1) : 0, path);
  const size_t n = strlen(dir);
  char file[PATH_MAX + 16];
  snprintf(file, sizeof file, "%s/" KEY_RING_FILE, n ? dir : ".");
  if (stat(file, &st) != 0) snprintf(dir + n, sizeof dir - n, "%s..", n ? "/" : "");
  return key_ring_open(env_posix(), dir[0] ? dir : ".", false, cli_key_source(), out);
}

static int find_tls(struct tls_context **out) {
  struct tls_settings s = cli_access_tls();
  s.anonymous = true;
  if (s.dir || s.ca) return tls_context_open(&s, out);
  return s.cert || s.key || s.crl
             ? dw_fail(DW_INVALID, "TLS needs a CA certificate to verify the node: give --tls-ca or --tls-dir")
             : DW_OK;
}

/* Returns DW_NOT_FOUND if no login was requested. */
static int find_password(const char *user, struct secret *s) {
  char prompt[100];
  const char *file = given.password_file;
  int rc = DW_NOT_FOUND;
  if (!given.ask && or_variable(&file, "DABBAWAL_PASSWORD_FILE")) return secret_from_file(file, s) ? DW_INVALID : DW_OK;
  if (!given.ask) rc = secret_from_environment("DABBAWAL_PASSWORD", s);
  if (rc != DW_NOT_FOUND || (!user && !given.ask)) return rc;
  snprintf(prompt, sizeof prompt, "Password for %.64s: ", user ? user : "default");
  rc = secret_from_terminal(prompt, s);
  return rc == DW_IO ? dw_fail_prefix(
                           DW_INVALID,
                           "cannot prompt for the password, and neither --password-file nor DABBAWAL_PASSWORD is set")
                     : rc;
}

/* The result, even a failure, is cached, because a command may open many connections and must prompt only once. */
int cli_access_get(struct dial_access *out) {
  static struct dial_access access;
  static struct secret password;
  static struct dw_message why;
  static bool found;
  static int rc;
  if (!found) {
    found = true;
    access.user = given.user;
    or_variable(&access.user, "DABBAWAL_USER");
    rc = find_tls(&access.tls);
    const int has = rc ? DW_NOT_FOUND : find_password(access.user, &password);
    if (has == DW_OK) access.password = password.text;
    if (has != DW_NOT_FOUND) rc = has;
    why = dw_error_keep();
  }
  *out = access;
  return dw_fail_again(rc ? DW_INVALID : DW_OK, &why);
}

void cli_access_install(void) {
  dial_set_default(cli_access_get);
}

static struct dial_access directory_access;

static int get_directory_access(struct dial_access *out) {
  *out = directory_access;
  return DW_OK;
}

static bool has_file(const char *dir, const char *name, char path[PATH_MAX]) {
  snprintf(path, PATH_MAX, "%s/%s", dir, name);
  return stat(path, &(struct stat){0}) == 0;
}

int cli_access_use(const char *dir) {
  static struct secret user, password;
  char path[PATH_MAX];
  int rc = DW_OK;
  dial_set_default(dir ? get_directory_access : cli_access_get);
  if (!dir) return DW_OK;
  tls_context_close(directory_access.tls);
  directory_access = (struct dial_access){0};
  if (!has_file(dir, ".", path)) return dw_fail(DW_INVALID, "cannot read the login directory %s", dir);
  if (has_file(dir, "user", path) && (rc = secret_from_file(path, &user)) == DW_OK) directory_access.user = user.text;
  if (rc == DW_OK && has_file(dir, "password", path) && (rc = secret_from_file(path, &password)) == DW_OK)
    directory_access.password = password.text;
  if (rc == DW_OK && has_file(dir, "ca.crt", path))
    rc = tls_context_open(&(struct tls_settings){.dir = dir, .anonymous = true}, &directory_access.tls);
  return rc ? DW_INVALID : DW_OK;
}

/* Text without a '/' is treated as an address if it parses as one, even if a directory of that name (say, 6400)
 * exists. */
char *cli_node(const char *text) {
  struct stat st;
  const bool path = dial_is_local(text) && !strstr(text, "://");
  char *node = path && stat(text, &st) == 0 ? NULL : parse_address(text);
  if (node && !dial_is_local(node)) return node;
  free(node);
  if (!path && stat(text, &st)) return NULL;
  if (asprintf(&node, "%s%s", path ? "" : "./", text) >= 0) return node;
  dw_fail_nomem(strlen(text));
  return NULL;
}
