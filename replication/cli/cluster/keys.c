/* `dabbawal keys`: creates a master key, and lists and changes the keys of a running cluster. */
#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <unistd.h>

#include "replication/archive/backup/archive_key_usage.h"
#include "replication/cli/backup/archive_common.h"
#include "replication/cli/cli.h"
#include "replication/cli/connect_options.h"
#include "replication/server/config/config.h"
#include "replication/server/resp/client/call.h"
#include "wal/base/env.h"
#include "wal/base/status.h"
#include "wal/crypto/cipher.h"

#define TIMEOUT_MS 120000u /* the node may wait for its key command and for its followers */

static int write_new_key(int fd, const char *path) {
  static const char digits[] = "0123456789abcdef";
  struct env *env = env_posix();
  uint8_t text[2 * CIPHER_KEY_BYTES + 1];
  int rc = env->ops->random(env, text, sizeof text);
  for (size_t i = 0; i < sizeof text; i++) text[i] = (uint8_t)digits[text[i] & 15];
  text[sizeof text - 1] = '\n';
  errno = ENOSPC; /* for a short write */
  if (rc == DW_OK && (write(fd, text, sizeof text) != (ssize_t)sizeof text || fsync(fd)))
    rc = dw_fail_errno(errno, "cannot write %s", path);
  explicit_bzero(text, sizeof text);
  return rc ? rc : env_sync_parent(env, path);
}

static int init(const char *path) {
  const int fd = open(path, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600);
  if (fd < 0) return cli_fail("keys init", EXIT_RUNTIME, "cannot create %s: %s", path, strerror(errno));
  const int rc = write_new_key(fd, path);
  close(fd);
  if (rc) {
    unlink(path);
    return cli_fail("keys init", EXIT_RUNTIME, "%s", dw_last_error());
  }
  printf("Created the master key %s. Give it to every node with --key-file, and keep a copy in a safe place: the data "
         "cannot be read without it.\n",
         path);
  return EXIT_OK;
}

static int send_request(const char *node, const char *request) {
  struct buf text = {0};
  char kind = 0;
  char *address = cli_node(node);
  if (!address) return cli_fail("keys", EXIT_CONFIG, "%s", dw_last_error());
  int code = EXIT_OK;
  if (resp_call(address, TIMEOUT_MS, request, &kind, &text) != DW_OK)
    code = cli_fail("keys", EXIT_RUNTIME, "%s", dw_last_error());
  else
    printf("%.*s", (int)text.len, (const char *)text.data);
  buf_free(&text);
  free(address);
  return code;
}

static int print_object(void *arg, const char *name, uint64_t key_id) {
  const char *kind = strstr(name, "/base/") ? "backup" : "log object";
  (void)arg;
  if (key_id)
    printf("%s %s needs %016llx\n", kind, name, (unsigned long long)key_id);
  else
    printf("%s %s is not encrypted\n", kind, name);
  return DW_OK;
}

static int list_archive(const char *url) {
  static struct hash128 clusters[ARCHIVE_CLI_MAX_CLUSTERS];
  struct archive_cli archive;
  size_t count = 0;
  int code = archive_cli_open(&archive, "keys list", url);
  if (code == EXIT_OK) code = archive_cli_clusters(&archive, NULL, clusters, &count);
  for (size_t i = 0; code == EXIT_OK && i < count; i++) {
    const int rc = archive_key_usage(archive.bucket, &clusters[i], print_object, NULL);
    if (rc) code = archive_cli_fail(&archive, rc);
  }
  archive_cli_close(&archive);
  return code;
}

int cli_keys(int argc, char **argv) {
  bool data = false, master = false;
  const struct cli_option options[] = {{"--data", NULL, &data}, {"--master", NULL, &master}};
  const char *rest[2];
  size_t n;
  if (!cli_arguments("keys", argc, argv, options, 2, rest, 2, 2, &n)) return EXIT_CONFIG;
  if (strcmp(rest[0], "rotate") == 0) {
    if (data == master) return cli_fail("keys rotate", EXIT_CONFIG, "give either --data or --master");
    return send_request(rest[1], data ? "DW.KEYS ROTATE DATA" : "DW.KEYS ROTATE MASTER");
  }
  if (data || master) return cli_fail("keys", EXIT_CONFIG, "--data and --master belong to `dabbawal keys rotate`");
  if (strcmp(rest[0], "init") == 0) return init(rest[1]);
  if (strcmp(rest[0], "enable") == 0) return send_request(rest[1], "DW.KEYS ENABLE");
  if (strcmp(rest[0], "list") == 0)
    return strstr(rest[1], "://") ? list_archive(rest[1]) : send_request(rest[1], "DW.KEYS");
  return cli_fail("keys", EXIT_CONFIG, "unknown command '%.50s': expected init, enable, rotate or list", rest[0]);
}
