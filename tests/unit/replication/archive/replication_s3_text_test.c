/* Tests the parts of the S3 client that need no network: signatures, settings and reply parsing. */
#include <errno.h>
#include <stdio.h>

#include "replication/archive/bucket/s3/aws_json.h"
#include "replication/archive/bucket/s3/s3_reply.h"
#include "replication/archive/bucket/s3/s3_sign.h"
#include "tests/support/check_main.h"
#include "tests/support/faults/mem_env.h"
#include "wal/base/status.h"

/* The four examples of "Signature Calculations for the Authorization Header" in Amazon S3's API reference. */
START_TEST(signatures_are_those_of_the_documentation) {
  static const struct s3_keys keys = {"AKIAIOSFODNN7EXAMPLE", "wJalrXUtnFEMI/K7MDENG/bPxRfiCYEXAMPLEKEY", ""};
  static const struct {
    const char *method, *path, *body, *target, *signature;
    struct s3_pair query[3], headers[3];
  } examples[] = {
      {"GET", "/test.txt", "", "/test.txt", "f0e8bdb87c964420e857bd35b5d6ed310bd44f0170aba48dd91039c6036bdb41",
       .headers = {{"range", "bytes=0-9"}}},
      {"PUT", "/test$file.text", "Welcome to Amazon S3.", "/test%24file.text",
       "98ad721746da40c64f1a55b78f14c238d841ea1380cd77a1b5971af0ece108bd",
       .headers = {{"x-amz-storage-class", "REDUCED_REDUNDANCY"}, {"date", "Fri, 24 May 2013 00:00:00 GMT"}}},
      {"GET", "/", "", "/?lifecycle=", "fea454ca298b7da1c68078a5d1bdbfbbe0d65c699e0f91ac7a200a0136783543",
       .query = {{"lifecycle", ""}}},
      {"GET", "/", "", "/?max-keys=2&prefix=J", "34b48302e7b5fa45bde8084f4b7868a86f0a534bc59db6670ed5711ef69dc6f7",
       .query = {{"prefix", "J"}, {"max-keys", "2"}}}};
  struct s3_digests digests;
  struct buf target = {0}, headers = {0};
  ck_assert_int_eq(s3_digests(examples[_i].body, strlen(examples[_i].body), &digests), DW_OK);
  const struct s3_unsigned request = {examples[_i].method,
                                      "examplebucket.s3.amazonaws.com",
                                      examples[_i].path,
                                      examples[_i].query,
                                      examples[_i].headers,
                                      digests.sha256,
                                      "us-east-1",
                                      &keys,
                                      1369353600};
  ck_assert_int_eq(s3_sign(&request, &target, &headers), DW_OK);
  ck_assert_str_eq((char *)target.data, examples[_i].target);
  ck_assert_str_eq((char *)headers.data + headers.len - 65, examples[_i].signature);
  buf_free(&target);
  buf_free(&headers);
}

/* ---- settings ---- */

static const char *const *variables;
static struct s3_settings settings;

static char *variable(const char *name) {
  for (const char *const *v = variables; *v; v++)
    if (strncmp(*v, name, strlen(name)) == 0 && (*v)[strlen(name)] == '=') return (char *)*v + strlen(name) + 1;
  return NULL;
}

static int read_settings(const char *const *given) {
  static const char credentials[] =
      "[default]\r\naws_access_key_id = FILE\r\naws_secret_access_key=file-secret\r\n"
      "aws_session_token = file-token==\n# [bank]\n[ bank ]\naws_access_key_id=BANK\naws_secret_access_key=b";
  static const char config[] =
      "[default]\nregion = eu-west-1\n[bank]\nregion = no-profile\n"
      "[profile bank]\ns3 =\n  addressing_style = virtual\n  region = of-the-block\nservices = own\nmax_attempts = 2\n"
      "[services own]\nsqs =\n  endpoint_url = http://queue.test\ns3 =\n\tendpoint_url = https://store.test:443/base/\n"
      "[profile role]\nrole_arn = arn:aws:iam::1:role/r\n[profile "
      "here]\naws_access_key_id=HERE\naws_secret_access_key=h\n";
  struct mem_env *files = mem_env_create();
  mem_env_put(files, "home/.aws/credentials", credentials, sizeof credentials - 1);
  mem_env_put(files, "home/.aws/config", config, sizeof config - 1);
  variables = given;
  int rc = s3_settings_read(mem_env_env(files), variable, &settings);
  mem_env_destroy(files);
  return rc;
}
#define SETTINGS(...) read_settings((const char *const[]){__VA_ARGS__, NULL})

