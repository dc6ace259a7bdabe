/* The PEM files of `dabbawal certs`, read and written. */
#ifndef DW_CMD_AUTHORITY_FILES_H
#define DW_CMD_AUTHORITY_FILES_H

#include <limits.h>
#include <openssl/pem.h>
#include <stdbool.h>
#include <sys/types.h>

/* `rc`, with OpenSSL's reason behind the text. */
int pem_fail(int rc, const char *what);

int pem_path(char out[PATH_MAX], const char *dir, const char *name); /* DW_INVALID: too long */
bool pem_exists(const char *dir, const char *name);

/* Opens a file; the caller frees the BIO. `dir` may be NULL. DW_NOT_FOUND, DW_INVALID, DW_IO. */
int pem_read(const char *dir, const char *name, BIO **);
/* The first certificate in it. */
int pem_read_cert(const char *dir, const char *name, X509 **);

/* Puts what is in a memory BIO in the file's place, atomically and durably. It never has more than `mode`. */
int pem_write(const char *dir, const char *name, BIO *, mode_t mode);
/* For a process that is root, a file keeps the owner, group and group read permission of the file that it replaces, and a new
 * file gets the owner of its directory. This does the latter for a directory that was just made. DW_IO. */
int pem_adopt_directory(const char *path);
int pem_write_cert(const char *dir, const char *name, X509 *);
int pem_write_key(const char *dir, const char *name, EVP_PKEY *); /* mode 0600 */
int pem_copy(const char *from_dir, const char *to_dir, const char *name);

#endif
