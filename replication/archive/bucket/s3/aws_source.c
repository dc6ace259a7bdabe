/* See aws_source.h. */
#include "replication/archive/bucket/s3/aws_source.h"

#include <arpa/inet.h>
#include <stdio.h>
#include <string.h>

#include "wal/base/status.h"

#define ECS_AGENT "169.254.170.2"

int s3_keys_set(struct s3_keys *keys, struct aws_span id, struct aws_span secret, struct aws_span token) {
  int rc = aws_copy_word(keys->id, sizeof keys->id, id, "aws_access_key_id");
  if (rc == DW_OK) rc = aws_copy(keys->secret, sizeof keys->secret, secret, "aws_secret_access_key");
  return rc ? rc : aws_copy_word(keys->token, sizeof keys->token, token, "aws_session_token");
}

static int use_keys(const struct aws_profile *p, struct aws_span id, struct aws_span secret, struct aws_span token,
                    struct s3_keys *keys) {
  if (id.n && secret.n) return s3_keys_set(keys, id, secret, token);
  return dw_fail(DW_INVALID,
                 "the S3 credentials are incomplete: set both AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or give the "
                 "profile \"%s\" both aws_access_key_id and aws_secret_access_key",
                 p->name);
}

static int set_url(struct aws_source *out, struct aws_span value, const char *name, struct aws_url *parts) {
  const int rc = aws_copy(out->url, sizeof out->url, value, name);
  if (rc || aws_url_split(out->url, parts)) return rc;
  return dw_fail(DW_INVALID, "the S3 setting %s must have the form http[s]://HOST[:PORT][/PATH]", name);
}

static int use_web_identity(const struct aws_profile *p, const char *default_sts_host, struct aws_source *out) {
  const struct aws_span role = aws_setting(p, "AWS_ROLE_ARN", "role_arn");
  const struct aws_span session = aws_setting(p, "AWS_ROLE_SESSION_NAME", "role_session_name");
  struct aws_span url = aws_either(aws_variable(p, "AWS_ENDPOINT_URL_STS"), aws_variable(p, "AWS_ENDPOINT_URL"));
  url = aws_either(url, aws_lookup(p->config, "services", aws_in_profile(p, "services"), "sts.endpoint_url"));
  url = aws_either(url, aws_in_profile(p, "endpoint_url"));
  if (p->ignores_endpoints) url.n = 0;
  out->kind = AWS_SOURCE_WEB_IDENTITY;
  if (!role.n) return dw_fail(DW_INVALID, "a web identity token needs a role: set AWS_ROLE_ARN or role_arn");
  if (!url.n && !default_sts_host[0])
    return dw_fail(
        DW_INVALID,
        "the STS endpoint for the web identity token cannot be derived from the S3 endpoint. Set AWS_ENDPOINT_URL_STS");
  char usual[300];
  snprintf(usual, sizeof usual, "https://%s", default_sts_host);
  int rc = set_url(out, aws_either(url, aws_span_of(usual)), "AWS_ENDPOINT_URL_STS", &(struct aws_url){0});
  if (rc == DW_OK) rc = aws_copy_word(out->role_arn, sizeof out->role_arn, role, "role_arn");
  if (rc == DW_OK)
    rc = aws_copy_word(out->session_name, sizeof out->session_name, aws_either(session, aws_span_of("dabbawal")),
                       "role_session_name");
  return rc ? rc
            : aws_copy(out->token_file, sizeof out->token_file,
                       aws_setting(p, "AWS_WEB_IDENTITY_TOKEN_FILE", "web_identity_token_file"),
                       "web_identity_token_file");
}

/* The hosts that the AWS SDKs accept without TLS: loopback, and the agents of ECS and EKS. */
static bool is_container_agent(struct aws_span host) {
  static const char *const agents[] = {"localhost", "[::1]", ECS_AGENT, "169.254.170.23", "[fd00:ec2::23]"};
  char name[64];
  uint8_t ipv4[4];
  if (host.n >= sizeof name) return false;
  snprintf(name, sizeof name, "%.*s", (int)host.n, host.at);
  char *port = strrchr(name, ':');
  if (port && !strchr(port, ']')) *port = 0;
  for (size_t i = 0; i < sizeof agents / sizeof *agents; i++)
    if (strcmp(name, agents[i]) == 0) return true;
  return inet_pton(AF_INET, name, ipv4) == 1 && ipv4[0] == 127;
}

static int use_container(const struct aws_profile *p, struct aws_span relative, struct aws_span full,
                         struct aws_source *out) {
  const char *name = relative.n ? "AWS_CONTAINER_CREDENTIALS_RELATIVE_URI" : "AWS_CONTAINER_CREDENTIALS_FULL_URI";
  const char *origin = relative.n ? "http://" ECS_AGENT : "";
  const size_t n = (size_t)snprintf(out->url, sizeof out->url, "%s", origin);
  out->kind = AWS_SOURCE_CONTAINER;
  int rc = aws_copy_word(out->url + n, sizeof out->url - n, aws_either(relative, full), name);
  if (rc) return rc;
  char without_query[sizeof out->url];
  struct aws_url parts;
  snprintf(without_query, sizeof without_query, "%.*s", (int)strcspn(out->url, "?"), out->url);
  if (relative.n && relative.at[0] != '/') return dw_fail(DW_INVALID, "the S3 setting %s must begin with /", name);
  if (!relative.n && (!aws_url_split(without_query, &parts) || (parts.plain && !is_container_agent(parts.host))))
    return dw_fail(DW_INVALID,
                   "the S3 setting %s must be an https URL, or an http URL of loopback or the ECS or EKS agent", name);
  name = "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE";
  rc = aws_copy(out->token_file, sizeof out->token_file, aws_variable(p, name), name);
  name = "AWS_CONTAINER_AUTHORIZATION_TOKEN";
  return rc ? rc : aws_copy(out->authorization, sizeof out->authorization, aws_variable(p, name), name);
}

