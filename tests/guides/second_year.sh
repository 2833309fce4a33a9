# The checks that tests/tests/docs/second_year.rs runs between the steps of docs/train/second-year.md.

export XDG_CACHE_HOME=$PWD/cache

fail() { echo "FAILED: $*" >&2; exit 1; }

# prints PATTERN COMMAND...: the command succeeds with this text.
prints() { "${@:2}" > said 2>&1 && grep -Eq -- "$1" said || fail "$*: $(cat said)"; }

# refuses PATTERN COMMAND...: the command fails with this text.
refuses() { ! "${@:2}" > said 2>&1 && grep -Eq -- "$1" said || fail "$*: $(cat said)"; }

check_spent_period() {
  for agency in $agencies; do
    until tributary catalogue show $agency/visits | grep '4,000 declared'; do sleep 0.3; done
    until tributary catalogue show $agency/visits | grep -F '..2025,2026'; do sleep 0.3; done
  done
  refuses 'fits with --periods 2026' tributary job submit job.toml --wait
  refuses 'no period 2027' tributary job submit job.toml --periods 2027
}

check_version_2() {
  python3 - <<'PYTHON'
import json
first, second = json.load(open("release/model-card.json"))["stages"]["jobs"]
assert (first["periods"], second["periods"]) == (["..2025"], ["2026"])
total = json.load(open("release/privacy-statement.json"))["model"]["epsilon"]
assert 1.9 < total == max(stage["guarantee"]["epsilon"] for stage in (first, second)) <= 2, total
PYTHON
  prints '^stages +dataset visits.*epsilon 1\.9' tributary model verify release --evidence evidence
  ! grep 'very many rows' release/model-card.md || fail 'the card misreads the rows of the other period'
  prints 'visits@1.*current' tributary model list
  prints 'visits@2.*a candidate' tributary model list
  tributary node model export visits@2 --data-dir va --wait --out delivered/
  prints "only the job's periods are read .2026" tributary node model compare visits@2 --data-dir va
  tributary node model compare visits@2 --data-dir va --json > period.json
  tributary node model compare visits@2 va.csv --data-dir va --json > all.json
  ! cmp -s period.json all.json || fail 'the comparison has read both periods'
  prints '^test +[0-9]+ records of 2026 that every job that read them held out' tributary node model compare visits@1 visits@2 --data-dir va
  refuses 'has all records of the dataset' tributary node model compare visits@1 visits@2 --test va.csv --data-dir va
  # The period has 4,500 of the 9,000 patients, and the noise has a standard deviation below 50.
  prints '^4[0-9]{3}[,.]' tributary query --study "$study" --periods 2026 --records-per-person 1 --format csv 'SELECT COUNT(*) FROM visits'
}

check_withdrawal() { prints '2026.*1,?499' tributary node dataset period visits --data-dir nih; }
