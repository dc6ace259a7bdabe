/* The operations that change a collection. Each commit records them, so that readers of the log can report them. */
#ifndef DW_ENGINE_COLLECTIONS_OPERATION_H
#define DW_ENGINE_COLLECTIONS_OPERATION_H

/* The numbers are stored. Add new operations at the end. */
enum collection_operation {
  DID_EXPIRE = 1, /* set an expiry time */
  DID_PERSIST,
  DID_RENAME,
  DID_MOVE,
  DID_COPY,
  DID_RESTORE,
  DID_HSET,
  DID_HDEL,
  DID_HINCRBY,
  DID_HINCRBYFLOAT,
  DID_LPUSH,
  DID_RPUSH,
  DID_LPOP,
  DID_RPOP,
  DID_LINSERT,
  DID_LSET,
  DID_LREM,
  DID_LTRIM,
  DID_SORTSTORE,
  DID_SADD,
  DID_SREM,
  DID_SPOP,
  DID_SINTERSTORE,
  DID_SUNIONSTORE,
  DID_SDIFFSTORE,
  DID_ZADD,
  DID_ZINCR,
  DID_ZREM,
  DID_ZPOPMIN,
  DID_ZPOPMAX,
  DID_ZREMRANGEBYSCORE,
  DID_ZREMRANGEBYRANK,
  DID_ZREMRANGEBYLEX,
  DID_ZINTERSTORE,
  DID_ZUNIONSTORE,
  DID_ZDIFFSTORE,
  DID_ZRANGESTORE,
  DID_XADD,
  DID_XDEL,
  DID_XTRIM,
  DID_XSETID,
  DID_XGROUP_CREATE,
  DID_XGROUP_DESTROY,
  DID_XGROUP_SETID,
  DID_XGROUP_CREATECONSUMER,
  DID_XGROUP_DELCONSUMER,
  DID_XREADGROUP,
  DID_XACK,
  DID_XCLAIM,
  DID_SPLIT, /* stored a plain string in pieces */
  DID_APPEND,
  DID_HEXPIRE, /* set the expiry time of fields */
  DID_HPERSIST,
  DID_HEXPIRED, /* removed expired fields */
  DID_HSETEX    /* set fields together with their expiry time */
};

/* Returns the operation's name, which is that of the Redis keyspace event where there is one, or "unknown". */
const char *collection_operation_name(enum collection_operation);

#endif
