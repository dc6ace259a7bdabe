/* Tests the CSV and JSON Lines formats of `dabbawal load`, with the input split at every chunk size. */
#include <fnmatch.h>
#include <stdio.h>
#include <stdlib.h>

#include "replication/cli/load/load_flags.h"
#include "tests/support/check_main.h"
#include "wal/base/status.h"

/* The parser's output as text: "LINE:key=value", "LINE!error", "LINE?warning" or a command, each followed by " / ". */
static char said[1 << 14];
static FILE *out;
static struct load_parser parser;
static uint64_t covered;

static void say_bytes(const uint8_t *s, size_t n) {
  for (size_t i = 0; i < n && i < 100; i++) fprintf(out, s[i] < ' ' ? "<%d>" : "%c", s[i]);
}

static int on_record(void *arg, uint64_t line, const uint8_t *key, size_t klen, const uint8_t *value, size_t vlen) {
  (void)arg;
  fprintf(out, "%d:", (int)line);
  say_bytes(key, klen);
  fputc('=', out);
  say_bytes(value, vlen);
  fputs(" / ", out);
  return DW_OK;
}

static int on_command(void *arg, uint64_t line, const uint8_t *bytes, size_t n) {
  (void)arg, (void)line;
  for (char *at = (char *)memchr(bytes, '\n', n) + 1; at < (const char *)bytes + n;) {
    const size_t length = strtoul(at + 1, &at, 10);
    say_bytes((const uint8_t *)at + 2, length);
    fputc(' ', out);
    at += length + 4;
  }
  fputs("/ ", out);
  covered += parser.covered;
  return DW_OK;
}

static int on_malformed(void *arg, uint64_t line, const char *why) {
  (void)arg;
  fprintf(out, "%d!%s / ", (int)line, why);
  return DW_OK;
}

static void on_odd(void *arg, uint64_t line, const char *what) {
  (void)arg;
  fprintf(out, "%d?%s / ", (int)line, what);
}

static void begin(const char *file, const struct load_flag_texts *texts) {
  struct load_flags flags;
  ck_assert(load_flags_parse(texts, file, &flags));
  load_parser_init(&parser, flags.format,
                   &(struct load_sink){on_record, on_command, on_malformed, on_odd, NULL, NULL, NULL});
  parser.options = flags.options;
  parser.suggested = flags.suggested;
  out = fmemopen(said, sizeof said, "w");
  said[0] = 0;
  covered = 0;
}

static void end(int rc) {
  if (rc == DW_OK) rc = load_parser_finish(&parser);
  if (rc == DW_CORRUPT) rc = load_export_abandon(&parser, rc);
  fprintf(out, rc ? "STOP %s" : "END", dw_last_error());
  fclose(out);
  load_parser_free(&parser);
}

static void parse(const char *file, const struct load_flag_texts *texts, struct slice input, size_t chunk) {
  int rc = DW_OK;
  begin(file, texts);
  for (size_t at = 0; at < input.n && rc == DW_OK; at += chunk)
    rc = load_parser_feed(&parser, input.data + at, input.n - at < chunk ? input.n - at : chunk);
  end(rc);
}

/* In the pattern, * stands for any text except a slash, so it cannot hide a record or a message. */
static void expect(const char *file, struct load_flag_texts texts, const char *input, const char *pattern) {
  for (size_t chunk = 1; chunk <= strlen(input) + 1; chunk += 1 + chunk / 16) {
    parse(file, &texts, cell_of(input), chunk);
    if (fnmatch(pattern, said, FNM_PATHNAME | FNM_NOESCAPE))
      ck_abort_msg("%.500s\nin chunks of %zu gives\n%.1500s\ninstead of\n%s", input, chunk, said, pattern);
  }
}
#define WITH(...) ((struct load_flag_texts){__VA_ARGS__})
#define PLAIN WITH(0)

