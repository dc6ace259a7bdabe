/* See s3_settings.h. */
#include "replication/archive/bucket/s3/s3_settings.h"

#include <ctype.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "replication/archive/bucket/s3/aws_ambiguity.h"
#include "replication/util/values.h"
#include "wal/base/status.h"

#define LOWER "abcdefghijklmnopqrstuvwxyz0123456789-"

/* A setting that may be at the top level of the profile or under "s3 =". `key` begins with "s3.". */
static struct aws_span s3_setting(const struct aws_profile *s, const char *variable, const char *key) {
  return aws_either(aws_setting(s, variable, key), aws_in_profile(s, key + strlen("s3.")));
}

static int split_endpoint(const char *url, struct s3_settings *out) {
  struct aws_url parts;
  if (!aws_url_split(url, &parts))
    return dw_fail(DW_INVALID,
                   "the S3 setting endpoint_url (AWS_ENDPOINT_URL) must have the form http[s]://HOST[:PORT][/PATH]");
  out->plain = parts.plain;
  int rc = aws_copy(out->host, sizeof out->host, parts.host, "endpoint_url");
  return rc ? rc : aws_copy(out->base, sizeof out->base, parts.path, "endpoint_url");
}

static int read_endpoint(const struct aws_profile *s, struct s3_settings *out) {
  char url[512] = "";
  struct aws_span value = aws_either(aws_variable(s, "AWS_ENDPOINT_URL_S3"), aws_variable(s, "AWS_ENDPOINT_URL"));
  int rc = DW_OK;
  if (!value.n) {
    const struct aws_span services = aws_in_profile(s, "services");
    value = aws_either(aws_lookup(s->config, "services", services, "s3.endpoint_url"),
                       aws_either(aws_in_profile(s, "s3.endpoint_url"), aws_in_profile(s, "endpoint_url")));
    rc = aws_check_unambiguous(&(struct aws_selection){s->credentials, s->config, s->name, services, value.n > 0});
  }
  if (rc == DW_OK && !value.n && aws_variable(s, "AWS_CONFIG_FILE").n && !s->has_config)
    rc = dw_fail(DW_INVALID, "the S3 endpoint is ambiguous: AWS_CONFIG_FILE names a file that does not exist. Correct "
                             "the variable, or unset it to use Amazon S3");
  if (rc == DW_OK) rc = aws_copy(url, sizeof url, value, "endpoint_url");
  return rc == DW_OK && url[0] ? split_endpoint(url, out) : rc;
}

bool s3_region_valid(const char *region) {
  return region[0] && strlen(region) < S3_REGION_BYTES && !region[strspn(region, LOWER "ABCDEFGHIJKLMNOPQRSTUVWXYZ_")];
}

static int read_the_rest(const struct aws_profile *s, struct s3_settings *out) {
  struct aws_span region = aws_either(aws_variable(s, "AWS_REGION"), aws_variable(s, "AWS_DEFAULT_REGION"));
  region = aws_either(aws_either(region, aws_in_profile(s, "region")), (struct aws_span){"us-east-1", 9});
  if (aws_copy(out->region, sizeof out->region, region, "region") || !s3_region_valid(out->region))
    return dw_fail(DW_INVALID, "the S3 setting region (AWS_REGION) must be a region name such as ap-south-1");

  const struct aws_span style = aws_in_profile(s, "s3.addressing_style");
  out->addressing = aws_span_is(style, "path")      ? S3_ADDRESS_PATH
                    : aws_span_is(style, "virtual") ? S3_ADDRESS_VIRTUAL
                                                    : S3_ADDRESS_AUTO;
  if (style.n && out->addressing == S3_ADDRESS_AUTO && !aws_span_is(style, "auto"))
    return dw_fail(DW_INVALID, "the S3 setting addressing_style must be auto, path or virtual");

  char number[4] = "";
  int rc = aws_copy(number, sizeof number,
                    aws_either(aws_variable(s, "AWS_MAX_ATTEMPTS"), aws_in_profile(s, "max_attempts")), "max_attempts");
  out->attempts = number[0] ? (unsigned)strtoul(number, NULL, 10) : S3_DEFAULT_ATTEMPTS;
  if (rc || number[strspn(number, "0123456789")] || out->attempts < 1 || out->attempts > 100)
    return dw_fail(DW_INVALID, "the S3 setting max_attempts (AWS_MAX_ATTEMPTS) must be a number from 1 to 100");
  return aws_copy(out->ca_bundle, sizeof out->ca_bundle,
                  aws_either(aws_variable(s, "AWS_CA_BUNDLE"), aws_in_profile(s, "ca_bundle")), "ca_bundle");
}

