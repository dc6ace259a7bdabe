/* Flags and configuration files: each mistake is one line that names it; everything right arrives where it belongs. */
#include <stdarg.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "replication/server/config/config.h"
#include "replication/server/config/config_memory.h"
#include "replication/server/process/process_memory_limit.h"
#include "replication/util/text.h"
#include "tests/support/check_main.h"
#include "wal/base/status.h"

static struct config config;
static struct buf errors;

static int load(enum daemon_kind kind, ...) {
  char *argv[64] = {"program"};
  int argc = 1;
  va_list ap;
  va_start(ap, kind);
  while (argc < 63 && (argv[argc] = va_arg(ap, char *))) argc++;
  va_end(ap);
  errors.len = 0;
  int rc = config_load(&config, kind, argc, argv, &errors);
  ck_assert_int_eq(buf_append(&errors, "", 1), DW_OK); /* terminated */
  return rc;
}
#define LOAD(...) load(__VA_ARGS__, (char *)NULL)
#define PRIMARY_BASE DAEMON_PRIMARY, "--data", "d", "--listen", "7400"
#define FOLLOWER_BASE DAEMON_FOLLOWER, "--data", "d", "--primary", "db1:7400"

static void done(void) {
  config_free(&config);
  buf_free(&errors);
}

static size_t lines(void) {
  size_t n = 0;
  for (const char *p = (const char *)errors.data; (p = strchr(p, '\n')); p++) n++;
  return n;
}

START_TEST(sizes_and_durations_are_read_as_redis_and_postgresql_users_write_them) {
  static const struct {
    const char *text;
    uint64_t value;
  } sizes[] = {{"0", 0},
               {"0kb", 0},
               {"7B", 7},
               {"1k", 1024},
               {"1kB", 1024},
               {"1KIB", 1024},
               {"1m", 1 << 20},
               {"64mb", 64 << 20},
               {"64 MB", 64 << 20},
               {"1.5Gb", 3 << 29},
               {"2TB", 2ull << 40},
               {"0.1kB", 102},
               {"18446744073709551615B", UINT64_MAX}},
    times[] = {{"15", 15},        {"15MS", 15},      {"1500us", 2},    {"10 s", 10000},
               {"0.25S", 250},    {"5M", 300000},    {"5min", 300000}, {"5 MIN", 300000},
               {"1.5h", 5400000}, {"7D", 604800000}, {"0s", 0}};
  static const char *const wrong[] = {"",      "1.5",  "1.",    "1 ",         " 1",         "-1",
                                      "1e3",   "0x10", "1,5h",  "1.h",        ".5h",        "1h30m",
                                      "1 k B", "0.1B", "100us", "1.1234567m", "16777216TB", "18446744073709552s"};
  uint64_t v = 0;
  for (size_t i = 0; i < sizeof sizes / sizeof *sizes; i++)
    ck_assert_msg(parse_size(sizes[i].text, &v) && v == sizes[i].value, "%s", sizes[i].text);
  for (size_t i = 0; i < sizeof times / sizeof *times; i++)
    ck_assert_msg(parse_duration_ms(times[i].text, &v) && v == times[i].value, "%s", times[i].text);
  for (size_t i = 0; i < sizeof wrong / sizeof *wrong; i++)
    ck_assert_msg(!parse_size(wrong[i], &v) && !parse_duration_ms(wrong[i], &v), "%s", wrong[i]);
  ck_assert_int_eq(LOAD(PRIMARY_BASE, "--memtable", "128MB", "--retain", "90min"), DW_OK);
  ck_assert(config.engine.memtable_bytes == 128 << 20 && config.engine.retain_ms == 5400000);
  done();
}
END_TEST

START_TEST(every_wrong_value_gives_one_line_that_names_the_flag) {
  static const struct {
    const char *flag, *value, *says;
  } wrong[] = {
      {"--acks", "0", "1 to 64"},
      {"--acks", "65", "1 to 64"},
      {"--acks", "-1", "1 to 64"},
      {"--acks", "1x", "1 to 64"},
      {"--acks", "99999999999999999999999", "1 to 64"},
      {"--acks", "", "1 to 64"},
      {"--mode", "synchronous", "async, semi-sync or sync"},
      {"--ack", "DURABLE", "received, durable or applied"},
      {"--durability", "tape", "disk or os"},
      {"--ack-timeout", "0", "1ms to 1d"},
      {"--ack-timeout", "10 x", "not a time"},
      {"--sync-interval", "2h", "1ms to 1h"},
      {"--segment-bytes", "1KiB", "64KiB to 4GiB"},
      {"--segment-bytes", "8GiB", "64KiB to 4GiB"},
      {"--segment-bytes", "64MB!", "not a size"},
      {"--retain-bytes", "-1", "not a size"},
      {"--retain-bytes", "99999999999999999G", "not a size"},
      {"--retain", "soon", "not a time"},
      {"--memtable", "1", "64KiB to 16GiB"},
      {"--zstd-level", "20", "-5 to 19"},
      {"--zstd-level", "-6", "-5 to 19"},
      {"--repair-from", "", "host:port"},
      {"--repair-from", "a:1,,b:2", "host:port"},
      {"--repair-from", "a:1,b", "host:port"},
      {"--repair-from", "a:1,b:0", "needs a host and a nonzero port"},
      {"--repair-from", "*:7400", "needs a host and a nonzero port"},
      {"--scrub-rate", "fast", "not a size"},
      {"--scrub-interval", "0", "1ms to"},
      {"--heartbeat", "1", "10ms to 1m"},
      {"--node-id", "0", "1 to 18446744073709551615"},
      {"--node-id", "18446744073709551616", "1 to"},
      {"--region", "0123456789012345678901234567890123456789", "31 bytes"},
      {"--region", "a\nb", "not UTF-8"},
      {"--region", "\xff", "not UTF-8"},
      {"--resp", "host", "host:port"},
      {"--resp", "1.2.3.4:99999", "port"},
      {"--http", "::1:80", "brackets"},
      {"--log-level", "chatty", "debug, info, warn or error"},
      {"--log-file", "", "empty"},
      {"--max-clients", "0", "1 to 1000000"},
      {"--resp-threads", "65", "0 to 64"},
      {"--config", "/nonexistent/file", "No such file"},
      {"--config", "/", "directory"},
  };
  for (size_t i = 0; i < sizeof wrong / sizeof *wrong; i++) {
    ck_assert_int_eq(LOAD(PRIMARY_BASE, wrong[i].flag, wrong[i].value), DW_INVALID);
    ck_assert_msg(lines() == 1, "%s %s: %s", wrong[i].flag, wrong[i].value, (char *)errors.data);
    ck_assert_msg(strncmp((char *)errors.data, wrong[i].flag, strlen(wrong[i].flag)) == 0 &&
                      strstr((char *)errors.data, wrong[i].says),
                  "%s %s: %s", wrong[i].flag, wrong[i].value, (char *)errors.data);
    config_free(&config);
    char joined[200]; /* the other spelling */
    snprintf(joined, sizeof joined, "%s=%s", wrong[i].flag, wrong[i].value);
    ck_assert_int_eq(LOAD(PRIMARY_BASE, joined), DW_INVALID);
    ck_assert_uint_eq(lines(), 1);
    config_free(&config);
  }
  done();
}
END_TEST

