/* Tests the s3:// bucket against OpenStack Swift, and against a mock server that returns errors and invalid replies. */
#include "replication/archive/bucket/s3/aws_process.h"
#include "replication/archive/bucket/bucket.h"
#include "replication/archive/bucket/s3/s3_settings.h"
#include "tests/support/await.h"
#include "tests/support/check_main.h"
#include "tests/support/s3_servers.h"
#include "wal/base/status.h"

#define ERROR(code) "\n\n<Error><Code>" code "</Code></Error>"
#define STORED "200\nETag: \"e\"\n\n"
#define KEY(name) "<Contents><Key>p/" name "</Key><Size>1</Size></Contents>"
#define PAGE(keys, next)                                                                                               \
  "200\n\n<ListBucketResult>" keys "<IsTruncated>true</IsTruncated><NextContinuationToken>" next                       \
  "</NextContinuationToken></ListBucketResult>"
#define LAST_PAGE(keys) "200\n\n<ListBucketResult>" keys "<IsTruncated>false</IsTruncated></ListBucketResult>"

#define GIVES(call, code) ck_assert_msg((call) == (code), "%s", dw_error_keep().text)
#define SAYS(words) ck_assert_msg(strstr(dw_error_keep().text, words) != NULL, "%s", dw_error_keep().text)

static char home[64], listed[1024];
static struct bucket *bucket;
static struct buf got;
static struct swift swift;
static struct s3_mock mock;

static void make_home(void) {
  snprintf(home, sizeof home, "/tmp/dw-s3-XXXXXX");
  ck_assert_ptr_nonnull(mkdtemp(home));
}
static void remove_home(void) {
  (void)env_remove_tree(env_posix(), home);
}

static void close_bucket(void) {
  bucket_close(bucket);
  bucket = NULL;
  buf_free(&got);
}

static int note(void *arg, const struct bucket_entry *e) {
  size_t n = strlen(listed);
  (void)arg;
  snprintf(listed + n, sizeof listed - n, e->folder ? "%s " : "%s:%d ", e->name, (int)e->bytes);
  return DW_OK;
}

static int list(const char *prefix, const char *after) {
  listed[0] = 0;
  return bucket_list(bucket, prefix, after, note, NULL);
}

static bool got_is(const char *text) {
  return got.len == strlen(text) && (!got.len || memcmp(got.data, text, got.len) == 0);
}

/* ---- Swift ---- */

static void start_swift(void) {
  make_home();
  swift_start(&swift, home);
}

static void stop_swift(void) {
  swift_stop(&swift);
  remove_home();
}

static void open_in_swift(struct env *env, const char *url) {
  close_bucket();
  s3_use_only(home, swift.port);
  GIVES(bucket_open(env, url, &bucket), DW_OK);
}

START_TEST(objects_come_back_whole_and_in_parts_under_a_prefix_that_needs_encoding) {
  static uint8_t large[3 << 20];
  for (size_t i = 0; i < sizeof large; i++) large[i] = (uint8_t)(i * 7 / 5);
  open_in_swift(env_posix(), "s3://archive/मुंबई a+b&c=100%/");
  GIVES(bucket_begin(bucket), DW_OK);
  GIVES(bucket_put(bucket, "c/large", large, sizeof large), DW_OK);
  GIVES(bucket_put(bucket, "c/x=1", "0123456789", 10), DW_OK);
  GIVES(bucket_put(bucket, "c/empty", NULL, 0), DW_OK);
  GIVES(bucket_get(bucket, "c/large", BUCKET_OBJECT_MAX, &got), DW_OK);
  ck_assert(got.len == sizeof large && memcmp(got.data, large, sizeof large) == 0);
  GIVES(bucket_get(bucket, "c/x=1", 9, &got), DW_CORRUPT);
  ck_assert(bucket_get_range(bucket, "c/x=1", 2, 3, &got) == DW_OK && got_is("234"));
  ck_assert(bucket_get_range(bucket, "c/x=1", 7, 99, &got) == DW_OK && got_is("789"));
  ck_assert(bucket_get_range(bucket, "c/x=1", 10, 1, &got) == DW_OK && got_is(""));
  ck_assert(bucket_get(bucket, "c/empty", 10, &got) == DW_OK && got_is(""));
  GIVES(bucket_delete(bucket, "c/large"), DW_OK);
  GIVES(bucket_delete(bucket, "c/large"), DW_OK);
  GIVES(bucket_get(bucket, "c/large", 10, &got), DW_NOT_FOUND);
  GIVES(list("", NULL), DW_OK);
  ck_assert_str_eq(listed, "c/empty:0 c/x=1:10 ");
}