START_TEST(csv_is_read_as_people_save_it) {
  static const char *const files[] = {"key,value\na,1\nb,x y\n",          "key;value\r\na;1\r\nb;x y",
                                      "key|value\ra|1\rb|x y\r",          "\"key\",\"value\"\na,\"1\"\n\"b\",x y",
                                      "Value,Key\n1,a\nx y,b\n\n,\n  \n", "key,value,,\na,1,,\nb,x y,,\n",
                                      "key,value\na,1,\nb,x y,\n"};
  for (size_t i = 0; i < sizeof files / sizeof *files; i++) expect("-", PLAIN, files[i], "2:a=1 / 3:b=x y / END");
  expect("x.csv", PLAIN, "sep=;\r\nkey;value\r\n\r\na;1,5\r\n", "4:a=1,5 / END");
  expect("x.csv", PLAIN, "key;value\na;1,5\nb;2,5\n", "2:a=1,5 / 3:b=2,5 / END");
  expect("x.csv", PLAIN, "key,value\na,\"x\r\n\r\n\"\"y\"\";\nz;\"\nb,5\" disk\nc, padded \nd,",
         "2:a=x<13><10><13><10>\"y\";<10>z; / 6:b=5\" disk / 7:c= padded  / 8:d= / END");
  expect("x.csv", PLAIN, "key, value\na, \"x, y\"\n", "1?has a space after each delimiter* / 2:a=x, y / END");
  expect("x.csv", PLAIN, "key,value\na,1\n\xef\xbb\xbfkey,value\nb,2", "2:a=1 / 3?repeats the header* / 4:b=2 / END");
  expect("x.TSV.gz", WITH(.value = "c"), "a\tb\tc\nk\t1,2\t\"x\ty\"\n", "2:k=x<9>y / END");
}
END_TEST

START_TEST(a_title_is_skipped_with_a_warning) {
  expect("-", PLAIN, "Prices\n\nid;name\n1;a\n", "1?is above the header*'Prices' / 4:1=a / END");
  expect("x.csv", WITH(.hash = true), "Prices,,\n,,\na,b,c\n", "1?is above the header* / END");
  expect("x.csv", WITH(.value = "B"), "Saved, 1 May, by Ann\na;b;c\nk;v;w\n", "1?is above the header* / 3:k=v / END");
  expect("x.csv", WITH(.hash = true), "Saved,today\na,b,c\n1,2,3\n4,5,6\n", "STOP line 1 has 2 cells*--skip-lines 1");
  expect("x.csv", WITH(.skip_lines = "2"), "\"Saved\r\n\r\n1,a\r\n", "3:1=a / END");
  expect("x.csv", WITH(.value = "n"), "id,a,n\n1,a,2\nTotal,,2\n",
         "2:1=2 / 3?looks like a row of totals* / 3:Total=2 / END");
  expect("x.csv", PLAIN, "c0\nv0\na;b\n", "STOP line 1: 'c0' does not belong*--skip-lines 2");
}
END_TEST

START_TEST(the_first_row_is_never_dropped_silently) {
  expect("x.csv", PLAIN, "user:1,Anna\nuser:2,Ravi\n", "1:user:1=Anna / 2:user:2=Ravi / END");
  expect("x.csv", PLAIN, "PhoneNo,Name\n0199,Eric\n", "1?is read as a header*--no-header / 2:0199=Eric / END");
  expect("x.csv", PLAIN, "city,Pune\nriver,Mula\n", "STOP line 1: cannot tell*--header or --no-header");
  expect("x.csv", WITH(.no_header = true), "city,\nriver,Mula\n", "1:city= / 2:river=Mula / END");
  expect("x.csv", WITH(.header = true), "city,Pune\nriver,Mula\n", "2:river=Mula / END");
  expect("x.csv", WITH(.header = true), ",total\n0,7\n", "2:0=7 / END");
  expect("x.csv", WITH(.hash = true), "1,Anna\n2,Ravi\n", "STOP line 1: cannot tell*");
  expect("x.tsv", PLAIN, "\nKey\tValue\nid\tname\n",
         "2?*looks like a header*--header* / 2:Key=Value / 3:id=name / END");
  expect("x.tsv", WITH(.header = true), "\nKey\tValue\na\t1\n", "3:a=1 / END");
  expect("x.tsv", WITH(.no_header = true), "Key\tValue\n", "1:Key=Value / END");
}
END_TEST

