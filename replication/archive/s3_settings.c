/* See s3_settings.h.
 *
 * The files have sections, "key = value" and comments that begin with # or ;. A key without a value opens a block of
 * lines that are indented further ("s3 =", then "  addressing_style = path"), asked for here as "s3.addressing_style".
 */
#include "replication/archive/s3_settings.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>

#include "replication/text.h"
#include "wal/base/status.h"

#define FILE_MAX ((size_t)1 << 20)
#define LOWER "abcdefghijklmnopqrstuvwxyz0123456789-"
#define UNRESERVED LOWER "ABCDEFGHIJKLMNOPQRSTUVWXYZ._~"

struct span {
  const char *at;
  size_t n;
};

struct sources {
  s3_getenv *variable;
  char profile[128];
  struct span credentials, config; /* the files' texts */
};

static bool is(struct span s, const char *text) {
  return s.n == strlen(text) && (!s.n || memcmp(s.at, text, s.n) == 0);
}
static bool is_blank(char c) {
  return c == ' ' || c == '\t' || c == '\r';
}

static struct span trimmed(const char *from, const char *to) {
  while (from < to && is_blank(*from)) from++;
  while (to > from && is_blank(to[-1])) to--;
  return (struct span){from, (size_t)(to - from)};
}

/* Of "[kind name]", or "[name]" where kind is "". */
static bool is_section(struct span line, const char *kind, const char *name) {
  const char *close = memchr(line.at, ']', line.n);
  struct span inside = trimmed(line.at + 1, close ? close : line.at + 1);
  size_t k = strlen(kind);
  if (k && (inside.n <= k || memcmp(inside.at, kind, k) != 0 || !is_blank(inside.at[k]))) return false;
  return is(trimmed(inside.at + k, inside.at + inside.n), name);
}

/* In capitals too, as AWS's tools take them. */
static bool is_key(struct span block, struct span key, const char *wanted) {
  if (block.n) {
    if (strlen(wanted) <= block.n || strncasecmp(wanted, block.at, block.n) != 0 || wanted[block.n] != '.')
      return false;
    wanted += block.n + 1;
  }
  return strlen(wanted) == key.n && strncasecmp(wanted, key.at, key.n) == 0;
}

/* The last one that the file has; empty: none. name NULL: any section that gives it a value will do. wanted NULL: the
 * line that begins the section. */
static struct span in_file(struct span file, const char *kind, const char *name, const char *wanted) {
  struct span found = {0}, block = {0};
  size_t block_indent = 0;
  bool inside = false;
  const bool marked = file.n >= 3 && memcmp(file.at, "\xef\xbb\xbf", 3) == 0; /* as editors on Windows save it */
  for (size_t at = marked ? 3 : 0, n; at < file.n; at += n + 1) {
    const char *start = file.at + at, *end = memchr(start, '\n', file.n - at);
    n = end ? (size_t)(end - start) : file.n - at;
    const struct span line = trimmed(start, start + n);
    if (!line.n || line.at[0] == '#' || line.at[0] == ';') continue;
    const char *equals = memchr(line.at, '=', line.n);
    if (line.at[0] == '[') {
      inside = !name || is_section(line, kind, name), block.n = 0;
      if (inside && !wanted) return line;
    } else if (inside && equals) {
      const struct span key = trimmed(line.at, equals), value = trimmed(equals + 1, line.at + line.n);
      const size_t indent = (size_t)(line.at - start);
      if (indent <= block_indent) block.n = 0;
      if (is_key(block, key, wanted) && (name || value.n)) found = value;
      if (!block.n && !value.n) block = key, block_indent = indent;
    }
  }
  return found;
}

static struct span in_variable(const struct sources *s, const char *name) {
  const char *value = s->variable(name);
  return (struct span){value, value ? strlen(value) : 0};
}

static struct span in_credentials(const struct sources *s, const char *key) {
  return in_file(s->credentials, "", s->profile, key);
}

static struct span in_config(const struct sources *s, const char *key) {
  struct span value = in_file(s->config, "profile", s->profile, key);
  return value.n || strcmp(s->profile, "default") != 0 ? value : in_file(s->config, "", "default", key);
}

static struct span either(struct span a, struct span b) {
  return a.n ? a : b;
}
static struct span in_profile(const struct sources *s, const char *key) {
  return either(in_credentials(s, key), in_config(s, key));
}

static int take(char *to, size_t cap, struct span value, const char *what) {
  if (value.n >= cap || (value.n && !text_is_utf8(value.at, value.n)))
    return dw_fail(DW_INVALID, "the S3 setting %s is too long, or has control characters", what);
  snprintf(to, cap, "%.*s", (int)value.n, value.n ? value.at : "");
  return DW_OK;
}

