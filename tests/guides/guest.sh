#!/bin/bash
# Runs at each boot of the machine of boot.sh. The first boot installs the packages and follows the operators' guides to
# an answered query. The second asks again, and then upgrades and removes the packages.
#
# The operator is an ordinary user who may use sudo, and whose home folder is private.

root= host=aggregator.example.gov
source /test/walk.sh
export SYSTEMD_PAGER=cat

page() { cat "/usr/share/doc/tributary-$([ "$1" = agency ] && echo agency-node || echo aggregator)/$2"; }
as() { "${@:2}"; }
# For the sections that a guide tells the reader to run as root.
as_root() { sudo bash -c "$(declare -f); set -euo pipefail; \"\$@\"" - "$@"; }

main_process() { systemctl show --value -p MainPID "$1"; }

check_units() {
  for unit in aggregator agency-node; do
    systemctl is-active $unit
    [ "$(systemctl show --value -p NRestarts $unit)" = 0 ] || fail "$unit has failed and was restarted"
    grep -Eq '^Seccomp:\s2' "/proc/$(main_process $unit)/status" || fail "$unit has no system call filter"
  done
  local foreign
  foreign=$(sudo find $node_dir ! -user tributary-node && sudo find $aggregator_dir ! -user tributary-aggregator)
  [ -z "$foreign" ] || fail "the services do not own $foreign"
}

# The desk starts without its identity provider, which this machine lacks.
start_desk() {
  fence agency agency/desk.md "Set up the service" 1 | sed -E '/^(certificate|key|ca_file) /d; s/0\.0\.0\.0/127.0.0.1/; s/login.example.gov/localhost/' \
    | sudo tee -a $node_dir/node.toml > /dev/null
  echo secret | sudo install -m 0600 -o tributary-node /dev/stdin $node_dir/desk-client-secret
  as_root follow agency agency/desk.md "Set up the service" 2
}

desk_listens() { : > /dev/tcp/127.0.0.1/8445; }

copied_bytes() { sudo du -sb /srv/tributary-ledger | cut -f1; }

first_boot() {
  sudo apt-get install -qq /test/*.deb
  sudo install -d -o "$USER" /srv/data
  reach_first_answer
  # The audit guide writes a file that the service's user then reads, which a home folder does not allow.
  (cd /tmp; administer_node)
  # Both guides keep their backups in the same folder.
  sudo rm -r /srv/backup
  administer_aggregator
  as_root follow agency operations/back-up-node.md "Copy the ledger" 1
  start_desk
  eventually desk_listens
  sudo systemctl reload aggregator agency-node
  check_units
}

second_boot() {
  start_other_agencies
  # `doctor` rightly fails now, because the desk has no identity provider.
  eventually prints 'a default query is accepted' tributary node doctor
  local copied; copied=$(copied_bytes)
  ask lung
  (($(copied_bytes) > copied)) || fail "the service has not copied its charge"
  check_units
  eventually desk_listens

  local before; before=$(main_process agency-node)
  sudo apt-get install -qq --reinstall /test/*.deb
  [ "$(main_process agency-node)" != "$before" ] || fail "an upgrade has not restarted the node"
  eventually tributary node status

  sudo apt-get purge -qq tributary-aggregator
  sudo test -f $aggregator_dir/aggregator.db
  tributary node budget show
  if tributary aggregator --help; then fail "the agency's package has the aggregator's commands"; fi
  sudo apt-get purge -qq tributary-agency-node
  if systemctl is-active agency-node agency-node-desk || ls /usr/bin/tributary*; then fail "the packages have left something behind"; fi
  echo "COMPLETE"
}

if [ -e ada ]; then second_boot; else first_boot; fi