START_TEST(every_option_without_its_value_gives_one_line) {
  for (size_t k = 0; k < option_count; k++) {
    char flag[64];
    if (option_table[k].type == OPTION_FLAG || option_table[k].required) continue;
    enum daemon_kind kind = option_table[k].kinds & DAEMON_PRIMARY ? DAEMON_PRIMARY : DAEMON_FOLLOWER;
    snprintf(flag, sizeof flag, "--%s", option_table[k].name);
    int rc = kind == DAEMON_PRIMARY ? LOAD(PRIMARY_BASE, flag) : LOAD(FOLLOWER_BASE, flag);
    ck_assert_int_eq(rc, DW_INVALID);
    ck_assert_msg(lines() == 1 && strstr((char *)errors.data, "needs a value"), "%s: %s", flag, (char *)errors.data);
    config_free(&config);
  }
  done();
}
END_TEST

START_TEST(all_mistakes_are_reported_not_only_the_first) {
  ck_assert_int_eq(LOAD(DAEMON_PRIMARY, "--acks", "0", "--lisen", "7400", "stray", "--mode=x", "--primary", "a:1"),
                   DW_INVALID);
  const char *e = (const char *)errors.data;
  ck_assert_uint_eq(lines(), 7);
  ck_assert_ptr_nonnull(strstr(e, "--acks: '0'"));
  ck_assert_ptr_nonnull(strstr(e, "unknown option --lisen: did you mean --listen?"));
  ck_assert_ptr_nonnull(strstr(e, "unexpected argument 'stray'"));
  ck_assert_ptr_nonnull(strstr(e, "--mode: 'x'"));
  ck_assert_ptr_nonnull(strstr(e, "--primary is an option of dabbawal-follower"));
  ck_assert_ptr_nonnull(strstr(e, "--data DIR is missing"));
  ck_assert_ptr_nonnull(strstr(e, "--listen HOST:PORT is missing"));
  done();
}
END_TEST

START_TEST(only_options_of_this_program_are_suggested) {
  ck_assert_int_eq(LOAD(PRIMARY_BASE, "--primry", "3"), DW_INVALID);
  ck_assert_str_eq((char *)errors.data, "unknown option --primry\n");
  config_free(&config);
  ck_assert_int_eq(LOAD(FOLLOWER_BASE, "--primry", "3"), DW_INVALID);
  ck_assert_str_eq((char *)errors.data, "unknown option --primry: did you mean --primary?\n");
  done();
}
END_TEST

START_TEST(options_that_exclude_each_other_are_refused) {
  ck_assert_int_eq(LOAD(PRIMARY_BASE, "--resp", "127.0.0.1:7400"), DW_INVALID);
  ck_assert_ptr_nonnull(strstr((char *)errors.data, "--resp: 127.0.0.1:7400 is also the address of --listen"));
  ck_assert_uint_eq(lines(), 1);
  config_free(&config);
  ck_assert_int_eq(LOAD(PRIMARY_BASE, "--heartbeat", "4s"), DW_INVALID);
  ck_assert_ptr_nonnull(
      strstr((char *)errors.data,
             "--peer-timeout: 5000ms is too short; it must be at least twice --heartbeat, which is 4000ms"));
  config_free(&config);
  ck_assert_int_eq(LOAD(DAEMON_FOLLOWER, "--data", "d", "--primary", "0"), DW_INVALID);
  ck_assert_ptr_nonnull(strstr((char *)errors.data, "--primary: '0' must be an address that others can connect to"));
  config_free(&config);
  ck_assert_int_eq(LOAD(DAEMON_PRIMARY, "--data", "d", "--listen", "0", "--resp", "0", "--http=:0"), DW_OK);
  done();
}
END_TEST