static const char *address(const char *bucket) {
  static char text[1300];
  const struct s3_address a = s3_address(&settings, settings.region, bucket);
  snprintf(text, sizeof text, "%s %s", a.host, a.path);
  return text;
}

START_TEST(settings_come_from_variables_then_from_files) {
  ck_assert_int_eq(SETTINGS("HOME=home"), DW_OK);
  ck_assert(!strcmp(settings.keys.id, "FILE") && !strcmp(settings.keys.secret, "file-secret") &&
            !strcmp(settings.keys.token, "file-token=="));
  ck_assert_str_eq(address("pay"), "pay.s3.eu-west-1.amazonaws.com ");
  ck_assert_str_eq(address("pay.bank"), "s3.eu-west-1.amazonaws.com /pay.bank");

  ck_assert_int_eq(SETTINGS("HOME=home", "AWS_ACCESS_KEY_ID=VAR", "AWS_SECRET_ACCESS_KEY=v", "AWS_DEFAULT_REGION=auto",
                            "AWS_ENDPOINT_URL=https://other.test", "AWS_ENDPOINT_URL_S3=http://[::1]:9000/"),
                   DW_OK);
  ck_assert(!strcmp(settings.keys.id, "VAR") && !settings.keys.token[0] && !strcmp(settings.region, "auto") &&
            settings.plain);
  ck_assert_str_eq(address("pay"), "[::1]:9000 /pay");

  ck_assert_int_eq(SETTINGS("HOME=home", "AWS_PROFILE=bank"), DW_OK);
  ck_assert(!strcmp(settings.keys.id, "BANK") && !strcmp(settings.region, "us-east-1") && settings.attempts == 2 &&
            !settings.plain);
  ck_assert_str_eq(address("pay"), "pay.store.test /base");

  ck_assert_int_eq(SETTINGS("AWS_CONFIG_FILE=home/.aws/config", "AWS_PROFILE=here"), DW_OK);
  ck_assert_str_eq(settings.keys.id, "HERE");
}

START_TEST(a_byte_order_mark_and_capitals_do_not_send_the_archive_to_amazon) {
  static const char *const configs[] = {"\xef\xbb\xbf[default]\nendpoint_url = https://store.test\n",
                                        "[default]\nENDPOINT_URL = https://store.test\n"};
  static const char *const given[] = {"HOME=home", "AWS_ACCESS_KEY_ID=a", "AWS_SECRET_ACCESS_KEY=b", NULL};
  variables = given;
  for (size_t i = 0; i < 2; i++) {
    struct mem_env *files = mem_env_create();
    mem_env_put(files, "home/.aws/config", configs[i], strlen(configs[i]));
    ck_assert_int_eq(s3_settings_read(mem_env_env(files), variable, &settings), DW_OK);
    mem_env_destroy(files);
    ck_assert_str_eq(address("pay"), "store.test /pay");
  }
}

START_TEST(a_misspelt_profile_does_not_send_the_archive_to_amazon) {
#define KEYS "AWS_ACCESS_KEY_ID=a", "AWS_SECRET_ACCESS_KEY=b"
  ck_assert_int_eq(SETTINGS("HOME=home", KEYS, "AWS_PROFILE=bnak"), DW_INVALID);
  ck_assert_ptr_nonnull(strstr(dw_error_keep().text, "\"bnak\""));

  /* No endpoint is lost: a variable gives it, the profile is there and has none, or no file has any. */
  ck_assert_int_eq(SETTINGS("HOME=home", KEYS, "AWS_PROFILE=bnak", "AWS_ENDPOINT_URL=https://other.test"), DW_OK);
  ck_assert_int_eq(SETTINGS("HOME=home", KEYS, "AWS_PROFILE=here"), DW_OK);
  ck_assert_int_eq(SETTINGS("HOME=home", KEYS, "AWS_PROFILE=bnak", "AWS_CONFIG_FILE=home/.aws/credentials"), DW_OK);
  ck_assert_int_eq(SETTINGS("HOME=home", KEYS, "AWS_CONFIG_FILE=none"), DW_INVALID);
  ck_assert_int_eq(SETTINGS("HOME=home", KEYS, "AWS_CONFIG_FILE=none", "AWS_ENDPOINT_URL=https://other.test"), DW_OK);
  ck_assert_int_eq(SETTINGS("AWS_CONFIG_FILE=home/.aws/config", KEYS), DW_OK);
#undef KEYS
}

