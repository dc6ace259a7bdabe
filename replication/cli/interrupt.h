/* Turns SIGINT and SIGTERM into a stop request, so that a command can finish cleanly and report its progress. A
 * second signal of the same kind kills the process. A signal that was ignored at startup stays ignored. For programs
 * only; libraries must not install signal handlers. */
#ifndef DW_CLI_INTERRUPT_H
#define DW_CLI_INTERRUPT_H

/* Installs the handlers. Returns a descriptor that becomes readable when a signal arrives, or -1 if it could not be
 * created. */
int interrupt_install(void);
int interrupt_signal(void); /* the signal that arrived, or 0 if none has */

#endif