START_TEST(values_arrive_with_their_units) {
  ck_assert_int_eq(
      LOAD(PRIMARY_BASE, "--resp=:0", "--http", "*:9", "--mode", "semi-sync", "--acks=2", "--ack", "applied",
           "--ack-timeout", "3s", "--durability", "os", "--sync-interval", "250", "--segment-bytes", "8MiB",
           "--retain-bytes", "2G", "--retain-ms", "5m", "--block-cache", "0", "--memtable", "512k", "--zstd-level",
           "-3", "--heartbeat", "100ms", "--peer-timeout=1s", "--node-id", "7", "--region", "mumbai", "--log-level",
           "debug", "--repair-from", "db2:7400,7401", "--scrub-rate", "2M", "--scrub-interval", "7d", "--token-retain",
           "2h", "--token-bytes", "1M", "--max-bytes", "2M", "--max-bytes-prefix", "cache:", "--evict", "unused"),
      DW_OK);
  const dw_options *o = &config.engine;
  ck_assert_str_eq(config.data, "d");
  ck_assert_str_eq(o->listen, "127.0.0.1:7400"); /* a bare port is on loopback */
  ck_assert_str_eq(config.resp, "127.0.0.1:0");
  ck_assert_str_eq(config.http, "*:9");
  ck_assert_int_eq(o->role, DW_PRIMARY);
  ck_assert_int_eq(o->mode, DW_SEMI_SYNC);
  ck_assert_uint_eq(o->acks, 2);
  ck_assert_int_eq(o->ack, DW_ACK_APPLIED);
  ck_assert_uint_eq(o->ack_timeout_ms, 3000);
  ck_assert_int_eq(o->durability, DW_DURABILITY_OS);
  ck_assert_uint_eq(o->sync_interval_ms, 250);
  ck_assert_uint_eq(o->segment_bytes, 8u << 20);
  ck_assert_uint_eq(o->retain_bytes, 2ull << 30);
  ck_assert_uint_eq(o->retain_ms, 300000);
  ck_assert_uint_eq(o->block_cache_bytes, 0);
  ck_assert_uint_eq(o->memtable_bytes, 512u << 10);
  ck_assert_int_eq(o->zstd_level, -3);
  ck_assert_uint_eq(o->heartbeat_ms, 100);
  ck_assert_str_eq(o->repair_from, "db2:7400,127.0.0.1:7401");
  ck_assert_uint_eq(o->scrub_bytes_per_s, 2u << 20);
  ck_assert_uint_eq(o->scrub_interval_ms, 7ull * 86400000);
  ck_assert_uint_eq(o->token_ms, 7200000);
  ck_assert_uint_eq(o->token_bytes, 1u << 20);
  ck_assert(o->max_bytes == 2u << 20 && o->evict == DW_EVICT_UNUSED);
  ck_assert_str_eq(o->max_bytes_prefix, "cache:");
  ck_assert_uint_eq(o->peer_timeout_ms, 1000);
  ck_assert_uint_eq(o->node_id, 7);
  ck_assert_str_eq(o->region, "mumbai");
  ck_assert_uint_eq(config.log_level, DW_LOG_DEBUG);
  config_free(&config);
  ck_assert_int_eq(LOAD(FOLLOWER_BASE, "--max-staleness", "1500"), DW_OK);
  ck_assert_uint_eq(config.max_staleness_ms, 1500);
  ck_assert_int_eq(config.engine.role, DW_FOLLOWER);
  ck_assert_str_eq(config.engine.primary, "db1:7400");
  done();
}
END_TEST

static char file_path[400];

static const char *write_file(const char *text) {
  const char *tmp = getenv("TMPDIR");
  snprintf(file_path, sizeof file_path, "%s/dw-config-XXXXXX", tmp ? tmp : "/tmp");
  int fd = mkstemp(file_path);
  ck_assert_int_ge(fd, 0);
  ck_assert_int_eq(write(fd, text, strlen(text)), (ssize_t)strlen(text));
  close(fd);
  return file_path;
}

START_TEST(a_file_fills_in_and_flags_win) {
  write_file("# a comment\n\n data = /srv/x y \t# with a blank\r\nlisten=7400\nacks = 3\nmode= sync\nregion = a#b\n");
  ck_assert_int_eq(LOAD(DAEMON_PRIMARY, "--acks", "2", "--config", file_path), DW_OK);
  ck_assert_str_eq(config.data, "/srv/x y");
  ck_assert_str_eq(config.engine.region, "a#b");
  ck_assert_int_eq(config.engine.mode, DW_SYNC);
  ck_assert_uint_eq(config.engine.acks, 2);
  unlink(file_path);
  done();
}
END_TEST

static enum config_source source_of(const char *name) {
  return config.origin[option_find(name, strlen(name))].source;
}

/* LOAD with exactly these variables. */
#define LOAD_IN(variables, ...)                                                                                        \
  do {                                                                                                                 \
    char **before = environ;                                                                                           \
    environ = (variables);                                                                                             \
    (void)LOAD(__VA_ARGS__);                                                                                           \
    environ = before;                                                                                                  \
    ck_assert_int_eq(buf_append(&config.warnings, "", 1), DW_OK);                                                      \
  } while (0)

START_TEST(variables_override_the_file_and_flags_override_variables) {
  char path[420];
  snprintf(path, sizeof path, "DABBAWAL_CONFIG=%s",
           write_file("listen=7400\nacks=3\nmode=async\nregion=eu\ninsecure=yes\n"));
  char *variables[] = {path,
                       "DABBAWAL_DATA=a=b",
                       "DABBAWAL_ACKS=4",
                       "DABBAWAL_MODE=sync",
                       "DABBAWAL_REGION=",
                       "DABBAWAL_INSECURE=no",
                       "DABBAWAL_AUTO_REJOIN=yes",
                       NULL};
  LOAD_IN(variables, DAEMON_PRIMARY, "--acks", "2", "--from-env");
  ck_assert_str_eq((char *)errors.data, "");
  ck_assert_str_eq(config.data, "a=b");
  ck_assert_str_eq(config.engine.region, "eu");
  ck_assert(config.engine.mode == DW_SYNC && config.engine.acks == 2 && !config.insecure && config.auto_rejoin);
  ck_assert(source_of("mode") == FROM_ENVIRONMENT && source_of("acks") == FROM_FLAG &&
            source_of("region") == FROM_FILE);
  unlink(file_path);
  done();
}
END_TEST

