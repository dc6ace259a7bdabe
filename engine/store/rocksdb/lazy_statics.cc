/* See lazy_statics.h. This file is compiled without RTTI, because RocksDB may have been. */
#include "engine/store/rocksdb/lazy_statics.h"

#include <memory>
#include <rocksdb/env.h>
#include <rocksdb/filter_policy.h>
#include <rocksdb/sst_file_reader.h>
#include <rocksdb/sst_file_writer.h>
#include <rocksdb/table.h>

using namespace rocksdb;

void lazy_statics_create(void) {
  try {
    const std::unique_ptr<Env> memory(NewMemEnv(Env::Default()));
    BlockBasedTableOptions table;
    table.filter_policy.reset(NewBloomFilterPolicy(10));
    Options options;
    options.env = memory.get();
    options.table_factory.reset(NewBlockBasedTableFactory(table));
    options.table_factory->ValidateOptions(options, options).PermitUncheckedError(); /* a read-only open skips this */
    SstFileWriter writer(EnvOptions(), options);
    if (writer.Open("/table").ok() && writer.Put("key", "value").ok() && writer.Finish().ok())
      SstFileReader(options).Open("/table").PermitUncheckedError();
  } catch (...) {
    return;
  }
}
