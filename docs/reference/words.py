"""Runs a shared or adapted model on hashed words with NumPy alone: python words.py model.safetensors < table.csv > predictions.csv

It reads a CSV table by the rules in the model's file, and prints the same columns as `tributary predict`. If it cannot apply the
model or one of its rules, or would have to guess what a cell means, it prints nothing but an error that names the cause.
"""

from __future__ import annotations

import codecs
import csv
import io
import itertools
import json
import math
import re
import sys
import unicodedata
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any, NoReturn

import numpy

Json = dict[str, Any]
#: A row's cell for each feature: a text, a number, or the index of a category. It is None where that is missing.
Record = list[Any]

FORMAT = "tributary-model/1"
SEPARATORS = [(0, 0xBF), (0xD7, 0xD7), (0xF7, 0xF7), (0x60C, 0x60C), (0x61B, 0x61B), (0x61F, 0x61F), (0x6D4, 0x6D4), (0x964, 0x965)]
SEPARATORS += [(0x2000, 0x2BFF), (0x3000, 0x3004), (0x3008, 0x303F), (0x30FB, 0x30FB), (0xFE00, 0xFE6F), (0xFEFF, 0xFEFF)]
SEPARATORS += [(0xFFFD, 0xFFFD), (0x1F000, 0x1FAFF)]
UNSPACED = [(0xE00, 0x109F), (0x1780, 0x17FF), (0x3005, 0x30FF), (0x3400, 0x9FFF), (0xAC00, 0xD7AF), (0xF900, 0xFAFF), (0x20000, 0x3FFFF)]
SCRIPTS = {"digit": [(0x30, 0x39)], "letter": [(0x61, 0x7A)], "separator": SEPARATORS, "unspaced": UNSPACED}
MISSING = {"", "na", "n/a", "nan", "null", "none", "nil", "<na>", "#n/a", "#null!", "nat", "\\n", "-nan", "."}
BOOLEANS = dict.fromkeys(["true", "t", "yes", "y", "1", "1.0"], True) | dict.fromkeys(["false", "f", "no", "n", "0", "0.0"], False)
YES_OR_NO = {"yes", "no", "true", "false", "y", "n"}
TYPOGRAPHY = str.maketrans("\u2018\u2019\u201c\u201d\u2010\u2011\u2012\u2013\u2014\u2015\u2212", "''\"\"-------", "\0\ufeff\u200b")
PLAIN_NUMBER = r"[-+]?([0-9]+\.?[0-9]*|\.[0-9]+)([eE][-+]?[0-9]+)?"
DATE_OR_TIME = r"(?i).*(\d:\d\d|\d[-/.]\d+[-/.]\d|\b(jan|feb|mar|apr|may|jun|jul|aug|sep|oct|nov|dec)[a-z]*\W*\d+\W*\d\d|\d[a-z]{3}\d\d).*"

#: The keys of each part of a model's file that this script applies, or that change no prediction. It refuses all others.
KNOWN_KEYS = {
    "metadata": "format data model normalisation reading notations regression adapted agency personal job_hash from_job simulation few_labels "
    "missing_targets working_state held_out rounds training_rounds choice certificate",
    "model": "family hidden",
    "data": "label features unoffered_targets absent_targets person_column key_column refreshable max_records_per_person max_windows_per_text "
    "row_account secret_split canonical_split text_marks score_unlisted balance_exposures groups bounds_from",
    "target": "column positive negative classes codes titles class_weights separator flags",
    "words": "kind column buckets max_words norm terms",
    "numeric": "kind column min max transform scaling",
    "category": "kind column values",
    "reading": "card differing tables",
    "tables": "missing encoding delimiter decimal columns card lines_above skip_rows timezone sheet member layout positions pattern first_entry "
    "timedeltas",
}
KNOWN_VALUES = {
    "kind": ["words", "numeric", "category"],
    "terms": ["stems", "words", "codes", "codes_with_dots"],
    "transform": ["identity", "log1p"],
    "scaling": ["standard", "unit"],
}


def refuse(problem: str) -> NoReturn:
    raise SystemExit(f"error: {problem}")


def cannot_apply(what: str) -> NoReturn:
    refuse(f"this script cannot apply {what}: use `tributary predict`")


def warn(text: str) -> None:
    sys.stderr.write(f"warning: {text}\n")


def check_keys(section: Json, known: str, place: str) -> None:
    for key, value in section.items():
        if key not in known.split() and value not in (None, [], {}):
            cannot_apply(f"the model's setting {place}.{key}")


# Words and lists of codes


def classify(character: str) -> str:
    return next((name for name, ranges in SCRIPTS.items() if any(low <= ord(character) <= high for low, high in ranges)), "letter")


def split_words(text: str, keeps_whole_words: bool) -> Iterator[tuple[str, float]]:
    """Yields each word's stem with its weight, and then the words that are longer than their stems."""
    whole_words = []
    for script, characters in itertools.groupby(unicodedata.normalize("NFKC", text).lower(), classify):
        run = "".join(characters)
        if script == "digit":
            yield run, 0.5
        elif script == "letter":
            yield run[:6], min(len(run), 4) / 4
            if keeps_whole_words and len(run) > 6:
                whole_words.append((run, 1.0))
        elif script == "unspaced":
            for at in range(len(run)):
                yield run[at], 0.5
                if at + 1 < len(run):
                    yield run[at : at + 2], 1.0
    yield from whole_words


