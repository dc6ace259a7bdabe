/* Finds the host that libcurl will connect to for a URL, so that the DNS cache can resolve it instead of libcurl. */
#ifndef DW_ARCHIVE_BUCKET_S3_S3_NEXT_HOP_H
#define DW_ARCHIVE_BUCKET_S3_S3_NEXT_HOP_H

#include "replication/util/address.h"

enum s3_next_hop {
  S3_HOP_NONE, /* libcurl needs no name server, or will reject the URL */
  S3_HOP_SERVER,
  S3_HOP_PROXY, /* of the environment; libcurl has the last word on whether it is used */
};

/* Writes "host:port". Requires curl_library_load. */
enum s3_next_hop s3_next_hop(const char *url, bool may_use_proxy, char out[ADDRESS_BYTES]);

#endif
