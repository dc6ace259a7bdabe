/* Walks an XML reply of S3 or STS with expat, which is loaded at first use. Any thread.
 *
 * A document is accepted if and only if it is well-formed, has one root of the expected name, nests at most 16 deep,
 * has no element name of more than 63 bytes, and has no DOCTYPE. So a truncated document is never mistaken for a
 * shorter one.
 */
#ifndef DW_ARCHIVE_BUCKET_S3_S3_XML_H
#define DW_ARCHIVE_BUCKET_S3_S3_XML_H

#include <stddef.h>

#define S3_REPLY_MAX ((size_t)8 << 20) /* a thousand keys of 1,024 bytes, each written as an entity */

int s3_xml_load(void); /* DW_UNSUPPORTED: expat is missing */

/* Called at the end of each element below the root. `path` is like "Contents/Key", without namespace prefixes; `text`
 * is the text since the previous tag. A result other than DW_OK ends the walk and is returned. */
typedef int s3_xml_visitor(void *arg, const char *path, const char *text);

/* DW_CORRUPT, DW_UNSUPPORTED, DW_NO_MEMORY. Messages repeat nothing of the document. */
int s3_xml_read(const void *xml, size_t n, const char *root, s3_xml_visitor *, void *arg);
int s3_xml_malformed(const char *why); /* DW_CORRUPT with a message */

#endif
