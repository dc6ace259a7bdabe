/* The duties of a daemon that runs as process 1, as it does in a container. */
#ifndef DW_PROCESS_INIT_PROCESS_H
#define DW_PROCESS_INIT_PROCESS_H

/* The kernel discards a signal to process 1 unless it is handled or blocked. This makes SIGTERM and SIGINT end process
 * 1 with exit code 0 until the daemon blocks them. It does nothing in another process. Call it first in main. */
void init_process_exit_on_signal(void);
/* Reaps the orphans that have exited, without blocking. Call it on the main thread, which inherits them, while that
 * thread runs no command. It leaves the children of other threads alone, so those threads still get their exit codes.
 */
void init_process_reap_orphans(void);

#endif