START_TEST(a_tsv_title_or_header_is_skipped_or_stored_with_a_warning) {
#define SKIPPED "is read as a header*--no-header / "
  expect("-", PLAIN, "key\tvalue\na\t1\nkey\tvalue\nb\t2",
         "1?('key') " SKIPPED "2:a=1 / 3?repeats the header* / 4:b=2 / END");
  expect("x.tsv", PLAIN, "Prices\t\nMay\n\t\nid\tcity\n7\tPune\n",
         "1?('Prices') is above the header* / 2?('May') is above the header* / 4?('id') " SKIPPED "5:7=Pune / END");
  expect("x.tsv", WITH(.header = true), "Prices\t\nid\tcity\na\tb\n",
         "1?('Prices') is above the header* / 3:a=b / END");
  expect("x.tsv", WITH(.header = true), "Cities of India\ncity\tstate\nPune\tMH\n",
         "2?*looks like a header* / 2:city=state / 3:Pune=MH / END");
  expect("x.tsv", WITH(.header = true), "id\t\na\tb\n", "2:a=b / END");
  expect("x.tsv", WITH(.header = true), "col 1\tcol 2\na\tb\n", "2:a=b / END");
  expect("x.tsv", WITH(.no_header = true), "flag\t\nkey\tvalue\na\t1\n", "1:flag= / 2:key=value / 3:a=1 / END");
  /* These may be records. */
  expect("x.tsv", PLAIN, "key\tvalue\n", "1?*looks like a header* / 1:key=value / END");
  expect("x.tsv", PLAIN, "key\tvalue\nkey2\tvalue2\n", "1?*looks like a header* / 1:key=value / 2:key2=value2 / END");
  expect("x.tsv", PLAIN, "Account\tBalance\n17\t5\n", "1?*looks like a header* / 1:Account=Balance / 2:17=5 / END");
  expect("x.tsv", PLAIN, "Prices\t\na:1\t5\n", "1?*looks like a title* / 1:Prices= / 2:a:1=5 / END");
  expect("x.tsv", PLAIN, "city\tMumbai\nriver\tMithi\n", "1:city=Mumbai / 2:river=Mithi / END");
  expect("x.tsv", PLAIN, "a\t\nb\t\nc\t\nd\t\ne\t\nf\t\ng\t\nh\t\ni\t\n",
         "1:a= / 2:b= / 3:c= / 4:d= / 5:e= / 6:f= / 7:g= / 8:h= / 9:i= / END");

  begin("-", &PLAIN);
  ck_assert_int_eq(load_parser_feed(&parser, (const uint8_t *)"city\tPune\n", 10), DW_OK);
  ck_assert(load_parser_looks_ahead(&parser) && load_parser_pause(&parser) == DW_OK);
  fflush(out);
  ck_assert_str_eq(said, "1:city=Pune / ");
  end(DW_OK);
}
END_TEST

START_TEST(an_ambiguous_table_names_the_option) {
  expect("x.csv", PLAIN, "1;2,5\n2;3,5\n", "STOP line 1: the delimiter could be ',' or ';'*--delimiter");
  expect("x.csv", WITH(.delimiter = ";"), "1;2,5\n", "1:1=2,5 / END");
  expect("x.csv", PLAIN, "a b\nc d\n", "STOP line 1: the row has only one cell*--delimiter*");
  expect("x.csv", PLAIN, "id,name,age\n1,a,2\n", "STOP line 1: there are 3 columns*--value*--hash");
  expect("x.csv", WITH(.value = "x"), "id;name\n1;a\n", "STOP line 1: there is no column 'x'*'id', 'name'");
  expect("x.csv", WITH(.value = "n"), "id,n,n\n1,a,b\n", "STOP line 1: 2 columns are named 'n'*number");
  expect("x.csv", WITH(.value = "3"), "id,n,n\n1,a,b\n", "1?is read as a header* / 2:1=b / END");
  expect("x.csv", WITH(.hash = true), "id,n,n\n1,a,b\n", "STOP line 1: two columns are named 'n'*");
  expect("x.resp", WITH(.ttl = "1h"), "PING\n", "STOP --ttl cannot be used with the resp format*");
  expect("-", WITH(.format = "tsv", .hash = true), "a\t1\n", "STOP --hash cannot be used with the tsv format*");
}
END_TEST

