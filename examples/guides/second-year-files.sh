# Sourced by train/second-year.md and docs/train/production.md: starts three agencies in the current folder, and spends their budgets on a first model.

agencies="nih va doe"

# Stands in for the hospitals' export: adds 1,500 patients who registered in this year to each agency's table.
export_year() {
  for agency in $agencies; do
    [ -f $agency.csv ] || echo "patient,registered,age,days,returned" > $agency.csv
    awk -v agency=$agency -v year=$1 'BEGIN {
      srand(10 * year + index("nih va doe", agency))
      for (n = 1; n <= 1500; n++) {
        age = 20 + int(rand() * 70); days = 1 + int(rand() * 14)
        returned = age + 4 * days + 140 * rand() > 150 ? "yes" : "no"
        printf "p%d-%d,%d-%02d-15,%d,%d,%s\n", year, n, year, 1 + n % 12, age, days, returned
      }
    }' >> $agency.csv
  done
}

cat > card.toml <<'CARD'
title = "Hospital stays"
description = "Made-up stays of patients, and whether they came back within a month."
contact = { name = "Data office", email = "data@agency.example" }
terms = { permission = "GRU" }
person = "patient"
columns.age.number = { min = 0, max = 110 }
columns.days.number = { min = 0, max = 30 }
columns.returned.category.values = ["yes", "no"]
CARD

export_year 2025
tributary aggregator init --data-dir aggregator --listen 127.0.0.1:7443
tributary aggregator serve --data-dir aggregator > aggregator.log 2>&1 &
tributary aggregator status --data-dir aggregator --wait
tributary aggregator invite --data-dir aggregator $agencies --researcher ada
for agency in $agencies; do
  tributary node setup invitations/$agency.invitation --data-dir $agency --no-input --no-serve \
    --dataset visits --path $agency.csv --person patient --card card.toml --epsilon-limit 2.5 \
    --preset standard --min-survivors 3 --steward jane --steward-key $agency.key --no-passphrase
  tributary node dataset period visits --data-dir $agency --date registered --confirm --open ..2025
done
roster=$(tributary node peers roster --data-dir nih --quiet)
for agency in $agencies; do
  tributary node setup --data-dir $agency --roster $roster --trainer reference > $agency.log 2>&1 &
done
tributary connect --invitation invitations/ada.invitation --identity ada
tributary aggregator doctor --data-dir aggregator --wait

export TRIBUTARY_IDENTITY=$PWD/ada
tributary job new visits --target returned --evaluate --set training.rounds=6 > job.toml
study=$(tributary study request --dataset visits --epsilon 2.5 --purpose "Predict readmission")
for agency in $agencies; do
  tributary node study approve "$study" --data-dir $agency --key $agency.key --whole-study --wait
done
tributary study status "$study" --wait
tributary job submit job.toml --study "$study" --wait
tributary evaluate visits --model visits@1 --epsilon 1.3