def list_nulls(cell: str) -> tuple[str, ...]:
    """How the notation of a list writes a missing element. Elsewhere NA may be sodium or Namibia."""
    if cell.startswith("c("):
        return ("NA", "NULL")
    if cell.startswith("{") and not re.search(r"[{,]\s*('|np\.)", cell):
        return tuple(re.findall("(?i)null", cell))
    return ("null", "NULL", "None", "nan", "<NA>")


def read_elements(inside: str, nulls: tuple[str, ...]) -> list[str] | None:
    """The elements between a list's brackets, or None if the list is nested, abridged or cut off."""
    quoted, bare = r""""((?:\\.|[^"\\])*)"|'((?:\\.|[^'\\])*)'""", r"""([^\s,;|"'\[{:][^,;|\n\r\t]*?(?=[,;|\n\r\t]|(?(1)\)|$)))"""
    # The first group marks a type around the element, as NumPy writes it: np.str_('R50').
    element = re.compile(rf"[\s,;|]*(?:np\.\w*\(()|)(?:{quoted}|{bare})(?(1)\))", re.DOTALL)
    codes, at = [], 0
    while re.search(r"[^\s,;|]", inside[at:]):
        found = element.match(inside, at)
        if not found or "..." in (found[4] or "").split() or re.match(r"""\(['"]""", found[4] or ""):
            return None
        at, text = found.end(), found[4]
        if text is None:
            codes.append(re.sub(r"(?s)\\(.)", r"\1", found[2] or found[3] or ""))
        elif all(re.fullmatch(f"{PLAIN_NUMBER}|True|False", word) for word in text.split()):
            codes += text.split()
        elif text.strip() not in nulls:
            codes.append(text)
    return codes


def read_codes(cell: str) -> list[str] | None:
    """The codes of a list as JSON, PostgreSQL, Python, NumPy or R write it, or between separators. None if it is damaged."""
    if cell in ("set()", "frozenset()", "character(0)", "integer(0)"):
        return []
    call = re.fullmatch(r"(?s)frozenset\((.*)\)|array\((.*\]),.*\)|array\((.*)\)|c(\(.*,.*)|ARRAY(\[.*)", cell)
    text = call[call.lastindex or 0] if call else cell
    opening, rest = text[:1], text[1:].strip()
    if closing := {"[": "]", "{": "}", "(": ")"}.get(opening):
        try:
            elements = json.loads(text)
        except ValueError:
            elements = None
        if isinstance(elements, list) and all(each is None or isinstance(each, str) for each in elements):
            return [each for each in elements if each]
        is_quoted, (head, _, tail) = rest.startswith(('"', "'", "np.")), rest.partition(closing)
        # A code may begin with brackets of its own, as `[X]Depression` and `(other)` do.
        if is_quoted or not tail or opening in head:
            if rest.endswith(closing) and (opening != "(" or is_quoted or rest == ")" or "," in rest):
                return read_elements(rest[:-1], list_nulls(cell))
            if opening != "(" or is_quoted:
                return None
    parts = [part.split(",") for part in re.split(r"[;|\n\r\t]", cell)]
    return [re.sub(r"""(?s)^(['"])(.*)\1$""", r"\2", code.strip()) if len(part) > 1 else code for part in parts for code in part]


def split_codes(cell: str, feature: Json) -> dict[str, float]:
    """Returns each code and its prefixes of up to five characters, with their weights."""
    codes: set[str] = set()
    for text in read_codes(cell) or []:
        code = unicodedata.normalize("NFKC", text.strip()).lower()
        code = code.replace(".", "") if feature["terms"] == "codes" else code
        codes.update(code.split() if all(re.search("[0-9]", word) for word in code.split()) else [code])
    terms = []
    for code in sorted(codes, key=hash_term)[: feature["max_words"]]:
        has_levels = re.search("[0-9]", code) and " " not in code
        terms += [code, *(code[:length] for length in range(1, 6) if has_levels)]
    return dict.fromkeys(terms, 1.0)


def hash_term(term: str) -> int:
    code = 0xCBF29CE484222325  # FNV-1a
    for byte in term.encode():
        code = (code ^ byte) * 0x100000001B3 % 2**64
    return code


def lists_codes(feature: Json) -> bool:
    return feature.get("terms") in ("codes", "codes_with_dots")


def hash_words(text: str, feature: Json) -> dict[int, float]:
    """The weight of each bucket that a cell uses."""
    if lists_codes(feature):
        terms = list(split_codes(text, feature).items())
    else:
        terms = list(dict(split_words(text, feature.get("terms") == "words")).items())[: feature["max_words"]]
    buckets: dict[int, float] = {}
    for term, weight in terms:
        code = hash_term(term)
        bucket = (code >> 32 ^ code) % 2**32 % feature["buckets"]
        buckets[bucket] = buckets.get(bucket, 0) + weight
    return buckets


# The spellings of values


def fold(text: str) -> str:
    return " ".join(unicodedata.normalize("NFKC", text).translate(TYPOGRAPHY).lower().split())


def parse_number(text: str, mark: str) -> float | None:
    """A number with this decimal mark, which may have thousands separators and a percent sign."""
    if re.search("[\xb2\xb3\xb9\u2070-\u209f\u2460-\u24ff]", text):
        return None  # A footnote mark is no digit.
    text = unicodedata.normalize("NFKC", text).replace("\u2212", "-").replace("\u2019", "'").removesuffix("%").strip()
    group = "[, ']" if mark == "." else "[. ']"
    if re.fullmatch(rf"[-+]?([0-9]+|[1-9][0-9]{{0,2}}({group}[0-9]{{3}})+)([{mark}][0-9]+)?([eE][-+]?[0-9]+)?", text):
        text = re.sub(group, "", text).replace(",", ".")
    elif mark != "." or not re.fullmatch(PLAIN_NUMBER, text):
        return None
    return float(text) if math.isfinite(float(text)) else None