START_TEST(listings_go_over_pages) {
  static const char *const names[] = {"a/x", "a-b", "a0", "a/y/z", "b/c", "b/d", "c"};
  open_in_swift(env_posix(), "s3://archive/list");
  for (size_t i = 0; i < sizeof names / sizeof *names; i++) GIVES(bucket_put(bucket, names[i], "1234567", i), DW_OK);
  GIVES(list("", NULL), DW_OK);
  ck_assert_str_eq(listed, "a-b:1 a/x:0 a/y/z:3 a0:2 b/c:4 b/d:5 c:6 ");
  GIVES(list("", "a/x"), DW_OK);
  ck_assert_str_eq(listed, "a/y/z:3 a0:2 b/c:4 b/d:5 c:6 ");
  GIVES(list("none/", NULL), DW_OK);
  GIVES(bucket_list_folders(bucket, "", note, NULL), DW_OK);
  ck_assert_str_eq(listed, "a-b:1 a/ a0:2 b/ c:6 ");
}

START_TEST(a_wrong_secret_and_a_missing_bucket_are_no_missing_object) {
  open_in_swift(env_posix(), "s3://no-such-bucket");
  GIVES(bucket_get(bucket, "a", 1, &got), DW_IO);
  SAYS("NoSuchBucket");
  open_in_swift(env_posix(), "s3://archive");
  setenv("AWS_SECRET_ACCESS_KEY", "another", 1);
  GIVES(bucket_get(bucket, "a", 1, &got), DW_IO);
  SAYS("SignatureDoesNotMatch");
}

static uint64_t an_hour_behind(struct env *env) {
  (void)env;
  return env_posix()->ops->wall_ns(env_posix()) - 3600000000000u;
}

START_TEST(a_wrong_clock_and_a_wrong_region_are_corrected) {
  struct env_ops ops = *env_posix()->ops;
  ops.wall_ns = an_hour_behind;
  struct env late = {&ops};
  open_in_swift(&late, "s3://archive/late");
  setenv("AWS_REGION", "eu-west-1", 1);
  setenv("AWS_MAX_ATTEMPTS", "1", 1);
  GIVES(bucket_put(bucket, "a", "1", 1), DW_OK);
}

/* ---- bad days ---- */

static void stop_mock(void) {
  if (!bucket) return;
  close_bucket();
  s3_mock_stop(&mock);
}

static uint64_t skipped_ns; /* by which the test has moved both clocks */

static uint64_t moved_wall_ns(struct env *env) {
  return env_posix()->ops->wall_ns(env) + skipped_ns;
}
static uint64_t moved_mono_ns(struct env *env) {
  return env_posix()->ops->mono_ns(env) + skipped_ns;
}

static struct env *env_with_moved_clocks(void) {
  static struct env_ops ops;
  static struct env env = {&ops};
  ops = *env_posix()->ops;
  ops.wall_ns = moved_wall_ns, ops.mono_ns = moved_mono_ns;
  skipped_ns = 0;
  return &env;
}

