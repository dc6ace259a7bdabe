/* See store_env.h. This file is compiled without RTTI, because RocksDB may have been.
 *
 * RocksDB's own limits (SstFileManager) judge a compaction by the size of its input. They would refuse the compactions
 * that free the most space, so the limit here applies to the bytes that are really written. */
#include "engine/store/rocksdb/store_env.h"

#include <map>
#include <mutex>
#include <rocksdb/env.h>
#include <rocksdb/listener.h>
#include <rocksdb/utilities/object_registry.h>
#include <unistd.h>
#include <utility>

#include "engine/store/rocksdb/call_order.hpp"
#include "engine/store/rocksdb/encrypted_file_system.hpp"

#if _GLIBCXX_RELEASE >= 13
/* Debian 12's libstdc++ lacks this function, and the packages have to run there. */
template void std::string::_M_replace_cold(char *, size_type, const char *, size_type, size_type);
#endif

using namespace rocksdb;

namespace {

class limited_file_system : public FileSystemWrapper {
public:
  explicit limited_file_system(const std::shared_ptr<FileSystem> &files) : FileSystemWrapper(files) {}

  const char *Name() const override { return "dabbawal"; }

  IOStatus NewWritableFile(const std::string &path, const FileOptions &o, std::unique_ptr<FSWritableFile> *file,
                           IODebugContext *d) override;

  void set_limit(bool (*may_write)(void *, size_t), void *arg) {
    const std::lock_guard<std::mutex> lock(mu_);
    may_write_ = may_write;
    arg_ = arg;
  }
  bool compaction_may_write(size_t bytes) {
    const std::lock_guard<std::mutex> lock(mu_);
    return !may_write_ || may_write_(arg_, bytes);
  }

private:
  std::mutex mu_; /* guards the next two */
  bool (*may_write_)(void *, size_t) = nullptr;
  void *arg_ = nullptr;
  call_order order_;
};

class table_file : public FSWritableFileOwnerWrapper {
public:
  table_file(std::unique_ptr<FSWritableFile> file, std::string path, limited_file_system *files)
      : FSWritableFileOwnerWrapper(std::move(file)), path_(std::move(path)), files_(files) {}

  /* RocksDB preallocates a table file only in a compaction. The request is dropped, because it is for the size of the
   * input, and could fill the disk by itself. */
  void SetPreallocationBlockSize(size_t) override {
    const serial_call call(order_);
    compaction_ = true;
  }
  IOStatus Append(const Slice &data, const IOOptions &o, IODebugContext *d) override {
    const serial_call call(order_);
    return fits(data) ? target()->Append(data, o, d) : stop(o, d);
  }
  IOStatus Append(const Slice &data, const IOOptions &o, const DataVerificationInfo &v, IODebugContext *d) override {
    const serial_call call(order_);
    return fits(data) ? target()->Append(data, o, v, d) : stop(o, d);
  }

private:
  bool fits(const Slice &data) { return !compaction_ || files_->compaction_may_write(data.size()); }

  /* After NoSpace, RocksDB would refuse every compaction until twice its input is free. A retryable error has no
   * lasting effect. */
  IOStatus stop(const IOOptions &o, IODebugContext *d) {
    files_->DeleteFile(path_, o, d).PermitUncheckedError(); /* RocksDB would do it only after a second */
    IOStatus s = IOStatus::IOError("the compaction would leave too little disk space for writes");
    s.SetRetryable(true);
    return s;
  }

