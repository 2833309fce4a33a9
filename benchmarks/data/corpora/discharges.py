"""Adults' stays in the National Hospital Discharge Survey 2010 of the National Center for Health Statistics.

The source is the public-use file's copy in the R package nhds 1.0.3. It identifies neither hospitals nor persons, so a site is a
group of hospitals with the same region, ownership and size. Use the table only for statistical analysis.
"""

import warnings

import pandas

from .sources import Files, github_file

SOURCE = github_file("cran/nhds", "c3fd855b2dc3b72185c9b30945dec12853f154e8", "data/nhds2010.rda")
ADULT_AGE = 18
DIAGNOSES = [f"dx{number:02}" for number in range(1, 16)]
PROCEDURES = [f"pc{number:02}" for number in range(1, 9)]


def build(files: Files) -> pandas.DataFrame:
    import rdata

    with warnings.catch_warnings():
        # The columns of codes have classes of the R package icd, and are read as plain texts.
        warnings.filterwarnings("ignore", "Missing constructor for R class")
        return select_stays(rdata.read_rda(files.find(SOURCE), default_encoding="ascii")["nhds2010"])


def select_stays(survey: pandas.DataFrame) -> pandas.DataFrame:
    """Keeps the order of the rows, by which the benchmark splits them. The survey's weights are left out."""
    stays = survey[(survey["age_unit"] == "years") & (survey["age"] >= ADULT_AGE)].reset_index(drop=True)
    return pandas.DataFrame({
        "site": stays["region"].astype(str) + " " + stays["hospital_ownership"].astype(str) + " " + stays["n_beds"].astype(str),
        "age": stays["age"].astype(int),
        "sex": stays["sex"],
        "payer": stays["payor_primary"],
        "admission": stays["adm_type"],
        "origin": stays["adm_origin"],
        "diagnoses": _join_codes(stays[DIAGNOSES]),
        "procedures": _join_codes(stays[PROCEDURES]),
        "status": stays["dc_status"],
        "days": stays["care_days"].astype(int),
    })


def _join_codes(columns: pandas.DataFrame) -> list[str]:
    """Returns each stay's distinct ICD-9-CM codes, without the hyphens that pad them."""
    stays = ([code.strip("- ") for code in codes] for codes in columns.astype("string").fillna("").to_numpy())
    return [";".join(dict.fromkeys(filter(None, codes))) or "none" for codes in stays]