def to_key(text: str) -> str | float:
    """What all spellings of a value have in common. A text such as 12E4 may be a code, and is no number."""
    number = parse_number(text, ".")
    is_exact = number is not None and abs(number) < 2**53 and not re.search("[eE%]", text)
    is_ambiguous = "," in text and parse_number(text, ",") is not None
    return number if number is not None and is_exact and not is_ambiguous else fold(text)


class Values:
    """Finds a cell among listed values: exactly, then in any case or notation, and then as yes or no."""

    def __init__(self, values: list[str]) -> None:
        self.exact = {value.strip(): at for at, value in reversed(list(enumerate(values)))}
        self.by_key: dict[str | float, list[str]] = {}
        for value in self.exact:
            self.by_key.setdefault(to_key(value), []).append(value)
        no, yes = self.find_boolean(False), self.find_boolean(True)
        is_pair = len(self.exact) == 2 or sum(value.lower() in YES_OR_NO for value in self.exact) == 2
        has_booleans = len(self.exact) == 1 or (is_pair and no is not None and yes is not None)
        self.booleans = {False: no if len(self.exact) > 1 else None, True: yes} if has_booleans else {}

    def find_boolean(self, wanted: bool) -> int | None:
        found = [value for value in self.exact if BOOLEANS.get(value.lower()) is wanted]
        found = found if len(found) == 1 else [value for value in found if value.lower() in YES_OR_NO]
        return self.exact[found[0]] if len(found) == 1 else None

    def find(self, text: str) -> int | None:
        if not text or text in self.exact:
            return self.exact[text] if text else None
        key = to_key(text)
        if spellings := self.by_key.get(key):
            if len(spellings) > 1 and isinstance(key, float):
                spellings = [value for value in spellings if value == repr(key).removesuffix(".0")]
            return self.exact[spellings[0]] if len(spellings) == 1 else None
        truth = BOOLEANS.get(text.strip().lower())
        return None if truth is None else self.booleans.get(truth)


class Column:
    """Reads the cells of one feature: first by the rule of a simulation's mapping, and then by the markers and codes of a card."""

    def __init__(self, feature: Json, card: Json, rule: Json, markers: list[str]) -> None:
        of_kind = " scale offset" if feature["kind"] == "numeric" else ""
        known = "from missing" if lists_codes(feature) else f"from missing values default keep_others{of_kind}"
        check_keys(rule, known, f"reading.tables.columns.{feature['column']}")
        self.rule, self.source = rule, str(rule.get("from", feature["column"]))
        self.mapped = {code.strip(): value for code, value in rule.get("values", {}).items()}
        self.mapped_index, markers = Values(list(self.mapped)), [*markers, *(text.strip() for text in rule.get("missing", []))]
        place = f"reading.card.columns.{feature['column']}"
        category, number = card.get("category", {}), card.get("number", {})
        check_keys(card, "missing category number codes", place)
        self.valid = card.get("codes", {})
        check_keys(category, "values codes", f"{place}.category")
        check_keys(number, "min max coded", f"{place}.number")
        self.feature, self.markers, self.listed = feature, markers, Values(feature.get("values", []))
        self.values, codes = category.get("values", []), category.get("codes", [])
        self.value_index, self.code_index = Values(self.values), Values(codes)
        # A reading is the text or the number that replaces a cell, or None for a cell that stays as it is.
        readings = [*((text, "") for text in card.get("missing", [])), *zip(codes, self.values), *number.get("coded", {}).items()]
        readings += [(value, None) for value in self.values]
        self.by_text = {text.strip(): reading for text, reading in reversed(readings)}
        self.by_key: dict[str | float, Any] = {}
        for text, reading in self.by_text.items():
            self.by_key[to_key(text)] = reading if self.by_key.get(to_key(text), reading) == reading else None
        self.has_dates = any(re.fullmatch(DATE_OR_TIME, text) for text in [*self.by_text, *self.listed.exact])

    def read(self, text: str, marks: DecimalMarks) -> Any:
        """Returns an entry of a Record. Raises ValueError if the cell cannot be read."""
        if text in self.markers:
            return None
        if self.mapped and text:
            text, marks = self.map_code(text), DecimalMarks({"."}, []) if text in self.mapped else marks
        is_known = text in self.by_text or text in self.listed.exact
        if self.has_dates and not is_known and self.feature["kind"] != "words" and re.fullmatch(DATE_OR_TIME, text):
            raise ValueError("has a date or time that the model does not list in this spelling: write it as the model does, or leave it empty")
        number = marks.parse(text) if self.feature["kind"] == "numeric" and text not in self.by_text else None
        is_marker = any(to_key(marker) == number and not re.match("-?0[0-9]", marker) for marker in self.markers)
        if is_marker and not self.mapped:
            return None
        if self.rule.keys() & {"scale", "offset"} and (number := self.read_number(text, marks)) is not None:
            number = number * self.rule.get("scale", 1) + self.rule.get("offset", 0)
            text = repr(number)
        reading = self.translate(text, number)
        cell = text if reading is None else reading
        if self.feature["kind"] == "numeric":
            return number if reading is None and number is not None else self.read_number(cell, marks)
        cell = cell if isinstance(cell, str) else text
        if self.feature["kind"] == "category":
            return self.listed.find(cell)
        cell = cell.strip() if lists_codes(self.feature) else cell
        if lists_codes(self.feature) and read_codes(cell) is None:
            raise ValueError("has a list that is nested or cut off: write its codes between semicolons")
        if cell.lower() in MISSING:
            return None
        if self.valid and not all(map(self.is_valid, read_codes(cell) or [])):
            raise ValueError("has a code that the model's card does not allow: use the coding system of the training data")
        return cell

    def is_valid(self, code: str) -> bool:
        """Whether the card lists a code, or its pattern matches it."""
        code, pattern = code.strip(), self.valid.get("pattern")
        is_listed = code.lower() in map(str.lower, self.valid.get("values", []))
        return not code or is_listed or bool(pattern and re.fullmatch(pattern, code, re.IGNORECASE))

    def map_code(self, text: str) -> str:
        """Applies the mapping's table of values. Other spellings match only if unlisted codes become missing."""
        if self.rule.get("keep_others") or "default" in self.rule:
            return str(self.mapped.get(text, self.rule.get("default", text)))
        found = self.mapped_index.find(text)
        return "" if found is None else str(list(self.mapped.values())[found])

    def translate(self, text: str, number: float | None) -> Any:
        """Returns the card's reading of a cell."""
        if text in self.by_text or not self.by_text:
            return self.by_text.get(text)
        number = parse_number(text, ".") if number is None else number
        if number is not None:
            return self.by_key.get(number)
        if (reading := self.by_key.get(to_key(text))) is not None:
            return reading
        code = self.code_index.find(text) if self.value_index.find(text) is None else None
        return None if code is None else self.values[code]

    @staticmethod
    def read_number(cell: str | float, marks: DecimalMarks) -> float | None:
        if not isinstance(cell, str):
            return cell
        # Spreadsheets write an error such as #DIV/0!, or a dash, for a missing number.
        if cell.lower() in MISSING or re.fullmatch(r"#.*|[!-/:-@\[-`{-~]+", cell):
            return None
        number = BOOLEANS.get(cell.lower()) if cell.isalpha() and len(cell) > 1 else marks.parse(cell)
        if number is None:
            raise ValueError("is not a number that this script reads: write a plain number, or leave the cell empty")
        return float(number)