START_TEST(an_empty_profile_is_there_and_an_empty_endpoint_hides_no_other) {
  static const struct {
    const char *profile, *config;
    int rc;
  } cases[] = {
      {"AWS_PROFILE=bare", "[profile own]\nendpoint_url = https://store.test\n[profile bare]\n", DW_OK},
      {"AWS_PROFILE=onw", "[profile own]\nendpoint_url = https://store.test\n[default]\nendpoint_url =\n", DW_INVALID}};
  const char *const given[] = {"HOME=home", "AWS_ACCESS_KEY_ID=a", "AWS_SECRET_ACCESS_KEY=b", cases[_i].profile, NULL};
  struct mem_env *files = mem_env_create();
  mem_env_put(files, "home/.aws/config", cases[_i].config, strlen(cases[_i].config));
  variables = given;
  ck_assert_int_eq(s3_settings_read(mem_env_env(files), variable, &settings), cases[_i].rc);
  mem_env_destroy(files);
}

#define URL "endpoint_url = https://hush.test\n"
#define KEYS_OF(profile) "[" profile "]\naws_access_key_id = a\naws_secret_access_key = b\n"
static const struct {
  const char *profile, *credentials, *config;
  const char *refusal; /* part of the message; NULL: the files are accepted */
  const char *host;    /* if they are; "": Amazon's */
} endpoint_cases[] = {
    {"bank", KEYS_OF("bank"), "[profile bnak]\n" URL, "line 2 of the AWS config file", NULL},
    {"bank", KEYS_OF("bank"), "[profil bank]\n" URL, "not exactly [profile NAME]", NULL},
    {"bank", KEYS_OF("bank"), "[bank]\n" URL, "not exactly [profile NAME]", NULL},
    {"bank", KEYS_OF("bank"), "[profile bank]\nregion = x\n[bank]\n" URL, "not exactly [profile NAME]", NULL},
    {"bank", KEYS_OF("bank"), "[profile bank]\n[DEFAULT]\n" URL, "not exactly [profile NAME]", NULL},
    {"bank", KEYS_OF("bank") "[profile bank]\n" URL, "", "line 5 of the AWS credentials file", NULL},
    {"my p", KEYS_OF("my p"), "[profile \"my p\"]\n" URL, "without quotes", NULL},
    {"my p", KEYS_OF("my p"), "[profile 'my p']\nservices = own\n[services own]\ns3 =\n " URL, "without quotes", NULL},
    {"default", KEYS_OF("default"), "[Default]\n" URL, "not exactly", NULL},
    {"default", KEYS_OF("default"), "[defualt]\n" URL, "no section for this profile", NULL},
    {"default", "", URL, "not inside a section", NULL},
    {"default", "", "[default\n" URL, "not inside a section", NULL},
    {"default", "", "[default]\r" URL, "not understood", NULL},
    {"default", "", "[default]\nendpoint_url: https://hush.test\n", "not understood", NULL},
    {"default", "", "[default]\nendpoint_url: https://hush.test/a=b\n", "not understood", NULL},
    {"default", "", "[default]\nendpoint_url https://hush.test\n", "not understood", NULL},
    {"default", "", "[default]\nendpoint_url =\n  https://hush.test\n", "not understood", NULL},
    {"default", "", "[default]\nendpoint = https://hush.test\n", "not understood", NULL},
    {"default", "", "[default]\nendpiont_url = https://hush.test\n", "not understood", NULL},
    {"default", "", "[default]\ns3api =\n " URL, "not understood", NULL},
    {"default", "", "[default]\n" URL "endpoint_url =\n", "contradicts", NULL},
    {"default", "", "[default]\n" URL "endpoint_url = https://other.test\n", "contradicts", NULL},
    {"default", "", "[default]\nservices = onw\n[services own]\ns3 =\n " URL, "names no [services NAME]", NULL},
    {"default", "", "[default]\nservices = own\n" URL, "names no [services NAME]", NULL},
    {"default", "", "[default]\nservices: own\n[services own]\ns3 =\n " URL, "not understood", NULL},
    {"default", "", "[default]\n[services own]\ns3 =\n " URL, "no profile uses", NULL},
    {"default", "", "[default]\nservices = own\n[services own]\ns3 =\n" URL, "indent", NULL},
    /* The user has chosen. */
    {"bank", KEYS_OF("bank") "services = own\n", "[services own]\ns3 =\n " URL, NULL, "hush.test"},
    {"default", "", "[default]\ns3 =\n " URL "s3api =\n " URL "[broken]\nendpoint: x\n", NULL, "hush.test"},
    {"bank", KEYS_OF("bank") KEYS_OF("lab"), "[profile lab]\n" URL, NULL, ""},
    {"default", KEYS_OF("lab") URL, "", NULL, ""},
    {"bank", KEYS_OF("bank"), "[profile bank]\n[profile lab]\n" URL, NULL, ""},
    {"default", "", "[default]\nservices = own\n[services own]\nsqs =\n " URL, NULL, ""},
    {"default", "", "[default]\noutput: json\nsts_regional_endpoints = regional\nuse_fips_endpoint = false\n# " URL,
     NULL, ""},
};
#undef KEYS_OF
#undef URL