START_TEST(bad_rows_are_reported_with_their_lines) {
  expect(
      "x.csv", PLAIN, "key,value\na,1\n,2\nb\nc,1,5\nd,1,\na,3\n e,4\n",
      "2:a=1 / 3!the key is empty / 4!the row has 1 cell,* / 5!the row has 3 cells*quotes / 6!the row has 3 cells* / "
      "7!an earlier row has the same key 'a'*--allow-duplicates* / 8?has white space* / 8: e=4 / END");
  expect("x.csv", WITH(.allow_duplicates = true), "1,a\n1,b\n", "1:1=a / 2:1=b / END");
  expect("x.csv", PLAIN, "1,a\n2,\"b\n3,c\n", "1:1=a / STOP line 2: cell 2 has no closing quote*");
  expect("x.csv", PLAIN, "1,a\n2,\"b\n3,\"c\"\n", "1:1=a / STOP line 2: cell 2 has text after*in line 3*");
}
END_TEST

START_TEST(windows_1252_is_converted_unless_the_file_is_utf8) {
  expect("x.csv", WITH(.value = "größe"),
         "id;gr\xf6\xdf"
         "e\n1;5 \x80\n2;\x81\n",
         "1?is not valid UTF-8*Windows-1252*--encoding / 2:1=5 € / 3!*--encoding binary* / END");
  expect("x.csv", PLAIN, "1,é\xc2\x85\n2,\xe9\n", "1:1=é\xc2\x85 / 2!the text is not valid UTF-8* / END");
  expect("x.csv", WITH(.encoding = "binary"), "1,\xe9\x81\n", "1:1=\xe9\x81 / END");
  expect("-", PLAIN, "{\"key\":\"a\",\"value\":\"\xe9\"}", "1?*Windows-1252* / 1:a=é / END");
}
END_TEST

START_TEST(a_row_replaces_a_hash_in_one_transaction) {
  expect("x.csv", WITH(.key = "b,1", .hash = true, .prefix = "p:", .ttl = "2s"), "a, b ,,d\n1,2,3,\n",
         "MULTI / DEL p:2:1 / HSET p:2:1 a 1 b 2 3 3 d  / PEXPIRE p:2:1 2000 / EXEC / END");
  ck_assert_uint_eq(covered, 1);
  expect("-", WITH(.key = "id", .hash = true), "{\"id\":7,\"x\":null,\"y\":{\"z\": 1.10}}",
         "1?has null in 'x'* / MULTI / DEL 7 / HSET 7 id 7 y {\"z\": 1.10} / EXEC / END");
}
END_TEST

START_TEST(json_values_keep_their_exact_text) {
  expect("-", PLAIN,
         "{\"key\":9007199254740993,\"value\":-1.10E+400}\r\n\r\n"
         " { \"value\" : \"a\\u0000\\n\\\"\\u00e9\\ud83d\\ude00\" , \"k\\u0065y\" : \"\\u0000\" } \n"
         "{\"key\":{\"base64\":\"AAE=\"},\"value\":{\"a\": true}}",
         "1:9007199254740993=-1.10E+400 / 3:<0>=a<0><10>\"é😀 / 4:<0><1>={\"a\": true} / END");
  expect("-", WITH(.key = "id"), "{\"id\":1, \"n\":0.10}\n", "1:1={\"id\":1, \"n\":0.10} / END");
  expect("-", WITH(.value = "n"), "{\"key\":1,\"n\":\"\"}\n{\"key\":2,\"n\":null}\n{\"key\":3}\n{\"key\":{},\"n\":1}",
         "1:1= / 2!the member 'n' is null / 3!the object has no member 'n' / 4!the key '{}' is not* / END");
}
END_TEST

