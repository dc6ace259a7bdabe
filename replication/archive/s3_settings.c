/* See s3_settings.h. */
#include "replication/archive/s3_settings.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "replication/archive/aws_ambiguity.h"
#include "replication/text.h"
#include "wal/base/status.h"

#define FILE_MAX ((size_t)1 << 20)
#define LOWER "abcdefghijklmnopqrstuvwxyz0123456789-"
#define UNRESERVED LOWER "ABCDEFGHIJKLMNOPQRSTUVWXYZ._~"

struct sources {
  s3_getenv *variable;
  char profile[128];
  struct aws_span credentials, config; /* the files' texts */
  bool has_config;                     /* the config file exists */
};

static struct aws_span in_variable(const struct sources *s, const char *name) {
  return aws_span_of(s->variable(name));
}

static struct aws_span in_credentials(const struct sources *s, const char *key) {
  return aws_lookup(s->credentials, "", aws_span_of(s->profile), key);
}

static struct aws_span in_config(const struct sources *s, const char *key) {
  const struct aws_span name = aws_span_of(s->profile), value = aws_lookup(s->config, "profile", name, key);
  return value.n || !aws_span_is(name, "default") ? value : aws_lookup(s->config, "", name, key);
}

static struct aws_span either(struct aws_span a, struct aws_span b) {
  return a.n ? a : b;
}
static struct aws_span in_profile(const struct sources *s, const char *key) {
  return either(in_credentials(s, key), in_config(s, key));
}

static int take(char *to, size_t cap, struct aws_span value, const char *what) {
  if (value.n >= cap || (value.n && !text_is_utf8(value.at, value.n)))
    return dw_fail(DW_INVALID, "the S3 setting %s is too long, or has control characters", what);
  snprintf(to, cap, "%.*s", (int)value.n, value.n ? value.at : "");
  return DW_OK;
}

/* DW_NOT_FOUND: there is no such file. */
static int read_file(struct env *env, const struct sources *s, const char *variable, const char *usual,
                     struct aws_span *text) {
  const char *given = s->variable(variable), *home = s->variable("HOME");
  char path[2048];
  uint8_t *bytes = NULL;
  if (!given || !given[0]) given = usual;
  bool at_home = strncmp(given, "~/", 2) == 0;
  if (at_home && (!home || !home[0])) return DW_NOT_FOUND;
  snprintf(path, sizeof path, "%s%s", at_home ? home : "", given + at_home);
  int rc = env_read_file(env, path, FILE_MAX, &bytes, &text->n);
  text->at = (const char *)bytes;
  return rc == DW_CORRUPT ? DW_INVALID : rc;
}

static bool is_word(const char *text) {
  for (; *text; text++)
    if (*text <= ' ' || *text > '~') return false;
  return true;
}

static int read_keys(const struct sources *s, struct s3_keys *keys) {
  struct aws_span id = in_variable(s, "AWS_ACCESS_KEY_ID"), secret = in_variable(s, "AWS_SECRET_ACCESS_KEY");
  struct aws_span token = in_variable(s, "AWS_SESSION_TOKEN");
  if (!id.n && !secret.n) {
    if (in_profile(s, "role_arn").n)
      return dw_fail(DW_INVALID,
                     "the AWS profile \"%s\" names a role, and none is assumed here: give it keys of its own",
                     s->profile);
    struct aws_span (*in)(const struct sources *, const char *) =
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
  struct aws_span h = {host, (size_t)(base - host)}, b = {base, strlen(base)};
  if (h.n > strlen(port) && memcmp(base - strlen(port), port, strlen(port)) == 0) h.n -= strlen(port);
  while (b.n && b.at[b.n - 1] == '/') b.n--;
  int rc = take(out->host, sizeof out->host, h, "endpoint_url");
  return rc ? rc : take(out->base, sizeof out->base, b, "endpoint_url");
}

static int read_endpoint(const struct sources *s, struct s3_settings *out) {
  char url[512] = "";
  struct aws_span value = either(in_variable(s, "AWS_ENDPOINT_URL_S3"), in_variable(s, "AWS_ENDPOINT_URL"));
  int rc = DW_OK;
  if (!value.n) {
    const struct aws_span services = in_profile(s, "services");
    value = either(aws_lookup(s->config, "services", services, "s3.endpoint_url"),
                   either(in_profile(s, "s3.endpoint_url"), in_profile(s, "endpoint_url")));
    rc = aws_check_unambiguous(&(struct aws_selection){s->credentials, s->config, s->profile, services, value.n > 0});
  }
  if (rc == DW_OK && !value.n && in_variable(s, "AWS_CONFIG_FILE").n && !s->has_config)
    rc = dw_fail(DW_INVALID, "the S3 endpoint is ambiguous: AWS_CONFIG_FILE names a file that does not exist. Correct "
                             "it, or unset it to use Amazon S3");
  if (rc == DW_OK) rc = take(url, sizeof url, value, "endpoint_url");
  return rc == DW_OK && url[0] ? split_endpoint(url, out) : rc;
}

bool s3_region_valid(const char *region) {
  return region[0] && strlen(region) < S3_REGION_BYTES && !region[strspn(region, LOWER "ABCDEFGHIJKLMNOPQRSTUVWXYZ_")];
}

static int read_the_rest(const struct sources *s, struct s3_settings *out) {
  struct aws_span region = either(in_variable(s, "AWS_REGION"), in_variable(s, "AWS_DEFAULT_REGION"));
  region = either(either(region, in_profile(s, "region")), (struct aws_span){"us-east-1", 9});
  if (take(out->region, sizeof out->region, region, "region") || !s3_region_valid(out->region))
    return dw_fail(DW_INVALID, "the S3 setting region (AWS_REGION) is a name such as ap-south-1");

  const struct aws_span style = in_profile(s, "s3.addressing_style");
  out->addressing = aws_span_is(style, "path")      ? S3_ADDRESS_PATH
                    : aws_span_is(style, "virtual") ? S3_ADDRESS_VIRTUAL
                                                    : S3_ADDRESS_AUTO;
  if (style.n && out->addressing == S3_ADDRESS_AUTO && !aws_span_is(style, "auto"))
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

static void forget(struct aws_span file) {
  if (file.n) explicit_bzero((char *)file.at, file.n);
  free((char *)file.at);
}

int s3_settings_read(struct env *env, s3_getenv *variable, struct s3_settings *out) {
  struct sources s = {.variable = variable};
  *out = (struct s3_settings){0};
  const struct aws_span profile = either(in_variable(&s, "AWS_PROFILE"), in_variable(&s, "AWS_DEFAULT_PROFILE"));
  int rc = take(s.profile, sizeof s.profile, either(profile, (struct aws_span){"default", 7}), "AWS_PROFILE");
  if (rc == DW_OK) rc = read_file(env, &s, "AWS_SHARED_CREDENTIALS_FILE", "~/.aws/credentials", &s.credentials);
  if (rc == DW_OK || rc == DW_NOT_FOUND) rc = read_file(env, &s, "AWS_CONFIG_FILE", "~/.aws/config", &s.config);
  s.has_config = rc == DW_OK;
  if (rc == DW_OK || rc == DW_NOT_FOUND) rc = read_keys(&s, &out->keys);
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
