"""Narratives of mine injuries from the Mine Safety and Health Administration. A site is a state, and the label is the injured body part.

The source is an extract of MSHA's accident file for 2010 to 2014, from a course on automatic coding.
"""

import pandas

from .sampling import keep_distinct_texts, shuffle, split_coded_texts
from .sources import Files, github_file
from .states import STATES

SOURCE = github_file("ameasure/autocoding-class", "b51a4ab69b5233962fa017dd54c8e2fac1d9589d", "msha.xlsx")


def build(files: Files) -> pandas.DataFrame:
    """Trains on 2011, and holds out a sample of 2012."""
    injuries = pandas.read_excel(files.find(SOURCE))
    year = pandas.to_datetime(injuries["ACCIDENT_DT"]).dt.year
    table = pandas.DataFrame({
        "site": [STATES.get(code, f"territory-{code}") for code in injuries["FIPS_STATE_CD"].astype(int)],
        "text": injuries["NARRATIVE"],
        "label": injuries["INJ_BODY_PART"].str.strip().str.lower(),
        "is_training": year == 2011,
        "is_held_out": year == 2012,
    })
    return split_coded_texts(shuffle(keep_distinct_texts(table)), validation=1500, test=3000)
