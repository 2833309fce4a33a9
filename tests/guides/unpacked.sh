#!/bin/bash
# Follows the operators' guides with the files of both Debian packages, each unpacked into a folder of its own.
#
# Usage: unpacked.sh AGENCY-FOLDER CENTRAL-FOLDER PORT, in an empty folder. Each role has only its own package's programs.
# Users and systemd are left out: stand-ins run the units' commands, and the paths of state are moved into this folder.

declare -A unpacked=([agency]=$1 [central]=$2)
port=$3 root=$PWD/root host=localhost
source "$(dirname "$0")/walk.sh"
export TRIBUTARY_NODE_DIR=$node_dir TRIBUTARY_AGGREGATOR_DIR=$aggregator_dir
unset TRIBUTARY_IDENTITY
set +h
mkdir -p "$root/srv" && mkdir -p -m 0700 "$node_dir" "$aggregator_dir"
trap 'status=$?; kill $(cat ./*.pid) 2> /dev/null || true; [ $status = 0 ] || tail -n 20 agg*.log agency*.log' EXIT

page() {
  sed -E "s#(/var/lib|/srv)/#$root&#g; s#init --host#init --listen 127.0.0.1:$port --host#" "${unpacked[$1]}"/usr/share/doc/*/"$2"
}
as() { package=${unpacked[$1]} PATH=${unpacked[$1]}/usr/bin:/usr/bin:/bin "${@:2}"; }
as_root() { "$@"; }

sudo() { if [ "$1" = -u ]; then shift 2; fi; "$@"; }
chgrp() { :; }
install() {
  local kept=()
  while (($#)); do if [ "$1" = -o ]; then shift; else kept+=("$1"); fi; shift; done
  command install "${kept[@]}"
}
journalctl() { cat "$2.log"; }
systemctl() {
  local unit=${*: -1}
  command_of() { sed -n "s#^$1=#$package#p" "$package/usr/lib/systemd/system/$unit.service"; }
  if [ "$1" = stop ]; then
    kill "$(cat "$unit.pid")"
    # The process is gone, or is a zombie that its new parent has yet to reap.
    while grep -qs '^State:[^Z]*$' "/proc/$(cat "$unit.pid")/status"; do sleep 0.1; done
  else
    $(command_of ExecStartPre)
    $(command_of ExecStart) >> "$unit.log" 2>&1 &
    echo $! > "$unit.pid"
  fi
}
export -f sudo chgrp install journalctl systemctl

# Every command in a package's guides has to exist in that package, also where the walk does not run it.
for role in agency central; do
  cat "${unpacked[$role]}"/usr/share/doc/*/{*/*,*/*/*}.md | awk '/^ *```/ { inside = /```sh$/; next } inside' \
    | grep -Eo '(^|[ ("])tributary [a-z][a-z-]*( [a-z][a-z-]*)?' | sed 's/^[ ("]//' | sort -u > $role.commands
  [ "$(wc -l < $role.commands)" -gt 15 ] || fail "too few commands in the guides for $role"
  while read -r command; do as $role $command --help > /dev/null || fail "$role: $command"; done < $role.commands
done

reach_first_answer
administer_node
administer_aggregator
as agency eventually tributary node doctor
ask lung
