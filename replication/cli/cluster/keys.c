/* `dabbawal keys`: creates a master key, and lists and changes the keys of a running cluster. */
#include <cjson/cJSON.h>
#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <unistd.h>

#include "replication/archive/backup/archive_key_usage.h"
#include "replication/archive/log/archive_keys.h"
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

/* Converts one line of DW.KEYS or of list_archive. Returns false if memory runs out. */
static bool add_line(cJSON *o, const char *line) {
  char kind[8], name[256], id[17], created[24];
  if (strncmp(line, "encryption ", 11) == 0) return cJSON_AddBoolToObject(o, "encrypted", strcmp(line + 11, "on") == 0);
  if (sscanf(line, "master key %16s", id) == 1) return cJSON_AddStringToObject(o, "master_key", id);
  const bool is_key = sscanf(line, "data key %16s created %23s", id, created) == 2;
  const int words = is_key ? 0 : sscanf(line, "%7s %255s needs %16s", kind, name, id);
  if (!is_key && words < 2) return true;
  cJSON *item = cJSON_CreateObject();
  if (!cJSON_AddItemToArray(cJSON_GetObjectItem(o, is_key ? "data_keys" : "files"), item)) return false;
  if (is_key)
    return cJSON_AddStringToObject(item, "id", id) && cJSON_AddStringToObject(item, "created", created) &&
           cJSON_AddBoolToObject(item, "current", strstr(line, " current") != NULL);
  return cJSON_AddStringToObject(item, "kind", kind) && cJSON_AddStringToObject(item, "name", name) &&
         (words == 3 ? cJSON_AddStringToObject(item, "key", id) : cJSON_AddNullToObject(item, "key"));
}

static int print_json(struct buf *text) {
  cJSON *o = cJSON_CreateObject();
  bool ok =
      buf_append(text, "", 1) == DW_OK && cJSON_AddArrayToObject(o, "data_keys") && cJSON_AddArrayToObject(o, "files");
  for (char *rest = (char *)text->data; ok && rest;) ok = add_line(o, strsep(&rest, "\n"));
  char *json = ok ? cJSON_PrintUnformatted(o) : NULL;
  if (json) puts(json);
  const int code = json ? EXIT_OK : cli_fail("keys", EXIT_RUNTIME, "out of memory");
  cJSON_free(json);
  cJSON_Delete(o);
  return code;
}

static int send_request(const char *node, const char *request, struct buf *text) {
  char kind = 0;
  char *address = cli_node(node);
  if (!address) return cli_fail("keys", EXIT_CONFIG, "%s", dw_last_error());
  const int rc = resp_call(address, TIMEOUT_MS, request, &kind, text);
  free(address);
  return rc ? cli_fail("keys", EXIT_RUNTIME, "%s", dw_last_error()) : EXIT_OK;
}

static int add_object(void *text, const char *name, uint64_t key_id) {
  const char *kind = strstr(name, "/base/") ? "backup" : strstr(name, "/keys/") ? "ring" : "log";
  return key_usage_describe(text, kind, name, key_id);
}

static int list_archive(const char *url, struct buf *text) {
  static struct hash128 clusters[ARCHIVE_CLI_MAX_CLUSTERS];
  struct archive_cli archive;
  size_t count = 0;
  int code = archive_cli_open(&archive, "keys list", url);
  if (code == EXIT_OK) code = archive_cli_clusters(&archive, NULL, clusters, &count);
  for (size_t i = 0; code == EXIT_OK && i < count; i++) {
    int rc = archive_keys_masters(archive.bucket, &clusters[i], add_object, text);
    if (rc == DW_OK) rc = archive_key_usage(archive.bucket, &clusters[i], add_object, text);
    if (rc) code = archive_cli_fail(&archive, rc);
  }
  archive_cli_close(&archive);
  return code;
}

static int run(const char *command, const char *target, bool data, struct buf *text) {
  if (strcmp(command, "rotate") == 0)
    return send_request(target, data ? "DW.KEYS ROTATE DATA" : "DW.KEYS ROTATE MASTER", text);
  if (strcmp(command, "init") == 0) return init(target);
  if (strcmp(command, "enable") == 0) return send_request(target, "DW.KEYS ENABLE", text);
  if (strcmp(command, "list") == 0)
    return strstr(target, "://") ? list_archive(target, text) : send_request(target, "DW.KEYS", text);
  return cli_fail("keys", EXIT_CONFIG, "unknown command '%.50s': expected init, enable, rotate or list", command);
}

int cli_keys(int argc, char **argv) {
  bool data = false, master = false, json = false;
  const struct cli_option options[] = {{"--data", NULL, &data}, {"--master", NULL, &master}, {"--json", NULL, &json}};
  const char *rest[2];
  struct buf text = {0};
  size_t n;
  if (!cli_arguments("keys", argc, argv, options, 3, rest, 2, 2, &n)) return EXIT_CONFIG;
  const bool rotates = strcmp(rest[0], "rotate") == 0;
  if (rotates && data == master) return cli_fail("keys rotate", EXIT_CONFIG, "give either --data or --master");
  if (!rotates && (data || master))
    return cli_fail("keys", EXIT_CONFIG, "--data and --master belong to `dabbawal keys rotate`");
  if (json && strcmp(rest[0], "list") != 0)
    return cli_fail("keys", EXIT_CONFIG, "--json belongs to `dabbawal keys list`");
  int code = run(rest[0], rest[1], data, &text);
  if (code == EXIT_OK && json)
    code = print_json(&text);
  else if (code == EXIT_OK && text.len)
    fwrite(text.data, 1, text.len, stdout);
  buf_free(&text);
  return code;
}