START_TEST(bad_json_is_reported) {
  static const char *const values[] = {"01",        "1.",  "1e",    "+1",   "NaN",      "tru",         "'a'",
                                       "[1,]",      "[1}", "1,",    "1} x", "\"\\x\"",  "\"\\ud800\"", "\"\\udc00\"",
                                       "\"\\u12\"", "\"a", "{1:2}", "",     "\"a\tb\"", "{\"a\" 1}"};
  for (size_t i = 0; i < sizeof values / sizeof *values; i++) {
    char input[100];
    snprintf(input, sizeof input, "{\"key\":1,\"value\":%s}\n{\"key\":2,\"value\":3}", values[i]);
    expect("x.jsonl", PLAIN, input, "1!invalid JSON at byte * / 2:2=3 / END");
  }
  expect("-", PLAIN, "{\"key\":1,\"value\":2}\n{\"key\":2,\"value\":2,\"ttl\":3}\n{\"key\":3,\"key\":4}\n7",
         "1:1=2 / 2!*other than* / 3!*two members named 'key' / 4!the line is not a JSON object / END");
  expect("-", PLAIN, "{\"id\":1}\n", "STOP line 1: *--key");
  expect("-", PLAIN, "{\"key\":1,\"type\":\"set\",\"value\":[1],\"ttl\":3}\n",
         "STOP line 1: cannot tell what to store*");
  expect("-", PLAIN, "[\n{\"key\":1}\n]", "STOP line 1: *array*jq*");
  expect("-", PLAIN, "{\n\"key\":1\n}", "STOP line 1: *several lines*jq*");
  expect("-", PLAIN, "{\"action\":\"put\",\"lsn\":1,\"key\":1}", "STOP line 1: *dabbawal feed*");
  char deep[2000] = "{\"key\":";
  memset(deep + 7, '[', 1000);
  expect("-", PLAIN, deep, "1!*too many levels* / END");
}
END_TEST

START_TEST(other_formats_are_still_detected) {
  expect("x.csv", PLAIN, "a\t1,2\\t\n", "1:a=1,2<9> / END");
  expect("-", PLAIN, "{\"a\"}:1\tx\n", "1:{\"a\"}:1=x / END");
  expect("-", PLAIN, "{user}:1,x\n", "1:{user}:1=x / END");
  expect("-", PLAIN, "Depends:a,b\nPackage:p\nVersion:1\nArchitecture:x\n", "1:p/1/x=* / END");
  expect("x.csv", PLAIN, "*1\r\n$4\r\nPING\r\n", "PING / END");
  expect("x.csv", PLAIN, "", "END");
}
END_TEST

#define JSON_BEGIN "{\"dabbawal\":\"export\",\"version\":1}\n"
#define CSV_BEGIN "db,key,type,expires_ms,id,field,value,group,consumer,encoding\r\n"
static const char *const exports[] = {
    JSON_BEGIN "{\"db\":0,\"key\":\"a\",\"type\":\"string\",\"expires_ms\":5,\"value\":{\"base64\":\"+AA=\"}}\n"
               "{\"db\":3,\"key\":\"z\",\"type\":\"zset\",\"expires_ms\":6,\"member\":\"m\",\"score\":\"-inf\"}\n"
               "{\"db\":3,\"key\":\"z\",\"type\":\"zset\",\"expires_ms\":6,\"member\":\"n\",\"score\":1.5}\n"
               "{\"db\":4,\"key\":\"z\",\"type\":\"stream\",\"id\":\"1-0\",\"fields\":[\"f\",\"v\",\"f\",\"\"]}\n"
               "{\"dabbawal\":\"end\",\"records\":4}",
    CSV_BEGIN
    "0,a,string,5,,,'+AA=,,,value:apostrophe value:base64\r\n3,z,zset,6,,m,-inf,,,\r\n3,z,zset,6,,n,1.5,,,\r\n"
    "4,z,stream,,1-0,f,v,,,\r\n4,z,stream,,1-0,f,,,,\r\n,,end,,,,5,,,"};

START_TEST(an_export_is_restored_and_every_truncation_is_an_error) {
  expect("-", PLAIN, exports[_i],
         "SET a \xf8<0> PXAT 5 / SELECT 3 / DEL z / ZADD z -inf m 1.5 n / PEXPIREAT z 6 / SELECT 4 / DEL z / "
         "XADD z 1-0 f v f  / END");
  ck_assert_uint_eq(covered, _i ? 5 : 4);
  for (size_t n = strcspn(exports[_i], "\r\n"); n < strlen(exports[_i]); n++) {
    parse("-", &PLAIN, (struct slice){(const uint8_t *)exports[_i], n}, n);
    ck_assert_msg(strstr(said, "STOP") && strstr(said, "truncated") && !strstr(said, "AA="), "%zu: %s", n, said);
  }
}
END_TEST

