/* See redis_server.h. */
#include "replication/cli/redis/redis_server.h"

#include <stdlib.h>

#include "replication/cli/request.h"
#include "replication/client/node_info.h"
#include "replication/server/resp/command.h"
#include "replication/util/text.h"
#include "wal/format.h"

#define TIMEOUT_MS 60000u
#define SYSTEM_CERTIFICATES "/etc/ssl/certs/ca-certificates.crt"

struct redis_flags redis_flags;

bool redis_is_url(const char *text) {
  return strncasecmp(text, "redis://", 8) == 0 || strncasecmp(text, "rediss://", 9) == 0;
}

static int parse_url(struct redis_server *s, const char *url) {
  const char *host = strstr(url, "://") + 3, *at = strrchr(host, '@');
  if (at && memchr(host, ':', (size_t)(at - host)))
    return dw_fail(DW_INVALID, "a password cannot be part of the URL, because other users could see it; use "
                               "--redis-password-file or DABBAWAL_REDIS_PASSWORD");
  if (at && at > host) {
    snprintf(s->user, sizeof s->user, "%.*s", (int)(at - host), host);
    s->access.user = s->user;
  }
  if (at) host = at + 1;
  const size_t n = strcspn(host, "/?");
  if (host[n] && strcmp(host + n, "/") != 0)
    return dw_fail(DW_INVALID, "the URL of Redis cannot name a database or options; all databases are used");
  const bool has_port = memchr(host, ':', n) && host[n - 1] != ']';
  snprintf(s->address, sizeof s->address, "%.*s%s", (int)n, host, has_port ? "" : ":6379");
  return n && address_parse(s->address, &(struct address){0}) == DW_OK
             ? DW_OK
             : dw_fail(DW_INVALID, "the URL of Redis does not have the form redis://[USER@]HOST[:PORT]");
}

static int read_password(struct redis_server *s) {
  const int rc = redis_flags.password_file ? secret_from_file(redis_flags.password_file, &s->password)
                                           : secret_from_environment("DABBAWAL_REDIS_PASSWORD", &s->password);
  if (rc == DW_OK) s->access.password = s->password.text;
  if (rc != DW_NOT_FOUND) return rc;
  return s->access.user
             ? dw_fail(DW_INVALID, "the user of Redis needs --redis-password-file or DABBAWAL_REDIS_PASSWORD")
             : DW_OK;
}

int redis_server_init(struct redis_server *s, const char *url) {
  const bool uses_tls = strncasecmp(url, "rediss:", 7) == 0;
  const char *dir = redis_flags.tls_dir;
  *s = (struct redis_server){0};
  if (!redis_is_url(url)) return dw_fail(DW_INVALID, "name Redis by a URL, such as redis://HOST:6379");
  if (dir && !uses_tls) return dw_fail(DW_INVALID, "--redis-tls-dir needs a URL that begins with rediss://");
  int rc = parse_url(s, url);
  if (rc == DW_OK) rc = read_password(s);
  if (rc == DW_OK && uses_tls)
    rc = tls_context_open(&(struct tls_settings){.dir = dir, .ca = dir ? NULL : SYSTEM_CERTIFICATES, .anonymous = true},
                          &s->access.tls);
  return rc ? DW_INVALID : DW_OK;
}

void redis_server_free(struct redis_server *s) {
  tls_context_close(s->access.tls);
  secret_wipe(&s->password);
}

int redis_connect(const struct redis_server *s, struct resp_client **out) {
  return resp_client_open_as(s->address, &s->access, TIMEOUT_MS, out);
}

/* ---- INFO ------------------------------------------------------------------------------------------ */

