"""Federal job announcements of 2024 and 2025. A site is a department, and the label is the occupational series that it assigned.

The sources are copies of data from the USAJOBS API. Repeated titles stay, as they do in real occupation coding.
"""

import json
import re

import pandas

from .sampling import collapse, keep_splits, shuffle
from .sources import Files, Source, github_file

REPOSITORY = "abigailhaddad/usajobs_historical"
COMMIT = "94a310f80eba6d1d27aefbfe653fd935d5db59b7"


def _announcements(department: str, commit: str = COMMIT) -> Source:
    return github_file(REPOSITORY, commit, f"tracking/public/data/raw_jobs/jobs_{department}.json")


#: Four large departments have earlier commits, at which their files were below 4 MiB.
SOURCES = {
    "arts": _announcements("national_foundation_on_the_arts_and_the_humanities"),
    "commerce": _announcements("department_of_commerce"),
    "csosa": _announcements("court_services_and_offender_supervision_agency_for_dc"),
    "dot": _announcements("department_of_transportation", "5641119284b10481371dd0189ff978b48a3903c6"),
    "education": _announcements("department_of_education"),
    "energy": _announcements("department_of_energy"),
    "eop": _announcements("executive_office_of_the_president"),
    "gsa": _announcements("general_services_administration"),
    "hhs": _announcements("department_of_health_and_human_services", "7df6cfa3ec0468f82c2ab1a91aa7796c2d48fdfc"),
    "hud": _announcements("department_of_housing_and_urban_development"),
    "labor": _announcements("department_of_labor"),
    "nasa": _announcements("national_aeronautics_and_space_administration"),
    "state": _announcements("department_of_state"),
    "treasury": _announcements("department_of_the_treasury", "d04c0effe7c24e398a14fb9bdf7fdca8433fc9f7"),
    "usda": _announcements("department_of_agriculture", "41ad2dcc946e1520cb918446c736395bc0db8c29"),
}
CODES = github_file(REPOSITORY, COMMIT, "tracking/occupation_series_from_api.json")
#: Training uses earlier months, and testing later ones.
VALIDATION_MONTH = "2024-08"


def build(files: Files) -> pandas.DataFrame:
    """Returns a sample of the announcements whose first series is in the list of codes."""
    table = pandas.DataFrame(
        {
            "site": site,
            # Some titles quote their code.
            "title": collapse(re.sub(r"\d{3,}", "", job["position_title"])),
            "office": collapse(job["subagency"] or ""),
            "bureau": collapse(job["agency"] or ""),
            "appointment": collapse(job["appointment_type"] or ""),
            "month": job["open_date"][:7],
            # At some commits, a title follows the code.
            "series": job["occupation_series"][0][:4] if job["occupation_series"] else "",
        }
        for site, source in SOURCES.items()
        for job in json.loads(files.find(source).read_bytes())
    )
    table = shuffle(table[table["series"].isin(build_codes(files)["code"])])
    splits = {
        "train": table.index[table["month"] < VALIDATION_MONTH][:10_000],
        "validation": table.index[table["month"] == VALIDATION_MONTH][:1500],
        "test": table.index[table["month"] > VALIDATION_MONTH][:4000],
    }
    return keep_splits(table, splits)


def build_codes(files: Files) -> pandas.DataFrame:
    """Returns the list of series. The source repeats each one without its leading zeros."""
    titles = json.loads(files.find(CODES).read_bytes())
    rows = [("series", code, collapse(title).lower()) for code, title in sorted(titles.items()) if re.fullmatch(r"\d{4}", code)]
    return pandas.DataFrame(rows, columns=["target", "code", "title"])