static int use_instance(const struct aws_profile *p, struct aws_source *out) {
  const struct aws_span mode =
      aws_setting(p, "AWS_EC2_METADATA_SERVICE_ENDPOINT_MODE", "ec2_metadata_service_endpoint_mode");
  const struct aws_span url = aws_setting(p, "AWS_EC2_METADATA_SERVICE_ENDPOINT", "ec2_metadata_service_endpoint");
  const bool ipv6 = aws_span_is_any_case(mode, "IPv6");
  out->kind = AWS_SOURCE_INSTANCE;
  if (aws_span_is_any_case(aws_variable(p, "AWS_EC2_METADATA_DISABLED"), "true"))
    return dw_fail(DW_INVALID, "the S3 setting instance_role is true, but AWS_EC2_METADATA_DISABLED forbids it. Remove "
                               "one of them");
  if (mode.n && !ipv6 && !aws_span_is_any_case(mode, "IPv4"))
    return dw_fail(DW_INVALID, "the S3 setting ec2_metadata_service_endpoint_mode must be IPv4 or IPv6");
  const int rc = set_url(out, aws_either(url, aws_span_of(ipv6 ? "http://[fd00:ec2::254]" : "http://169.254.169.254")),
                         "ec2_metadata_service_endpoint", &(struct aws_url){0});
  for (size_t n = strlen(out->url); rc == DW_OK && out->url[n - 1] == '/';) out->url[--n] = 0;
  return rc;
}

int aws_source_choose(const struct aws_profile *p, const char *default_sts_host, struct aws_source *out,
                      struct s3_keys *keys) {
  struct aws_span id = aws_variable(p, "AWS_ACCESS_KEY_ID"), secret = aws_variable(p, "AWS_SECRET_ACCESS_KEY");
  out->kind = AWS_SOURCE_VARIABLES;
  if (id.n || secret.n) return use_keys(p, id, secret, aws_variable(p, "AWS_SESSION_TOKEN"), keys);

  /* A profile that cannot be used is an error: the next source would act under another identity. */
  const bool has_token = aws_setting(p, "AWS_WEB_IDENTITY_TOKEN_FILE", "web_identity_token_file").n > 0;
  if (aws_in_profile(p, "role_arn").n) {
    if (has_token && !aws_in_profile(p, "source_profile").n && !aws_in_profile(p, "credential_source").n)
      return use_web_identity(p, default_sts_host, out);
    return dw_fail(DW_INVALID,
                   "the AWS profile \"%s\" names a role, which dabbawal assumes only with web_identity_token_file. Use "
                   "another profile with credential_process = aws configure export-credentials --profile %s",
                   p->name, p->name);
  }

  struct aws_span (*in)(const struct aws_profile *, const char *) =
      aws_in_credentials(p, "aws_access_key_id").n ? aws_in_credentials : aws_in_config;
  id = in(p, "aws_access_key_id"), secret = in(p, "aws_secret_access_key");
  out->kind = AWS_SOURCE_PROFILE;
  if (id.n || aws_in_profile(p, "aws_secret_access_key").n)
    return use_keys(p, id, secret, in(p, "aws_session_token"), keys);

  if (has_token) return use_web_identity(p, default_sts_host, out);

  const struct aws_span command = aws_in_profile(p, "credential_process");
  out->kind = AWS_SOURCE_PROCESS;
  if (command.n) return aws_copy(out->command, sizeof out->command, command, "credential_process");
  if (aws_in_profile(p, "sso_session").n || aws_in_profile(p, "sso_start_url").n)
    return dw_fail(DW_INVALID,
                   "the AWS profile \"%s\" uses single sign-on, which dabbawal does not support. Use another profile "
                   "with credential_process = aws configure export-credentials --profile %s",
                   p->name, p->name);

  const struct aws_span relative = aws_variable(p, "AWS_CONTAINER_CREDENTIALS_RELATIVE_URI");
  const struct aws_span full = aws_variable(p, "AWS_CONTAINER_CREDENTIALS_FULL_URI");
  if (relative.n || full.n) return use_container(p, relative, full, out);

  bool instance_role;
  const int rc = aws_boolean(
      aws_either(aws_setting(p, "DABBAWAL_S3_INSTANCE_ROLE", "s3.instance_role"), aws_in_profile(p, "instance_role")),
      "instance_role (DABBAWAL_S3_INSTANCE_ROLE)", &instance_role);
  if (rc || instance_role) return rc ? rc : use_instance(p, out);
  return dw_fail(DW_INVALID,
                 "no S3 credentials were found: set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or give the profile "
                 "\"%s\" keys or a credential_process in a file under ~/.aws that this user can read. To use the role "
                 "of an EC2 instance, set DABBAWAL_S3_INSTANCE_ROLE=true",
                 p->name);
}
