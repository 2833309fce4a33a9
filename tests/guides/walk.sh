# Follows the operators' guides on installed packages. unpacked.sh and guest.sh source this file.
#
# The commands come from the guides that the packages install. The caller works in an empty folder, and defines:
#   page ROLE FILE      prints a guide of the package for `agency` or `central`, with this installation's paths
#   as ROLE COMMAND...  runs a command with the programs of that role's package
#   $root, $host        the folder that stands for /, and the aggregator's host name

source "$(dirname "${BASH_SOURCE[0]}")/pages.sh"
others="va doe hhs usda"
roster_in_guides=5:da17-fbba-59fb-e8eb-c9f5-805a-4008-f1c0-4330-4c0e-bf2a-23ee-25dd-f0a7-7a1e-f476
node_dir=$root/var/lib/tributary-node
aggregator_dir=$root/var/lib/tributary-aggregator

# follow ROLE FILE HEADING NUMBER [OLD NEW]...: runs a block, with values in place of the guide's examples.
follow() {
  local role=$1 commands; commands=$(block "$@")
  echo "== $2: $3"
  commands=$(sed -E 's/^tributary [a-z]+ (status|doctor)$/eventually &/' <<< "$commands")
  as "$role" bash -euo pipefail -c "$(declare -f eventually prints fail); $commands"
}

write_inputs() {
  install -d -m 0755 "$root/srv/data"
  awk 'BEGIN { print "patient,ward,days"; for (row = 0; row < 2000; row++) print row "," (row % 2 ? "heart" : "lung") "," row % 30 }' \
    > "$root/srv/data/visits.csv"
  printf 'title = "Hospital stays"\ncolumns.ward.category.values = ["heart", "lung"]\ncolumns.days.number = { min = 0, max = 30 }\n' \
    > "$root/srv/data/visits.card.toml"
  chmod 0644 "$root/srv/data/visits.card.toml"
}

set_up_aggregator() {
  follow central central/install.md "Set up" 1 aggregator.example.gov "$host" \
    "usda --out" "usda --researcher ada --codebook $root/srv/data/visits.card.toml --out" \
    "tributary aggregator doctor" "eventually prints 'nih has to set up its node' tributary aggregator doctor"
  for member in nih $others ada; do sudo cat "$aggregator_dir/invitations/$member.invitation" > $member.invitation; done
}

# The other agencies stand for other machines: their nodes are plain processes with directories of their own.
set_up_other_agencies() {
  for agency in $others; do
    as agency tributary node setup $agency.invitation --data-dir $agency --no-input --no-serve --path "$PWD/visits.csv" \
      --epsilon-limit 4 --preset standard --steward jane --steward-key $agency.key --no-passphrase \
      --accept-mapping --person patient --contact "Data office <data@agency.example>" --permission GRU > $agency.log
  done
}

start_other_agencies() {
  for agency in $others; do as agency bash -c 'tributary node serve --data-dir $0 >> $0.log 2>&1 & echo $! > $0.pid' $agency; done
}

set_up_node() {
  sudo chgrp tributary-data "$root/srv/data/visits.csv"
  sudo chmod 0640 "$root/srv/data/visits.csv"
  sudo install -d -o tributary-node "$root/srv/handover"
  # The guide's file of options answers the prompts. It lies beside the invitation.
  fence agency agency/install.md "Set up from a script" 1 > setup.toml
  echo "a passphrase for the test" > passphrase
  sudo install -m 0600 -o tributary-node setup.toml passphrase "$node_dir"
  follow agency agency/install.md "Set up" 1 --no-serve "--no-serve --file $node_dir/setup.toml" \
    "tributary node doctor" "eventually prints 'peers pin' tributary node doctor"
  local roster; roster=$(as agency tributary node peers roster | tail -n 1)
  follow agency agency/install.md "Pin the other agencies' keys" 1 $roster_in_guides "$roster"
  for agency in $others; do as agency tributary node peers pin "$roster" --data-dir $agency; done
}

# ask WARD: counts a ward's patients. Each agency has 1,000, and the noise has a standard deviation of about 25.
ask() {
  as central eventually tributary aggregator doctor
  local count
  count=$(as central tributary query --identity ada --project none --records-per-person 1 --format csv "SELECT COUNT(*) FROM visits WHERE ward = '$1'" | awk -F, 'NR == 2 { print int($1) }')
  ((count > 4700 && count < 5300)) || fail "the federation counts $count patients"
  echo "ANSWERED: $count patients in the $1 ward"
}

reach_first_answer() {
  write_inputs
  cp "$root/srv/data/visits.csv" .
  set_up_aggregator
  set_up_other_agencies
  set_up_node
  start_other_agencies
  as central tributary connect --invitation ada.invitation --identity ada
  as agency eventually tributary node doctor
  ask heart
}

administer_node() {
  local backup=$root/srv/backup/node-$(date +%F).tar
  follow agency operations/monitor.md "Monitor" 1 " -f" ""
  follow agency agency/troubleshoot.md "Troubleshoot the node" 1
  follow agency agency/approve.md "In a terminal" 1
  follow agency agency/data.md "Check the values" 1
  follow agency agency/budget.md "Manage the privacy budget" 1
  follow agency agency/budget.md "Lower a limit" 1 flights visits
  follow agency operations/monitor.md "The audit log" 1 57:5e0c...91 '"$(tributary node audit verify | grep -Eo "[0-9]+:[0-9a-f]{64}")"' \
    SIGNING_KEY_HEX "$(as agency tributary node status --json | sed -En 's/.*"signing_key": ?"([0-9a-f]+)".*/\1/p')"
  as_root follow agency operations/back-up-node.md "Back up" 1
  as_root follow agency operations/back-up-node.md "Restore" 1 "$root/srv/backup/node-2026-11-26.tar" "$backup"
}

administer_aggregator() {
  local job; job=$(as central tributary aggregator job list --all | grep -Eo 'query-[0-9a-f]+-[0-9a-f]+' | sed -n 1p)
  follow central central/install.md "Check the service" 1 " -f" ""
  follow central central/troubleshoot.md "Troubleshoot the aggregator" 1 JOB "$job"
  follow central operations/back-up-aggregator.md "Back up and restore the aggregator" 1
  follow central central/jobs.md "Free disk space" 1 "--older-than 30" "$job" "--older-than 90" "$job" readmission-fd522d77 "$job"
  follow central central/projects.md "Create a project" 1 "tributary project create --data-dir aggregator" \
    "sudo tributary project create --data-dir $aggregator_dir"
}
