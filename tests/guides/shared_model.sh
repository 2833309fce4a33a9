#!/bin/bash
# Follows docs/start/shared-model.md with the programs of both Debian packages, and counts its commands and approvals.
#
# Usage: shared_model.sh AGENCY-FOLDER CENTRAL-FOLDER [published], in an empty folder. Each party has a folder of its own,
# and only its package's programs. The base is a tiny model on a loopback hub or, with `published`, the guide's own.
# TRIBUTARY_PYTHON names an interpreter with the libraries that read documents.

here=$(dirname "$(realpath "$0")")
source "$here/pages.sh"
agency_package=$1 central_package=$2 work=$PWD
agencies="north south west"
base_in_guide=HuggingFaceTB/SmolLM2-135M-Instruct
unset TRIBUTARY_IDENTITY TRIBUTARY_NODE_DIR TRIBUTARY_AGGREGATOR_DIR
# With job control, each step in the background has a process group, which includes the daemon that it starts.
set -m
groups=()
trap 'status=$?; kill -- "${groups[@]}" 2> /dev/null || true; [ $status = 0 ] || tail -n 8 ./*.log' EXIT

page() { cat "$here/../../docs/$2"; }
guide() { block - start/shared-model.md "$@"; }
free_port() { python3 -c 'import socket; print(socket.create_server(("127.0.0.1", 0)).getsockname()[1])'; }
write_inputs() { PYTHONPATH=$here/../../python/tests python3 "$here/model_inputs.py" "$@"; }
in_background() { "$@" & groups+=("-$!"); }

# as PARTY COMMANDS: runs commands of the guide. The shell traces every command, also in a pipe, to PARTY.trace.
as() {
  local package=$agency_package
  [[ " $agencies " == *" $1 "* ]] || package=$central_package
  [[ $2 != *[\<\>]* ]] || fail "a command of the guide redirects a file: $2"
  env -C "$1" PATH="$package/usr/bin" XDG_CACHE_HOME="$work/$1/cache" HF_HOME="$work/$1/cache" BASH_XTRACEFD=9 \
    "$BASH" -euxo pipefail -c "$2" 9>> "$1.trace" < /dev/null
}

# Few rounds keep the jobs short. Nodes pad their work to the declared records and to a text's most windows, so these are
# few too. The published base gets so few records that its evaluation needs all of them.
if [ "${3:-}" = published ]; then
  base=$base_in_guide
  records=12 training="--set privacy.sampling_rate=0.25 --unset evaluation" evaluation="--epsilon 3 --holdout 1"
  write_inputs $records
else
  base=example/tiny
  records=600 training="--set privacy.sampling_rate=0.1" evaluation="--epsilon 1"
  write_inputs $records $base
  hub_port=$(free_port)
  in_background python3 -m http.server --bind 127.0.0.1 --directory hub "$hub_port" > hub.log 2>&1
  export HF_ENDPOINT=http://127.0.0.1:$hub_port NO_PROXY=127.0.0.1,localhost
  unset HF_HUB_OFFLINE HF_HUB_CACHE HF_TOKEN
fi

mkdir central ada roster
guide "Invite the agencies" 1 > central/reports.card.toml
guide "Invite the agencies" 2 > central/chats.card.toml
commands=$(guide "Invite the agencies" 3 aggregator.example.gov "localhost --listen 127.0.0.1:$(free_port)")
in_background as central "$commands" > central.log 2>&1
wait $!
for party in $agencies ada; do mv "central/$party.invitation" "$party"; done
eventually grep -q "aggregator serves" central.log

for agency in $agencies; do
  commands=$(guide "Set up each node" 1 north.invitation "$agency.invitation" @north "@$agency" \
    /mnt/agencies/roster "$work/roster" --preset "--declared-records $records --preset")
  in_background as "$agency" "$commands" > "$agency.log" 2>&1
done
all_cards_arrived() { [ "$(grep -c "the dataset has a new card" central.log)" -ge 6 ]; }
eventually all_cards_arrived
for kind in pdf docx; do
  grep -rq --include "*.$kind.txt" "of flight N" north/node/documents || fail "no $kind file was converted"
done

commands=$(guide "Request a study" 1 $base_in_guide $base)
in_background as ada "$commands" > ada.log 2>&1
request=$!
for agency in $agencies; do
  commands=$(guide "Approve it" 1 --wait "--yes --timeout 2m")
  as "$agency" "$commands" > "$agency.approvals"
done
wait $request

commands=$(guide "Train and evaluate" 1 $base_in_guide $base "--epsilon 1" "$evaluation" \
  "new reports" "new reports --set data.max_windows_per_text=1" \
  --submit "--context 64 --set training.rounds=2 $training --submit")
as ada "$commands" | tee evaluation
job=$(sed -n 's/^+ second=//p' ada.trace)
for model in $base "$job"; do grep -Eq "^ *$model .*[0-9]\.[0-9]" evaluation || fail "$model has no result"; done

commands=$(guide "Export the model at each agency" 1 JOB "$job")
for agency in $agencies; do as "$agency" "$commands"; done

for agency in $agencies; do
  for file in model.safetensors config.json tokenizer.json tokenizer_config.json model-card.md privacy-statement.json; do
    [ -s "$agency/merged/$file" ] || fail "$agency has no $file"
  done
  diff -r north/merged "$agency/merged" || fail "$agency has another model than north"
  for dataset in reports chats; do
    [ "$(grep -c "approved the study .* on $dataset," "$agency.approvals")" = 1 ] || fail "$agency: approvals of $dataset"
  done
done

# An assignment is the only line of a trace that is no command.
grep -hEv '^\++ [a-z]+=[^ ]*$' ./*.trace > commands
! grep -Ev '^\++ tributary ' commands || fail "the guide needs another program"
echo "COMMANDS: $(wc -l < commands)"
echo "APPROVALS: $(grep -c ' approve ' commands)"