static int read_file(struct env *env, const struct sources *s, const char *variable, const char *usual,
                     struct span *text) {
  const char *given = s->variable(variable), *home = s->variable("HOME");
  char path[2048];
  uint8_t *bytes = NULL;
  if (!given || !given[0]) given = usual;
  bool at_home = strncmp(given, "~/", 2) == 0;
  if (at_home && (!home || !home[0])) return DW_OK;
  snprintf(path, sizeof path, "%s%s", at_home ? home : "", given + at_home);
  int rc = env_read_file(env, path, FILE_MAX, &bytes, &text->n);
  text->at = (const char *)bytes;
  return rc == DW_NOT_FOUND ? DW_OK : rc == DW_CORRUPT ? DW_INVALID : rc;
}

static bool is_word(const char *text) {
  for (; *text; text++)
    if (*text <= ' ' || *text > '~') return false;
  return true;
}

static int read_keys(const struct sources *s, struct s3_keys *keys) {
  struct span id = in_variable(s, "AWS_ACCESS_KEY_ID"), secret = in_variable(s, "AWS_SECRET_ACCESS_KEY");
  struct span token = in_variable(s, "AWS_SESSION_TOKEN");
  if (!id.n && !secret.n) {
    if (in_profile(s, "role_arn").n)
      return dw_fail(DW_INVALID,
                     "the AWS profile \"%s\" names a role, and none is assumed here: give it keys of its own",
                     s->profile);
    struct span (*in)(const struct sources *, const char *) =
        in_credentials(s, "aws_access_key_id").n ? in_credentials : in_config;
    id = in(s, "aws_access_key_id"), secret = in(s, "aws_secret_access_key"), token = in(s, "aws_session_token");
  }
  if (!id.n || !secret.n)
    return dw_fail(
        DW_INVALID,
        "there is no %skey for S3: set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or give the profile \"%s\" "
        "aws_access_key_id and aws_secret_access_key in ~/.aws/credentials",
        id.n || secret.n ? "whole " : "", s->profile);
  int rc = take(keys->id, sizeof keys->id, id, "aws_access_key_id");
  if (rc == DW_OK) rc = take(keys->secret, sizeof keys->secret, secret, "aws_secret_access_key");
  if (rc == DW_OK) rc = take(keys->token, sizeof keys->token, token, "aws_session_token");
  if (rc == DW_OK && !(is_word(keys->id) && is_word(keys->token)))
    rc = dw_fail(DW_INVALID, "the S3 settings aws_access_key_id and aws_session_token are ASCII without blanks");
  return rc;
}

static int split_endpoint(const char *url, struct s3_settings *out) {
  out->plain = strncmp(url, "http://", 7) == 0;
  bool known = out->plain || strncmp(url, "https://", 8) == 0;
  const char *host = known ? strchr(url, '/') + 2 : "", *base = host + strspn(host, UNRESERVED ":[]");
  if (base == host || (*base && *base != '/') || base[strspn(base, UNRESERVED "/")] || strstr(base, "/."))
    return dw_fail(DW_INVALID,
                   "the S3 setting endpoint_url (AWS_ENDPOINT_URL) is https://HOST[:PORT][/PATH], or that with http");
  const char *port = out->plain ? ":80" : ":443";
  struct span h = {host, (size_t)(base - host)}, b = {base, strlen(base)};
  if (h.n > strlen(port) && memcmp(base - strlen(port), port, strlen(port)) == 0) h.n -= strlen(port);
  while (b.n && b.at[b.n - 1] == '/') b.n--;
  int rc = take(out->host, sizeof out->host, h, "endpoint_url");
  return rc ? rc : take(out->base, sizeof out->base, b, "endpoint_url");
}

static bool has_an_endpoint(struct span file) {
  return in_file(file, "", NULL, "endpoint_url").n || in_file(file, "", NULL, "s3.endpoint_url").n;
}

/* With keys from variables, a misspelt profile would send to Amazon what is meant for a store that the files name. */
static int check_no_endpoint_is_missed(const struct sources *s) {
  if (strcmp(s->profile, "default") == 0 || in_profile(s, NULL).n) return DW_OK;
  if (!has_an_endpoint(s->config) && !has_an_endpoint(s->credentials)) return DW_OK;
  return dw_fail(DW_INVALID,
                 "the AWS profile \"%s\" (AWS_PROFILE) is neither in ~/.aws/config nor in ~/.aws/credentials, where "
                 "another has an endpoint_url: nothing is sent to Amazon in its place",
                 s->profile);
}