/* Finds the next line that begins with `start`, and copies the rest of its name. */
static bool next_name(dw_bytes *info, const char *start, char name[64]) {
  const char *at = info->size ? memmem(info->data, info->size, start, strlen(start)) : NULL;
  if (!at) return false;
  at += strlen(start);
  *info = (dw_bytes){at, info->size - (size_t)(at - (const char *)info->data)};
  snprintf(name, 64, "%.*s", info->size < 64 ? (int)info->size : 63, at);
  name[strcspn(name, ":|")] = 0;
  text_printable(name);
  return true;
}

int redis_read_info(struct resp_client *redis, struct redis_info *out) {
  char name[64];
  dw_bytes info;
  const int rc = resp_client_ask(redis, WORDS("INFO"), &info);
  if (rc && dw_error_reason() == REASON_LOGIN_REQUIRED)
    return dw_fail(rc, "%s Use --redis-password-file or DABBAWAL_REDIS_PASSWORD.", dw_error_keep().text);
  if (rc) return rc;
  *out = (struct redis_info){.offset = node_info_number(info, "master_repl_offset"),
                             .now_ms = node_info_number(info, "server_time_usec") / 1000};
  node_info_text(info, "run_id", out->run_id, sizeof out->run_id);
  node_info_text(info, "master_replid", out->replication_id, sizeof out->replication_id);
  out->is_primary = node_info_text(info, "role", name, sizeof name) && strcmp(name, "master") == 0;
  if (node_info_value(info, "dw_epoch").data)
    return dw_fail(DW_UNSUPPORTED, "the URL names a dabbawal node, not a Redis server; use dabbawal export for nodes");
  if (node_info_number(info, "cluster_enabled"))
    return dw_fail(DW_UNSUPPORTED, "the server has only a part of the keys, because it is in a Redis Cluster");
  while (next_name(&info, "\ndb", name)) {
    const unsigned long db = strtoul(name, NULL, 10);
    if (db >= DATABASES)
      return dw_fail(DW_UNSUPPORTED, "Redis has keys in database %lu, but only databases 0 to %u are supported", db,
                     DATABASES - 1);
    out->databases |= 1u << db;
  }
  return DW_OK;
}

int redis_read_primary_info(struct resp_client *redis, struct redis_info *out) {
  const int rc = redis_read_info(redis, out);
  return rc || out->is_primary ? rc : dw_fail(DW_UNSUPPORTED, "the Redis server is a replica; name its primary");
}

int redis_read_time(struct resp_client *c, uint64_t *now_ms) {
  const struct resp_reader *reply;
  long long part[2];
  int rc = resp_client_send(c, WORDS("TIME"));
  if (rc || (rc = resp_client_read(c, &reply))) return rc;
  for (size_t i = 0, n = 0; i < 2; i++) {
    const uint8_t *text = resp_reader_elements(reply) == 2 ? resp_reader_element(reply, i, &n) : NULL;
    if (!text || !whole_number(text, n, &part[i])) return dw_fail(DW_CORRUPT, "the reply to TIME is malformed");
  }
  *now_ms = (uint64_t)part[0] * 1000 + (uint64_t)part[1] / 1000;
  return DW_OK;
}

/* Operators and monitoring use these, but applications do not. */
static bool is_about_redis_itself(const char *name) {
  char word[70];
  snprintf(word, sizeof word, " %s ", name);
  return strstr(" bgrewriteaof bgsave cluster commandlog debug lastsave latency lolwut module pfdebug pfselftest psync "
                "replconf replicaof save shutdown slaveof sync ",
                word) != NULL;
}

int redis_report_missing_commands(struct resp_client *redis, const char *program, unsigned *count) {
  char name[64];
  dw_bytes info;
  const int rc = resp_client_ask(redis, WORDS("INFO", "commandstats"), &info);
  for (*count = 0; rc == DW_OK && next_name(&info, "\ncmdstat_", name);) {
    if (resp_find((const uint8_t *)name, strlen(name)) || is_about_redis_itself(name)) continue;
    cli_wrong(program, "warning: clients of Redis have used the command %s, which dabbawal does not have", name);
    ++*count;
  }
  return rc;
}