class DecimalMarks:
    """Parses the numbers of one column. Only the model's own decimal mark settles a cell such as 1,234."""

    def __init__(self, trained: set[str], cells: Iterable[str]) -> None:
        readable = ([mark for mark in ".," if parse_number(cell, mark) is not None] for cell in cells)
        shown = {marks[0] for marks in readable if len(marks) == 1}
        self.is_mixed, self.is_known = len(shown) > 1, bool(trained)
        self.expected = shown | (trained or {"."})

    def parse(self, text: str) -> float | None:
        numbers = {number for mark in ".," if (number := parse_number(text, mark)) is not None}
        if self.is_mixed and numbers and re.search("[.,]", text):
            raise ValueError("is in a column with both decimal points and decimal commas: use one of them")
        if len(numbers) < 2:
            return next(iter(numbers), None)
        if len(self.expected) > 1 or ("," in text and not self.is_known):
            raise ValueError("may have a decimal mark or a thousands separator: write the column with decimal points, and without separators")
        return parse_number(text, next(iter(self.expected)))


# Tables


def decode(content: bytes, encoding: str | None) -> str:
    """A table's text. ``encoding`` is that of the training tables."""
    is_wide = content.startswith((codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE))
    for name in ["utf-16"] if is_wide else ["utf-8-sig", *filter(None, [encoding])]:
        try:
            # Tributary reads Latin-1 as its superset, as browsers do.
            return content.decode("cp1252" if codecs.lookup(name).name == "iso8859-1" else name)
        except (UnicodeError, LookupError):
            continue
    refuse("the table is not text in UTF-8: save it as CSV in that encoding")


def find_column(header: list[str], column: str) -> list[int]:
    exact = [at for at, name in enumerate(header) if name.strip() == column.strip()]
    return exact or [at for at, name in enumerate(header) if fold(name) == fold(column)]


def look_up(by_column: Json, column: str) -> Any:
    return next((list(by_column.values())[at] for at in find_column(list(by_column), column)), {})


def find_header(lines: list[str], columns: list[str], tables: Json) -> tuple[int, str, list[str]]:
    """The number of lines above the header, the delimiter and the header with which the most of these columns are found."""
    starts = [int(lines[0].startswith("sep=")), tables.get("lines_above") or 0]
    choices = itertools.product(starts, [*",;\t|", *(tables.get("delimiter") or "")])
    headers = [(start, each, next(csv.reader(lines[start : start + 1], delimiter=each), [])) for start, each in choices]
    return max(headers, key=lambda header: sum(bool(find_column(header[2], column)) for column in columns))