static int read_endpoint(const struct sources *s, struct s3_settings *out) {
  char services[128] = "", url[512] = "";
  int rc = take(services, sizeof services, in_config(s, "services"), "services");
  if (rc) return rc;
  struct span value = either(in_variable(s, "AWS_ENDPOINT_URL_S3"), in_variable(s, "AWS_ENDPOINT_URL"));
  if (services[0]) value = either(value, in_file(s->config, "services", services, "s3.endpoint_url"));
  value = either(value, either(in_profile(s, "s3.endpoint_url"), in_profile(s, "endpoint_url")));
  rc = take(url, sizeof url, value, "endpoint_url");
  if (rc) return rc;
  return url[0] ? split_endpoint(url, out) : check_no_endpoint_is_missed(s);
}

bool s3_region_valid(const char *region) {
  return region[0] && strlen(region) < S3_REGION_BYTES && !region[strspn(region, LOWER "ABCDEFGHIJKLMNOPQRSTUVWXYZ_")];
}

static int read_the_rest(const struct sources *s, struct s3_settings *out) {
  struct span region = either(in_variable(s, "AWS_REGION"), in_variable(s, "AWS_DEFAULT_REGION"));
  region = either(either(region, in_profile(s, "region")), (struct span){"us-east-1", 9});
  if (take(out->region, sizeof out->region, region, "region") || !s3_region_valid(out->region))
    return dw_fail(DW_INVALID, "the S3 setting region (AWS_REGION) is a name such as ap-south-1");

  const struct span style = in_profile(s, "s3.addressing_style");
  out->addressing = is(style, "path") ? S3_ADDRESS_PATH : is(style, "virtual") ? S3_ADDRESS_VIRTUAL : S3_ADDRESS_AUTO;
  if (style.n && out->addressing == S3_ADDRESS_AUTO && !is(style, "auto"))
    return dw_fail(DW_INVALID, "the S3 setting addressing_style is auto, path or virtual");

  char number[4] = "";
  int rc = take(number, sizeof number, either(in_variable(s, "AWS_MAX_ATTEMPTS"), in_profile(s, "max_attempts")),
                "max_attempts");
  out->attempts = number[0] ? (unsigned)strtoul(number, NULL, 10) : S3_DEFAULT_ATTEMPTS;
  if (rc || number[strspn(number, "0123456789")] || out->attempts < 1 || out->attempts > 100)
    return dw_fail(DW_INVALID, "the S3 setting max_attempts (AWS_MAX_ATTEMPTS) is a number from 1 to 100");
  return take(out->ca_bundle, sizeof out->ca_bundle,
              either(in_variable(s, "AWS_CA_BUNDLE"), in_profile(s, "ca_bundle")), "ca_bundle");
}

static void forget(struct span file) {
  if (file.n) explicit_bzero((char *)file.at, file.n);
  free((char *)file.at);
}

int s3_settings_read(struct env *env, s3_getenv *variable, struct s3_settings *out) {
  struct sources s = {.variable = variable};
  *out = (struct s3_settings){0};
  const struct span profile = either(in_variable(&s, "AWS_PROFILE"), in_variable(&s, "AWS_DEFAULT_PROFILE"));
  int rc = take(s.profile, sizeof s.profile, either(profile, (struct span){"default", 7}), "AWS_PROFILE");
  if (rc == DW_OK) rc = read_file(env, &s, "AWS_SHARED_CREDENTIALS_FILE", "~/.aws/credentials", &s.credentials);
  if (rc == DW_OK) rc = read_file(env, &s, "AWS_CONFIG_FILE", "~/.aws/config", &s.config);
  if (rc == DW_OK) rc = read_keys(&s, &out->keys);
  if (rc == DW_OK) rc = read_endpoint(&s, out);
  if (rc == DW_OK) rc = read_the_rest(&s, out);
  forget(s.credentials);
  forget(s.config);
  return rc;
}

struct s3_address s3_address(const struct s3_settings *s, const char *region, const char *bucket) {
  struct s3_address a;
  char host[sizeof s->host];
  if (s->host[0])
    memcpy(host, s->host, sizeof host);
  else
    snprintf(host, sizeof host, "s3.%s.amazonaws.com%s", region, strncmp(region, "cn-", 3) == 0 ? ".cn" : "");
  /* A name with dots is not covered by the store's certificate. */
  bool in_host = s->addressing == S3_ADDRESS_VIRTUAL ||
                 (s->addressing == S3_ADDRESS_AUTO && !s->host[0] && !bucket[strspn(bucket, LOWER)]);
  snprintf(a.host, sizeof a.host, "%s%s%s", in_host ? bucket : "", in_host ? "." : "", host);
  snprintf(a.path, sizeof a.path, "%s%s%s", s->base, in_host ? "" : "/", in_host ? "" : bucket);
  return a;
}
