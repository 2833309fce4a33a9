"""Made-up hospital visits with known effects: ``python visits.py DIR`` writes ``DIR/AGENCY/visits.csv``."""

import csv
import math
import random
import sys
from pathlib import Path

AGENCIES = ("east", "north", "south")
#: The log hazard ratios of a return visit: per additional year of age, and for men relative to women.
AGE, MALE = 0.03, 0.6


def write(folder, rows=8000):
    for agency in AGENCIES:
        draw = random.Random(agency)
        Path(folder, agency).mkdir(parents=True)
        with Path(folder, agency, "visits.csv").open("w", newline="") as file:
            table = csv.writer(file, lineterminator="\n")
            table.writerow(["age", "sex", "ward", "days", "back"])
            for _ in range(rows):
                age, is_male = draw.randint(18, 90), draw.random() < 0.5
                hazard = math.exp(AGE * (age - 54) + MALE * is_male) / 900
                days = math.ceil(draw.expovariate(hazard))
                sex = "male" if is_male else "female"
                ward = draw.choice(["01", "02", "X1"])
                table.writerow([age, sex, ward, min(days, 365), int(days <= 365)])


if __name__ == "__main__":
    write(sys.argv[1])