def split_table(text: str, columns: list[str], tables: Json) -> list[tuple[int, list[str]]]:
    """Each row's line, and its cells in these columns. ``tables`` has the settings of the training tables."""
    csv.field_size_limit(2**31 - 1)
    if not text.strip():
        refuse("the table is empty: give a CSV file on standard input")
    lines = list(io.StringIO(text, newline=""))
    start, delimiter, header = find_header(lines, columns, tables)
    positions = [find_column(header, column) for column in columns]
    for column, found in zip(columns, positions):
        if not found and tables.get("layout"):
            cannot_apply("the model's layout of fixed-width text (reading.tables.layout)")
        if len(found) != 1:
            refuse(f"the table's first line must name the column {column!r} once: use the column names of the model's job, and no title lines")
    reader, rows = csv.reader(lines[start:], delimiter=delimiter, strict=True), []
    try:
        header = next(reader)  # A name may span several lines.
        for cells in reader:
            if len(cells) < 2 <= len(header) and not "".join(cells).strip():
                continue
            cells = cells or [""]
            if len(cells) != len(header):
                refuse(f"line {start + reader.line_num} has {len(cells)} cells, but the header has {len(header)}: correct it, or quote its texts")
            rows.append((start + reader.line_num, [cells[found[0]].strip(" \t\n\r\f") for found in positions]))
    except csv.Error as error:
        refuse(f"line {start + reader.line_num} is not valid CSV ({error}): correct its quotes")
    return rows


class Reader:
    """Reads tables by the rules in a model's metadata."""

    def __init__(self, metadata: dict[str, str], features: list[Json]) -> None:
        rules = json.loads(metadata.get("tributary.reading", "{}"))
        self.tables, card = rules.get("tables") or {}, rules.get("card", {})
        check_keys(rules, KNOWN_KEYS["reading"], "reading")
        check_keys(card, "columns", "reading.card")
        check_keys(self.tables, KNOWN_KEYS["tables"], "reading.tables")
        self.notations = json.loads(metadata.get("tributary.notations", "[]"))
        for notation in self.notations:
            check_keys(notation, "decimal columns", "notations")
            for name, own in notation.get("columns", {}).items():
                check_keys(own, "decimal date first_year truth", f"notations.columns.{name}")
                if own.get("date") and any(fold(feature["column"]) == name for feature in features):
                    cannot_apply(f"the date format of the column {name!r}")
        cards, self.columns = card.get("columns", {}), []
        for feature in features:
            for key, known in KNOWN_VALUES.items():
                if feature.get(key, known[0]) not in known:
                    cannot_apply(f"a feature whose {key} is {feature[key]!r}")
            name = feature["column"]
            check_keys(feature, KNOWN_KEYS[feature["kind"]], f"data.features.{name}")
            rule = look_up(self.tables.get("columns") or {}, name)
            if not isinstance(rule, dict):
                cannot_apply(f"the model's setting reading.tables.columns.{name}")
            self.columns.append(Column(feature, look_up(cards, name), rule, self.list_markers(rule.get("from", name))))
        if differing := [name for name in rules.get("differing", []) if any(name == feature["column"] for feature in features)]:
            warn(f"the agencies' cards have different codes or missing-value markers for {differing}, so only those that they share are applied")

    def list_markers(self, column: str) -> list[str]:
        """The entries of `--missing`, which are `TEXT` for all columns, or `COLUMN=TEXT`."""
        markers = []
        for entry in self.tables.get("missing", []):
            signs = [at for at, character in enumerate(entry) if character == "="]
            markers += [entry.strip(), *(entry[at + 1 :].strip() for at in signs if fold(entry[:at]) == fold(column))]
        return markers

    def list_marks(self, column: str) -> set[str]:
        """The decimal marks that the training tables had in a column."""
        marks = [each.get("columns", {}).get(fold(column), {}).get("decimal") or each.get("decimal") for each in self.notations]
        return set(filter(None, marks or [self.tables.get("decimal")]))

    def read(self, text: str) -> list[Record]:
        rows = split_table(text, [column.source for column in self.columns], self.tables)
        records: list[Record] = [[] for _ in rows]
        for at, column in enumerate(self.columns):
            name, kind, unlisted = column.source, column.feature["kind"], 0
            numbers = {cells[at] for _, cells in rows if kind == "numeric"} - {*column.markers, *column.by_text, *column.mapped}
            marks = DecimalMarks(self.list_marks(name), numbers)
            for record, (line, cells) in zip(records, rows):
                try:
                    record.append(column.read(cells[at], marks))
                except ValueError as problem:
                    refuse(f"line {line}: the cell of the column {name!r} {problem}")
                if kind == "category" and record[at] is None and cells[at].lower() not in MISSING and cells[at] not in column.markers:
                    unlisted += column.translate(cells[at], None) != ""
            if unlisted:
                warn(f"{unlisted} of the {len(rows)} cells of the column {name!r} are not among the model's values, and count as missing")
        return records


# The shared model


@dataclass
class Task:
    """One question: yes or no, with one output, or a choice among classes."""

    target: int
    position: int
    outputs: slice
    width: int


def list_targets(data: Json) -> list[Json]:
    return list(data["label"].get("targets", [data["label"]]))


def list_outputs(target: Json) -> list[str]:
    return list(target.get("classes") or target.get("codes") or [target["column"]])


def list_tasks(data: Json) -> list[Task]:
    tasks, end = [], 0
    for index, target in enumerate(list_targets(data)):
        for position, width in enumerate([len(target["classes"])] if "classes" in target else [1] * len(list_outputs(target))):
            tasks.append(Task(index, position, slice(end, end + width), width))
            end += width
    return tasks


def list_columns(data: Json) -> list[tuple[str, bool]]:
    """Each output's column, and whether the model predicts it. It does not predict a target that no agency offered."""
    if "targets" not in data["label"]:
        return [(name, True) for name in data["label"].get("classes", ["probability"])]
    return [
        (target["column"] if "positive" in target else f"{target['column']}={name}", target["column"] not in data.get("unoffered_targets", []))
        for target in list_targets(data)
        for name in list_outputs(target)
    ]


