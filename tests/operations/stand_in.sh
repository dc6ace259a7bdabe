#!/usr/bin/env bash
# Simulates the Debian commands that the runbooks use. hosts.py creates a symlink for each, and the link's name selects the command.
# Each host is a directory $SITE/ADDRESS. hosts.py prefixes /etc and /var with $SITE/here, and ssh replaces that prefix with the host's directory.
set -euo pipefail

fail() {
  echo "stand-in for $(basename "$0"): $*" >&2
  exit 64
}

# A wildcard becomes the host's own address, so that nothing listens beyond loopback.
at_host() { sed -E "s,$SITE/(here|[0-9.]+)/,$SITE/$HOST/,g; s,= \*:,= $HOST:,g"; }

do_ssh() {
  export HOST=$1
  shift
  [ -d "$SITE/$HOST" ] || fail "no host $HOST"
  cd "$SITE/$HOST/root"
  unset "${!DABBAWAL_@}"
  at_host | bash -c "$(at_host <<<"$*")"
}

do_scp() {
  local word words=()
  for word; do
    [[ $word == *:* ]] || { words+=("$word") && continue; }
    HOST=${word%%:*}
    [ -d "$SITE/$HOST" ] || fail "no host $HOST"
    word=$(at_host <<<"${word#*:}")
    [[ $word == /* ]] || word=$SITE/$HOST/root/$word
    words+=("$(compgen -G "$word" || echo "$word")")
  done
  cp "${words[@]}"
}

# As the unit does: a file with a line `primary` is dabbawal-follower's, and the start is over when the node is ready.
start() {
  local conf=$SITE/$HOST/etc/dabbawal/$name.conf program=dabbawal-primary patience=(--peer-timeout 60s)
  [ ! -e "$run.pid" ] || return 0
  ! grep -q '^primary *=' "$conf" || program=dabbawal-follower
  ! grep -q '^coordinator *=' "$conf" || patience+=(--lease-ttl 30s) # a busy machine is no reason for a failover
  rm -f "$run.ready"
  : >"$run.pid"
  (
    "$program" --config "$conf" --pid-file "$run.ready" "${patience[@]}" &
    echo $! >"$run.pid"
    wait $! || true
    rm "$run.pid"
  ) </dev/null >>"$run.log" 2>&1 &
  until [ -s "$run.ready" ] && [ -s "$run.pid" ]; do
    [ -e "$run.pid" ] || fail "$name has ended: $(tail -5 "$run.log")"
    sleep 0.03
  done
}

stop() {
  [ -e "$run.pid" ] || return 0
  kill "$(<"$run.pid")"
  while [ -e "$run.pid" ]; do sleep 0.03; done
}

do_systemctl() {
  local verb=$1 unit
  shift
  [ "$verb" != daemon-reload ] || return 0
  [ "$1" != --now ] || { verb+=" $1" && shift; }
  for unit; do
    name=${unit#dabbawal@}
    run=$SITE/$HOST/run/$name
    case $verb\ $unit in
    "start dabbawal@"* | "enable --now dabbawal@"*) start ;;
    "stop dabbawal@"* | "disable --now dabbawal@"*) stop ;;
    "restart dabbawal@"*) stop && start ;;
    "reload dabbawal@"*) kill -HUP "$(<"$run.pid")" ;;
    "is-active dabbawal@"*) if [ -e "$run.pid" ]; then echo active; else echo inactive && return 3; fi ;;
    "reload prometheus" | "reload prometheus-alertmanager") ;; # monitoring_test.py starts them
    *) fail "$verb $unit is not known" ;;
    esac
  done
}

do_journalctl() {
  [ "$1" = -u ] || fail "no unit is named"
  cat "$SITE/$HOST/run/${2#dabbawal@}.log"
}

do_apt() {
  [ "$1 $2" = "install -y" ] || fail "$1 $2 is not known"
  for package in "${@:3}"; do
    [[ $package != ./* ]] || [ -f "$package" ] || fail "no file $package"
  done
}

do_chown() {
  [ "$1" != -R ] || shift
  [[ $1 =~ ^(dabbawal|prometheus): ]] || fail "no user $1"
  ls -d "${@:2}" >/dev/null
}

do_runuser() {
  [ "$1 $2 $3" = "-u dabbawal --" ] || fail "$1 $2 $3 is not known"
  "${@:4}"
}

"do_$(basename "$0")" "$@"