/* Users export DABBAWAL_TLS_DIR for the CLI, and then start daemons from the same shell. */
START_TEST(variables_are_not_read_unless_asked_for) {
  char *variables[] = {"DABBAWAL_TLS_DIR=certs/client-admin", "DABBAWAL_MODE=wrong", "DABBAWAL_FROM_ENV=yes", NULL};
  LOAD_IN(variables, PRIMARY_BASE);
  ck_assert(!errors.data[0] && !config.warnings.data[0] && !config.engine.tls_dir);
  done();
}
END_TEST

START_TEST(mistakes_in_variables_are_named_and_secrets_are_not) {
  char *variables[] = {"DABBAWAL_PORT=tcp://10.0.0.1:6400",
                       "DABBAWAL_PORT_6400_TCP_ADDR=10.0.0.1",
                       "DABBAWAL_ROUTER_SERVICE_HOST=10.0.0.1",
                       "DABBAWAL_COORDINATOR_PASSWORD=secret",
                       "DW_MODE=wrong",
                       "DABBAWAL_PRIMARY=db1:7400",
                       "DABBAWAL_HELP=yes",
                       "DABBAWAL_MODE",
                       "DABBAWAL_MOD=secret",
                       "DABBAWAL_ACKS=many",
                       NULL};
  LOAD_IN(variables, PRIMARY_BASE, "--from-env");
  ck_assert_uint_eq(lines(), 1);
  ck_assert_ptr_eq(strstr((char *)errors.data, "DABBAWAL_ACKS: 'many' is not a number"), errors.data);
  ck_assert_str_eq((char *)config.warnings.data,
                   "DABBAWAL_MOD: this variable is ignored, because there is no option --mod: did you mean --mode?\n");
  ck_assert(!config.help && !config.primary);
  done();
}
END_TEST

START_TEST(waiting_for_peers_needs_a_coordinator) {
  ck_assert_int_eq(LOAD(PRIMARY_BASE, "--wait-for-peers"), DW_INVALID);
  ck_assert_str_eq((char *)errors.data, "--wait-for-peers: needs --coordinator\n");
  done();
}
END_TEST

START_TEST(logins_and_lookalikes_of_service_variables_cause_warnings) {
  char *ignored[] = {"DABBAWAL_PASSWORD=secret", "DABBAWAL_USER=secret", "DABBAWAL_ADMIN_PASSWORD=secret",
                     "DABBAWAL_RESP_PORT=6400",  "DABBAWAL_PORT=6400",   "DABBAWAL_PORTS=6400"};
  for (size_t i = 0; i < sizeof ignored / sizeof *ignored; i++) {
    char *variables[] = {"DABBAWAL_SERVICE_PORT=6400", "DABBAWAL_SERVICE_PORT_RESP=6400",
                         "DABBAWAL_PORT_6400_TCP=tcp://127.0.0.1:6400", ignored[i], NULL};
    LOAD_IN(variables, PRIMARY_BASE, "--from-env");
    const char *warnings = (char *)config.warnings.data;
    ck_assert_msg(strncmp(warnings, ignored[i], strcspn(ignored[i], "=")) == 0, "%s: %s", ignored[i], warnings);
    ck_assert(!strstr(warnings, "secret") && (i > 1 || strstr(warnings, "dabbawal user add")));
    done();
  }
}
END_TEST

START_TEST(only_a_listed_peer_creates_a_cluster) {
  char *variables[] = {NULL};
  for (int listed = 0; listed < 2; listed++) {
    LOAD_IN(variables, PRIMARY_BASE, "--wait-for-peers", "--peers", "127.0.0.1:1,127.0.0.1:2,127.0.0.1:3",
            "--advertise", listed ? "127.0.0.1:3" : "127.0.0.1:4");
    ck_assert_int_eq(config.engine.role, listed ? DW_PRIMARY : DW_FOLLOWER);
    ck_assert_int_eq(!strstr((char *)config.warnings.data, "can only join"), listed);
    done();
  }
}
END_TEST

START_TEST(a_percentage_that_is_too_small_is_named) {
  ck_assert_int_eq(LOAD(PRIMARY_BASE, "--memory", "1%", "--block-cache", "512GiB"), DW_INVALID);
  ck_assert_ptr_nonnull(strstr((char *)errors.data, "--memory: 1% of the available "));
  done();
}
END_TEST

START_TEST(memory_may_be_a_percentage) {
  static const char *const wrong[] = {"0%", "101%", "%", "-5%", "50%%", "12.5%", "18446744073709551666%"};
  ck_assert_int_eq(LOAD(PRIMARY_BASE, "--memory", "50%"), DW_OK);
  ck_assert_uint_eq(config.memory.limit >> 20, memory_limit() >> 21);
  done();
  for (size_t i = 0; i < sizeof wrong / sizeof *wrong; i++) {
    ck_assert_int_eq(LOAD(PRIMARY_BASE, "--memory", wrong[i]), DW_INVALID);
    ck_assert_ptr_nonnull(strstr((char *)errors.data, "from 1% to 100%"));
    done();
  }
  ck_assert_int_eq(LOAD(PRIMARY_BASE, "--block-cache", "50%"), DW_INVALID);
  done();
}
END_TEST

static void write_bytes(const char *text, size_t n) {
  write_file("");
  FILE *f = fopen(file_path, "w");
  ck_assert_uint_eq(fwrite(text, 1, n, f), n);
  fclose(f);
}