def count_inputs(feature: Json) -> int:
    return int(feature.get("buckets") or len(feature.get("values", [0])))


def scale_number(value: float, feature: Json) -> float:
    """Maps the feature's bounds to -1 and 1."""
    transform = math.log1p if feature.get("transform") == "log1p" else float
    low, value, high = map(transform, (feature["min"], min(max(value, feature["min"]), feature["max"]), feature["max"]))
    return 2 * (value - low) / (high - low) - 1


def is_standardised(feature: Json) -> bool:
    return bool(feature["kind"] == "numeric" and feature.get("scaling", "standard") == "standard")


def encode(record: Record, features: list[Json], scales: Json) -> Any:
    """The shared model's inputs. ``scales`` has an entry for each standardised number, and then one for each bucket."""
    moments, first_bucket, inputs = zip(scales["mean"], scales["inverse_sd"]), sum(map(is_standardised, features)), []
    for cell, feature in zip(record, features):
        own = numpy.zeros(count_inputs(feature))
        if feature["kind"] == "words":
            for bucket, weight in hash_words(cell or "", feature).items():
                own[bucket] = weight * scales["inverse_sd"][first_bucket + bucket]
            own *= feature["norm"] / (numpy.linalg.norm(own) or 1)
            first_bucket += len(own)
        elif feature["kind"] == "numeric":
            mean, inverse_sd = next(moments) if is_standardised(feature) else (0, 1)
            own[0] = 0 if cell is None else min(max((scale_number(cell, feature) - mean) * inverse_sd, -6), 6)
        elif cell is not None:
            own[cell] = 1
        inputs.append(own)
    return numpy.concatenate(inputs)


def to_probabilities(logits: Any) -> Any:
    """The probability of a task's yes, or of each of its classes."""
    return numpy.exp(logits - (numpy.logaddexp.reduce(logits) if len(logits) > 1 else numpy.logaddexp(0, logits)))


def unpack(content: bytes) -> tuple[dict[str, str], dict[str, Any]]:
    """The metadata and the tensors of a safetensors file."""
    end = 8 + int.from_bytes(content[:8], "little")
    header, body = json.loads(content[8:end]), memoryview(content)[end:]
    metadata, types = header.pop("__metadata__"), {"F32": "<f4", "U8": "u1"}
    check_keys({key.removeprefix("tributary."): 1 for key in metadata if key.startswith("tributary.")}, KNOWN_KEYS["metadata"], "tributary")
    if metadata["tributary.format"] != FORMAT:
        cannot_apply(f"a model of the format {metadata['tributary.format']!r}")
    model, data = json.loads(metadata["tributary.model"]), json.loads(metadata["tributary.data"])
    if model["family"] != "mlp":
        cannot_apply(f"a model of the family {model['family']!r}")
    if "tributary.personal" in metadata and "tributary.agency" not in metadata:
        refuse("the model lacks its personalised parameters, which stay at each agency: use the file of `tributary node model export`")
    check_keys(model, KNOWN_KEYS["model"], "model")
    check_keys(data, KNOWN_KEYS["data"], "data")
    if "targets" in data["label"]:
        check_keys(data["label"], "targets", "data.label")
    for target in list_targets(data):
        if "duration" in target or not {"positive", "classes", "codes"} & set(target):
            cannot_apply(f"a model that predicts a number or a time, as for {target['column']!r}")
        check_keys(target, KNOWN_KEYS["target"], "data.label")
    return metadata, {name: numpy.frombuffer(body[slice(*at["data_offsets"])], types[at["dtype"]]).reshape(at["shape"]) for name, at in header.items()}


class SharedModel:
    """A linear model or perceptron, as a job has released it."""

    def __init__(self, metadata: dict[str, str], tensors: dict[str, Any]) -> None:
        self.data, self.scales = json.loads(metadata["tributary.data"]), json.loads(metadata["tributary.normalisation"])
        check_keys(self.scales, "mean inverse_sd", "normalisation")
        self.tasks, count = list_tasks(self.data), len(json.loads(metadata["tributary.model"])["hidden"]) + 1
        self.layers = [(tensors.pop(f"layers.{at}.weight"), tensors.pop(f"layers.{at}.bias")) for at in range(count)]
        for name in tensors:
            cannot_apply(f"the model's tensor {name!r}")

    def predict(self, record: Record) -> Any:
        values = encode(record, self.data["features"], self.scales)
        for at, (weights, biases) in enumerate(self.layers):
            values = values.clip(0) if at else values
            used = values.nonzero()[0]
            values = weights[:, used] @ values[used] + biases
        return numpy.concatenate([to_probabilities(values[task.outputs]) for task in self.tasks])

    def score(self, record: Record) -> Any:
        """The logits that an adapted model reads. Like Tributary, it derives them from probabilities of 32 bits."""
        probabilities, scores = self.predict(record).astype("f4"), []
        for task in self.tasks:
            own = probabilities[task.outputs]
            if task.width == 1:
                scores.append(numpy.log(own.clip(1e-7) / (1 - own).clip(1e-7)))
            else:
                scores.append(numpy.log(own.clip(1e-20)) - numpy.log(own.clip(1e-20)).mean())
        return numpy.concatenate(scores).astype(float)


# Adapted models


