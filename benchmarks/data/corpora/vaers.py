"""Reports to the Vaccine Adverse Event Reporting System of the CDC and the FDA. A site is a state, and the labels are symptoms and outcomes.

The sources are copies of the publisher's yearly archives, whose own download page needs a captcha. The reports are
unverified, and their narratives may contain personal details.
"""

from pathlib import Path

import pandas

from .sampling import keep_distinct_texts
from .sources import Files, github_file, read_ragged_zipped_csv, read_zipped_csv
from .states import STATES

SOURCES = {
    year: github_file("nanxstats/rankv", "069f2a604c841a7d6398115e0214060ba85ff897", f"data/{year}VAERSData.zip")
    for year in range(1990, 2007)
}
#: An onset is late if more days than this have passed since the vaccination.
LATE_AFTER_DAYS = 7


def build(files: Files) -> pandas.DataFrame:
    """Returns the states' distinct reports. The benchmark splits them by year."""
    table = pandas.concat([_read_year(files.find(source), year) for year, source in SOURCES.items()], ignore_index=True)
    return keep_distinct_texts(table[table["site"].isin(STATES.values())])


def _read_year(path: Path, year: int) -> pandas.DataFrame:
    """An unknown recovery or onset is a missing label. The other outcomes are check boxes, so an empty one means no."""
    reports = read_zipped_csv(path, f"{year}VAERSDATA.csv")
    ids, is_checked = reports["VAERS_ID"].astype(int), reports == "Y"
    days = pandas.to_numeric(reports["NUMDAYS"].mask(reports["NUMDAYS"] == ""))
    outcomes = pandas.DataFrame({
        "hospital": is_checked["HOSPITAL"],
        "critical": is_checked["DIED"] | is_checked["L_THREAT"],
        "disabled": is_checked["DISABLE"],
        "visit": is_checked["ER_VISIT"],
        "unrecovered": reports["RECOVD"].map({"N": 1, "Y": 0}),
        "late": (days > LATE_AFTER_DAYS).astype(float).where(days.notna()),
    })
    table = pandas.DataFrame({"id": ids, "site": reports["STATE"].str.lower(), "year": year, "text": reports["SYMPTOM_TEXT"]})
    return table.assign(symptoms=ids.map(_read_symptoms(path, year)).fillna("")).join(outcomes.astype("Int8"))


def _read_symptoms(path: Path, year: int) -> dict[int, str]:
    """Returns each report's MedDRA terms, separated by bars. A report has a further row for every five terms."""
    # In each published file, one row has 3 or 13 fields instead of 11.
    rows = read_ragged_zipped_csv(path, f"{year}VAERSSYMPTOMS.csv")
    terms: dict[int, set[str]] = {}
    for report, *listed in rows[["VAERS_ID", *(f"SYMPTOM{number}" for number in range(1, 6))]].to_numpy():
        terms.setdefault(int(report), set()).update(filter(None, listed))
    return {report: "|".join(sorted(listed)) for report, listed in terms.items()}
