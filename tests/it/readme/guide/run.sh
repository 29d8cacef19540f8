#!/usr/bin/env bash
# Runs shell blocks as root on simulated machines: run.sh PROGRAM CLONE BLOCK...
#
# A machine is a network namespace with its own /etc, /usr/local/bin, /var/lib, /var/log and /mnt, all in memory.
# This script is the first process of a PID namespace, so whatever a block starts ends with it.
#
# A block runs on 10.0.0.1, unless its first line is "# On ADDRESS", "# On each server" or "# On an outside machine".
# It sees the variables and functions of the earlier blocks on its machine, as in one terminal.
set -euo pipefail
[ $$ = 1 ] || { echo "run this in new PID, mount and network namespaces" >&2; exit 1; }
program=$1 clone=$2
shift 2

create_machine() {
  local dir=/run/machines/$1
  mkdir -p "$dir/home/target/release"
  (cd "$clone" && cp --parents README.md docs/pictures/cluster.png scripts/deploy/dulse.{service,logrotate} "$dir/home")
  # Installing this is cheaper than copying the program.
  printf '#!/bin/sh\nexec /run/program/dulse "$@"\n' >"$dir/home/target/release/dulse"
  touch "$dir/variables"
  unshare --net --mount bash -eus "$dir" <<'END'
    for path in /etc /usr/local/bin; do
      mkdir -p "$1/upper$path" "$1/work$path"
      mount -t overlay overlay -o "lowerdir=$path,upperdir=$1/upper$path,workdir=$1/work$path" "$path"
    done
    truncate --size 4G "$1/disk"
    mkfs.ext4 -q -T largefile -J size=4 "$1/disk"
    mount -o loop "$1/disk" /var/lib
    for path in /var/cache /var/log /mnt; do
      mount -t tmpfs -o size=8g,mode=755 tmpfs "$path"
    done
    mkdir -p /etc/systemd/system /etc/cron.d /var/lib/nginx /var/log/nginx /mnt/backup
    mount -t tmpfs -o size=8g,mode=755 tmpfs /mnt/backup
    # The developer may have followed the guide on the real machine.
    sed -i '/^dulse:/d' /etc/passwd /etc/shadow /etc/group /etc/gshadow
    rm -rf /etc/dulse
    ip link set lo up
    sleep infinity &
    echo $! >"$1/pid"
END
}

# enter MACHINE COMMAND...: without the developer's settings, so that aws cannot use a real account.
enter() {
  local dir=/run/machines/$1
  shift
  nsenter --target "$(cat "$dir/pid")" --net --mount env -i --chdir "$dir/home" \
    MACHINE="$dir" HOME="$dir/home" PATH="/run/bin:/run/program:$PATH:/usr/sbin" \
    AWS_EC2_METADATA_DISABLED=true AWS_ENDPOINT_URL=http://127.0.0.1:8333 \
    AWS_ACCESS_KEY_ID=unknown AWS_SECRET_ACCESS_KEY=unknown "$@"
}

connect() {
  ip link add "port${1##*.}" type veth peer name eth0 netns "$(cat "/run/machines/$1/pid")"
  ip link set "port${1##*.}" master switch up
  enter "$1" sh -ec "ip addr add $1/24 dev eth0; ip link set eth0 up"
}

machines_of() {
  local line
  line=$(head -n 1 <<<"$1")
  case $line in
    "# On each server") echo 10.0.0.{1..3} ;;
    "# On an outside machine") echo outside ;;
    "# On "*) echo "${line#"# On "}" ;;
    *) echo 10.0.0.1 ;;
  esac
}

run_block() {
  printf '\n==== %s\n%s\n----\n' "$1" "$2"
  # `set -e` ignores a failure before `&&`, so a block's last status is checked as well.
  enter "$1" bash -euc '
    source "$MACHINE/variables"
    eval "$1"
    { export -p; declare -p HOME $(compgen -v | grep "^[a-z]"); declare -f; } >"$MACHINE/variables"
  ' block "$2"
}

mount -t tmpfs -o size=8g,mode=755 tmpfs /run
cp -r "$(dirname "$0")/bin" /run/bin
mkdir /run/program
touch /run/program/dulse
mount --bind "$program" /run/program/dulse

ip link add switch up type bridge
for address in 10.0.0.{1..4}; do
  create_machine "$address"
  connect "$address"
done
create_machine outside

for block in "$@"; do
  # A reader gives a server a terminal of its own, unless one still runs there.
  if [[ $block =~ ^(dulse|cargo\ run\ --)\ (server|volume)(\ --[^$'\n']*)?$ ]]; then
    role=${BASH_REMATCH[2]}
    block="[ -e $role.pid ] || {
      rm -f $role.log
      $block >$role.log 2>&1 &
      echo \$! >$role.pid
      until grep -qsx ready $role.log; do kill -0 \$!; sleep 0.1; done
    }"
  fi
  for machine in $(machines_of "$block"); do
    run_block "$machine" "$block" 2>&1 || {
      echo "==== This block failed. The servers' logs follow."
      tail -n 30 /run/machines/*/home/*.log
      exit 1
    }
  done
done