static int read_files(const char *credentials, const char *config, size_t config_bytes, const char *one_more_variable,
                      const char *profile) {
  char selected[64];
  snprintf(selected, sizeof selected, "AWS_PROFILE=%s", profile);
  const char *const given[] = {"HOME=home", "AWS_ACCESS_KEY_ID=a", "AWS_SECRET_ACCESS_KEY=b",
                               selected,    one_more_variable,     NULL};
  struct mem_env *files = mem_env_create();
  mem_env_put(files, "home/.aws/credentials", credentials, strlen(credentials));
  mem_env_put(files, "home/.aws/config", config, config_bytes);
  variables = given;
  const int rc = s3_settings_read(mem_env_env(files), variable, &settings);
  variables = NULL;
  mem_env_destroy(files);
  return rc;
}

START_TEST(ambiguous_files_are_refused_unless_a_variable_gives_the_endpoint) {
  const char *credentials = endpoint_cases[_i].credentials, *config = endpoint_cases[_i].config,
             *profile = endpoint_cases[_i].profile, *refusal = endpoint_cases[_i].refusal;
  const int rc = read_files(credentials, config, strlen(config), NULL, profile);
  const struct dw_message why = dw_error_keep();
  ck_assert_msg(rc == (refusal ? DW_INVALID : DW_OK), "%s: %s", config, rc ? why.text : "accepted");
  if (refusal)
    ck_assert_msg(strstr(why.text, refusal) && !strstr(why.text, "hush"), "%s", why.text);
  else
    ck_assert_str_eq(settings.host, endpoint_cases[_i].host);
  ck_assert_int_eq(read_files(credentials, config, strlen(config), "AWS_ENDPOINT_URL=https://other.test", profile),
                   DW_OK);
  ck_assert_str_eq(settings.host, "other.test");
}

START_TEST(a_config_file_in_utf16_is_refused) {
  static const char config[] = "\xff\xfe[\0d\0e\0f\0a\0u\0l\0t\0]\0\n";
  ck_assert_int_eq(read_files("", config, sizeof config, NULL, "default"), DW_INVALID);
  ck_assert_ptr_nonnull(strstr(dw_error_keep().text, "UTF-16"));
}

START_TEST(a_wrong_setting_is_named_and_its_value_is_not) {
  static const char *const wrong[][2] = {{"AWS_PROFILE=none", "no S3 credentials were found"},
                                         {"AWS_PROFILE=role", "role"},
                                         {"AWS_SECRET_ACCESS_KEY=hush", "the S3 credentials are incomplete"},
                                         {"AWS_ENDPOINT_URL=https://me:hush@store.test", "endpoint_url"},
                                         {"AWS_ENDPOINT_URL=file:///hush", "endpoint_url"},
                                         {"AWS_REGION=hush.test/", "region"},
                                         {"AWS_MAX_ATTEMPTS=0", "max_attempts"}};
  for (size_t i = 0; i < sizeof wrong / sizeof *wrong; i++) {
    ck_assert_int_eq(SETTINGS("HOME=home", wrong[i][0], "AWS_ENDPOINT_URL=https://store.test"), DW_INVALID);
    const struct dw_message why = dw_error_keep();
    ck_assert_msg(strstr(why.text, wrong[i][1]) && !strstr(why.text, "hush"), "%s", why.text);
  }
  ck_assert_int_eq(SETTINGS("AWS_ACCESS_KEY_ID=a", "AWS_SECRET_ACCESS_KEY=b", "AWS_SESSION_TOKEN=c\r\nHeader: d"),
                   DW_INVALID);
  static const char *const urls[] = {"s3://",         "s3://a",        "s3://id:hush@pay/x",
                                     "s3://pay/../x", "s3://pay/a//b", "s3://pay/x?key=hush"};
  for (size_t i = 0; i < sizeof urls / sizeof *urls; i++) {
    ck_assert_int_eq(bucket_check_url(urls[i]), DW_INVALID);
    ck_assert_ptr_null(strstr(dw_error_keep().text, "hush"));
  }
}