START_TEST(a_damaged_export_stops_the_load) {
  expect("-", PLAIN, CSV_BEGIN "0,s,set,9,,m,,,,\n", "DEL s / 2?interrupts the key 's'* / DEL s / STOP *truncated*");
  expect("-", PLAIN, CSV_BEGIN ",,end,,,,1,,,\n", "STOP line 2: *written with 1 records, but has 0*");
  expect("-", PLAIN, CSV_BEGIN "0,s,set,,,m,,,,\n1,s,string,,,,v,,,\n0,s,set,,,n,,,,\n",
         "DEL s / SADD s m / SELECT 1 / SET s v / STOP line 4: the key 's' has appeared before*");
  expect("-", PLAIN, CSV_BEGIN "16,a,string,,,,v,,,\n", "STOP line 2: the database '16'*");
  expect("-", PLAIN, CSV_BEGIN "0,a,string,1.8E+12,,,v,,,\n", "STOP line 2: expires_ms*");
  expect("-", PLAIN, CSV_BEGIN "0,a,string,,,,v,,,value:base64\n", "STOP line 2: 'v' is not valid base64");
  expect("-", PLAIN, CSV_BEGIN "0,x,stream-pending,,1-0,1,1,g,c,\n", "STOP line 2: *must follow*");
  expect("-", PLAIN, JSON_BEGIN JSON_BEGIN, "STOP line 2: the export is truncated*");
  expect("-", PLAIN, "{\"dabbawal\":\"export\",\"version\":2}\n", "STOP line 1: this kind of export is unknown*");
  expect("-", WITH(.ttl = "1h"), JSON_BEGIN, "STOP line 1: this is an export*");
  expect("-", WITH(.prefix = "p:"),
         "{\"key\":\"l\",\"type\":\"list\",\"value\":1}\n{\"key\":\"l\",\"type\":\"list\",\"value\":2}",
         "1?*cannot be checked for completeness / DEL p:l / RPUSH p:l 1 2 / END");
  expect("-", PLAIN, "*2\r\n$4\r\nECHO\r\n$21\r\ndabbawal-export-begin\r\n", "ECHO * / STOP *truncated*");
}
END_TEST

START_TEST(a_long_table_is_streamed_and_a_pause_ends_detection) {
  begin("-", &PLAIN);
  ck_assert_int_eq(load_parser_feed(&parser, (const uint8_t *)"1,a\n2,", 6), DW_OK);
  ck_assert(load_parser_looks_ahead(&parser));
  ck_assert_int_eq(load_parser_pause(&parser), DW_OK);
  fflush(out);
  ck_assert_str_eq(said, "1:1=a / ");
  end(DW_OK);

  char row[1100];
  begin("x.csv", &PLAIN);
  for (int i = 0; i < 2000; i++) {
    const int n = snprintf(row, sizeof row, "%d,%01000d\n", i % 1999, 0);
    fclose(out);
    out = fmemopen(said, sizeof said, "w"); /* keep only the output of the last row */
    ck_assert_int_eq(load_parser_feed(&parser, (const uint8_t *)row, (size_t)n), DW_OK);
  }
  ck_assert_uint_eq(parser.pending.cap, 0);
  end(DW_OK);
  ck_assert_ptr_nonnull(strstr(said, "2000!an earlier row has the same key '0'"));
}
END_TEST

int main(void) {
  Suite *s = suite_create("load_records");
  TCase *t = tcase_create("load_records");
  tcase_set_timeout(t, 60);
  tcase_add_test(t, csv_is_read_as_people_save_it);
  tcase_add_test(t, a_title_is_skipped_with_a_warning);
  tcase_add_test(t, the_first_row_is_never_dropped_silently);
  tcase_add_test(t, a_tsv_title_or_header_is_skipped_or_stored_with_a_warning);
  tcase_add_test(t, an_ambiguous_table_names_the_option);
  tcase_add_test(t, bad_rows_are_reported_with_their_lines);
  tcase_add_test(t, windows_1252_is_converted_unless_the_file_is_utf8);
  tcase_add_test(t, a_row_replaces_a_hash_in_one_transaction);
  tcase_add_test(t, json_values_keep_their_exact_text);
  tcase_add_test(t, bad_json_is_reported);
  tcase_add_test(t, other_formats_are_still_detected);
  tcase_add_loop_test(t, an_export_is_restored_and_every_truncation_is_an_error, 0, 2);
  tcase_add_test(t, a_damaged_export_stops_the_load);
  tcase_add_test(t, a_long_table_is_streamed_and_a_pause_ends_detection);
  suite_add_tcase(s, t);
  return check_main(s);
}