  std::string path_;
  limited_file_system *files_;
  bool compaction_ = false;
  call_order order_;
};

IOStatus limited_file_system::NewWritableFile(const std::string &path, const FileOptions &o,
                                              std::unique_ptr<FSWritableFile> *file, IODebugContext *d) {
  const concurrent_call call(order_);
  const IOStatus s = target()->NewWritableFile(path, o, file, d);
  if (s.ok() && Slice(path).ends_with(".sst")) *file = std::make_unique<table_file>(std::move(*file), path, this);
  return s;
}

/* RocksDB keeps the finished files of a failed compaction for a second, and writes need their space now. They are only
 * emptied, so that RocksDB still finds them when it deletes them. */
class failed_output_remover : public EventListener {
public:
  void OnSubcompactionBegin(const SubcompactionJobInfo &job) override {
    const concurrent_call call(order_);
    const std::lock_guard<std::mutex> lock(mu_);
    outputs_[job.job_id].clear();
  }
  void OnTableFileCreated(const TableFileCreationInfo &file) override {
    const concurrent_call call(order_);
    const std::lock_guard<std::mutex> lock(mu_);
    const auto job = outputs_.find(file.job_id);
    if (job != outputs_.end() && file.reason == TableFileCreationReason::kCompaction && file.status.ok())
      job->second.push_back(file.file_path);
  }
  void OnSubcompactionCompleted(const SubcompactionJobInfo &job) override {
    const concurrent_call call(order_);
    const std::lock_guard<std::mutex> lock(mu_);
    if (job.status.IsIOError())
      for (const std::string &path : outputs_[job.job_id])
        if (truncate(path.c_str(), 0) != 0) break; /* RocksDB deletes them anyway */
    outputs_.erase(job.job_id);
  }

private:
  std::mutex mu_;
  std::map<int, std::vector<std::string>> outputs_; /* of the running compactions */
  call_order order_;
};

/* The C API can select an environment only by a registered name. This variable tells the factory which one is meant. */
thread_local Env *attaching;

/* Each copy of this library in a process registers its own name. */
std::string register_factory() {
  const std::string name = "dabbawal-" + std::to_string(reinterpret_cast<uintptr_t>(&register_factory));
  ObjectLibrary::Default()->AddFactory<Env>(name, [](const std::string &, std::unique_ptr<Env> *, std::string *) {
    return std::exchange(attaching, nullptr);
  });
  ObjectLibrary::Default()->AddFactory<EventListener>(
      name, [](const std::string &, std::unique_ptr<EventListener> *guard, std::string *) {
        *guard = std::make_unique<failed_output_remover>();
        return guard->get();
      });
  return "env=" + name + ";listeners=" + name;
}

} // namespace

struct store_env {
  std::shared_ptr<limited_file_system> files;
  std::unique_ptr<Env> env;
};

store_env *store_env_create(bool encrypted, const key_ring *ring) {
  try {
    const auto files =
        std::make_shared<limited_file_system>(encrypted ? encrypted_file_system_create(ring) : FileSystem::Default());
    return new store_env{files, NewCompositeEnv(files)};
  } catch (...) {
    return nullptr;
  }
}

void store_env_limit_compactions(store_env *e, bool (*may_write)(void *, size_t), void *arg) {
  e->files->set_limit(may_write, arg);
}

/* The inherited methods of the file system declare no call order, so TSan would take its deletion for a race with them.
 * tests/support/tsan.supp would hide the report, but only after TSan has loaded all debug information to match it. */
void store_env_destroy(store_env *e) {
  AnnotateIgnoreWritesBegin(__FILE__, __LINE__);
  delete e;
  AnnotateIgnoreWritesEnd(__FILE__, __LINE__);
}

rocksdb_options_t *store_env_attach(store_env *e, rocksdb_options_t *options) {
  rocksdb_options_t *attached = nullptr;
  char *err = nullptr;
  bool done = false;
  try {
    static const std::string *const setting = new std::string(register_factory()); /* outlives exit handlers */
    attached = rocksdb_options_create();
    attaching = e->env.get();
    rocksdb_get_options_from_string(options, setting->c_str(), attached, &err);
    done = !err && !attaching; /* if RocksDB ignored the setting, it would write plain files */
  } catch (...) {
    done = false;
  }
  rocksdb_free(err);
  rocksdb_options_destroy(options);
  if (!done && attached) rocksdb_options_destroy(attached);
  return done ? attached : nullptr;
}