@dataclass
class Regression:
    """An agency's correction of one task. The classes that are not in ``classes`` share the last row of ``weights``."""

    weights: Any
    biases: Any
    classes: Any
    reads_tasks: bool
    evidence: Any


class AdaptedModel:
    """A shared model with an agency's own regression for each task, which reads the words in more buckets."""

    def __init__(self, metadata: dict[str, str], tensors: dict[str, Any]) -> None:
        header = json.loads(metadata["tributary.regression"])
        check_keys(header, "version records", "regression")
        if header["version"] != 1:
            cannot_apply(f"an adapted model of version {header['version']}")
        self.shared_metadata, shared_tensors = unpack(tensors.pop("shared").tobytes())
        self.shared, self.data = SharedModel(self.shared_metadata, shared_tensors), json.loads(metadata["tributary.data"])
        self.tasks, self.weight, self.means = list_tasks(self.data), tensors.pop("weight")[0], tensors.pop("means")
        self.factors = {name: tensors.pop(f"factors.{name}").astype(float) for name in ("inputs", "shared", "titles", "tasks")}
        self.regressions = [self.take_regression(tensors, f"tasks.{index}.") for index in range(len(self.tasks))]
        for name in tensors:
            cannot_apply(f"the model's tensor {name!r}")
        self.shared_outputs = self.match_shared_tasks()
        self.features = self.widen(self.data["features"])
        self.starts = [0, *itertools.accumulate(map(count_inputs, self.features))]
        if self.starts[-1] != len(self.factors["inputs"]):
            cannot_apply("an adapted model with further inputs")
        # The regressions have a weight only for the inputs that the agency has used.
        self.positions, self.width = numpy.cumsum(self.factors["inputs"] != 0) - 1, numpy.count_nonzero(self.factors["inputs"])
        self.norms, self.titles = self.list_norms(), self.index_titles()
        self.is_class = numpy.array([task.width > 1 for task in self.tasks for _ in range(task.width)])

    @staticmethod
    def take_regression(tensors: dict[str, Any], prefix: str) -> Regression | None:
        if prefix + "weights" not in tensors:
            return None
        weights, biases, classes, reads_tasks = (tensors.pop(prefix + name) for name in ("weights", "biases", "classes", "reads_tasks"))
        evidence = tensors.pop(prefix + "evidence", None)
        return Regression(weights.reshape(len(biases), -1), biases, classes.astype(int), bool(reads_tasks[0]), evidence)

    @staticmethod
    def widen(features: list[Json]) -> list[Json]:
        """Divides the inputs that remain of 160,000 among the columns of words."""
        spare = max(160_000 - sum(map(count_inputs, features)), 0) // max(sum(each["kind"] == "words" for each in features), 1)
        return [each | {"buckets": min(each["buckets"] + spare, 65_536)} if each["kind"] == "words" else each for each in features]

    def match_shared_tasks(self) -> list[slice]:
        """The shared model's outputs for each task. They lack the agency's own classes, and are empty for its own tasks."""
        is_predicted = [predicted and len(self.factors["shared"]) > 0 for _, predicted in list_columns(self.shared.data)]
        known = {(task.target, task.position): task for task in self.shared.tasks if is_predicted[task.outputs.start]}
        found = [known.get((task.target, task.position)) for task in self.tasks]
        return [shared.outputs if shared and shared.width <= task.width else slice(0) for shared, task in zip(found, self.tasks)]

    def list_norms(self) -> list[float]:
        """The norm of each column of words or categories. The first column of words has 1, and the others 0.4 together."""
        kinds = [feature["kind"] for feature in self.features]
        first = kinds.index("words") if "words" in kinds else None
        others = len(kinds) - kinds.count("numeric") - (first is not None)
        return [1 if at == first else (1 if first is None else 0.4) / math.sqrt(others or 1) for at in range(len(kinds))]

    def index_titles(self) -> dict[int, list[tuple[int, float]]]:
        """For each word of the first text: the outputs whose title has it, with its share of that title's norm."""
        texts = [at for at, feature in enumerate(self.features) if feature["kind"] == "words" and not lists_codes(feature)]
        targets, titles = list_targets(self.data), dict[int, list[tuple[int, float]]]()
        if not texts or (len(targets) == 1 and "positive" in targets[0] and not targets[0].get("titles")):
            return titles
        pairs = (pair for target in targets for pair in itertools.zip_longest(target.get("titles", []), list_outputs(target)))
        for output, (title, name) in enumerate(pairs):
            inputs = [self.starts[texts[0]] + bucket for bucket in hash_words(title or name, self.features[texts[0]])]
            factors = self.factors["inputs"][inputs]
            for at, factor in zip(inputs, factors / (numpy.linalg.norm(factors) or 1)):
                titles.setdefault(at, []).append((output, factor))
        return titles

    def encode(self, record: Record) -> dict[int, float]:
        """The agency's own inputs that are not zero."""
        inputs, factors = {}, self.factors["inputs"]
        for cell, feature, start, norm in zip(record, self.features, self.starts, self.norms):
            if feature["kind"] == "numeric":
                absent = self.means[start] if is_standardised(feature) else 0
                inputs[start] = factors[start] * (absent if cell is None else scale_number(cell, feature))
            elif cell is not None:
                used = [start + at for at in (hash_words(cell, feature) if feature["kind"] == "words" else [cell])]
                inputs.update(zip(used, factors[used] * norm / (numpy.linalg.norm(factors[used]) or 1)))
        return {at: value for at, value in inputs.items() if value}

    def score_titles(self, inputs: dict[int, float]) -> Any:
        """Each output's logit for the cosine between its title and the text, and for the share of the title that the text has."""
        cosines, shares = numpy.zeros((2, len(self.is_class)))
        for at, value in inputs.items():
            for output, share in self.titles.get(at, []):
                cosines[output] += value * share
                shares[output] += share**2
        return numpy.where(self.is_class, 20 * cosines + 3 * shares**2, 5 * cosines + 1.5 * shares**2)

    def compute_logits(self, index: int, inputs: dict[int, float], scores: dict[str, Any]) -> Any:
        """A task's logits, from the scores of the shared model, of the titles, and of the tasks with many labels."""
        task, regression = self.tasks[index], self.regressions[index]
        shared, titles = scores["shared"][self.shared_outputs[index]], scores["titles"][task.outputs]
        logits = titles.copy()
        logits[: len(shared)] += (self.weight if regression else 1) * (shared - titles[: len(shared)])
        if not regression:
            return logits
        parts = ([] if len(shared) else ["shared"]) + (["titles", "tasks"] if regression.reads_tasks else [])
        further = numpy.concatenate([[0.3 * titles[0] if task.width == 1 else 0], *(scores[part] * self.factors[part] for part in parts)])
        corrections = regression.weights[:, self.positions[list(inputs)]] @ numpy.array(list(inputs.values()))
        corrections += regression.weights[:, self.width :] @ further + regression.biases
        is_listed, own = regression.classes < task.width, corrections[: len(regression.classes)]
        listed = numpy.full(task.width, corrections[len(own)] if len(corrections) > len(own) else 0.0)
        listed[regression.classes[is_listed]] = own[is_listed]
        logits = numpy.concatenate([logits + listed, own[~is_listed]])
        return (logits if regression.evidence is None else restore_shared(regression.evidence, shared, logits))[: task.width]

    def predict(self, record: Record) -> Any:
        inputs = self.encode(record)
        scores = {"shared": self.shared.score(record)[: len(self.factors["shared"])], "titles": self.score_titles(inputs)}
        scores["tasks"], logits = numpy.zeros(len(self.is_class)), {}
        for index, regression in enumerate(self.regressions):
            if regression and not regression.reads_tasks:
                logits[index] = scores["tasks"][self.tasks[index].outputs] = self.compute_logits(index, inputs, scores)
        ordered = (logits[index] if index in logits else self.compute_logits(index, inputs, scores) for index in range(len(self.tasks)))
        return numpy.concatenate([to_probabilities(each) for each in ordered])