/* These only compute settings. Nothing here connects to the addresses that they name. */
static int read_config(const char *config, const char *const *given) {
  struct mem_env *files = mem_env_create();
  mem_env_put(files, "home/.aws/config", config, strlen(config));
  variables = given;
  const int rc = s3_settings_read(mem_env_env(files), variable, &settings);
  variables = NULL;
  mem_env_destroy(files);
  return rc;
}

#define KEYS "aws_access_key_id = a\naws_secret_access_key = hush\n"
#define WEB "AWS_WEB_IDENTITY_TOKEN_FILE=/token", "AWS_ROLE_ARN=arn:r"
#define FULL_URI "AWS_CONTAINER_CREDENTIALS_FULL_URI="
#define RELATIVE_URI "AWS_CONTAINER_CREDENTIALS_RELATIVE_URI="
#define INSTANCE "DABBAWAL_S3_INSTANCE_ROLE=true"
#define IGNORE "AWS_IGNORE_CONFIGURED_ENDPOINT_URLS="
#define REFUSED (-1)
static const struct {
  const char *profile, *variables[5];
  int kind;
  const char *text; /* the URL of the source, or part of the error */
} source_cases[] = {
    {"",
     {"AWS_EC2_METADATA_DISABLED=false", "AWS_EC2_METADATA_SERVICE_ENDPOINT=http://127.0.0.1:1"},
     REFUSED,
     "no S3 credentials were found"},
    {"", {INSTANCE}, AWS_SOURCE_INSTANCE, "http://169.254.169.254"},
    {"instance_role = true\nec2_metadata_service_endpoint_mode = IPv6\n",
     {0},
     AWS_SOURCE_INSTANCE,
     "http://[fd00:ec2::254]"},
    {"instance_role = true\n", {"DABBAWAL_S3_INSTANCE_ROLE=false"}, REFUSED, "no S3 credentials were found"},
    {"", {INSTANCE, "AWS_EC2_METADATA_DISABLED=true"}, REFUSED, "AWS_EC2_METADATA_DISABLED"},
    {"sso_session = s\n", {INSTANCE}, REFUSED, "single sign-on"},
    {"role_arn = arn:r\nsource_profile = p\n", {INSTANCE, WEB}, REFUSED, "names a role"},
    {"", {INSTANCE, RELATIVE_URI "/v2/c"}, AWS_SOURCE_CONTAINER, "http://169.254.170.2/v2/c"},
    {"", {RELATIVE_URI "@hush.test/"}, REFUSED, "begin with /"},
    {"", {FULL_URI "http://[fd00:ec2::23]/v1?a=b"}, AWS_SOURCE_CONTAINER, "http://[fd00:ec2::23]/v1?a=b"},
    {"", {FULL_URI "https://agent.test/c"}, AWS_SOURCE_CONTAINER, "https://agent.test/c"},
    {"", {FULL_URI "http://127.0.0.1.hush.test/c"}, REFUSED, "loopback"},
    {"", {FULL_URI "http://localhost:1@hush.test/c"}, REFUSED, "loopback"},
    {"credential_process = get\n", {INSTANCE, RELATIVE_URI "/c"}, AWS_SOURCE_PROCESS, ""},
    {"credential_process = get\n", {WEB}, AWS_SOURCE_WEB_IDENTITY, "https://sts.us-east-1.amazonaws.com"},
    {"role_arn = arn:r\nweb_identity_token_file = /t\nregion = cn-north-1\n",
     {0},
     AWS_SOURCE_WEB_IDENTITY,
     "https://sts.cn-north-1.amazonaws.com.cn"},
    {"use_fips_endpoint = true\nuse_dualstack_endpoint = true\n",
     {WEB},
     AWS_SOURCE_WEB_IDENTITY,
     "https://sts-fips.us-east-1.api.aws"},
    {"use_fips_endpoint = true\nregion = us-gov-west-1\n",
     {WEB},
     AWS_SOURCE_WEB_IDENTITY,
     "https://sts.us-gov-west-1.amazonaws.com"},
    {"endpoint_url = https://store.test\n", {WEB}, AWS_SOURCE_WEB_IDENTITY, "https://store.test"},
    {"", {WEB, "AWS_ENDPOINT_URL_S3=https://store.test"}, REFUSED, "AWS_ENDPOINT_URL_STS"},
    {"endpoint_url = https://store.test\n",
     {WEB, IGNORE "true", "AWS_ENDPOINT_URL_STS=https://sts.test"},
     AWS_SOURCE_WEB_IDENTITY,
     "https://sts.us-east-1.amazonaws.com"},
    {"",
     {INSTANCE, IGNORE "true", "AWS_EC2_METADATA_SERVICE_ENDPOINT=http://127.0.0.1:1"},
     AWS_SOURCE_INSTANCE,
     "http://127.0.0.1:1"},
    {"", {"AWS_WEB_IDENTITY_TOKEN_FILE=/token"}, REFUSED, "AWS_ROLE_ARN"},
    {KEYS "credential_process = get\n", {WEB, INSTANCE}, AWS_SOURCE_PROFILE, ""},
};

