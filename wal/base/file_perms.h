/* What users other than the owner and the group may do with our files: nothing. */
#ifndef DW_BASE_OTHERS_H
#define DW_BASE_OTHERS_H

#include <stdbool.h>

/* The directory, what is in it, and what anybody makes in it later, RocksDB for one, whatever the umask of the process, which is
 * the program's. made: it is new, so it is for the owner alone; else the group keeps what it may do. *changed: others could do
 * something. Files made later are left as RocksDB makes them where the file system knows no default ACLs: then the
 * directory alone keeps others out. DW_IO: something is still open to others; all the rest is not. */
int others_out_of_dir(const char *dir, bool made, bool *changed);
/* A regular file; anything else is left alone. True: others could do something. */
bool others_out_of_file(int fd);

#endif
