/* What RocksDB does without memory. */
#ifndef DW_CMD_MEMORY_WAIT_H
#define DW_CMD_MEMORY_WAIT_H

/* RocksDB, which is C++, knows no other answer to a lack of memory than an exception that ends the process. From here on its threads
 * wait for a minute before that, for what others give back, and the end says why on stderr. It holds for the whole process: for
 * programs, at their start. */
void memory_wait_install(void);

#endif
