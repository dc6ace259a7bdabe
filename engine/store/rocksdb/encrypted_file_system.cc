/* See encrypted_file_system.hpp. This file is compiled without RTTI, because RocksDB may have been.
 *
 * The file classes derive from RocksDB's interfaces and not from its wrappers. A method that a later release adds then
 * gets the default implementation, and cannot bypass the cipher. */
#include "engine/store/rocksdb/encrypted_file_system.hpp"

#include <algorithm>
#include <rocksdb/env.h>
#include <rocksdb/file_system.h>
#include <utility>

#include "dabbawal.h"
#include "engine/store/rocksdb/call_order.hpp"
#include "engine/store/rocksdb/file_cipher.h"

using namespace rocksdb;

namespace {

constexpr size_t header_bytes = STORE_HEADER_BYTES;

struct free_cipher {
  void operator()(file_cipher *c) const { file_cipher_free(c); }
};
using cipher_ptr = std::unique_ptr<file_cipher, free_cipher>;

IOStatus status_of(int rc) {
  if (rc == DW_OK) return IOStatus::OK();
  return rc == DW_BAD_KEY ? IOStatus::IOError("encryption", dw_last_error()) : IOStatus::IOError(dw_last_error());
}

IOStatus decrypt(const cipher_ptr &cipher, uint64_t offset, Slice *data, char *scratch) {
  const int rc = file_cipher_apply(cipher.get(), offset, data->data(), data->size(), scratch);
  *data = Slice(scratch, rc ? 0 : data->size());
  return status_of(rc);
}

class sequential_file : public FSSequentialFile {
public:
  sequential_file(std::unique_ptr<FSSequentialFile> file, cipher_ptr cipher)
      : file_(std::move(file)), cipher_(std::move(cipher)) {}

  IOStatus Read(size_t n, const IOOptions &o, Slice *result, char *scratch, IODebugContext *d) override {
    const serial_call call(order_);
    IOStatus s = file_->Read(n, o, result, scratch, d);
    if (s.ok()) s = decrypt(cipher_, offset_, result, scratch);
    if (s.ok()) offset_ += result->size();
    return s;
  }
  IOStatus Skip(uint64_t n) override {
    const serial_call call(order_);
    offset_ += n;
    return file_->Skip(n);
  }

private:
  std::unique_ptr<FSSequentialFile> file_;
  cipher_ptr cipher_;
  uint64_t offset_ = 0;
  call_order order_;
};

class random_access_file : public FSRandomAccessFile {
public:
  random_access_file(std::unique_ptr<FSRandomAccessFile> file, cipher_ptr cipher)
      : file_(std::move(file)), cipher_(std::move(cipher)) {}

  IOStatus Read(uint64_t offset, size_t n, const IOOptions &o, Slice *result, char *scratch,
                IODebugContext *d) const override {
    const concurrent_call call(order_);
    const IOStatus s = file_->Read(offset + header_bytes, n, o, result, scratch, d);
    return s.ok() ? decrypt(cipher_, offset, result, scratch) : s;
  }
  IOStatus Prefetch(uint64_t offset, size_t n, const IOOptions &o, IODebugContext *d) override {
    const concurrent_call call(order_);
    return file_->Prefetch(offset + header_bytes, n, o, d);
  }
  void Hint(AccessPattern pattern) override {
    const concurrent_call call(order_);
    file_->Hint(pattern);
  }

private:
  std::unique_ptr<FSRandomAccessFile> file_;
  cipher_ptr cipher_;
  call_order order_;
};

/* Without a cipher, the file can only be synced. */
class writable_file : public FSWritableFile {
public:
  writable_file(std::unique_ptr<FSWritableFile> file, cipher_ptr cipher, const FileOptions &o)
      : FSWritableFile(o), file_(std::move(file)), cipher_(std::move(cipher)) {}

