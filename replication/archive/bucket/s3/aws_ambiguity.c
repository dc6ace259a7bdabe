/* See aws_ambiguity.h. Every line that looks like an endpoint must either be in use, or clearly belong to another
 * profile or another service. */
#include "replication/archive/bucket/s3/aws_ambiguity.h"

#include <ctype.h>
#include <string.h>

#include "replication/util/values.h"
#include "wal/base/status.h"

/* Looking at a section takes a pass over the files, so their number is limited. */
#define MAX_OTHER_ENDPOINTS 256u

struct scan {
  const struct aws_selection *s;
  bool in_config;
  struct aws_line line;
  struct aws_span endpoint, s3_endpoint; /* given so far for the selected profile: at the top level, and under "s3 =" */
  struct aws_span service_endpoint;      /* likewise in its services section */
  unsigned other_endpoints;
};

struct word {
  char text[160];
};

/* In lower case and without quotes, for loose comparisons. */
static struct word normalized(struct aws_span s) {
  struct word w = {""};
  for (size_t i = 0, n = 0; i < s.n && n + 1 < sizeof w.text; i++)
    if (s.at[i] != '"' && s.at[i] != '\'') w.text[n++] = (char)tolower((unsigned char)s.at[i]);
  return w;
}

static bool is_endpoint_key(struct aws_span key) {
  /* Parts of AWS settings that have "endpoint" in their name but do not give the address of a store. */
  static const char *const unrelated[] = {"use_",          "regional_endpoint", "endpoint_discovery",
                                          "endpoint_mode", "ec2_metadata",      "ignore_configured"};
  const struct word w = normalized(key);
  for (size_t i = 0; i < sizeof unrelated / sizeof *unrelated; i++)
    if (strstr(w.text, unrelated[i])) return false;
  return strstr(w.text, "endpoint") || close_spelling(w.text, "endpoint_url");
}

static bool looks_like_an_endpoint(const struct aws_line *l) {
  if (l->is_setting && !l->value.n) return false;
  if (is_endpoint_key(l->block)) return true; /* the value is on a line of its own */
  if (l->block.n && !aws_span_is_any_case(l->block, "s3") && !aws_span_is_any_case(l->block, "s3api")) return false;
  return is_endpoint_key(l->key) || close_spelling(normalized(l->key).text, "services");
}

/* Empty if the section is not a profile. */
static struct aws_span profile_of(const struct scan *scan) {
  const struct aws_span section = scan->line.section;
  return !scan->in_config || aws_span_is(section, "default") ? section : aws_section_name(section, "profile");
}

static struct aws_span services_of(const struct scan *scan) {
  return scan->in_config ? aws_section_name(scan->line.section, "services") : (struct aws_span){0};
}

static bool config_has_profile(const struct aws_selection *s, struct aws_span name) {
  return aws_lookup(s->config, "profile", name, NULL).n ||
         (aws_span_is(name, "default") && aws_lookup(s->config, "", name, NULL).n);
}

static bool refers_to_services(struct aws_span file, struct aws_span name) {
  for (struct aws_line l = {.file = file}; aws_next_line(&l);)
    if (aws_line_sets(&l, "services") && aws_span_equal(l.value, name)) return true;
  return false;
}

static int refuse(const struct scan *scan, const char *why) {
  return dw_fail(DW_INVALID, "the S3 endpoint of the AWS profile \"%s\" is ambiguous: line %u of the AWS %s file %s",
                 scan->s->profile, scan->line.number, scan->in_config ? "config" : "credentials", why);
}

static int check_selected_section(struct scan *scan, bool is_services) {
  const struct aws_line *l = &scan->line;
  if (!is_services && aws_line_sets(l, "services")) return DW_OK;
  struct aws_span *given = NULL;
  if (aws_line_sets(l, "s3.endpoint_url")) given = is_services ? &scan->service_endpoint : &scan->s3_endpoint;
  if (!is_services && aws_line_sets(l, "endpoint_url")) given = &scan->endpoint;
  /* awscli-plugin-endpoint wants the same URL under both s3 and s3api. */
  if (scan->s->has_endpoint && aws_line_sets(l, "s3api.endpoint_url")) return DW_OK;
  if (!given)
    return refuse(scan, is_services ? "is not understood. Write \"s3 =\", and indent \"endpoint_url = URL\" below it"
                                    : "is not understood. Write \"endpoint_url = URL\" or \"services = NAME\"");
  if (!scan->s->has_endpoint || (given->n && !aws_span_equal(*given, l->value)))
    return refuse(
        scan, "has an endpoint_url that is empty or that another line contradicts. Keep one line with the right URL");
  *given = l->value;
  return DW_OK;
}