START_TEST(quotes_around_a_value_are_no_part_of_it) {
  static const struct {
    const char *value, *is;
  } given[] = {{"\"eu west\"", "eu west"},     {"'eu'  # \"old\"", "eu"},
               {"\"a #b\"#c", "a #b"},         {"'\"eu\"'", "\"eu\""},
               {"\"it's\" # o'clock", "it's"}, {"' a '", " a "},
               {"'\"it's\"'", "\"it's\""},     {"it's", "it's"},
               {"a\"b\" #", "a\"b\""},         {"\"\"", ""},
               {"a#b = c", "a#b = c"},         {"\xc2\xa0 a\xc2\xa0z \xc2\xa0", "a\xc2\xa0z"}};
  char text[200];
  for (size_t i = 0; i < sizeof given / sizeof *given; i++) {
    snprintf(text, sizeof text, "data = 'd'\nlisten = \"7400\"\nauto-rejoin = 'yes'\nregion = %s\n", given[i].value);
    write_file(text);
    int rc = LOAD(DAEMON_PRIMARY, "--config", file_path);
    ck_assert_msg(rc == DW_OK, "%s: %s", given[i].value, (char *)errors.data);
    ck_assert_str_eq(config.engine.region, given[i].is);
    ck_assert_str_eq(config.data, "d");
    ck_assert(config.auto_rejoin);
    unlink(file_path);
    config_free(&config);
  }
  write_file("region = \"eu\nack = 'applied' x\n");
  ck_assert_int_eq(LOAD(PRIMARY_BASE, "--config", file_path), DW_INVALID);
  ck_assert_uint_eq(lines(), 2);
  ck_assert_ptr_nonnull(strstr((char *)errors.data, ":1: region: the value \"eu has no closing quote"));
  ck_assert_ptr_nonnull(strstr((char *)errors.data, ":2: ack: the value 'applied' x has no closing quote"));
  unlink(file_path);
  done();
}
END_TEST

START_TEST(data_that_lies_under_a_name_with_quotes_is_found) {
  char text[100], name[40];
  snprintf(name, sizeof name, "\"data of %d\"", (int)getpid());
  snprintf(text, sizeof text, "listen = 7400\ndata = %s\n", name);
  for (int there = 0; there < 2; there++) {
    if (there) ck_assert_int_eq(mkdir(name, 0700), 0);
    write_file(text);
    int rc = LOAD(DAEMON_PRIMARY, "--config", file_path);
    if (there) rmdir(name);
    unlink(file_path);
    ck_assert_msg(rc == DW_OK, "%s", (char *)errors.data);
    ck_assert_int_eq(config.data[0] == '"', there);
    ck_assert_int_eq(config.warnings.len > 0, there);
    config_free(&config);
  }
  done();
}
END_TEST

START_TEST(a_value_may_begin_with_what_begins_a_comment) {
  write_file("region=#1 #2\nnode-id= #3\n");
  ck_assert_int_eq(LOAD(PRIMARY_BASE, "--config", file_path), DW_INVALID);
  ck_assert_str_eq(config.engine.region, "#1");
  ck_assert_msg(strstr((char *)errors.data, ":2: node-id: ''") != NULL, "%s", (char *)errors.data);
  unlink(file_path);
  done();
}
END_TEST

START_TEST(a_file_may_be_saved_by_any_editor) {
  static const struct {
    const char *text;
    size_t n;
  } saved[] = {{"\xef\xbb\xbf"
                "acks = 3\r\nregion=x",
                21},
               {"\xff\xfe"
                "a\0c\0k\0s\0=\0003\0\n\0r\0e\0g\0i\0o\0n\0=\0x\0",
                32}};
  for (size_t i = 0; i < 2; i++) {
    write_bytes(saved[i].text, saved[i].n);
    ck_assert_msg(LOAD(PRIMARY_BASE, "--config", file_path) == DW_OK, "%s", (char *)errors.data);
    ck_assert_uint_eq(config.engine.acks, 3);
    ck_assert_str_eq(config.engine.region, "x");
    unlink(file_path);
    config_free(&config);
  }
  static const char *const refused[][2] = {{"acks = 3\rregion = x\r", "CR alone"},
                                           {"# caf\xe9\nacks = 3\n", ":1: the file is not encoded in UTF-8"},
                                           {"PK\3\4", "zip"}};
  for (size_t i = 0; i < 3; i++) {
    write_file(refused[i][0]);
    ck_assert_int_eq(LOAD(DAEMON_PRIMARY, "--config", file_path), DW_INVALID);
    ck_assert_uint_eq(lines(), 1); /* what is missing may stand there */
    ck_assert_msg(strstr((char *)errors.data, refused[i][1]) != NULL, "%s", (char *)errors.data);
    unlink(file_path);
    config_free(&config);
  }
  done();
}
END_TEST

