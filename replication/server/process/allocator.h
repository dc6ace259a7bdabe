/* Configures glibc's malloc for a long-running daemon. */
#ifndef DW_PROCESS_ALLOCATOR_H
#define DW_PROCESS_ALLOCATOR_H

/* Limits how much freed memory malloc retains. This affects the whole process, so only programs should call it, before
 * they start threads. Settings in glibc's environment variables take precedence. */
void allocator_configure(void);

#endif
