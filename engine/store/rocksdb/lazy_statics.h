/* RocksDB creates some static objects only when it first writes or opens a table file. exit() destroys the newest
 * objects first, so it would destroy these before an earlier exit handler could stop the threads that use them. */
#ifndef DW_ENGINE_STORE_ROCKSDB_LAZY_STATICS_H
#define DW_ENGINE_STORE_ROCKSDB_LAZY_STATICS_H

#ifdef __cplusplus
extern "C" {
#endif

/* Creates them now, by writing and opening a table file in memory. A lack of memory is ignored. */
void lazy_statics_create(void);

#ifdef __cplusplus
}
#endif

#endif