static void expect_refusal(int rc, const char *text) {
  const struct dw_message why = dw_error_keep();
  ck_assert_msg(rc == DW_INVALID && strstr(why.text, text) && !strstr(why.text, "hush"), "%d: %s", rc, why.text);
}

START_TEST(the_credential_source_follows_from_the_settings) {
  char config[400];
  const char *given[7] = {"HOME=home"};
  memcpy(given + 1, source_cases[_i].variables, sizeof source_cases[_i].variables);
  snprintf(config, sizeof config, "[default]\n%s", source_cases[_i].profile);
  const int rc = read_config(config, given);
  if (source_cases[_i].kind == REFUSED) {
    expect_refusal(rc, source_cases[_i].text);
    return;
  }
  ck_assert_msg(rc == DW_OK, "%s", dw_error_keep().text);
  ck_assert_int_eq(settings.source.kind, source_cases[_i].kind);
  ck_assert_str_eq(settings.source.url, source_cases[_i].text);
}

static const struct {
  const char *profile, *host, *refusal;
} option_cases[] = {
    {"use_fips_endpoint = true\n", "pay.s3-fips.us-east-1.amazonaws.com ", NULL},
    {"s3 =\n use_dualstack_endpoint = True\n", "pay.s3.dualstack.us-east-1.amazonaws.com ", NULL},
    {"use_fips_endpoint = true\nuse_dualstack_endpoint = true\nregion = us-gov-west-1\n",
     "pay.s3-fips.dualstack.us-gov-west-1.amazonaws.com ", NULL},
    {"region = cn-north-1\n", "pay.s3.cn-north-1.amazonaws.com.cn ", NULL},
    {"region = eusc-de-east-1\n", "pay.s3.eusc-de-east-1.amazonaws.eu ", NULL},
    {"region = us-iso-east-1\n", "pay.s3.us-iso-east-1.c2s.ic.gov ", NULL},
    {"region = us-isob-east-1\n", "pay.s3.us-isob-east-1.sc2s.sgov.gov ", NULL},
    {"[profile other]\nstorage_clas = x\n", "pay.s3.us-east-1.amazonaws.com ", NULL},
    {"use_fips_endpoint = true\nregion = cn-north-1\n", NULL, "no FIPS"},
    {"use_fips_endpoint = true\nendpoint_url = https://hush.test\n", NULL, "use_fips_endpoint"},
    {"use_dualstack_endpoint = true\nendpoint_url = https://hush.test\n", NULL, "use_dualstack_endpoint"},
    {"use_fips_endpoint = yes\n", NULL, "true or false"},
    {"server_side_encryption = kms\n", NULL, "aws:kms"},
    {"server_side_encryption = AES256\nsse_kms_key_id = hush\n", NULL, "needs server_side_encryption"},
    {"server-side-encryption = AES256\n", NULL, "line 4"},
    {"server_side_encryption: aws:kms\n", NULL, "line 4"},
    {"s3 =\n sse_customer_key = hush\n", NULL, "does not support"},
    {"storage_class = GLACIER\n", NULL, "cannot be read"},
    {"outage_wait = long\n", NULL, "duration"},
};

START_TEST(endpoint_and_upload_settings_take_effect_or_are_refused) {
  char config[400];
  snprintf(config, sizeof config, "[default]\n" KEYS "%s", option_cases[_i].profile);
  const int rc = read_config(config, (const char *const[]){"HOME=home", NULL});
  if (option_cases[_i].refusal) {
    expect_refusal(rc, option_cases[_i].refusal);
    return;
  }
  ck_assert_msg(rc == DW_OK, "%s", dw_error_keep().text);
  ck_assert_str_eq(address("pay"), option_cases[_i].host);
}