START_TEST(what_is_probably_not_meant_is_warned_of) {
  static const struct {
    const char *flag, *value, *says; /* NULL: nothing */
  } given[] = {{"--retain", "3600", "--retain: 3600 means 3.6 seconds: write 3600s for seconds, or 3600ms\n"},
               {"--retain", "604800", "10.08 minutes"},
               {"--retain", "3600000", NULL},
               {"--retain", "3600ms", NULL},
               {"--retain", "1h", NULL},
               {"--retain", "0", NULL},
               {"--retain-ms", "3600", NULL},
               {"--ack-timeout", "5", "5 milliseconds"},
               {"--ack-timeout", "500", NULL},
               {"--failover-cooldown", "60", "60 milliseconds"},
               {"--failover-cooldown", "60000", NULL},
               {"--renew-interval", "500", NULL},
               {"--lease-ttl", "5000", NULL},
               {"--retain-bytes", "1000", NULL}};
  for (size_t i = 0; i < sizeof given / sizeof *given; i++) {
    ck_assert_int_eq(LOAD(PRIMARY_BASE, given[i].flag, given[i].value), DW_OK);
    const struct buf *w = &config.warnings;
    ck_assert_int_eq(buf_append(&config.warnings, "", 1), DW_OK);
    ck_assert_msg(given[i].says ? strstr((char *)w->data, given[i].says) != NULL : w->len == 1, "%s %s: %s",
                  given[i].flag, given[i].value, (char *)w->data);
    config_free(&config);
  }
  write_file("region = \xe2\x80\x9c"
             "eu\xe2\x80\x9d\n");
  ck_assert_int_eq(LOAD(PRIMARY_BASE, "--config", file_path), DW_OK);
  ck_assert_int_eq(buf_append(&config.warnings, "", 1), DW_OK);
  ck_assert_ptr_nonnull(strstr((char *)config.warnings.data, "typographic"));
  unlink(file_path);
  config_free(&config);
  write_file("retain = 86400\nscrub-interval = 86400 # a day\n");
  ck_assert_int_eq(LOAD(PRIMARY_BASE, "--config", file_path), DW_OK);
  ck_assert_int_eq(buf_append(&config.warnings, "", 1), DW_OK);
  ck_assert_ptr_nonnull(strstr((char *)config.warnings.data, ":1: retain: 86400 means 1.44 minutes"));
  ck_assert_ptr_nonnull(strstr((char *)config.warnings.data, ":2: scrub-interval: 86400 means"));
  ck_assert_uint_eq(config.engine.retain_ms, 86400);
  unlink(file_path);
  done();
}
END_TEST

START_TEST(an_address_may_be_a_url) {
  static const struct {
    const char *given, *is;
  } urls[] = {{"http://127.0.0.1:8400/", "127.0.0.1:8400"},
              {"REDIS://db1:6379", "db1:6379"},
              {"redis://[::1]:6379", "[::1]:6379"}};
  for (size_t i = 0; i < 3; i++) {
    char *a = parse_address(urls[i].given);
    ck_assert_msg(a != NULL, "%s", dw_last_error());
    ck_assert_str_eq(a, urls[i].is);
    free(a);
  }
  ck_assert_ptr_null(parse_address("https://db1:8400"));
  ck_assert_ptr_nonnull(strstr(dw_last_error(), "without a scheme"));
  ck_assert_ptr_null(parse_address("redis://me:secret@db1:6379/0"));
  ck_assert_ptr_null(parse_address("http://db1"));
}
END_TEST

START_TEST(mistakes_in_a_file_name_file_and_line) {
  char want[600];
  write_file(
      "data = d\nlisten = 0\nbogus = 1\nacks = none\nmode\nconfig = x\nack = durable\nack = applied\nprimary = a:1\n");
  ck_assert_int_eq(LOAD(DAEMON_PRIMARY, "--config", file_path), DW_INVALID);
  static const char *const says[] = {"3: unknown option bogus",
                                     "4: acks: 'none' is not a number",
                                     "5: 'mode': expected",
                                     "6: config: this option can be used only on the command line",
                                     "8: ack: set twice, first in line 7",
                                     "9: primary is an option of dabbawal-follower"};
  for (size_t i = 0; i < 6; i++) {
    snprintf(want, sizeof want, "%s:%s", file_path, says[i]);
    ck_assert_msg(strstr((char *)errors.data, want) != NULL, "no '%s' in: %s", want, (char *)errors.data);
  }
  ck_assert_uint_eq(lines(), 6);
  unlink(file_path);
  done();
}
END_TEST

START_TEST(a_binary_file_and_an_endless_line_are_one_mistake) {
  write_file("\x7f"
             "ELF\x02\x01\n\x01\n\x02\n");
  ck_assert_int_eq(LOAD(PRIMARY_BASE, "--config", file_path), DW_INVALID);
  ck_assert_uint_eq(lines(), 1);
  ck_assert_ptr_nonnull(strstr((char *)errors.data, "does not look like a configuration file"));
  unlink(file_path);
  config_free(&config);
  FILE *zero = fopen(file_path, "w"); /* what stands behind a zero byte must not be overlooked */
  fwrite("# a\nacks = 2\0garbage\n", 1, 21, zero);
  fclose(zero);
  ck_assert_int_eq(LOAD(PRIMARY_BASE, "--config", file_path), DW_INVALID);
  ck_assert_uint_eq(lines(), 1);
  ck_assert_ptr_nonnull(strstr((char *)errors.data, ":2: this does not look like a configuration file"));
  unlink(file_path);
  config_free(&config);
  char *big = malloc(100001);
  memset(big, 'a', 100000);
  big[100000] = 0;
  write_file(big);
  free(big);
  ck_assert_int_eq(LOAD(PRIMARY_BASE, "--config", file_path), DW_INVALID);
  ck_assert_uint_eq(lines(), 1);
  ck_assert_ptr_nonnull(strstr((char *)errors.data, "longer than"));
  unlink(file_path);
  done();
}
END_TEST

START_TEST(an_error_line_stays_one_line_whatever_was_typed) {
  ck_assert_int_eq(LOAD(PRIMARY_BASE, "--acks", "1\n2\033[2J"), DW_INVALID);
  ck_assert_uint_eq(lines(), 1);
  ck_assert_ptr_null(strchr((char *)errors.data, 033));
  done();
}
END_TEST

