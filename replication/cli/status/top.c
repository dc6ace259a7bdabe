/* `dabbawal top HOST:PORT`: handles the terminal, keys, signals and timing. top_screen.h draws the screen.
 *
 * One poll loop waits for all events. The node is queried asynchronously, so keys work even while the node hangs.
 * Signals are read from a signalfd, so the terminal is restored by ordinary code instead of a signal handler. */
#include <errno.h>
#include <langinfo.h>
#include <limits.h>
#include <locale.h>
#include <poll.h>
#include <signal.h>
#include <stdlib.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/signalfd.h>
#include <termios.h>
#include <unistd.h>

#include "replication/cli/async_query.h"
#include "replication/cli/connect_options.h"
#include "replication/cli/request.h"
#include "replication/cli/status/top_screen.h"
#include "replication/cli/status/verdict.h"
#include "replication/server/config/config.h"
#include "wal/base/service/clock.h"
#include "wal/base/status.h"

#define INTERVAL_MS 1000u
#define INTERVAL_MIN_MS 100u
#define INTERVAL_MAX_MS 3600000u
#define TIMEOUT_MS 3000u
#define PLAIN_COLUMNS 120u

struct top {
  struct top_view view;
  struct top_screen screen;
  struct dial_access access;
  struct async_query async_query;
  bool asking;
  uint64_t interval_ms, due_ms;
  int signals, keys; /* file descriptors; keys is -1 if there is no keyboard */
  struct termios was;
};

/* ---- the terminal -------------------------------------------------------------------------------- */

static bool locale_is_utf8(void) {
  const locale_t l = newlocale(LC_CTYPE_MASK, "", (locale_t)0);
  const bool utf8 = l && strcmp(nl_langinfo_l(CODESET, l), "UTF-8") == 0;
  if (l) freelocale(l);
  return utf8;
}

/* Switches to the alternate screen, hides the cursor, and turns off line buffering and echo. */
static void enter(struct top *t) {
  if (!t->screen.terminal) return;
  t->keys = tcgetattr(STDIN_FILENO, &t->was) == 0 ? STDIN_FILENO : -1;
  struct termios raw = t->was;
  raw.c_lflag &= ~(tcflag_t)(ICANON | ECHO);
  raw.c_cc[VMIN] = 1;
  raw.c_cc[VTIME] = 0;
  if (t->keys >= 0) (void)tcsetattr(t->keys, TCSANOW, &raw);
  fputs("\033[?1049h\033[?25l", stdout);
}

static void leave(const struct top *t) {
  if (!t->screen.terminal) return;
  fputs(COLOUR_OFF "\033[?25h\033[?1049l", stdout);
  fflush(stdout);
  if (t->keys >= 0) (void)tcsetattr(t->keys, TCSAFLUSH, &t->was);
}

static void draw(struct top *t) {
  struct winsize size = {0};
  if (t->screen.terminal) {
    (void)ioctl(STDOUT_FILENO, TIOCGWINSZ, &size);
    t->screen.columns = size.ws_col ? size.ws_col : 80;
    t->screen.rows = size.ws_row ? size.ws_row : 24;
  }
  top_draw(stdout, &t->view, &t->screen, monotonic_ms());
  fflush(stdout);
}

/* ---- events: the handlers return false to quit ---- */

static int take_signals(void) {
  static const int taken[] = {SIGINT, SIGTERM, SIGHUP, SIGQUIT, SIGTSTP, SIGWINCH};
  sigset_t set;
  sigemptyset(&set);
  for (size_t i = 0; i < sizeof taken / sizeof *taken; i++) {
    struct sigaction old;
    if (sigaction(taken[i], NULL, &old) == 0 && old.sa_handler != SIG_IGN) sigaddset(&set, taken[i]);
  }
  return sigprocmask(SIG_BLOCK, &set, NULL) ? -1 : signalfd(-1, &set, SFD_CLOEXEC);
}

static bool on_signal(struct top *t) {
  struct signalfd_siginfo info;
  if (read(t->signals, &info, sizeof info) != sizeof info) return true;
  if (info.ssi_signo != SIGWINCH && info.ssi_signo != SIGTSTP) return false;
  if (info.ssi_signo == SIGTSTP) {
    leave(t);
    raise(SIGSTOP);
    enter(t);
  }
  if (t->screen.terminal) draw(t);
  return true;
}

