"""Narratives of OSHA's Severe Injury Reports. A site is a state, and the label is the event group.

The source is a copy of OSHA's file for January 2015 to February 2017. An event group is the first two digits of the event
code in the Occupational Injury and Illness Classification System (OIICS) 2.01.
"""

import pandas

from .sampling import keep_distinct_texts, shuffle, split_coded_texts
from .sources import Files, github_file, read_zipped_csv

SOURCE = github_file("Roberttheachiever/SeverlyInjuriedWorkers", "2f93eeabdc536997475ae278111a9741a8e04c1e", "severeinjury.csv.zip")

#: The titles of the major groups in OIICS 2.01 (US Bureau of Labor Statistics). OSHA's file has only those of the full codes.
#: The classifier's features read the names, so changing one changes the results.
EVENT_GROUPS = {
    "10": "Violence and other injuries by persons or animals, unspecified",
    "11": "Intentional injury by person",
    "12": "Injury by person, unintentional or intent unknown",
    "13": "Animal and insect related incidents",
    "20": "Transportation incident, unspecified",
    "21": "Aircraft incidents",
    "22": "Rail vehicle incidents",
    "23": "Animal and other non-motorized vehicle transportation incidents",
    "24": "Pedestrian vehicular incidents",
    "25": "Water vehicle incidents",
    "26": "Roadway incidents involving motorized land vehicle",
    "27": "Nonroadway incidents involving motorized land vehicles",
    "29": "Transportation incident, n.e.c.",
    "30": "Fire or explosion, unspecified",
    "31": "Fires",
    "32": "Explosions",
    "40": "Fall, slip, trip, unspecified",
    "41": "Slip or trip without fall",
    "42": "Falls on same level",
    "43": "Falls to lower level",
    "44": "Jumps to lower level",
    "45": "Fall or jump curtailed by personal fall arrest system",
    "49": "Fall, slip, trip, n.e.c.",
    "50": "Exposure to harmful substances or environments, unspecified",
    "51": "Exposure to electricity",
    "52": "Exposure to radiation and noise",
    "53": "Exposure to temperature extremes",
    "54": "Exposure to air and water pressure change",
    "55": "Exposure to other harmful substances",
    "56": "Exposure to oxygen deficiency, n.e.c.",
    "57": "Exposure to traumatic or stressful event, n.e.c.",
    "59": "Exposure to harmful substances or environments, n.e.c.",
    "60": "Contact with objects and equipment, unspecified",
    "61": "Needlestick without exposure to harmful substance",
    "62": "Struck by object or equipment",
    "63": "Struck against object or equipment",
    "64": "Caught in or compressed by equipment or objects",
    "65": "Struck, caught, or crushed in collapsing structure, equipment, or material",
    "66": "Rubbed or abraded by friction or pressure",
    "67": "Rubbed, abraded, or jarred by vibration",
    "69": "Contact with objects and equipment, n.e.c.",
    "70": "Overexertion and bodily reaction, unspecified",
    "71": "Overexertion involving outside sources",
    "72": "Repetitive motions involving microtasks",
    "73": "Other exertions or bodily reactions",
    "74": "Bodily conditions, n.e.c.",
    "78": "Multiple types of overexertions and bodily reactions",
    "79": "Overexertion and bodily reaction and exertion, n.e.c.",
    "99": "Unclassifiable",
}


def build(files: Files) -> pandas.DataFrame:
    """Trains on 2015, and holds out a sample of 2016."""
    path = files.find(SOURCE)
    reports = read_zipped_csv(path, "severeinjury.csv")
    groups = reports["Event"].str.strip().str[:2]
    if unknown := set(groups) - set(EVENT_GROUPS):
        raise SystemExit(f"error: {path} has the event groups {sorted(unknown)}, which OIICS 2.01 lacks: use the pinned file")
    year = pandas.to_datetime(reports["EventDate"], format="mixed").dt.year
    table = pandas.DataFrame({
        "site": reports["State"].str.strip().str.lower().str.replace(" ", "-"),
        "text": reports["Final Narrative"],
        "label": groups.map(EVENT_GROUPS),
        "is_training": year == 2015,
        "is_held_out": year == 2016,
    })
    return split_coded_texts(shuffle(keep_distinct_texts(table)), validation=800, test=3000)