START_TEST(help_wins_over_mistakes_and_names_every_option) {
  ck_assert_int_eq(LOAD(DAEMON_PRIMARY, "--acks", "0", "--help"), DW_OK);
  ck_assert(config.help);
  for (unsigned kind = DAEMON_PRIMARY; kind <= DAEMON_FOLLOWER; kind++) {
    char *text = NULL;
    size_t n;
    FILE *f = open_memstream(&text, &n);
    config_help(f, kind);
    fclose(f);
    for (size_t k = 0; k < option_count; k++) {
      char flag[64];
      snprintf(flag, sizeof flag, "\n  --%s ", option_table[k].name);
      bool there = strstr(text, flag) != NULL;
      ck_assert_msg(there == ((option_table[k].kinds & kind) != 0), "%s", flag);
    }
    ck_assert_ptr_nonnull(strstr(text, "Exit codes"));
    free(text);
  }
  done();
}
END_TEST

START_TEST(foreign_text_is_made_harmless) {
  char out[16];
  text_clean(out, sizeof out, "a\xff\xc3\xa9\n\xe0\x80");
  ck_assert_str_eq(out, "a?\xc3\xa9???");
  text_clean(out, 4, "ab\xc3\xa9");
  ck_assert_str_eq(out, "ab"); /* never half a character */
  ck_assert(!text_is_utf8("\xed\xa0\x80", 3));
  ck_assert(!text_is_utf8("\xf4\x90\x80\x80", 4));
  ck_assert(text_is_utf8("\xf0\x9f\x9a\x82", 4));
  ck_assert(!text_is_utf8("\xc2\x9b", 2)); /* CSI: what an escape sequence may begin with, in one character */
  ck_assert(text_is_utf8("\xc2\xa0", 2));
  text_clean(out, sizeof out,
             "a\xc2\x9b"
             "2J");
  ck_assert_str_eq(out, "a??2J");
  char line[] = "\xc3\xa9\x1b[0m\x7f\xc2\x9b"
                "2J\x9b\xe0\x80";
  text_printable(line);
  ck_assert_str_eq(line, "\xc3\xa9?[0m???2J???");
  text_bytes(out, sizeof out, 999.6);
  ck_assert_str_eq(out, "1.0 kB");
}
END_TEST

#define COORDINATED                                                                                                    \
  "--coordinator", "etcd://a:2379,b:2379", "--cluster-name", "c", "--node-id", "7", "--peers", "h:2,h:3"

START_TEST(one_list_of_peers_is_for_all_nodes) {
  static const char *const lists[][2] = {{"127.0.0.1:7400,h:2,h:3", "h:2,h:3"},
                                         {"h:2,7400,h:3", "h:2,h:3"},
                                         {"h:2, me:7400 , h:3", "h:2,h:3"},
                                         {"h:2,h:3,me:7400", "h:2,h:3"},
                                         {"h:2,h:7400,127.0.0.1:74", "h:2,h:7400,127.0.0.1:74"}};
  for (size_t i = 0; i < sizeof lists / sizeof *lists; i++) {
    ck_assert_int_eq(LOAD(PRIMARY_BASE, "--advertise", "me:7400", "--peers", lists[i][0]), DW_OK);
    ck_assert_str_eq(config.engine.peers, lists[i][1]);
    done();
  }
  ck_assert_int_eq(LOAD(PRIMARY_BASE, "--peers", "7400"), DW_OK);
  ck_assert_ptr_null(config.engine.peers);
  done();
}
END_TEST

START_TEST(a_coordinator_needs_a_name_an_id_peers_and_an_address) {
  ck_assert_int_eq(LOAD(PRIMARY_BASE, COORDINATED), DW_OK);
  ck_assert_str_eq(config.coordinator, "etcd://a:2379,b:2379");
  ck_assert_str_eq(config.engine.peers, "h:2,h:3");
  ck_assert_uint_eq(config.failover.lease_ttl_ms, 5000);
  ck_assert_uint_eq(config.failover.keep, 0);
  done();
  /* Whom to follow is the coordinator's to say. */
  ck_assert_int_eq(LOAD(DAEMON_FOLLOWER, "--data", "d", "--listen", "7401", COORDINATED, "--lease-ttl-ms", "10s",
                        "--on-coordinator-loss", "keep", "--early-takeover", "no"),
                   DW_OK);
  ck_assert_uint_eq(config.failover.lease_ttl_ms, 10000);
  ck_assert_uint_eq(config.failover.keep, 1);
  ck_assert_uint_eq(config.failover.early, 0);
  done();
  ck_assert_int_eq(LOAD(PRIMARY_BASE, "--coordinator", "etcd://a:2379"), DW_INVALID);
  ck_assert(strstr((char *)errors.data, "--coordinator: needs --cluster-name") != NULL);
  ck_assert(strstr((char *)errors.data, "--coordinator: needs --node-id") != NULL);
  ck_assert_uint_eq(lines(), 2);
  done();
  ck_assert_int_eq(LOAD(DAEMON_PRIMARY, "--data", "d", "--listen", "*:7400", COORDINATED), DW_INVALID);
  ck_assert(strstr((char *)errors.data, "needs --advertise") != NULL);
  done();
  ck_assert_int_eq(LOAD(DAEMON_PRIMARY, "--data", "d", "--listen", "*:7400", COORDINATED, "--advertise", "h:7400"),
                   DW_OK);
  done();
  ck_assert_int_eq(LOAD(PRIMARY_BASE, COORDINATED, "--coordinator", "zk://a:1"), DW_INVALID);
  ck_assert(strstr((char *)errors.data, "--coordinator: 'zk://a:1' is not etcd://") != NULL);
  done();
  ck_assert_int_eq(LOAD(PRIMARY_BASE, COORDINATED, "--cluster-name", "a/b"), DW_INVALID);
  ck_assert(strstr((char *)errors.data, "is not a valid cluster name") != NULL);
  done();
  ck_assert_int_eq(LOAD(PRIMARY_BASE, COORDINATED, "--lease-ttl", "2s", "--renew-interval", "1500"), DW_INVALID);
  ck_assert(strstr((char *)errors.data, "at most half of --lease-ttl") != NULL);
  done();
}
END_TEST