static bool on_keys(const struct top *t) {
  char keys[64];
  const ssize_t n = read(t->keys, keys, sizeof keys);
  if (n < 0) return errno == EINTR || errno == EAGAIN;
  return n > 0 && !memchr(keys, 'q', (size_t)n) && !memchr(keys, 'Q', (size_t)n);
}

static void keep_asking(struct top *t) {
  if (!t->asking && monotonic_ms() >= t->due_ms) {
    t->due_ms = monotonic_ms() + t->interval_ms;
    t->asking = true;
    async_query_start(&t->async_query, t->view.address, &t->access, TIMEOUT_MS, false);
  }
  if (!t->asking) return;
  async_query_pump(&t->async_query);
  if (t->async_query.fd >= 0) return;
  if (t->async_query.status)
    top_view_update(&t->view, t->async_query.status, monotonic_ms());
  else
    top_view_set_error(&t->view, t->async_query.error);
  t->async_query.status = NULL;
  async_query_free(&t->async_query);
  t->asking = false;
  draw(t);
}

static bool turn(struct top *t) {
  keep_asking(t);
  const uint64_t now_ms = monotonic_ms();
  const int wait_ms = t->asking            ? async_query_wait_ms(&t->async_query)
                      : t->due_ms > now_ms ? (int)(t->due_ms - now_ms)
                                           : 0;
  struct pollfd fds[] = {{.fd = t->signals, .events = POLLIN},
                         {.fd = t->keys, .events = POLLIN},
                         {.fd = t->asking ? t->async_query.fd : -1, .events = POLLIN}};
  if (ferror(stdout)) return false;
  (void)poll(fds, sizeof fds / sizeof *fds, wait_ms);
  return (!fds[0].revents || on_signal(t)) && (!fds[1].revents || on_keys(t));
}

static int show(const char *address, uint64_t interval_ms) {
  static char whole_screen[1u << 16];
  struct top t = {.view = {.address = address},
                  .screen = {.columns = PLAIN_COLUMNS,
                             .rows = UINT_MAX,
                             .colour = style_of(stdout).colour,
                             .utf8 = locale_is_utf8(),
                             .terminal = terminal_supports_escapes(stdout)},
                  .interval_ms = interval_ms,
                  .keys = -1};
  if (!dial_is_local(address) && cli_access_get(&t.access) != DW_OK) /* may prompt for a password */
    return cli_fail("top", EXIT_RUNTIME, "%s", dw_last_error());
  t.signals = take_signals();
  if (t.signals < 0) return cli_fail("top", EXIT_RUNTIME, "signalfd: %s", strerror(errno));
  setvbuf(stdout, whole_screen, _IOFBF, sizeof whole_screen); /* line buffering would flicker */
  enter(&t);
  if (t.screen.terminal) draw(&t);
  while (turn(&t)) continue;
  leave(&t);
  if (t.asking) async_query_free(&t.async_query);
  top_view_free(&t.view);
  close(t.signals);
  return EXIT_OK;
}

static const char *interval;

static int run(struct cli_call *c) {
  uint64_t interval_ms = INTERVAL_MS;
  if (interval &&
      (!parse_duration_ms(interval, &interval_ms) || interval_ms < INTERVAL_MIN_MS || interval_ms > INTERVAL_MAX_MS))
    return cli_fail("top", EXIT_CONFIG, "--interval: '%.50s' is not a duration from 100ms to 1h, such as 2s", interval);
  return cli_address(c, c->word[0]) ? show(c->address, interval_ms) : EXIT_CONFIG;
}

/* clang-format off */
cli_table cli_top = {
  {"top", NULL, "HOST:PORT", 1, 1, run, CLI_DIALS, "watch rates, latency and followers live",
   "Shows a node's health, request rates and latency, and each follower's lag with its cause. The display refreshes "
   "every second. HOST:PORT is the node's --resp or --http port. Press q or Ctrl-C to quit. If the node becomes "
   "unreachable, top keeps retrying.",
   FLAGS(OPTION("--interval", "TIME", interval, "time between refreshes [1s]"))},
  {0}};
