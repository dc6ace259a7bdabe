/* A program that embeds a node, for embedded_cluster_test.py. It takes a daemon's flags, and runs until SIGTERM.
 *
 * With WITH_SERVER, it passes them to libdabbawal-server. Otherwise it uses libdabbawal and knows only a few of them.
 * While it is the primary, it writes keys. It prints each key that was acknowledged, and each new primary. */
#include <dabbawal_admin.h>
#include <dabbawal_server.h>
#include <link.h>
#include <locale.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

static char **flags;

static const char *flag(const char *name) {
  for (char **f = flags; *f; f++)
    if (strcmp(*f, name) == 0) return f[1];
  return NULL;
}

static void on_primary(void *arg, const dw_primary *p) {
  (void)arg;
  printf("primary %llu self=%d app=%s\n", (unsigned long long)p->node_id, p->is_self, p->app_address);
}

static int open_node(dw_role role, const char *app_address, dw_engine **db) {
#ifdef WITH_SERVER
  dw_server_options o = {.role = role};
  if (flag("--coordinator"))
    o = (dw_server_options){.role = role, .app_address = app_address, .on_primary = on_primary};
  return dw_server_open((const char *const *)flags, &o, sizeof o, db);
#else
  dw_options o;
  dw_coordinator c;
  if (!flag("--coordinator")) return dw_open(flag("--data"), NULL, db);
  dw_options_init(&o);
  o.role = role;
  o.node_id = strtoull(flag("--node-id"), NULL, 10);
  o.listen = flag("--listen");
  o.peers = flag("--peers");
  o.mode = DW_SYNC;
  o.auto_rejoin = 1;
  o.peer_timeout_ms = 60000;
  o.priority = (uint32_t)strtoul(flag("--priority"), NULL, 10);
  dw_coordinator_init(&c, sizeof c);
  c.url = flag("--coordinator");
  c.cluster_name = flag("--cluster-name");
  c.lease_ttl_ms = 60000;
  c.renew_ms = 200;
  c.cooldown_ms = 0;
  c.app_address = app_address;
  c.on_primary = on_primary;
  char region[100] = "";
  o.region = region;
  const int rc = dw_open_coordinated(flag("--data"), &o, sizeof o, &c, sizeof c, db);
  memset(region, 'x', sizeof region - 1); /* the strings need not outlive the open, not even for dw_options_change */
  return rc ? rc : dw_options_change(*db, &o, sizeof o);
#endif
}

static int print_library(struct dl_phdr_info *library, size_t size, void *arg) {
  (void)size;
  (void)arg;
  printf("loaded %s\n", library->dlpi_name);
  return 0;
}

/* Runs after the exit handlers that the library and its dependencies have registered. */
static dw_engine *left_open;
static void use_at_exit(void) {
#ifdef WITH_SERVER
  char line[2000], name[600];
  if (!left_open || dw_server_set(left_open, "ack-timeout", "7s")) return;
  snprintf(name, sizeof name, "%s/audit.log", flag("--data"));
  for (int found = 0; !found; usleep(5000)) { /* the audit log's thread uses OpenSSL */
    FILE *f = fopen(name, "re");
    while (f && fgets(line, sizeof line, f)) found |= strstr(line, "ack-timeout=7s") && strstr(line, "\"program\"");
    if (f) fclose(f);
  }
  puts("audited");
#endif
}

int main(int argc, char **argv) {
  char app_address[64], key[64];
  sigset_t stop;
  dw_engine *db;
  dw_primary primary;
  (void)argc;
  flags = argv + 1;
  atexit(use_at_exit);
  if (getenv("NUMBERS_LOCALE") && !setlocale(LC_NUMERIC, getenv("NUMBERS_LOCALE"))) return 1;
  setvbuf(stdout, NULL, _IOLBF, 0);
  sigemptyset(&stop);
  sigaddset(&stop, SIGTERM);
  sigprocmask(SIG_BLOCK, &stop, NULL);
  snprintf(app_address, sizeof app_address, "app-%s", flag("--node-id") ? flag("--node-id") : "");
  int rc = open_node(flag("--primary") ? DW_FOLLOWER : DW_PRIMARY, app_address, &db);
  if (rc) return printf("%s: %s\n", dw_rc_name(rc), dw_last_error()), 1;
  dl_iterate_phdr(print_library, NULL);
  puts("open");
  left_open = getenv("EXIT_WHILE_OPEN") ? db : NULL;
  if (left_open) return 0;
  for (unsigned n = 0; sigtimedwait(&stop, NULL, &(struct timespec){.tv_nsec = 50000000}) != SIGTERM; n++) {
    const int length = snprintf(key, sizeof key, "%d:%u", (int)getpid(), n);
    if (dw_primary_get(db, &primary) == DW_OK && primary.is_self &&
        dw_put(db, NULL, key, (size_t)length, "1", 1, NULL) == DW_OK)
      printf("acknowledged %s\n", key);
  }
  dw_stop(db); /* as a program with several threads does */
  return dw_close(db) != DW_OK;
}
