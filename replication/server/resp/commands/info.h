/* Values that INFO shares with other commands. */
#ifndef DW_RESP_COMMANDS_INFO_H
#define DW_RESP_COMMANDS_INFO_H

struct conn;

/* The server mode to report. Sentinel clients must be told that they have found a Sentinel. The same libraries also
 * send SENTINEL to ordinary servers, and must not be told so then. */
const char *conn_mode(const struct conn *);
long long memory_resident(void); /* of the process, in bytes; 0: unknown */
long long memory_peak(void);

#endif
