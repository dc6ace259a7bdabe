/* See s3_next_hop.h. */
#include "replication/archive/bucket/s3/s3_next_hop.h"

#if __has_include(<curl/curl.h>)
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>

#include "replication/net/curl_library.h"

#define PROXY_PORT "1080" /* libcurl's default */

static bool is_https(const char *url) {
  return strncasecmp(url, "https:", strlen("https:")) == 0;
}

/* Without a port in the URL, `default_port` applies. An IPv6 host keeps its brackets. */
static bool parse_url(const char *url, const char *default_port, struct address *out) {
  CURLU *u = curl.curl_url();
  char *host = NULL, *port = NULL;
  const bool ok = u && !curl.curl_url_set(u, CURLUPART_URL, url, CURLU_GUESS_SCHEME | CURLU_NON_SUPPORT_SCHEME) &&
                  !curl.curl_url_get(u, CURLUPART_HOST, &host, 0) && strlen(host) < sizeof out->host;
  if (ok) {
    (void)curl.curl_url_get(u, CURLUPART_PORT, &port, 0);
    snprintf(out->host, sizeof out->host, "%s", host);
    snprintf(out->port, sizeof out->port, "%s", port ? port : is_https(url) ? "443" : default_port);
  }
  curl.curl_free(host);
  curl.curl_free(port);
  curl.curl_url_cleanup(u);
  return ok;
}

static bool is_in_domain(const char *host, const char *domain) {
  const size_t h = strlen(host), d = strlen(domain);
  return h >= d && strcasecmp(host + h - d, domain) == 0 && (h == d || host[h - d - 1] == '.');
}

static const char *variable(const char *name, const char *otherwise) {
  const char *value = getenv(name);
  return value && value[0] ? value : otherwise;
}

/* Returns NULL if there is none. */
static const char *proxy_for(const char *url, const char *host) {
  const char *exempt = variable("no_proxy", variable("NO_PROXY", ""));
  const char *any = variable("all_proxy", variable("ALL_PROXY", NULL));
  char domain[ADDRESS_BYTES];
  if (strcmp(exempt, "*") == 0) return NULL;
  while (address_next(&exempt, domain))
    if (is_in_domain(host, domain + (domain[0] == '.'))) return NULL;
  return is_https(url) ? variable("https_proxy", variable("HTTPS_PROXY", any)) : variable("http_proxy", any);
}

enum s3_next_hop s3_next_hop(const char *url, bool may_use_proxy, char out[ADDRESS_BYTES]) {
  struct address a;
  if (!parse_url(url, "80", &a)) return S3_HOP_NONE;
  const char *proxy = may_use_proxy ? proxy_for(url, a.host) : NULL;
  if (proxy && !parse_url(proxy, PROXY_PORT, &a)) return S3_HOP_NONE;
  if (a.host[0] == '[' || is_in_domain(a.host, "localhost")) return S3_HOP_NONE;
  snprintf(out, ADDRESS_BYTES, "%s:%s", a.host, a.port);
  return proxy ? S3_HOP_PROXY : S3_HOP_SERVER;
}

#endif