START_TEST(configured_endpoints_can_be_ignored) {
  static const char amazon[] = "pay.s3.us-east-1.amazonaws.com ";
  static const char config[] =
      "[default]\n" KEYS "endpoint_url = https://store.test\nignore_configured_endpoint_urls = True\n";
  ck_assert_int_eq(
      read_config(config, (const char *const[]){"HOME=home", "AWS_ENDPOINT_URL_S3=https://other.test", NULL}), DW_OK);
  ck_assert_str_eq(address("pay"), amazon);
  ck_assert_int_eq(read_config(config, (const char *const[]){"HOME=home", IGNORE "false", NULL}), DW_OK);
  ck_assert_str_eq(address("pay"), "store.test /pay");
  ck_assert_int_eq(SETTINGS("HOME=home", "AWS_PROFILE=bank", IGNORE "true"), DW_OK); /* it has a services section */
  ck_assert_str_eq(address("pay"), amazon);
  expect_refusal(SETTINGS("HOME=home", IGNORE "1"), "true or false");
}

START_TEST(a_limit_on_attempts_turns_off_the_default_outage_wait) {
  ck_assert(SETTINGS("HOME=home") == DW_OK && settings.outage_wait_ms == 900000);
  ck_assert(SETTINGS("HOME=home", "AWS_MAX_ATTEMPTS=3") == DW_OK && settings.outage_wait_ms == 0);
  ck_assert(SETTINGS("HOME=home", "AWS_MAX_ATTEMPTS=3", "DABBAWAL_S3_OUTAGE_WAIT=1h") == DW_OK &&
            settings.outage_wait_ms == 3600000);
}

static int open_denied(struct env *env, const char *path, enum env_open_mode mode, struct env_file **out) {
  (void)env, (void)mode, (void)out;
  return dw_fail_errno(EACCES, "open %s", path);
}

static int exists_in_open_home_only(struct env *env, const char *path, bool *yes) {
  (void)env;
  *yes = strncmp(path, "open/", 5) == 0;
  return *yes ? DW_OK : dw_fail_errno(EACCES, "stat %s", path);
}

START_TEST(a_default_file_that_cannot_be_reached_counts_as_missing) {
  struct env env = {&(struct env_ops){.open = open_denied, .exists = exists_in_open_home_only}};
  static const char *given[] = {"HOME=closed", "AWS_ACCESS_KEY_ID=a", "AWS_SECRET_ACCESS_KEY=b", NULL, NULL};
  variables = given;
  ck_assert_int_eq(s3_settings_read(&env, variable, &settings), DW_OK);
  given[3] = "AWS_CONFIG_FILE=closed/named";
  ck_assert_int_eq(s3_settings_read(&env, variable, &settings), DW_IO);
  given[0] = "HOME=open", given[3] = NULL; /* the file exists, and may ask for encryption or another endpoint */
  ck_assert_int_eq(s3_settings_read(&env, variable, &settings), DW_IO);
  ck_assert_ptr_nonnull(strstr(dw_error_keep().text, "=/dev/null"));
}

/* ---- replies ---- */

START_TEST(keys_are_decoded_if_the_store_says_that_it_encoded_them) {
  static const char xml[] =
      "\n<?xml version=\"1.0\"?><ListBucketResult><Contents><Key>a+b%2B%01%</Key><Size>1</Size>"
      "</Contents><IsTruncated>false</IsTruncated><EncodingType>url</EncodingType></ListBucketResult>";
  struct s3_page page;
  ck_assert_int_eq(s3_page_read(xml, strlen(xml), &page), DW_OK);
  ck_assert_str_eq(page.entries[0].name, "a b+\x01%");
  s3_page_free(&page);
}

