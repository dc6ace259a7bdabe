/* See aws_profile.h. */
#include "replication/archive/bucket/s3/aws_profile.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "replication/util/text.h"
#include "wal/base/status.h"

#define FILE_MAX ((size_t)1 << 20)
#define UNRESERVED "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789-._~"

struct aws_span aws_variable(const struct aws_profile *p, const char *name) {
  return aws_span_of(p->variable(name));
}

struct aws_span aws_in_credentials(const struct aws_profile *p, const char *key) {
  return aws_lookup(p->credentials, "", aws_span_of(p->name), key);
}

struct aws_span aws_in_config(const struct aws_profile *p, const char *key) {
  const struct aws_span name = aws_span_of(p->name), value = aws_lookup(p->config, "profile", name, key);
  return value.n || !aws_span_is(name, "default") ? value : aws_lookup(p->config, "", name, key);
}

struct aws_span aws_in_profile(const struct aws_profile *p, const char *key) {
  return aws_either(aws_in_credentials(p, key), aws_in_config(p, key));
}

struct aws_span aws_setting(const struct aws_profile *p, const char *variable, const char *key) {
  return aws_either(aws_variable(p, variable), aws_in_profile(p, key));
}

int aws_copy(char *to, size_t cap, struct aws_span value, const char *name) {
  if (value.n >= cap || (value.n && !text_is_utf8(value.at, value.n)))
    return dw_fail(DW_INVALID, "the S3 setting %s is too long, or has control characters", name);
  snprintf(to, cap, "%.*s", (int)value.n, value.n ? value.at : "");
  return DW_OK;
}

int aws_copy_word(char *to, size_t cap, struct aws_span value, const char *name) {
  for (size_t i = 0; i < value.n; i++)
    if (value.at[i] <= ' ' || value.at[i] > '~')
      return dw_fail(DW_INVALID, "the S3 setting %s must be ASCII without spaces", name);
  return aws_copy(to, cap, value, name);
}

int aws_boolean(struct aws_span value, const char *name, bool *out) {
  *out = aws_span_is_any_case(value, "true");
  if (*out || !value.n || aws_span_is_any_case(value, "false")) return DW_OK;
  return dw_fail(DW_INVALID, "the S3 setting %s must be true or false", name);
}

bool aws_url_split(const char *url, struct aws_url *out) {
  out->plain = strncmp(url, "http://", 7) == 0;
  if (!out->plain && strncmp(url, "https://", 8) != 0) return false;
  const char *host = strchr(url, '/') + 2, *path = host + strspn(host, UNRESERVED ":[]");
  if (path == host || (*path && *path != '/') || path[strspn(path, UNRESERVED "/")] || strstr(path, "/.")) return false;
  const char *port = out->plain ? ":80" : ":443";
  out->host = (struct aws_span){host, (size_t)(path - host)};
  out->path = aws_span_of(path);
  if (out->host.n > strlen(port) && memcmp(path - strlen(port), port, strlen(port)) == 0) out->host.n -= strlen(port);
  while (out->path.n && path[out->path.n - 1] == '/') out->path.n--;
  return true;
}

/* DW_NOT_FOUND: there is no such file. */
static int read_file(struct env *env, const struct aws_profile *p, const char *variable, const char *usual,
                     struct aws_span *text) {
  const char *given = p->variable(variable), *home = p->variable("HOME");
  const bool is_default = !given || !given[0];
  char path[2048];
  uint8_t *bytes = NULL;
  if (is_default) given = usual;
  bool at_home = strncmp(given, "~/", 2) == 0, exists = false;
  if (at_home && (!home || !home[0])) return DW_NOT_FOUND;
  snprintf(path, sizeof path, "%s%s", at_home ? home : "", given + at_home);
  /* After sudo -E, or in a container started with --user, HOME is a directory that this user cannot enter. */
  if (is_default && (env->ops->exists(env, path, &exists) != DW_OK || !exists)) return DW_NOT_FOUND;
  const int rc = env_read_file(env, path, FILE_MAX, &bytes, &text->n);
  text->at = (const char *)bytes;
  if (rc != DW_IO) return rc == DW_CORRUPT ? DW_INVALID : rc;
  return dw_fail(DW_IO, "%s. Make the file readable, or set %s=/dev/null to do without it", dw_error_keep().text,
                 variable);
}

int aws_profile_load(struct env *env, s3_getenv *variable, struct aws_profile *p) {
  *p = (struct aws_profile){.variable = variable};
  const struct aws_span name = aws_either(aws_variable(p, "AWS_PROFILE"), aws_variable(p, "AWS_DEFAULT_PROFILE"));
  int rc = aws_copy(p->name, sizeof p->name, aws_either(name, aws_span_of("default")), "AWS_PROFILE");
  if (rc == DW_OK) rc = read_file(env, p, "AWS_SHARED_CREDENTIALS_FILE", "~/.aws/credentials", &p->credentials);
  if (rc == DW_OK || rc == DW_NOT_FOUND) rc = read_file(env, p, "AWS_CONFIG_FILE", "~/.aws/config", &p->config);
  p->has_config = rc == DW_OK;
  if (rc != DW_OK && rc != DW_NOT_FOUND) return rc;
  return aws_boolean(aws_setting(p, "AWS_IGNORE_CONFIGURED_ENDPOINT_URLS", "ignore_configured_endpoint_urls"),
                     "ignore_configured_endpoint_urls (AWS_IGNORE_CONFIGURED_ENDPOINT_URLS)", &p->ignores_endpoints);
}

static void erase(struct aws_span file) {
  if (file.n) explicit_bzero((char *)file.at, file.n);
  free((char *)file.at);
}

void aws_profile_free(struct aws_profile *p) {
  erase(p->credentials);
  erase(p->config);
}
