#!/usr/bin/env bash
# Uses the packages as an operator would, inside the empty root of packages_test.sh. Each step depends on the earlier ones.
# usage: inside.sh STEP
set -eEuo pipefail
trap 'echo "line $LINENO: $BASH_COMMAND"; [ ! -d /run/systemd/system ] || journalctl --no-pager -n 30 -u "dabbawal@*"' ERR

await() {
  local until=$((SECONDS + 120))
  until "$@" >/tmp/awaited 2>&1; do
    [ $SECONDS -lt $until ] || { echo "waited in vain for $*: $(cat /tmp/awaited)" && return 1; }
    command sleep 0.2
  done
}
# says PATTERN COMMAND...
says() {
  local said
  said=$("${@:2}" 2>&1) || true
  grep -qE -e "$1" <<<"$said" || { echo "${*:2} says: $said" && return 1; }
}
property() { systemctl show --value -p "$2" "dabbawal@$1"; }
journal() { journalctl --no-pager -u "dabbawal@$1"; }
as_node() { runuser -u dabbawal -- "$@"; }
drop_in() { # NAME LINE...
  mkdir -p "/etc/systemd/system/dabbawal@$1.service.d"
  printf '%s\n' '[Service]' "${@:2}" >"/etc/systemd/system/dabbawal@$1.service.d/override.conf"
  systemctl daemon-reload
}
readme() { # LANGUAGE PATTERN: its first such block
  awk -v fence="\`\`\`$1" -v pattern="$2" '$0 == fence {on = 1; block = ""; next}
    /^```/ {if (on && block ~ pattern) {printf "%s", block; exit}; on = 0} on {block = block $0 "\n"}' /root/README.md
}

# Where the README waits for a second, or for nothing, this waits for what is meant.
# shellcheck disable=SC2317
the_readme_runs_a_primary_and_a_follower() {
  sleep() { await says streaming dabbawal status 6400; }
  kill() { await says '^hello$' redis-cli -p 6401 GET greeting && builtin kill "$@" && wait && echo served; }
  eval "$(readme sh 'dabbawal-primary.*greeting')" >/tmp/readme 2>&1
  says '^OK$' cat /tmp/readme
  says '^served$' cat /tmp/readme
}

main_works_as_it_is_installed() {
  [ "$(property main ActiveState)" = inactive ]
  systemctl enable --quiet --now dabbawal@main
  says '^OK$' redis-cli -p 6400 SET paid 100
  [ "$(stat -c %U:%a /var/lib/dabbawal/main)" = dabbawal:700 ]
  await says '^Primary with 0 followers' property main StatusText
  local pid
  pid=$(property main MainPID)
  echo 'retain = long' >>/etc/dabbawal/main.conf
  if systemctl reload dabbawal@main 2>/dev/null; then return 1; fi
  await says 'The last reload was refused, nothing was changed.*retain' property main StatusText
  sed -i 's/^retain = long/retain = 77m/' /etc/dabbawal/main.conf
  systemctl reload dabbawal@main
  await says '^Primary with 0 followers$' property main StatusText
  says 77m dabbawal config 6400 retain
  [ "$(property main MainPID)" = "$pid" ]
  local version
  version=$(dpkg-query --show --showformat "\${Version}" dabbawal)
  [[ $(dabbawal -V) == *"(package $version)" ]]
  [ "$(dabbawal status 6400 --json | jq -r .build)" = "$version" ]
  says '^#mode = async$' cat /etc/dabbawal/main.conf
  ls /usr/share/man/man{1/dabbawal.1,5/dabbawal.conf.5}.gz /usr/share/doc/dabbawal/operations/deploy/install.md >/dev/null
}

a_router_serves_under_its_unit() {
  echo 'ROUTER_OPTIONS=--nodes 127.0.0.1:6400 --resp 6379' >/etc/dabbawal/router-main.env
  systemctl enable --quiet --now dabbawal-router@main
  await says '^100$' redis-cli -p 6379 GET paid
  ls /usr/share/man/man8/dabbawal-router.8.gz /usr/share/doc/dabbawal/guides/router.md >/dev/null
}

a_second_node_follows_by_one_line() {
  printf '\357\273\277 primary = "7400" # as an editor of Windows saves it\r\nlisten = 7401\r\nresp = 6401\r\n' >/etc/dabbawal/second.conf
  printf '%s\n' 'peers = 7400,7401' | tee -a /etc/dabbawal/main.conf >>/etc/dabbawal/second.conf
  echo 'data = /var/lib/dabbawal/elsewhere' >>/etc/dabbawal/second.conf
  systemctl restart dabbawal@main dabbawal@second
  await says '^100$' redis-cli -p 6401 GET paid
  [ -e /var/lib/dabbawal/elsewhere/NODE ]
  await says 'failover: ready' dabbawal status 6400
  property main MainPID >/root/pids
  property second MainPID >>/root/pids
}

an_upgrade_restarts_nothing_and_its_commands_hand_over() {
  says '[+]next$' dpkg-query -W dabbawal
  [ "$(property main MainPID && property second MainPID)" = "$(cat /root/pids)" ]
  says 'dabbawal@second is a follower' cat /root/upgrade.log
  systemctl restart dabbawal@second
  await says 'dabbawal switchover' /usr/libexec/dabbawal/after-upgrade
  DABBAWAL_TLS_DIR=/nowhere says 'dabbawal switchover' /usr/libexec/dabbawal/after-upgrade
  says 'dabbawal@second already runs the installed release' /usr/libexec/dabbawal/after-upgrade
  grep -A 1 '^    dabbawal switchover' /root/upgrade.log >/tmp/commands
  says 'systemctl restart dabbawal@main' cat /tmp/commands
  sed 's/dabbawal switchover /&--timeout 60s /' /tmp/commands >/tmp/patient # the default may not outlast a stall
  sh -e /tmp/patient >/dev/null
  # No file was changed, and each comes back as what it has become.
  systemctl restart dabbawal@second
  await says '^OK$' redis-cli -p 6401 SET paid 200
  await says '^200$' redis-cli -p 6400 GET paid
}

certificates_archives_and_a_restore_work_under_the_hardening() {
  dabbawal certs init >/dev/null
  dabbawal certs client admin >/dev/null
  for name in main second; do
    dabbawal certs node $name 127.0.0.1 >/dev/null
    cp -R certs/node-$name /etc/dabbawal/tls-$name
    chown -R dabbawal: /etc/dabbawal/tls-$name
    printf '%s\n' "tls-dir = /etc/dabbawal/tls-$name" 'archive = file:///var/backups/dabbawal/shop' >>/etc/dabbawal/$name.conf
  done
  systemctl restart dabbawal@main dabbawal@second
  dpkg -i /root/next.deb >/dev/null
  await says 'dabbawal switchover /var/lib/dabbawal/elsewhere 127.0.0.1:6400' /usr/libexec/dabbawal/after-upgrade
  dabbawal switchover /var/lib/dabbawal/elsewhere 127.0.0.1:6400 --tls-dir certs/client-admin --timeout 60s >/dev/null
  await as_node dabbawal backup file:///var/backups/dabbawal/shop --from /var/lib/dabbawal/main --max-replay 0
  await as_node dabbawal restore file:///var/backups/dabbawal/shop /var/lib/dabbawal/restored

  # Outside its folders a node writes only where it is let.
  install -d -o dabbawal /srv/log
  printf '%s\n' 'listen = 7402' 'resp = 6402' 'log-file = /srv/log/restored' >/etc/dabbawal/restored.conf
  says failed systemctl start dabbawal@restored
  await says 'Read-only file system' journal restored
  drop_in restored ReadWritePaths=/srv/log
  systemctl start dabbawal@restored
  says '^200$' redis-cli -p 6402 GET paid
}

wrong_files_stop_the_unit_for_good() {
  printf 'listen = 7403\nmod = sync\n' >/etc/dabbawal/typo.conf
  printf 'listen = 7403\ndata = /var/lib/dabbawal/main\n' | gzip >/etc/dabbawal/packed.conf
  for pair in 'typo=did you mean mode' 'missing=missing.conf does not exist' 'packed=needs plain UTF-8'; do
    says failed systemctl start "dabbawal@${pair%%=*}"
    await says "${pair#*=}" journal "${pair%%=*}"
    [ "$(property "${pair%%=*}" SubState)" = failed ]
    [ ! -e "/var/lib/dabbawal/${pair%%=*}" ]
  done
}

a_deadlock_ends_in_a_restart() {
  install -m 644 libdwstuck.so /usr/local/lib/
  drop_in restored ReadWritePaths=/srv/log WatchdogSec=4 RestartSec=0 LimitCORE=0 \
    'Environment=LD_PRELOAD=/usr/local/lib/libdwstuck.so DW_STUCK=/srv/log' 'ExecStopPost=/bin/rm -f /srv/log/deadlock'
  systemctl restart dabbawal@restored
  touch /srv/log/deadlock
  await says 'possible deadlock: thread' cat /srv/log/restored
  await says 'Watchdog timeout' journal restored
  await says '^[1-9]' property restored NRestarts
  await says '^200$' redis-cli -p 6402 GET paid
}

with_a_coordinator_any_node_may_start_first() {
  for i in 3 2 1; do
    printf '%s\n' "node-id = $i" "listen = 741$i" "resp = 641$i" 'peers = 7411,7412,7413' 'mode = sync' 'cluster-name = shop' \
      'coordinator = etcd://127.0.0.1:2379' >/etc/dabbawal/n$i.conf
    [ $i = 1 ] || echo 'primary = 7411' >>/etc/dabbawal/n$i.conf
    systemctl start dabbawal@n$i
  done
  await says '^Primary with 2 followers' property n1 StatusText
  says '^OK$' redis-cli -p 6411 SET paid 300
  systemctl restart dabbawal@n1
  await says '^Follower of .*streaming' property n1 StatusText
  says '^300$' redis-cli -p 6411 GET paid
}

# shellcheck disable=SC2064
the_command_of_the_unit_works() {
  local listen resp http command
  read -r listen resp http </root/ports
  sed -i "s/^listen = 7400/listen = $listen/; s/^resp = 6400/resp = $resp/; s/^http = 8400/http = $http/" /etc/dabbawal/main.conf
  read -ra command <<<"$(sed -n 's/^ExecStart=\(.*\)%i/\1main/p' /lib/systemd/system/dabbawal@.service)"
  setpriv --reuid dabbawal --regid dabbawal --clear-groups "${command[@]}" 2>/tmp/main.log &
  trap "kill $!; wait" EXIT
  await says '^OK$' redis-cli -p "$resp" SET paid 100
}

a_purge_keeps_the_data() {
  apt-get purge -y dabbawal >/tmp/purge 2>&1
  says '/var/lib/dabbawal is not empty and was kept' cat /tmp/purge
  [ "$(stat -c %U /var/lib/dabbawal/main/NODE)" = dabbawal ]
  [ ! -e /etc/dabbawal/main.conf ]
  [ ! -L /etc/systemd/system/multi-user.target.wants/dabbawal@main.service ]
  [ ! -L /etc/systemd/system/multi-user.target.wants/dabbawal-router@main.service ]
  [ -d /run/systemd/system ] || return 0
  says '^0$' pgrep -c -u dabbawal
  [ -d /var/backups/dabbawal/shop ]
}

the_readme_embeds_the_packaged_library() {
  readme c dw_open >example.c
  # shellcheck disable=SC2046
  cc example.c $(pkg-config --cflags --libs dabbawal)
  says '^Mumbai$' ./a.out
  # shellcheck disable=SC2046
  cc example.c $(pkg-config --cflags --libs dabbawal-server)
  says '^Mumbai$' ./a.out
  apt-get purge -y libdabbawal-server0 libdabbawal-server-dev libdabbawal0 libdabbawal-dev >/dev/null 2>&1
  rm -r /tmp/dabbawal-example
}

the_readme_embeds_it_from_a_git_url_with_cmake() {
  cat >CMakeLists.txt <<'CMAKE'
cmake_minimum_required(VERSION 4.4)
project(example C)
include(FetchContent)
FetchContent_Declare(dabbawal GIT_REPOSITORY file:///root/dabbawal.git GIT_TAG HEAD)
FetchContent_MakeAvailable(dabbawal)
add_executable(example example.c)
target_link_libraries(example PRIVATE dabbawal::dabbawal)
CMAKE
  export PATH=$PATH:/opt/cmake/bin CC=clang-22 CXX=clang++-22
  export CMAKE_C_COMPILER_LAUNCHER=ccache CCACHE_DIR=/root/ccache CCACHE_MAXSIZE=100M CCACHE_DEPEND=1
  cmake -G Ninja -B b -DCMAKE_BUILD_TYPE=None >/tmp/cmake 2>&1 || { cat /tmp/cmake && false; } # not optimised: a third of the time
  cmake --build b --target example --parallel 2 >/tmp/cmake || { tail -n 30 /tmp/cmake && false; }
  says '^Mumbai$' b/example
}

"$1"
