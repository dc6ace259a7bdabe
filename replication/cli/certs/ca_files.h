/* Reads and writes the PEM files of `dabbawal certs`. */
#ifndef DW_CLI_CERTS_CA_FILES_H
#define DW_CLI_CERTS_CA_FILES_H

#include <limits.h>
#include <openssl/pem.h>
#include <stdbool.h>
#include <sys/types.h>

/* Sets the error message to `what` followed by OpenSSL's reason, and returns `rc`. */
int pem_fail(int rc, const char *what);

int pem_path(char out[PATH_MAX], const char *dir, const char *name); /* joins the two; DW_INVALID if too long */
bool pem_exists(const char *dir, const char *name);

/* Opens a file for reading; the caller frees the BIO. `dir` may be NULL. Fails with DW_NOT_FOUND, DW_INVALID or
 * DW_IO. */
int pem_read(const char *dir, const char *name, BIO **);
/* Reads the first certificate of a file; the caller frees it. */
int pem_read_cert(const char *dir, const char *name, X509 **);

/* Replaces the file with the contents of a memory BIO, atomically and durably. The file is created with `mode`. */
int pem_write(const char *dir, const char *name, BIO *, mode_t mode);
/* When the process runs as root, a file keeps the owner, group and group read permission of the file that it
 * replaces, and a new file gets the owner of its directory. This function applies the second rule to a newly created
 * directory. Fails with DW_IO. */
int pem_adopt_directory(const char *path);
int pem_write_cert(const char *dir, const char *name, X509 *);
int pem_write_key(const char *dir, const char *name, EVP_PKEY *); /* mode 0600 */
int pem_copy(const char *from_dir, const char *to_dir, const char *name);

#endif