def restore_shared(evidence: Any, shared: Any, logits: Any) -> Any:
    """Moves logits towards the shared ones where the agency has few cases. ``evidence`` is the share of its own probability."""
    if len(logits) == 1:
        yes, no = (evidence * to_probabilities(sign * logits) + (1 - evidence) * to_probabilities(sign * shared) for sign in (1, -1))
        return numpy.log(yes.clip(1e-20)) - numpy.log(no.clip(1e-20))
    own, shared = (numpy.exp(each - numpy.logaddexp.reduce(each)).clip(1e-20) for each in (logits, shared))
    uncertain = (evidence < 1).nonzero()[0]
    mixed = evidence[uncertain] * own[uncertain] + (1 - evidence[uncertain]) * shared[uncertain]
    own *= max(1 - mixed.sum(), 2**-23) / (numpy.delete(own, uncertain).sum() or 1)
    own[uncertain] = mixed
    return numpy.log(own.clip(1e-20))


def predict(path: Path, table: bytes) -> list[list[Any]]:
    """The header, and the probabilities of each row."""
    metadata, tensors = unpack(path.read_bytes())
    model = AdaptedModel(metadata, tensors) if "tributary.regression" in metadata else SharedModel(metadata, tensors)
    reader, columns = Reader(metadata, model.data["features"]), list_columns(model.data)
    records = reader.read(decode(table, reader.tables.get("encoding")))
    stated = model.shared_metadata | metadata if isinstance(model, AdaptedModel) else metadata
    for key in ("adapted", "few_labels", "missing_targets", "working_state"):
        if text := stated.get(f"tributary.{key}"):
            warn("".join(filter(str.isprintable, text)))
    # An apostrophe keeps a spreadsheet from running a name as a formula.
    header = ["'" + name if re.match("[-=+@\t\r]", name) and not re.fullmatch(PLAIN_NUMBER, name) else name for name, _ in columns]
    rows = (zip(model.predict(record).astype("f4"), columns) for record in records)
    return [header, *([value if is_predicted else None for value, (_, is_predicted) in row] for row in rows)]


def main() -> None:
    if len(sys.argv) != 2 or sys.argv[1].startswith("-"):
        refuse("expected one model: python words.py model.safetensors < table.csv > predictions.csv")
    path = Path(sys.argv[1])
    try:
        rows = predict(path / "model.safetensors" if path.is_dir() else path, sys.stdin.buffer.read())
    except OSError as error:
        refuse(f"cannot read {error.filename}: {error.strerror}")
    except (ValueError, LookupError, TypeError, AttributeError) as error:
        refuse(f"{path} is damaged, or is no model that this script knows ({type(error).__name__}: {error!s:.100}): export it again")
    with open(sys.stdout.fileno(), "w", encoding="utf-8", newline="", closefd=False) as output:
        csv.writer(output, lineterminator="\n").writerows(rows)


if __name__ == "__main__":
    main()
