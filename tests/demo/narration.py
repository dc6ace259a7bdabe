"""What the demos share: their output, and a clean end after Ctrl-C."""

import signal

STOP_SIGNALS = signal.SIGINT, signal.SIGTERM, signal.SIGHUP


def step(title):
    print(f"\n\033[1m{title}\033[0m", flush=True)


def say(text):
    print(f"  {text}", flush=True)


def _stop(*_):
    for number in STOP_SIGNALS:
        signal.signal(number, signal.SIG_IGN)  # a second Ctrl-C must not interrupt the cleanup
    raise KeyboardInterrupt


def stop_on_signals():
    """Makes each of the signals raise KeyboardInterrupt."""
    for number in STOP_SIGNALS:
        signal.signal(number, _stop)