static int read_outage_wait(const struct aws_profile *s, struct s3_settings *out) {
  char text[32] = "";
  const char *name = "outage_wait (DABBAWAL_S3_OUTAGE_WAIT)";
  const int rc = aws_copy(text, sizeof text, s3_setting(s, "DABBAWAL_S3_OUTAGE_WAIT", "s3.outage_wait"), name);
  /* A user who limits the attempts does not expect more of them. */
  out->outage_wait_ms = aws_setting(s, "AWS_MAX_ATTEMPTS", "max_attempts").n ? 0 : S3_DEFAULT_OUTAGE_WAIT_MS;
  if (rc || !text[0] || parse_duration_ms(text, &out->outage_wait_ms)) return rc;
  return dw_fail(DW_INVALID, "the S3 setting %s must be a duration such as 30m, or 0", name);
}

static int read_variant(const struct aws_profile *s, struct s3_settings *out) {
  struct aws_variant *v = &out->variant;
  int rc = aws_boolean(s3_setting(s, "AWS_USE_FIPS_ENDPOINT", "s3.use_fips_endpoint"),
                       "use_fips_endpoint (AWS_USE_FIPS_ENDPOINT)", &v->fips);
  if (rc == DW_OK)
    rc = aws_boolean(s3_setting(s, "AWS_USE_DUALSTACK_ENDPOINT", "s3.use_dualstack_endpoint"),
                     "use_dualstack_endpoint (AWS_USE_DUALSTACK_ENDPOINT)", &v->dual_stack);
  if (rc || !(v->fips || v->dual_stack)) return rc;
  /* The SDKs refuse this combination. We accept an endpoint that is itself of the requested kind. */
  if (out->host[0] && v->fips && (out->plain || !strstr(out->host, "s3-fips.")))
    return dw_fail(DW_INVALID,
                   "the S3 setting use_fips_endpoint (AWS_USE_FIPS_ENDPOINT) selects an endpoint of Amazon, "
                   "but endpoint_url names another. Remove one of them");
  if (out->host[0] && v->dual_stack && !strstr(out->host, ".dualstack."))
    return dw_fail(DW_INVALID, "the S3 setting use_dualstack_endpoint (AWS_USE_DUALSTACK_ENDPOINT) selects an endpoint "
                               "of Amazon, but endpoint_url names another. Remove one of them");
  if (v->fips && strncmp(out->region, "cn-", 3) == 0)
    return dw_fail(DW_INVALID, "the regions in China have no FIPS endpoints. Remove use_fips_endpoint");
  return DW_OK;
}

static int read_upload_headers(const struct aws_profile *s, struct s3_settings *out) {
  const struct aws_span key = s3_setting(s, "DABBAWAL_S3_SSE_KMS_KEY_ID", "s3.sse_kms_key_id");
  const struct aws_span class = s3_setting(s, "DABBAWAL_S3_STORAGE_CLASS", "s3.storage_class");
  struct aws_span sse = s3_setting(s, "DABBAWAL_S3_SERVER_SIDE_ENCRYPTION", "s3.server_side_encryption");
  if (key.n && !sse.n) sse = aws_span_of("aws:kms");
  const bool kms = aws_span_is(sse, "aws:kms") || aws_span_is(sse, "aws:kms:dsse");
  if (sse.n && !kms && !aws_span_is(sse, "AES256"))
    return dw_fail(DW_INVALID, "the S3 setting server_side_encryption must be AES256, aws:kms or aws:kms:dsse");
  if (key.n && !kms)
    return dw_fail(DW_INVALID, "the S3 setting sse_kms_key_id needs server_side_encryption aws:kms or aws:kms:dsse");
  if (aws_span_is_any_case(class, "GLACIER") || aws_span_is_any_case(class, "DEEP_ARCHIVE"))
    return dw_fail(DW_INVALID, "the S3 setting storage_class names a class whose objects cannot be read immediately. "
                               "Use STANDARD, STANDARD_IA or GLACIER_IR");
  int rc = aws_copy_word(out->encryption, sizeof out->encryption, sse, "server_side_encryption");
  if (rc == DW_OK) rc = aws_copy_word(out->kms_key_id, sizeof out->kms_key_id, key, "sse_kms_key_id");
  return rc ? rc : aws_copy_word(out->storage_class, sizeof out->storage_class, class, "storage_class");
}