START_TEST(memory_sizes_the_settings_that_are_not_given) {
  ck_assert_int_eq(LOAD(PRIMARY_BASE, "--resp", "6379", "--memory", "256MiB"), DW_OK);
  ck_assert_uint_eq(config.engine.memtable_bytes, 24 << 20);
  ck_assert_uint_eq(config.engine.block_cache_bytes, config.memory.cache);
  ck_assert_uint_eq(config.script_memory, 8 << 20);
  done();
  /* These values equal the defaults, and are kept because they are given. */
  ck_assert_int_eq(LOAD(PRIMARY_BASE, "--resp", "6379", "--memory", "4GiB", "--block-cache", "64MiB"), DW_OK);
  ck_assert_uint_eq(config.engine.block_cache_bytes, 64 << 20);
  done();
  ck_assert_int_eq(LOAD(PRIMARY_BASE, "--resp", "6379", "--memory", "320MiB", "--memtable", "64MiB", "--script-memory",
                        "64MiB", "--client-memory", "5MiB"),
                   DW_OK);
  ck_assert(config.memory.memtable == 64 << 20 && config.memory.script == 64 << 20 && config.memory.clients == 5 << 20);
  done();
}
END_TEST

START_TEST(settings_that_do_not_fit_into_memory_are_refused) {
  static const char *const cases[][4] = {{"127MiB", "--acks", "1", "must be from 128MiB"},
                                         {"256MiB", "--block-cache", "200MiB", "cache 200MiB"},
                                         {"256MiB", "--memtable", "100MiB", "twice the memtable 200MiB"},
                                         {"256MiB", "--client-memory", "192MiB", "clients and scripts 194MiB"},
                                         {"128MiB", "--archive", "file:///a", "including the archive"}};
  for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
    const char *const *c = cases[i];
    ck_assert_int_eq(LOAD(PRIMARY_BASE, "--resp", "6379", "--memory", c[0], c[1], c[2]), DW_INVALID);
    const char *text = (const char *)errors.data;
    ck_assert_msg(lines() == 1 && strncmp(text, "--memory: ", 10) == 0 && strstr(text, c[3]), "%s", text);
    done();
  }
}
END_TEST

START_TEST(a_reload_does_not_change_the_division_of_memory) {
  ck_assert_int_eq(LOAD(PRIMARY_BASE, "--resp", "6379", "--memory", "256MiB"), DW_OK);
  struct config running = config;
  ck_assert_int_eq(LOAD(PRIMARY_BASE, "--resp", "6379", "--memory", "1GiB"), DW_OK);
  ck_assert_uint_gt(config.script_memory, running.script_memory);
  config_memory_keep(&config, &running);
  ck_assert_uint_eq(config.script_memory, running.script_memory);
  ck_assert_uint_eq(config.client_memory, 32 << 20);
  config_free(&running);
  done();
}
END_TEST

int main(void) {
  Suite *s = suite_create("config");
  TCase *t = tcase_create("config");
  tcase_add_test(t, sizes_and_durations_are_read_as_redis_and_postgresql_users_write_them);
  tcase_add_test(t, every_wrong_value_gives_one_line_that_names_the_flag);
  tcase_add_test(t, every_option_without_its_value_gives_one_line);
  tcase_add_test(t, all_mistakes_are_reported_not_only_the_first);
  tcase_add_test(t, only_options_of_this_program_are_suggested);
  tcase_add_test(t, options_that_exclude_each_other_are_refused);
  tcase_add_test(t, values_arrive_with_their_units);
  tcase_add_test(t, a_file_fills_in_and_flags_win);
  tcase_add_test(t, variables_override_the_file_and_flags_override_variables);
  tcase_add_test(t, variables_are_not_read_unless_asked_for);
  tcase_add_test(t, mistakes_in_variables_are_named_and_secrets_are_not);
  tcase_add_test(t, waiting_for_peers_needs_a_coordinator);
  tcase_add_test(t, logins_and_lookalikes_of_service_variables_cause_warnings);
  tcase_add_test(t, only_a_listed_peer_creates_a_cluster);
  tcase_add_test(t, a_percentage_that_is_too_small_is_named);
  tcase_add_test(t, memory_may_be_a_percentage);
  tcase_add_test(t, quotes_around_a_value_are_no_part_of_it);
  tcase_add_test(t, data_that_lies_under_a_name_with_quotes_is_found);
  tcase_add_test(t, a_value_may_begin_with_what_begins_a_comment);
  tcase_add_test(t, a_file_may_be_saved_by_any_editor);
  tcase_add_test(t, what_is_probably_not_meant_is_warned_of);
  tcase_add_test(t, an_address_may_be_a_url);
  tcase_add_test(t, mistakes_in_a_file_name_file_and_line);
  tcase_add_test(t, a_binary_file_and_an_endless_line_are_one_mistake);
  tcase_add_test(t, an_error_line_stays_one_line_whatever_was_typed);
  tcase_add_test(t, help_wins_over_mistakes_and_names_every_option);
  tcase_add_test(t, foreign_text_is_made_harmless);
  tcase_add_test(t, one_list_of_peers_is_for_all_nodes);
  tcase_add_test(t, a_coordinator_needs_a_name_an_id_peers_and_an_address);
  tcase_add_test(t, memory_sizes_the_settings_that_are_not_given);
  tcase_add_test(t, settings_that_do_not_fit_into_memory_are_refused);
  tcase_add_test(t, a_reload_does_not_change_the_division_of_memory);
  suite_add_tcase(s, t);
  return check_main(s);
}