  using FSWritableFile::Append;
  IOStatus Append(const Slice &data, const IOOptions &o, IODebugContext *d) override {
    const serial_call call(order_);
    constexpr size_t step_bytes = 1u << 20;
    if (!cipher_) return IOStatus::IOError("cannot append to a file that was reopened or had a write error");
    buffer_.resize(std::max(buffer_.size(), std::min(data.size(), step_bytes)));
    IOStatus s;
    for (size_t done = 0; s.ok() && done < data.size(); done += step_bytes) {
      const size_t n = std::min(data.size() - done, step_bytes);
      s = status_of(file_cipher_apply(cipher_.get(), size_, data.data() + done, n, buffer_.data()));
      if (s.ok()) s = file_->Append(Slice(buffer_.data(), n), o, d);
      if (s.ok()) size_ += n;
    }
    if (!s.ok()) cipher_.reset(); /* a part may be on disk, and its key stream must not be used again */
    return s;
  }
  IOStatus Close(const IOOptions &o, IODebugContext *d) override {
    const serial_call call(order_);
    return file_->Close(o, d);
  }
  IOStatus Flush(const IOOptions &o, IODebugContext *d) override {
    const serial_call call(order_);
    return file_->Flush(o, d);
  }
  IOStatus Sync(const IOOptions &o, IODebugContext *d) override {
    const serial_call call(order_);
    return file_->Sync(o, d);
  }
  IOStatus Fsync(const IOOptions &o, IODebugContext *d) override {
    const serial_call call(order_);
    return file_->Fsync(o, d);
  }
  IOStatus RangeSync(uint64_t offset, uint64_t n, const IOOptions &o, IODebugContext *d) override {
    const serial_call call(order_);
    return file_->RangeSync(offset, n, o, d); /* not shifted by the header, so that the range stays aligned to pages */
  }
  IOStatus InvalidateCache(size_t offset, size_t n) override {
    const serial_call call(order_);
    return file_->InvalidateCache(offset, n);
  }
  uint64_t GetFileSize(const IOOptions &, IODebugContext *) override {
    const serial_call call(order_);
    return size_;
  }

private:
  std::unique_ptr<FSWritableFile> file_;
  cipher_ptr cipher_;
  std::vector<char> buffer_;
  uint64_t size_ = 0;
  call_order order_;
};

/* RocksDB's messages can quote keys. */
class silent_logger : public Logger {
public:
  using Logger::Logv;
  void Logv(const char *, va_list) override {}
};

class encrypted_file_system : public FileSystemWrapper {
public:
  explicit encrypted_file_system(const key_ring *ring) : FileSystemWrapper(FileSystem::Default()), ring_(ring) {}

  const char *Name() const override { return "dabbawal-encrypted"; }

  IOStatus NewSequentialFile(const std::string &path, const FileOptions &o, std::unique_ptr<FSSequentialFile> *file,
                             IODebugContext *d) override {
    const concurrent_call call(order_);
    char bytes[header_bytes];
    Slice header;
    cipher_ptr cipher;
    IOStatus s = target()->NewSequentialFile(path, o, file, d);
    if (s.ok()) s = (*file)->Read(sizeof bytes, o.io_options, &header, bytes, d);
    if (s.ok()) s = open_cipher(header, &cipher);
    if (!s.ok()) return s;
    if (!cipher) return target()->NewSequentialFile(path, o, file, d); /* starts again at the first byte */
    *file = std::make_unique<sequential_file>(std::move(*file), std::move(cipher));
    return s;
  }

  IOStatus NewRandomAccessFile(const std::string &path, const FileOptions &o, std::unique_ptr<FSRandomAccessFile> *file,
                               IODebugContext *d) override {
    const concurrent_call call(order_);
    char bytes[header_bytes];
    Slice header;
    cipher_ptr cipher;
    IOStatus s = target()->NewRandomAccessFile(path, o, file, d);
    if (s.ok()) s = (*file)->Read(0, sizeof bytes, o.io_options, &header, bytes, d);
    if (s.ok()) s = open_cipher(header, &cipher);
    if (cipher) *file = std::make_unique<random_access_file>(std::move(*file), std::move(cipher));
    return s;
  }

