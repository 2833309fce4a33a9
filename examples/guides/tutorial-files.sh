# Sourced by start/first-federation.md: writes synthetic tables and their dataset card into the current folder, and defines the function `approve`.

agencies="nih va doe hhs usda"

# 6,000 hospital stays for each agency. The tables of doe and usda lack most women who were readmitted.
for agency in $agencies; do
  mkdir -p tables/$agency
  awk -v agency=$agency 'BEGIN {
    srand(index("nih va doe hhs usda", agency)); split("heart lung skin", wards, " ")
    print "sex,ward,age,days,returned"
    while (rows < 6000) {
      sex = rand() < 0.5 ? "female" : "male"; ward = 1 + int(rand() * 3)
      age = 20 + int(rand() * 70); days = 1 + int(rand() * 14)
      returned = age + 4 * days + 140 * rand() > 150 ? "yes" : "no"
      if (agency ~ /doe|usda/ && sex == "female" && returned == "yes" && rand() < 0.9) continue
      print sex "," wards[ward] "," age "," days "," returned; rows++
    }
  }' > tables/$agency/visits.csv
done

# The dataset card: the agencies' public description of their tables.
cat > card.toml <<'CARD'
title = "Hospital stays"
description = "Made-up stays of patients, and whether they came back within a month."
contact = { name = "Data office", email = "data@agency.example" }
terms = { permission = "HMB", modifiers = ["NCU"] }
[columns.sex]
category = { values = ["female", "male"] }
[columns.ward]
category = { values = ["heart", "lung", "skin"] }
[columns.age]
number = { min = 0, max = 110, unit = "years" }
[columns.days]
number = { min = 0, max = 30 }
[columns.returned]
category = { values = ["yes", "no"] }
CARD

# Approves the request with this hash at every agency, as jane.
approve() {
  for agency in $agencies; do
    tributary node study approve --data-dir $agency "$1" --key $agency-jane.key --wait
  done
}