START_TEST(invalid_credentials_are_refused_without_quoting_them) {
#define ID_AND_SECRET "\"AccessKeyId\":\"hush\",\"SecretAccessKey\":\"hush\""
  static const char *const wrong[] = {"",
                                      "hush",
                                      "[1]",
                                      "{" ID_AND_SECRET "}",
                                      "{\"Version\":2," ID_AND_SECRET "}",
                                      "{\"Version\":1,\"AccessKeyId\":\"hush\"}",
                                      "{\"Version\":1," ID_AND_SECRET ",\"Expiration\":\"hush\"}",
                                      "{\"Version\":1," ID_AND_SECRET ",\"SessionToken\":\"hush\\r\\nx: y\"}"};
  int64_t expires_s;
  for (size_t i = 0; i < sizeof wrong / sizeof *wrong; i++) {
    ck_assert_int_eq(aws_json_read(wrong[i], strlen(wrong[i]), AWS_SOURCE_PROCESS, &settings.keys, &expires_s),
                     DW_CORRUPT);
    ck_assert_ptr_null(strstr(dw_error_keep().text, "hush"));
  }
}

START_TEST(a_page_is_taken_whole_or_not_at_all) {
  static const char xml[] =
      "<?xml version=\"1.0\"?><!-- a > b --><s3:ListBucketResult xmlns:s3='x>'><Prefix>p/</Prefix><Name/>"
      "<Contents><Size>12</Size><Owner><Key>no</Key></Owner><Key>p/z &amp;&#x939;&#60;</Key></Contents>"
      "<CommonPrefixes><Prefix><![CDATA[p/<a>/]]></Prefix></CommonPrefixes>"
      "<IsTruncated>true</IsTruncated><NextContinuationToken>t+/=</NextContinuationToken></s3:ListBucketResult>";
  struct s3_page page;
  for (size_t n = 0; n < strlen(xml); n++) ck_assert_int_eq(s3_page_read(xml, n, &page), DW_CORRUPT);
  ck_assert_int_eq(s3_page_read(xml, strlen(xml), &page), DW_OK);
  ck_assert(page.count == 2 && page.entries[0].folder && !page.entries[1].folder && page.entries[1].bytes == 12);
  ck_assert_str_eq(page.entries[0].name, "p/<a>/");
  ck_assert_str_eq(page.entries[1].name, "p/z &\xe0\xa4\xb9<");
  ck_assert_str_eq(page.next, "t+/=");
  s3_page_free(&page);

  static const char *const wrong[] = {
      "<html></html>", "<ListBucketResult/>", "<ListBucketResult><IsTruncated>true</IsTruncated></ListBucketResult>",
      "<!DOCTYPE x><ListBucketResult><IsTruncated>false</IsTruncated></ListBucketResult>",
      "<ListBucketResult><IsTruncated>false</IsTruncated><Contents><Key>a</Key></Contents></ListBucketResult>"};
  for (size_t i = 0; i < sizeof wrong / sizeof *wrong; i++)
    ck_assert_int_eq(s3_page_read(wrong[i], strlen(wrong[i]), &page), DW_CORRUPT);
}

int main(void) {
  Suite *s = suite_create("s3 text");
  TCase *c = tcase_create("all");
  tcase_add_loop_test(c, signatures_are_those_of_the_documentation, 0, 4);
  tcase_add_test(c, settings_come_from_variables_then_from_files);
  tcase_add_test(c, a_byte_order_mark_and_capitals_do_not_send_the_archive_to_amazon);
  tcase_add_loop_test(c, ambiguous_files_are_refused_unless_a_variable_gives_the_endpoint, 0,
                      sizeof endpoint_cases / sizeof *endpoint_cases);
  tcase_add_test(c, a_config_file_in_utf16_is_refused);
  tcase_add_test(c, a_misspelt_profile_does_not_send_the_archive_to_amazon);
  tcase_add_loop_test(c, an_empty_profile_is_there_and_an_empty_endpoint_hides_no_other, 0, 2);
  tcase_add_test(c, a_wrong_setting_is_named_and_its_value_is_not);
  tcase_add_test(c, a_page_is_taken_whole_or_not_at_all);
  tcase_add_loop_test(c, the_credential_source_follows_from_the_settings, 0,
                      sizeof source_cases / sizeof *source_cases);
  tcase_add_loop_test(c, endpoint_and_upload_settings_take_effect_or_are_refused, 0,
                      sizeof option_cases / sizeof *option_cases);
  tcase_add_test(c, configured_endpoints_can_be_ignored);
  tcase_add_test(c, a_limit_on_attempts_turns_off_the_default_outage_wait);
  tcase_add_test(c, a_default_file_that_cannot_be_reached_counts_as_missing);
  tcase_add_test(c, keys_are_decoded_if_the_store_says_that_it_encoded_them);
  tcase_add_test(c, invalid_credentials_are_refused_without_quoting_them);
  suite_add_tcase(s, c);
  return check_main(s);
}