/* Such as [NAME] in the config file, [profile NAME] in the credentials file, or [profile "NAME"]. Python's parser,
 * which the AWS CLI uses, also applies [DEFAULT] to every profile. */
static bool resembles_selected_profile(const struct scan *scan) {
  const struct word section = normalized(scan->line.section), profile = normalized(aws_span_of(scan->s->profile));
  const char *blank = strpbrk(section.text, " \t"), *name = blank ? blank + strspn(blank, " \t") : section.text;
  return strcmp(section.text, profile.text) == 0 || strcmp(name, profile.text) == 0 ||
         aws_span_is(scan->line.section, "DEFAULT");
}

/* The default endpoint is about to be used, and this line gives an endpoint somewhere else. */
static int check_other_section(struct scan *scan) {
  const struct aws_selection *s = scan->s;
  const struct aws_span selected = aws_span_of(s->profile), services = services_of(scan), other = profile_of(scan);
  if (++scan->other_endpoints > MAX_OTHER_ENDPOINTS)
    return refuse(scan, "sets one endpoint too many: at most 256 endpoints outside this profile can be checked for "
                        "mistakes. Set endpoint_url in the profile");
  if (!scan->line.section.n || scan->line.is_header)
    return refuse(scan,
                  "has an endpoint that is not inside a section. Put it on its own line below the profile's header");
  if (services.n)
    return refers_to_services(s->config, services) || refers_to_services(s->credentials, services)
               ? DW_OK
               : refuse(scan, "is in a services section that no profile uses. Add \"services = NAME\" to a profile");
  if (resembles_selected_profile(scan))
    return refuse(scan, scan->in_config ? "is under a header that is not exactly [profile NAME], without quotes"
                                        : "is under a header that is not exactly [NAME], without quotes");
  const bool in_credentials = aws_lookup(s->credentials, "", selected, NULL).n;
  if (config_has_profile(s, selected) || (in_credentials && !scan->in_config)) return DW_OK;
  /* A profile with keys of its own is not a misspelling of the selected one. */
  const bool other_has_keys = aws_lookup(s->credentials, "", other, "aws_access_key_id").n ||
                              aws_lookup(s->config, "", scan->line.section, "aws_access_key_id").n;
  if (other.n && other_has_keys && (in_credentials || aws_span_is(selected, "default"))) return DW_OK;
  return refuse(scan, "sets an endpoint in another section, and the config file has no section for this profile. "
                      "Correct the profile name, or add [profile NAME] to use Amazon S3");
}

static int check_file(const struct aws_selection *s, bool in_config) {
  const struct aws_span file = in_config ? s->config : s->credentials;
  struct scan scan = {.s = s, .in_config = in_config, .line = {.file = file}};
  if (file.n && memchr(file.at, 0, file.n))
    return dw_fail(DW_INVALID, "the AWS %s file is binary or UTF-16, so its endpoint cannot be read. Save it as UTF-8",
                   in_config ? "config" : "credentials");
  int rc = DW_OK;
  while (rc == DW_OK && aws_next_line(&scan.line)) {
    if (!looks_like_an_endpoint(&scan.line)) continue;
    const bool is_services = s->services.n && aws_span_equal(services_of(&scan), s->services);
    if (is_services || aws_span_is(profile_of(&scan), s->profile))
      rc = check_selected_section(&scan, is_services);
    else if (!s->has_endpoint)
      rc = check_other_section(&scan);
  }
  return rc;
}

int aws_check_unambiguous(const struct aws_selection *s) {
  if (s->services.n && !aws_lookup(s->config, "services", s->services, NULL).n)
    return dw_fail(DW_INVALID,
                   "the S3 endpoint of the AWS profile \"%s\" is ambiguous: its \"services\" setting names no "
                   "[services NAME] section of the AWS config file. Correct the name",
                   s->profile);
  const int rc = check_file(s, false);
  return rc ? rc : check_file(s, true);
}
