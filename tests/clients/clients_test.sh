#!/usr/bin/env bash
# Runs common Redis clients with their default settings against a primary that is killed and restarted while they are
# connected: node-redis and ioredis (the npm versions in package.json), redis-py, hiredis, and redis-cli with RESP2 and RESP3.
# usage: clients_test.sh SOURCE_DIR BUILD_DIR
# test: installs-npm seconds=100
set -euo pipefail
here=$1/tests/clients
build=$2
dir=$(mktemp -d "${TMPDIR:-/tmp}/dw-clients.XXXXXX")
primary=""
trap 'stop; rm -rf "$dir"' EXIT

stop() {
  [ -z "$primary" ] || { kill -9 "$primary" && wait "$primary"; } 2>/dev/null || true
}

start() { # PORT; sets primary and port
  : >"$dir/log"
  "$build/dabbawal-primary" --data "$dir/data" --listen 127.0.0.1:0 --resp "127.0.0.1:$1" >"$dir/log" 2>&1 &
  primary=$!
  for ((i = 0; i < 600; i++)); do
    port=$(sed -n 's/.* ready .* resp=127\.0\.0\.1:\([0-9]*\) .*/\1/p' "$dir/log")
    [ -z "$port" ] || return 0
    kill -0 "$primary" 2>/dev/null || break
    sleep 0.05
  done
  cat "$dir/log"
  return 1
}

# Runs a client. It says "restart" when it wants the server to be killed, and gets a line when that is back.
try() { # NAME COMMAND...
  local name=$1 line="" rc=0
  shift
  coproc client { "$@" 2>"$dir/errors"; }
  # shellcheck disable=SC2154 # coproc sets it
  local pid=$client_PID in=${client[1]}
  read -r -t 60 line <&"${client[0]}" || true
  if [ "$line" = restart ]; then
    stop
    start "$port"
    echo >&"$in"
  fi
  wait "$pid" || rc=$?
  if [ "$rc" = 0 ] && [ "$line" = restart ]; then
    echo "$name: ok"
  else
    echo "$name: FAILED ($rc)"
    cat "$dir/errors"
    bad=1
  fi
}

expect() { # WHAT GOT WANTED
  [ "$2" = "$3" ] && return
  printf '%s: got\n%s\nwanted\n%s\n' "$1" "$2" "$3"
  bad=1
}

# Into the build folder, once for each package-lock.json. False: the registry is out of reach.
install_node_clients() {
  local to=$build/clients
  mkdir -p "$to"
  if ! cmp -s "$here/package-lock.json" "$to/installed"; then
    rm -f "$to/installed"
    cp "$here/package.json" "$here/package-lock.json" "$to"
    if ! npm ci --prefix "$to" --ignore-scripts --no-audit --no-fund \
      --omit-lockfile-registry-resolved --fetch-retry-mintimeout 1000 >"$dir/npm" 2>&1; then
      cat "$dir/npm"
      grep -qE 'E?(NOTFOUND|AI_AGAIN|CONNREFUSED|CONNRESET|TIMEDOUT|HOSTUNREACH|NETUNREACH)' "$dir/npm" && return 1
      exit 1
    fi
    cp "$here/package-lock.json" "$to/installed"
  fi
  cp "$here"/*.js "$to"
}

bad=0
start 0
for protocol in 2 3; do
  cli() { redis-cli "-$protocol" -p "$port" "$@"; }
  expect "redis-cli -$protocol HELLO" "$(cli hello | tr '\n' ' ' | grep -o 'proto [0-9]')" "proto $protocol"
  expect "redis-cli -$protocol" "$(printf 'SET cli:a 1\nMGET cli:a cli:nosuch\nCONFIG GET appendonly\n' | cli | xargs)" \
    "OK 1 appendonly yes"
done
# shellcheck disable=SC2046
cc -std=c23 -Wall -Wextra -Werror "$here/hiredis.c" $(pkg-config --cflags --libs hiredis) -o "$dir/hiredis"
try hiredis "$dir/hiredis" "$port"
try redis-py /usr/bin/python3 "$here/redis_py.py" "$port"
if install_node_clients; then
  try node-redis node "$build/clients/node_redis.js" "$port"
  try ioredis node "$build/clients/ioredis.js" "$port"
else
  echo "skipped: node-redis and ioredis: the npm registry is unreachable"
fi
exit $bad
