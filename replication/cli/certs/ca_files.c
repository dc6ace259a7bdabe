/* See ca_files.h. */
#include "replication/cli/certs/ca_files.h"

#include <errno.h>
#include <fcntl.h>
#include <libgen.h>
#include <openssl/err.h>
#include <stdio.h>
#include <sys/stat.h>
#include <unistd.h>

#include "wal/base/env.h"
#include "wal/base/status.h"

#define FILE_BYTES (64u << 20)

int pem_fail(int rc, const char *what) {
  const char *why = ERR_reason_error_string(ERR_peek_last_error());
  ERR_clear_error();
  return dw_fail(rc, "%s: %s", what, why ? why : "OpenSSL gave no reason");
}

int pem_path(char out[PATH_MAX], const char *dir, const char *name) {
  if (snprintf(out, PATH_MAX, "%s%s%s", dir ? dir : "", dir ? "/" : "", name) < PATH_MAX) return DW_OK;
  return dw_fail(DW_INVALID, "the full path of the file or directory %.100s is too long", name);
}

bool pem_exists(const char *dir, const char *name) {
  char path[PATH_MAX];
  struct stat st;
  return pem_path(path, dir, name) == DW_OK && lstat(path, &st) == 0;
}

int pem_read(const char *dir, const char *name, BIO **out) {
  char path[PATH_MAX];
  struct stat st;
  const int rc = pem_path(path, dir, name);
  if (rc) return rc;
  if (stat(path, &st) != 0)
    return errno == ENOENT ? dw_fail(DW_NOT_FOUND, "%s does not exist", path) : dw_fail_errno(errno, "%s", path);
  if (!S_ISREG(st.st_mode) || st.st_size > FILE_BYTES) return dw_fail(DW_INVALID, "%s is not a PEM file", path);
  *out = BIO_new_file(path, "re");
  return *out ? DW_OK : dw_fail_errno(errno, "open %s", path);
}

int pem_read_cert(const char *dir, const char *name, X509 **out) {
  BIO *in = NULL;
  const int rc = pem_read(dir, name, &in);
  if (rc) return rc;
  *out = PEM_read_bio_X509(in, NULL, NULL, NULL);
  BIO_free(in);
  return *out ? DW_OK : dw_fail(DW_INVALID, "%s%s%s contains no certificate", dir ? dir : "", dir ? "/" : "", name);
}

/* Refusing root would not help here: the node's user usually cannot read the CA's key, so only root can renew. */
static bool inherit_owner(int fd, const char *path, mode_t mode) {
  char parent[PATH_MAX];
  struct stat model, own;
  if (geteuid() != 0) return true;
  snprintf(parent, sizeof parent, "%s", path);
  const bool replaces = lstat(path, &model) == 0 && S_ISREG(model.st_mode);
  if ((!replaces && stat(dirname(parent), &model) != 0) || fstat(fd, &own) != 0) return false;
  if (replaces && fchmod(fd, (own.st_mode | (model.st_mode & (mode | S_IRGRP))) & 0777u) != 0) return false;
  if (!replaces && model.st_uid == 0) return true;
  return (own.st_uid == model.st_uid && own.st_gid == model.st_gid) || fchown(fd, model.st_uid, model.st_gid) == 0;
}

int pem_adopt_directory(const char *path) {
  const int fd = open(path, O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC);
  const int rc = fd >= 0 && inherit_owner(fd, path, 0700) ? DW_OK : dw_fail_errno(errno, "set the owner of %s", path);
  if (fd >= 0) close(fd);
  return rc;
}

int pem_write(const char *dir, const char *name, BIO *text, mode_t mode) {
  char path[PATH_MAX], next[PATH_MAX + 8], *bytes = NULL;
  int rc = pem_path(path, dir, name);
  if (rc) return rc;
  snprintf(next, sizeof next, "%s.new", path);
  (void)unlink(next);
  const int fd = open(next, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, mode);
  if (fd < 0) return dw_fail_errno(errno, "create %s", next);
  const long n = BIO_get_mem_data(text, &bytes);
  errno = ENOSPC; /* a short write does not set errno */
  if (!inherit_owner(fd, path, mode) || write(fd, bytes, (size_t)n) != n || fsync(fd) != 0 || rename(next, path) != 0) {
    rc = dw_fail_errno(errno, "write %s", path);
    (void)unlink(next);
  }
  close(fd);
  return rc ? rc : env_sync_parent(env_posix(), path);
}

int pem_write_cert(const char *dir, const char *name, X509 *cert) {
  BIO *text = BIO_new(BIO_s_mem());
  const int rc = text && PEM_write_bio_X509(text, cert) ? pem_write(dir, name, text, 0644) : pem_fail(DW_IO, name);
  BIO_free(text);
  return rc;
}

int pem_write_key(const char *dir, const char *name, EVP_PKEY *key) {
  BIO *text = BIO_new(BIO_s_secmem());
  const int rc = text && PEM_write_bio_PrivateKey(text, key, NULL, NULL, 0, NULL, NULL)
                     ? pem_write(dir, name, text, 0600)
                     : pem_fail(DW_IO, name);
  BIO_free(text);
  return rc;
}

int pem_copy(const char *from_dir, const char *to_dir, const char *name) {
  char piece[4096];
  BIO *in = NULL, *text = BIO_new(BIO_s_mem());
  int rc = text ? pem_read(from_dir, name, &in) : dw_fail_nomem(0), n;
  while (rc == DW_OK && (n = BIO_read(in, piece, sizeof piece)) != 0)
    if (n < 0 || BIO_write(text, piece, n) != n) rc = pem_fail(DW_IO, name);
  if (rc == DW_OK) rc = pem_write(to_dir, name, text, 0644);
  BIO_free(in);
  BIO_free(text);
  return rc;
}
