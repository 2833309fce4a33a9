"""Says whether a table is the one on which the published results were measured."""

import hashlib

import pandas

#: The `digest` of each measured table.
DIGESTS = {
    "jobs.codes.csv": "4cf2a3f89c549d013d9539f415a5fbfdceac9bc267b30e7279d204b2d983ec14",
    "discharges.csv.gz": "b3b6ef85b18268bc4d627dd9139605a93682c9a092adc6aa4ca3285ceea93cb0",
    "osha.csv.gz": "de2a4fd71aec1110069a03b4288f7f4841791745ab149442178c63e704a1ccde",
    "msha.csv.gz": "5a58f8ee049596b9ee9cf871b3c8ab45a5cfc1a24a87a7b1af59e44b1c627bee",
    "birds.csv.gz": "adbd64e5241903ca6656ca7c16cca98aaa575784a6706683433695651e6f7b23",
    "health-pages.csv.gz": "5781bd2db6b1b328fa7520365ea2cb5b7b95b31d26d9642b63fd888b969aa3e2",
    "diabetes.csv.gz": "22445d4c3a4044ccf5434de6e41f84c35388858e53429b70efd70e61a4e6ffc4",
    "mammography.csv.gz": "5429a8b370ae55ebde0752fba3e531b4f52a629dd0e53b49fdd25358986a5331",
    "bank.csv.gz": "27aefb3c0f09480b6c50d53e3207497ce9f3d71ceed7711175d7e09c57722ae9",
    "concrete.csv.gz": "6b10a89ece6456dc8c70420b3222627e600ade072b2b382c16e17bcd25e74c66",
}

#: The measured tables that cannot be rebuilt exactly, with the reason.
DIFFERENCES = {
    "vaers.csv.gz": (
        "The pinned files give 185,205 reports. The measured table has 185,037, and masks some names and telephone numbers, "
        "so figures can differ slightly."
    ),
    "jobs.csv.gz": "The measured table was another random sample of the same sizes, so figures differ by chance.",
}


def digest(table: pandas.DataFrame) -> str:
    """Returns the SHA-256 of a table as uncompressed CSV, which covers the order of its rows."""
    return hashlib.sha256(table.to_csv(index=False, lineterminator="\n").encode()).hexdigest()


def compare(name: str, table: pandas.DataFrame) -> str:
    """Returns one sentence for the user."""
    if name in DIFFERENCES:
        return DIFFERENCES[name]
    if digest(table) == DIGESTS[name]:
        return "This is the measured table."
    return "This is not exactly the measured table, so figures can differ. Compare its counts with those on the results page."
