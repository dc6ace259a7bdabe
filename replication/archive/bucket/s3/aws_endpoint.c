/* See aws_endpoint.h. The domains and patterns are those of the AWS SDKs' partition table and endpoint rules. */
#include "replication/archive/bucket/s3/aws_endpoint.h"

#include <stdio.h>
#include <string.h>

static const struct partition {
  const char *region_prefix, *domain, *dual_stack_domain;
} partitions[] = {{"cn-", "amazonaws.com.cn", "api.amazonwebservices.com.cn"},
                  {"eusc-", "amazonaws.eu", NULL},
                  {"us-iso-", "c2s.ic.gov", NULL},
                  {"us-isob-", "sc2s.sgov.gov", NULL},
                  {"eu-isoe-", "cloud.adc-e.uk", NULL},
                  {"us-isof-", "csp.hci.ic.gov", NULL},
                  {"", "amazonaws.com", "api.aws"}};

static const struct partition *partition_of(const char *region) {
  const struct partition *p = partitions;
  while (strncmp(region, p->region_prefix, strlen(p->region_prefix)) != 0) p++;
  return p;
}

struct aws_host aws_s3_host(const char *region, struct aws_variant v) {
  struct aws_host h;
  snprintf(h.name, sizeof h.name, "s3%s%s.%s.%s", v.fips ? "-fips" : "", v.dual_stack ? ".dualstack" : "", region,
           partition_of(region)->domain);
  return h;
}

struct aws_host aws_sts_host(const char *region, struct aws_variant v) {
  struct aws_host h = {""};
  const char *domain = v.dual_stack ? partition_of(region)->dual_stack_domain : partition_of(region)->domain;
  /* The ordinary STS endpoints of GovCloud are its FIPS endpoints. */
  const bool suffix = v.fips && (v.dual_stack || strncmp(region, "us-gov-", 7) != 0);
  if (domain) snprintf(h.name, sizeof h.name, "sts%s.%s.%s", suffix ? "-fips" : "", region, domain);
  return h;
}