static void answers(const char *attempts, const char *const *replies) {
  stop_mock();
  s3_mock_start(&mock, replies);
  s3_use_only(home, mock.port);
  setenv("AWS_MAX_ATTEMPTS", attempts, 1);
  GIVES(bucket_open(env_with_moved_clocks(), "s3://pay/p", &bucket), DW_OK);
}
#define ANSWERS(attempts, ...)                                                                                         \
  do {                                                                                                                 \
    static const char *const script[] = {__VA_ARGS__, NULL};                                                           \
    answers(#attempts, script);                                                                                        \
  } while (0)

START_TEST(what_passes_is_tried_again) {
  static const char *const passing[] = {"",
                                        "503" ERROR("SlowDown"),
                                        "500\n\n",
                                        "429\n\n",
                                        "400" ERROR("RequestTimeout"),
                                        "400" ERROR("ThrottlingException"),
                                        "403" ERROR("RequestLimitExceeded"),
                                        "200\nETag: \"e\"" ERROR("InternalError"),
                                        "200\n\n<html>Welcome</html>",
                                        "200\nETag: \"e\"\nContent-Length: 9\n\n<Err"};
  static const char *replies[3] = {NULL, STORED};
  replies[0] = passing[_i];
  answers("2", replies);
  GIVES(bucket_put(bucket, "a", "1", 1), DW_OK);
  ck_assert_int_eq(mock.asked, 2);
}

START_TEST(attempts_end_and_refusals_are_final) {
  ANSWERS(3, "503\n\n", "503\n\n", "503" ERROR("SlowDown"));
  GIVES(bucket_delete(bucket, "a"), DW_IO);
  SAYS("DELETE s3://pay/p/a: tried 3 times: 127.0.0.1:");
  SAYS("answers 503 SlowDown");
  ANSWERS(3, ("403" ERROR("AccessDenied")), "507\n\n", "404\n\n<html>Not here</html>", "302\nLocation: /elsewhere\n\n");
  GIVES(bucket_put(bucket, "a", "1", 1), DW_IO);
  GIVES(bucket_put(bucket, "a", "1", 1), DW_NO_SPACE);
  GIVES(bucket_get(bucket, "a", 1, &got), DW_IO);
  GIVES(bucket_get(bucket, "a", 1, &got), DW_IO);
  ck_assert_int_eq(mock.asked, 4);
}

START_TEST(only_the_part_that_was_asked_for_is_taken) {
  ANSWERS(1, "206\nContent-Range: bytes 2-4/10\nContent-Length: 3\n\n2", "206\nContent-Range: bytes 0-2/10\n\n012",
          "206\nContent-Range: bytes 2-3/10\n\n23", "200" ERROR("InternalError"), STORED "0123456789",
          STORED "<Error></Error>");
  for (int i = 0; i < 4; i++) GIVES(bucket_get_range(bucket, "a", 2, 3, &got), DW_IO);
  ck_assert(bucket_get_range(bucket, "a", 2, 3, &got) == DW_OK && got_is("234"));
  ck_assert(bucket_get(bucket, "a", 99, &got) == DW_OK && got_is("<Error></Error>"));
}

START_TEST(a_success_of_another_kind_is_no_empty_object) {
  ANSWERS(1, "203\nETag: \"e\"\n\n0123", "204\nETag: \"e\"\n\n");
  for (int i = 0; i < 2; i++) GIVES(bucket_get(bucket, "a", 99, &got), DW_IO);
}

START_TEST(a_content_type_is_signed_where_it_is_sent) {
  ANSWERS(1, STORED, STORED "1");
  GIVES(bucket_put(bucket, "a", "1", 1), DW_OK);
  GIVES(bucket_get(bucket, "a", 1, &got), DW_OK);
  stop_mock();
  ck_assert(strstr(mock.heads[0], "\ncontent-type: application/octet-stream\r") &&
            strstr(mock.heads[0], "SignedHeaders=content-md5;content-type;host;"));
  ck_assert_ptr_null(strcasestr(mock.heads[1], "content-type"));
}

START_TEST(empty_and_broken_pages_do_not_end_a_listing) {
  ANSWERS(2, PAGE("", "t+1="), "200\n\n", PAGE(KEY("") KEY("a"), "t2"), "200\n\n<ListBucketResult>" KEY("b"),
          PAGE("", "t3"), LAST_PAGE(KEY("b") KEY("c/")));
  GIVES(list("", NULL), DW_OK);
  ck_assert_str_eq(listed, "a:1 b:1 ");
  stop_mock();
  ck_assert_ptr_nonnull(
      strstr(mock.heads[2], "GET /pay?continuation-token=t%2B1%3D&encoding-type=url&list-type=2&prefix=p%2F "));
  ANSWERS(1, PAGE(KEY("a"), "t"), PAGE("", "t"), PAGE(KEY("b"), "t"), LAST_PAGE(KEY("a")));
  GIVES(list("", NULL), DW_IO);
  SAYS("keeps returning pages without making progress");
  GIVES(list("", NULL), DW_IO);
  SAYS("out of order");
}

START_TEST(a_region_is_kept_once_it_is_told_and_the_endpoint_stays) {
  ANSWERS(1, "301\nx-amz-bucket-region: eu-north-1" ERROR("PermanentRedirect"), STORED, STORED);
  for (int i = 0; i < 2; i++) GIVES(bucket_put(bucket, "a", "1", 1), DW_OK);
  stop_mock();
  ck_assert(strstr(mock.heads[0], "/ap-south-1/s3/") && strstr(mock.heads[2], "/eu-north-1/s3/"));
}

START_TEST(new_keys_are_used_at_once_and_no_message_has_them) {
  ANSWERS(1, "400\n\n<Error><Code>ExpiredToken</Code><Message>old-token is over</Message></Error>", STORED);
  setenv("AWS_SESSION_TOKEN", "old-token", 1);
  GIVES(bucket_put(bucket, "a", "1", 1), DW_IO);
  SAYS("ExpiredToken");
  ck_assert_ptr_null(strstr(dw_error_keep().text, "old-token"));
  setenv("AWS_SESSION_TOKEN", "new-token", 1);
  GIVES(bucket_put(bucket, "a", "1", 1), DW_OK);
  stop_mock();
  ck_assert(strstr(mock.heads[1], "x-amz-security-token: new-token\r") &&
            strstr(mock.heads[1], ";x-amz-security-token,"));
  ck_assert(strstr(mock.heads[1], "content-md5: xMpCOKC5I4INzFCab3WEmw==\r") && !strstr(mock.heads[1], "testing"));
}

static void *cancel_when_asked(void *arg) {
  while (!mock.asked) poll(NULL, 0, 1);
  bucket_cancel(arg);
  return NULL;
}

START_TEST(another_thread_ends_a_request_that_hangs) {
  pthread_t other;
  ANSWERS(100, S3_MOCK_SILENT);
  ck_assert_int_eq(pthread_create(&other, NULL, cancel_when_asked, bucket), 0);
  GIVES(bucket_get(bucket, "a", 1, &got), DW_CLOSED);
  pthread_join(other, NULL);
}

START_TEST(encryption_and_storage_class_are_signed_with_uploads_and_must_be_confirmed) {
  ANSWERS(3, "200\nETag: \"e\"\nx-amz-server-side-encryption: aws:kms\n\n", STORED "1", STORED);
  setenv("DABBAWAL_S3_SSE_KMS_KEY_ID", "alias/pay", 1);
  setenv("DABBAWAL_S3_STORAGE_CLASS", "STANDARD_IA", 1);
  GIVES(bucket_put(bucket, "a", NULL, 0), DW_OK);
  GIVES(bucket_get(bucket, "a", 1, &got), DW_OK);
  GIVES(bucket_put(bucket, "a", "1", 1), DW_IO);
  SAYS("did not confirm the encryption");
  stop_mock();
  ck_assert(strstr(mock.heads[0], "encryption: aws:kms\r") && strstr(mock.heads[0], "kms-key-id: alias/pay\r") &&
            strstr(mock.heads[0], "class: STANDARD_IA\r") && strstr(mock.heads[0], "-kms-key-id;x-amz-storage-class,"));
  ck_assert(!strstr(mock.heads[1], "encryption") && !strstr(mock.heads[1], "storage-class"));
}

/* ---- outages ---- */

#define SECOND_NS 1000000000ull
static char notice[700];

/* Each pause takes two minutes. */
static int skip_pause(void *result, const char *line) {
  if (line)
    snprintf(notice, sizeof notice, "%s", line);
  else
    skipped_ns += 120 * SECOND_NS;
  return *(int *)result;
}

START_TEST(an_outage_is_waited_out_with_a_notice_up_to_the_limit) {
#define DOWN "503\n\n", "", "503\n\n", "", "503\n\n", "", "503\n\n", "503\n\n"
  int result = DW_OK;
  ANSWERS(1, DOWN, STORED, ("403" ERROR("AccessDenied")), "");
  unsetenv("AWS_MAX_ATTEMPTS");
  bucket->outage = (struct bucket_outage){skip_pause, &result};
  GIVES(bucket_put(bucket, "a", "1", 1), DW_OK);
  ck_assert_msg(strstr(notice, "(attempt 8 failed): PUT s3://pay/p/a: ") && strstr(notice, "503"), "%s", notice);
  GIVES(bucket_put(bucket, "a", "1", 1), DW_IO);
  result = DW_CLOSED;
  GIVES(bucket_put(bucket, "a", "1", 1), DW_CLOSED);
  ck_assert_int_eq(mock.asked, 11);

  result = DW_OK;
  ANSWERS(1, DOWN);
  setenv("DABBAWAL_S3_OUTAGE_WAIT", "5m", 1);
  bucket->outage = (struct bucket_outage){skip_pause, &result};
  GIVES(bucket_put(bucket, "a", "1", 1), DW_IO);
  SAYS("tried 4 times");
}

/* ---- credentials: every source is a mock on loopback ---- */

static struct s3_mock issuer;

static const char *home_file(const char *name, const char *text) {
  static char path[128];
  GIVES(env_write_file_atomic(env_posix(), home, name, text, strlen(text)), DW_OK);
  snprintf(path, sizeof path, "%s/%s", home, name);
  return path;
}

static void use_profile(const char *text) {
  unsetenv("AWS_ACCESS_KEY_ID"), unsetenv("AWS_SECRET_ACCESS_KEY");
  setenv("AWS_CONFIG_FILE", home_file("config", text), 1);
}

static void use_issuer(const char *variable, const char *const *replies) {
  char url[64];
  use_profile("");
  s3_mock_start(&issuer, replies);
  snprintf(url, sizeof url, "http://127.0.0.1:%d/", issuer.port);
  setenv(variable, url, 1);
}

/* The credentials of the mocks expire on 1 January 2099. */
#define JSON_KEYS(id, hour)                                                                                            \
  "200\n\n{\"AccessKeyId\":\"" id "\",\"SecretAccessKey\":\"hush\",\"Token\":\"token-" id                              \
  "\",\"Expiration\":\"2099-01-01T" hour ":00:00Z\"}"

static void put_at_minute(unsigned minute, int rc) {
  /* If an endpoint override stops working, the test must fail before it contacts a real service. */
  static struct s3_settings settings;
  if (s3_settings_read(env_posix(), getenv, &settings) == DW_OK && settings.source.url[0])
    ck_assert_int_eq(strncmp(settings.source.url, "http://127.0.0.1:", 17), 0);
  skipped_ns = (4070908800ull + minute * 60ull) * SECOND_NS - env_posix()->ops->wall_ns(env_posix());
  GIVES(bucket_put(bucket, "a", "1", 1), rc);
}

static void expect_keys_used(const char *ids) {
  stop_mock();
  ck_assert_int_eq(mock.asked, (int)strlen(ids));
  for (size_t i = 0; ids[i]; i++) {
    char credential[32];
    snprintf(credential, sizeof credential, "Credential=%c/", ids[i]);
    ck_assert_msg(strstr(mock.heads[i], credential) != NULL, "request %zu: %s", i, mock.heads[i]);
  }
}

START_TEST(container_credentials_are_refreshed_before_expiry_and_outlast_a_failed_refresh) {
  static const char *const replies[] = {JSON_KEYS("A", "01"), "500\n\n",     JSON_KEYS("B", "02"),
                                        "403\n\nhush",        "403\n\nhush", NULL};
  ANSWERS(1, STORED, STORED, STORED, STORED, ("400" ERROR("ExpiredToken")));
  use_issuer("AWS_CONTAINER_CREDENTIALS_FULL_URI", replies);
  setenv("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE", home_file("token", "first\n"), 1);
  put_at_minute(0, DW_OK);
  put_at_minute(54, DW_OK);
  ck_assert_int_eq(issuer.asked, 1);
  put_at_minute(56, DW_OK);
  home_file("token", "second");
  put_at_minute(57, DW_OK);
  put_at_minute(121, DW_IO);
  SAYS("container credentials endpoint: the server answers 403");
  ck_assert_ptr_null(strstr(dw_error_keep().text, "hush"));
  s3_mock_stop(&issuer);
  expect_keys_used("AAABB");
  ck_assert(strstr(issuer.heads[0], "authorization: first\r") && strstr(issuer.heads[2], "authorization: second\r") &&
            strstr(mock.heads[3], "x-amz-security-token: token-B\r"));
}

START_TEST(credentials_are_used_while_their_source_is_down_unless_the_store_rejects_them) {
  static const char *const replies[] = {"200\n\nsession", "200\n\nrole", JSON_KEYS("A", "01"), "500\n\n", "", "", "",
                                        "200\n\nsession", "200\n\nrole", JSON_KEYS("B", "09"), NULL};
  ANSWERS(2, STORED, STORED, ("403" ERROR("AccessDenied")), STORED, STORED);
  use_issuer("AWS_EC2_METADATA_SERVICE_ENDPOINT", replies);
  setenv("DABBAWAL_S3_INSTANCE_ROLE", "true", 1);
  put_at_minute(0, DW_OK);
  put_at_minute(120, DW_OK); /* an hour after the expiry time */
  put_at_minute(121, DW_IO); /* after the rejection, the retries ask only the source */
  SAYS("tried 2 times: cannot get credentials from the instance metadata service");
  put_at_minute(121, DW_OK); /* the next request tries the keys again */
  put_at_minute(125, DW_OK);
  s3_mock_stop(&issuer);
  expect_keys_used("AAAAB");
}

START_TEST(the_instance_role_is_used_only_when_enabled_and_never_through_a_proxy) {
  static const char *const replies[] = {"200\n\nsession", "200\n\npay-role\n", JSON_KEYS("A", "01"), NULL};
  char proxy[64];
  ANSWERS(1, STORED);
  use_issuer("AWS_EC2_METADATA_SERVICE_ENDPOINT", replies);
  put_at_minute(0, DW_INVALID);
  ck_assert_int_eq(issuer.asked, 0);
  setenv("DABBAWAL_S3_INSTANCE_ROLE", "true", 1);
  snprintf(proxy, sizeof proxy, "http://127.0.0.1:%d", mock.port);
  setenv("http_proxy", proxy, 1);
  put_at_minute(0, DW_OK);
  s3_mock_stop(&issuer);
  expect_keys_used("A");
  ck_assert(strstr(issuer.heads[0], "PUT /latest/api/token ") && strstr(issuer.heads[0], "token-ttl-seconds: "));
  ck_assert(strstr(issuer.heads[2], "GET /latest/meta-data/iam/security-credentials/pay-role ") &&
            strstr(issuer.heads[2], "x-aws-ec2-metadata-token: session\r"));
}

#define STS_ERROR(code)                                                                                                \
  "400\n\n<ErrorResponse><Error><Code>" code "</Code><Message>hush</Message></Error></ErrorResponse>"
#define STS_KEYS(id)                                                                                                   \
  "200\n\n<AssumeRoleWithWebIdentityResponse><AssumeRoleWithWebIdentityResult><Credentials><AccessKeyId>" id           \
  "</AccessKeyId><SecretAccessKey>s</SecretAccessKey><SessionToken>t</SessionToken><Expiration>2099-01-01T01:00:00.5Z" \
  "</Expiration></Credentials></AssumeRoleWithWebIdentityResult></AssumeRoleWithWebIdentityResponse>"

START_TEST(web_identity_is_retried_after_temporary_errors_and_refreshed_when_the_store_rejects_it) {
  static const char *const replies[] = {STS_ERROR("AccessDenied"),
                                        STS_ERROR("InvalidIdentityToken"),
                                        STS_ERROR("Throttling"),
                                        STS_KEYS("A"),
                                        STS_KEYS("B"),
                                        STS_KEYS("C"),
                                        NULL};
  ANSWERS(3, "400" ERROR("ExpiredToken"), STORED, "403" ERROR("InvalidAccessKeyId"), "403" ERROR("InvalidAccessKeyId"));
  use_issuer("AWS_ENDPOINT_URL_STS", replies);
  setenv("AWS_WEB_IDENTITY_TOKEN_FILE", home_file("token", "hush"), 1);
  setenv("AWS_ROLE_ARN", "arn:aws:iam::1:role/r", 1);
  put_at_minute(0, DW_IO);
  SAYS("400 AccessDenied");
  ck_assert_int_eq(issuer.asked, 1);
  ck_assert_ptr_null(strstr(dw_error_keep().text, "hush"));
  put_at_minute(0, DW_OK);
  put_at_minute(0, DW_IO);
  s3_mock_stop(&issuer);
  expect_keys_used("ABBC");
}

START_TEST(credential_process_runs_once_and_its_output_reaches_no_message) {
  ANSWERS(3, STORED, STORED);
  use_profile("[default]\ncredential_process = echo hush; echo hush >&2; exit 3\n");
  put_at_minute(0, DW_IO);
  SAYS("credential_process: the command ended with exit code 3");
  ck_assert(!strstr(dw_error_keep().text, "hush") && !strstr(dw_error_keep().text, "tried"));
  use_profile("[default]\ncredential_process = cat \"$HOME/the keys\" && rm \"$HOME/the keys\"\n");
  home_file("the keys",
            "{\"Version\": 1, \"AccessKeyId\": \"A\", \"SecretAccessKey\": \"s\", \"SessionToken\": \"t\"}\n");
  put_at_minute(0, DW_OK);
  put_at_minute(1, DW_OK);
  expect_keys_used("AA");
  ck_assert_ptr_nonnull(strstr(mock.heads[1], "x-amz-security-token: t\r"));
}

START_TEST(a_command_that_hangs_or_writes_without_end_is_stopped) {
  struct bucket owner = {0};
  GIVES(buf_reserve(&got, 100), DW_OK);
  GIVES(aws_process_run(env_posix(), &owner, "sleep 600", 50, &got), DW_TIMEOUT);
  GIVES(aws_process_run(env_posix(), &owner, "yes", 60000, &got), DW_IO);
  got.len = 0;
  bucket_cancel(&owner);
  GIVES(aws_process_run(env_posix(), &owner, "sleep 600", 60000, &got), DW_CLOSED);
  buf_free(&got);
}

static int replace_keys(void *arg, const char *line) {
  (void)arg, (void)line;
  home_file("config", "[default]\naws_access_key_id = B\naws_secret_access_key = s\n");
  return DW_OK;
}

START_TEST(a_retry_reads_the_current_keys) {
  ANSWERS(2, "503\n\n", STORED);
  use_profile("[default]\naws_access_key_id = A\naws_secret_access_key = s\n");
  bucket->outage.waiting = replace_keys;
  GIVES(bucket_put(bucket, "a", "1", 1), DW_OK);
  expect_keys_used("AB");
}

int main(void) {
  Suite *s = suite_create("s3");
  TCase *real = tcase_create("swift"), *bad = tcase_create("bad days");
  tcase_add_unchecked_fixture(real, start_swift, stop_swift);
  tcase_add_checked_fixture(real, NULL, close_bucket);
  tcase_add_test(real, objects_come_back_whole_and_in_parts_under_a_prefix_that_needs_encoding);
  tcase_add_test(real, listings_go_over_pages);
  tcase_add_test(real, a_wrong_secret_and_a_missing_bucket_are_no_missing_object);
  tcase_add_test(real, a_wrong_clock_and_a_wrong_region_are_corrected);
  if (BULKY_TESTS) suite_add_tcase(s, real); /* one thread */
  tcase_add_unchecked_fixture(bad, make_home, remove_home);
  tcase_add_checked_fixture(bad, NULL, stop_mock);
  tcase_add_loop_test(bad, what_passes_is_tried_again, 0, 10);
  tcase_add_test(bad, attempts_end_and_refusals_are_final);
  tcase_add_test(bad, only_the_part_that_was_asked_for_is_taken);
  tcase_add_test(bad, a_success_of_another_kind_is_no_empty_object);
  tcase_add_test(bad, a_content_type_is_signed_where_it_is_sent);
  tcase_add_test(bad, empty_and_broken_pages_do_not_end_a_listing);
  tcase_add_test(bad, a_region_is_kept_once_it_is_told_and_the_endpoint_stays);
  tcase_add_test(bad, new_keys_are_used_at_once_and_no_message_has_them);
  tcase_add_test(bad, another_thread_ends_a_request_that_hangs);
  tcase_add_test(bad, encryption_and_storage_class_are_signed_with_uploads_and_must_be_confirmed);
  tcase_add_test(bad, an_outage_is_waited_out_with_a_notice_up_to_the_limit);
  tcase_add_test(bad, container_credentials_are_refreshed_before_expiry_and_outlast_a_failed_refresh);
  tcase_add_test(bad, credentials_are_used_while_their_source_is_down_unless_the_store_rejects_them);
  tcase_add_test(bad, the_instance_role_is_used_only_when_enabled_and_never_through_a_proxy);
  tcase_add_test(bad, web_identity_is_retried_after_temporary_errors_and_refreshed_when_the_store_rejects_it);
  tcase_add_test(bad, credential_process_runs_once_and_its_output_reaches_no_message);
  tcase_add_test(bad, a_command_that_hangs_or_writes_without_end_is_stopped);
  tcase_add_test(bad, a_retry_reads_the_current_keys);
  suite_add_tcase(s, bad);
  return check_main(s);
}
