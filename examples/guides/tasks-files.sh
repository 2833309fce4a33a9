# Sourced by train/tasks.md: starts three agencies in the current folder. Each has labelled other columns of its made-up reports.

agencies="nih va doe"

# Writes this many reports with all three labels. Few of them name a label; most use other words for it.
write_reports() {
  awk -v count=$1 -v seed=$2 'function pick(list,  words) { return words[1 + int(rand() * split(list, words, " "))] }
  BEGIN {
    srand(seed); split("R50 R21 R11", codes, " "); split("arm leg head", parts, " ")
    says["R50"] = "fever febrile pyrexia temperature"; says["R21"] = "rash hives spots itching"; says["R11"] = "nausea vomited queasy emesis"
    says["arm"] = "arm elbow wrist shoulder"; says["leg"] = "leg knee ankle thigh"; says["head"] = "head scalp forehead neck"
    print "narrative,age,admitted,part,symptoms"
    for (n = 1; n <= count; n++) {
      part = parts[1 + int(rand() * 3)]; admitted = rand() < 0.2; symptoms = ""
      text = pick("Patient Mother Nurse Doctor") " reports pain in the " pick(says[part]) " on day " int(rand() * 30)
      for (at = 1; at <= 3; at++) if (rand() < 0.25) { text = text " and " pick(says[codes[at]]); symptoms = symptoms ";" codes[at] }
      text = text ". Then " pick(admitted == (rand() < 0.95) ? "ambulance inpatient ward surgery" : "resolved rested discharged recovered") "."
      print text "," 18 + int(rand() * 70) "," (admitted ? "yes" : "no") "," part "," (symptoms == "" ? "none" : substr(symptoms, 2))
    }
  }'
}

write_reports 5000 1 | cut -d, -f1,2,3,4 > nih.csv
write_reports 5000 2 | cut -d, -f1,2,3,5 > va.csv
write_reports 5000 3 | cut -d, -f1,2,4 > doe.csv
write_reports 40 4 > doe-checked.csv
write_reports 500 5 > doe-new.csv
printf 'target,code,title\nsymptoms,R50,fever\nsymptoms,R21,rash\nsymptoms,R11,nausea\n' > codes.csv

# Each card describes the columns that its agency has.
write_card() {
  cat <<'CARD'
title = "Incident reports"
description = "Made-up reports of adverse events."
contact = { name = "Data office", email = "data@agency.example" }
terms = { permission = "GRU" }
columns.narrative.about = "The report, as free text."
columns.age.number = { min = 0, max = 110 }
CARD
  header=$(head -n 1 $1.csv)
  case $header in *admitted*) echo 'columns.admitted.category.values = ["yes", "no"]' ;; esac
  case $header in *part*) echo 'columns.part.category.values = ["arm", "leg", "head"]' ;; esac
  case $header in *symptoms*) echo 'columns.symptoms.about = "ICD-10 codes, separated by semicolons."' ;; esac
}

tributary aggregator init --data-dir aggregator --listen 127.0.0.1:7443
tributary aggregator serve --data-dir aggregator > aggregator.log 2>&1 &
tributary aggregator status --data-dir aggregator --wait
tributary aggregator invite --data-dir aggregator $agencies --researcher ada
for agency in $agencies; do
  write_card $agency > $agency-card.toml
  tributary node setup invitations/$agency.invitation --data-dir $agency --no-input --no-serve \
    --dataset reports --path $agency.csv --card $agency-card.toml --epsilon-limit 8 \
    --preset standard --min-survivors 3 --steward jane --steward-key $agency.key --no-passphrase
done
roster=$(tributary node peers roster --data-dir nih --quiet)
for agency in $agencies; do
  tributary node setup --data-dir $agency --roster $roster --trainer reference > $agency.log 2>&1 &
done
tributary connect --invitation invitations/ada.invitation --identity ada
tributary aggregator doctor --data-dir aggregator --wait
export TRIBUTARY_IDENTITY=$PWD/ada
