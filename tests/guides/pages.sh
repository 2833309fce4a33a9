# Reads the commands of guides, and waits for their effects. The script that sources this file defines `page ROLE FILE`,
# which prints a guide.

set -euo pipefail
shopt -s inherit_errexit

fail() { echo "FAILED: $*" >&2; exit 1; }

# Repeats a command until it succeeds. A person who types it leaves a service the time to start and connect.
eventually() {
  local deadline=$((SECONDS + 120)) output
  until output=$("$@" 2>&1); do
    [ $SECONDS -lt $deadline ] || fail "$*: $output"
    sleep 0.5
  done
  echo "$output"
}

# prints TEXT COMMAND...: succeeds if the command prints the text, whatever its exit status.
prints() {
  local output; output=$("${@:2}" 2>&1) || true
  echo "$output"
  [[ $output == *"$1"* ]]
}

# fence ROLE FILE HEADING NUMBER: prints a block of code. NUMBER counts the sh and toml blocks below the heading.
fence() {
  page "$1" "$2" | awk -v heading="$3" -v number="$4" '
    /^```/ { inside = !inside; wanted = inside && /^```(sh|toml)$/ && section == heading && ++seen == number; next }
    !inside && /^#+ / { section = substr($0, index($0, " ") + 1) }
    wanted { print; found = 1 }
    END { exit !found }' || fail "$2 has no block $4 below \"$3\""
}

# block ROLE FILE HEADING NUMBER [OLD NEW]...: prints a block, with values in place of the guide's examples.
block() {
  local commands; commands=$(fence "${@:1:4}")
  shift 4
  for ((; $#; )); do
    [[ $commands == *"$1"* ]] || fail "the block lacks \"$1\""
    commands=${commands//"$1"/"$2"}
    shift 2
  done
  echo "$commands"
}
