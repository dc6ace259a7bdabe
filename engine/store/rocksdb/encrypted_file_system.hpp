/* A RocksDB file system that encrypts new files with the key ring's current key, and reads both plain and encrypted
 * files. RocksDB's own encrypted file system cannot mix them, and damages ingested files. */
#ifndef DW_ENGINE_STORE_ROCKSDB_ENCRYPTED_FILE_SYSTEM_HPP
#define DW_ENGINE_STORE_ROCKSDB_ENCRYPTED_FILE_SYSTEM_HPP

#include <rocksdb/file_system.h>

struct key_ring;

std::shared_ptr<rocksdb::FileSystem> encrypted_file_system_create(const key_ring *);

#endif
