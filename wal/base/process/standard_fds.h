/* Prevents files and sockets from being opened as descriptors 0 to 2.
 *
 * If a standard descriptor is closed, the next file or connection gets its number and receives whatever the program
 * prints. This module fills closed standard descriptors with placeholders that cannot be read or written, so they
 * still behave as closed. Open descriptors are not changed. */
#ifndef DW_WAL_BASE_PROCESS_STANDARD_FDS_H
#define DW_WAL_BASE_PROCESS_STANDARD_FDS_H

/* Calls must be paired; the last standard_fds_release closes the placeholders, except any that the application has
 * replaced. Thread-safe. */
void standard_fds_reserve(void);
void standard_fds_release(void);

#endif