  /* The file exists before its key is chosen, so a scan after a rotation sees every file that may get the old key. */
  IOStatus NewWritableFile(const std::string &path, const FileOptions &o, std::unique_ptr<FSWritableFile> *file,
                           IODebugContext *d) override {
    const concurrent_call call(order_);
    uint8_t header[header_bytes];
    file_cipher *created = nullptr;
    IOStatus s = target()->NewWritableFile(path, o, file, d);
    if (s.ok() && store_file_has_user_data(path.c_str())) s = status_of(file_cipher_create(ring_, header, &created));
    cipher_ptr cipher(created);
    if (!cipher) return s;
    s = (*file)->Append(Slice(reinterpret_cast<const char *>(header), sizeof header), o.io_options, d);
    *file = std::make_unique<writable_file>(std::move(*file), std::move(cipher), o);
    return s;
  }

  /* Ingestion reopens a file to sync it. */
  IOStatus ReopenWritableFile(const std::string &path, const FileOptions &o, std::unique_ptr<FSWritableFile> *file,
                              IODebugContext *d) override {
    const concurrent_call call(order_);
    const IOStatus s = target()->ReopenWritableFile(path, o, file, d);
    if (s.ok()) *file = std::make_unique<writable_file>(std::move(*file), nullptr, o);
    return s;
  }

  /* Overwriting would reuse key stream. Ingestion then keeps a file's sequence number only in the MANIFEST. */
  IOStatus NewRandomRWFile(const std::string &, const FileOptions &, std::unique_ptr<FSRandomRWFile> *,
                           IODebugContext *) override {
    return IOStatus::NotSupported("an encrypted file cannot be overwritten");
  }
  IOStatus ReuseWritableFile(const std::string &, const std::string &, const FileOptions &,
                             std::unique_ptr<FSWritableFile> *, IODebugContext *) override {
    return IOStatus::NotSupported("an encrypted file cannot be reused");
  }

  IOStatus GetFileSize(const std::string &path, const IOOptions &o, uint64_t *size, IODebugContext *d) override {
    const concurrent_call call(order_);
    store_file_key file = {};
    IOStatus s = target()->GetFileSize(path, o, size, d);
    if (!s.ok() || *size < header_bytes || !store_file_has_user_data(path.c_str())) return s;
    s = status_of(store_file_key_of(path.c_str(), &file));
    if (s.ok() && !file.bytes) return target()->GetFileSize(path, o, size, d); /* reports that it has been removed */
    if (file.key_id) *size -= header_bytes;
    return s;
  }
  IOStatus GetChildrenFileAttributes(const std::string &dir, const IOOptions &o, std::vector<FileAttributes> *result,
                                     IODebugContext *d) override {
    // NOLINTNEXTLINE(bugprone-parent-virtual-call): the base class uses GetFileSize, which the wrapper would bypass
    return FileSystem::GetChildrenFileAttributes(dir, o, result, d);
  }

  IOStatus NewLogger(const std::string &, const IOOptions &, std::shared_ptr<Logger> *logger,
                     IODebugContext *) override {
    *logger = std::make_shared<silent_logger>();
    return IOStatus::OK();
  }

private:
  IOStatus open_cipher(const Slice &header, cipher_ptr *out) const {
    file_cipher *cipher = nullptr;
    const int rc = file_cipher_open(ring_, header.data(), header.size(), &cipher);
    out->reset(cipher);
    return status_of(rc);
  }

  const key_ring *ring_;
  call_order order_;
};

} // namespace

std::shared_ptr<FileSystem> encrypted_file_system_create(const key_ring *ring) {
  return std::make_shared<encrypted_file_system>(ring);
}
