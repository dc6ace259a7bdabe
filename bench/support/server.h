/* Runs dabbawal, Kvrocks or Valkey on loopback with comparable settings, and reads their resource use. All
 * functions exit on an error. */
#ifndef BENCH_SUPPORT_SERVER_H
#define BENCH_SUPPORT_SERVER_H

#include <sys/types.h>

#include "bench/support/bench.h"

enum server_kind { DABBAWAL, KVROCKS, VALKEY, SERVER_KINDS };
extern const char *const server_names[SERVER_KINDS];

/* Settings for all servers. Valkey ignores the memory settings. */
extern struct server_options {
  const char *bin_dir;    /* of dabbawal's daemons; NULL: the directory of the benchmark */
  const char *peer_dir;   /* of kvrocks and valkey-server; NULL: search PATH */
  int memory_mb;          /* caches plus write buffers; 0: the defaults, but a 64 MiB cache for Kvrocks */
  const char *cgroup_dir; /* an existing cgroup in which to create one for the server; NULL: none */
  int cgroup_mb;          /* the limit of that cgroup, which includes the page cache */
} server_options;

struct server {
  /* The caller sets these and zeroes the rest. */
  enum server_kind kind;
  const struct server *primary; /* NULL: this server is a primary */
  int cache_mb;                 /* if not 0, the cache size; overrides memory_mb */
  bool synced;                  /* sync the log before each reply; not for Kvrocks */
  bool slow_disk;               /* allows server_slow_down */

  pid_t pid;
  uint16_t port, replication_port;
  bool in_cgroup; /* the memory limit was applied */
  char dir[BENCH_PATH_BYTES];
};

bool server_installed(enum server_kind);
void server_start(struct server *);           /* returns when the server answers commands */
void server_restart(struct server *);         /* shuts it down cleanly, which empties its caches */
void server_remove(struct server *);          /* kills it and deletes its data */
void server_slow_down(const struct server *); /* from now on, each disk read takes 2 ms longer */
int server_connect(const struct server *);    /* returns a blocking socket that the caller closes */
_Noreturn void server_die(const struct server *, const char *what); /* prints the end of the server's log and exits */

void server_await_follower(const struct server *follower); /* until it has all earlier writes of its primary */
void server_await_idle(const struct server *);             /* until compactions end, for at most five minutes */

double server_cpu_s(const struct server *);
double server_disk_mb(const struct server *);
/* Returns the number after `field` in /proc/PID/`file`, for example "VmHWM:" in "status". 0 if it is missing. */
double server_proc_value(const struct server *, const char *file, const char *field);

#endif