/* A typing mistake in one of these would silently leave objects unencrypted, or use another endpoint. */
static int check_spelling(const struct aws_line *l, const char *file) {
  static const char *const keys[] = {"server_side_encryption", "sse_kms_key_id",    "storage_class",
                                     "use_dualstack_endpoint", "use_fips_endpoint", "outage_wait"};
  char key[64];
  size_t n = 0;
  for (; n < l->key.n && n + 1 < sizeof key && l->key.at[n] != ' '; n++)
    key[n] = (char)tolower((unsigned char)l->key.at[n]);
  key[n] = 0;
  for (size_t i = 0; i < sizeof keys / sizeof *keys; i++) {
    if (l->is_setting && aws_span_is_any_case(l->key, keys[i])) return DW_OK;
    if (close_spelling(key, keys[i]))
      return dw_fail(DW_INVALID, "line %u of the AWS %s file is not understood. Write \"%s = VALUE\"", l->number, file,
                     keys[i]);
  }
  if (strcmp(key, "sse") != 0 && strncmp(key, "sse_", 4) != 0 && strcmp(key, "kms_key_id") != 0) return DW_OK;
  return dw_fail(DW_INVALID,
                 "line %u of the AWS %s file has an encryption setting that dabbawal does not support. Use "
                 "server_side_encryption and sse_kms_key_id",
                 l->number, file);
}

static int check_profile_lines(const struct aws_profile *s, bool in_config) {
  int rc = DW_OK;
  for (struct aws_line l = {.file = in_config ? s->config : s->credentials}; rc == DW_OK && aws_next_line(&l);) {
    const bool is_bare = !in_config || aws_span_is(l.section, "default");
    if (!l.is_header && aws_span_is(is_bare ? l.section : aws_section_name(l.section, "profile"), s->name) &&
        (!l.block.n || aws_span_is_any_case(l.block, "s3")))
      rc = check_spelling(&l, in_config ? "config" : "credentials");
  }
  return rc;
}

static int read_source(const struct aws_profile *s, struct s3_settings *out) {
  struct aws_host sts = aws_sts_host(out->region, out->variant);
  /* A token that is meant for a private store must not go to Amazon. */
  if (out->host[0] && !strstr(out->host, ".amazonaws.")) sts.name[0] = 0;
  return aws_source_choose(s, sts.name, &out->source, &out->keys);
}

int s3_settings_read(struct env *env, s3_getenv *variable, struct s3_settings *out) {
  struct aws_profile s;
  memset(out, 0, sizeof *out);
  int rc = aws_profile_load(env, variable, &s);
  if (rc == DW_OK && !s.ignores_endpoints) rc = read_endpoint(&s, out);
  if (rc == DW_OK) rc = read_the_rest(&s, out);
  if (rc == DW_OK) rc = read_variant(&s, out);
  if (rc == DW_OK) rc = read_upload_headers(&s, out);
  if (rc == DW_OK) rc = read_outage_wait(&s, out);
  if (rc == DW_OK) rc = check_profile_lines(&s, true);
  if (rc == DW_OK) rc = check_profile_lines(&s, false);
  if (rc == DW_OK) rc = read_source(&s, out);
  aws_profile_free(&s);
  return rc;
}

struct s3_address s3_address(const struct s3_settings *s, const char *region, const char *bucket) {
  struct s3_address a;
  const struct aws_host amazon = aws_s3_host(region, s->variant);
  const char *host = s->host[0] ? s->host : amazon.name;
  /* A name with dots is not covered by the store's certificate. */
  bool in_host = s->addressing == S3_ADDRESS_VIRTUAL ||
                 (s->addressing == S3_ADDRESS_AUTO && !s->host[0] && !bucket[strspn(bucket, LOWER)]);
  snprintf(a.host, sizeof a.host, "%s%s%s", in_host ? bucket : "", in_host ? "." : "", host);
  snprintf(a.path, sizeof a.path, "%s%s%s", s->base, in_host ? "" : "/", in_host ? "" : bucket);
  return a;
}
