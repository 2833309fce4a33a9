"""Writes SAS data sets and catalogs for tests.

pyreadstat has no function for that, but its extension module contains the writers of the ReadStat library.
"""

import ctypes
import struct
from ctypes import c_char, c_char_p, c_double, c_int, c_long, c_size_t, c_void_p

from pyreadstat import _readstat_writer

LIBRARY = ctypes.CDLL(_readstat_writer.__file__)
SINK = ctypes.CFUNCTYPE(ctypes.c_ssize_t, c_void_p, c_size_t, c_void_p)
STRING, DOUBLE = c_int(0), c_int(5)


def create(name, *arguments):
    function = getattr(LIBRARY, f"readstat_{name}")
    function.restype = c_void_p
    return c_void_p(function(*arguments))


def do(name, *arguments):
    code = getattr(LIBRARY, f"readstat_{name}")(*arguments)
    assert code == 0, f"readstat_{name} failed with {code}"


def text(value):
    return c_char_p(value.encode())


def write(path, fill):
    with open(path, "wb") as file:
        sink = SINK(lambda data, size, _: file.write(ctypes.string_at(data, size)))
        writer = create("writer_init")
        do("set_data_writer", writer, sink)
        fill(writer)
        do("end_writing", writer)
        create("writer_free", writer)


def write_data_set(path, columns, formats, kind="sas7bdat", compress=False):
    """A column whose first cell is a text holds texts. In other columns a letter is a special missing value."""

    def fill(writer):
        variables = []
        for name, cells in columns.items():
            is_text = isinstance(cells[0], str)
            variable = create("add_variable", writer, text(name), STRING if is_text else DOUBLE, c_size_t(16 if is_text else 8))
            if name in formats:
                create("variable_set_format", variable, text(formats[name]))
            variables.append((variable, is_text))
        if compress:
            do("writer_set_compression", writer, c_int(1))
        rows = list(zip(*columns.values()))
        do(f"begin_writing_{kind}", writer, None, c_long(len(rows)))
        for row in rows:
            do("begin_row", writer)
            for (variable, is_text), cell in zip(variables, row):
                if cell is None:
                    do("insert_missing_value", writer, variable)
                elif is_text:
                    do("insert_string_value", writer, variable, text(cell))
                elif isinstance(cell, str):
                    do("insert_tagged_missing_value", writer, variable, c_char(cell.encode()))
                else:
                    do("insert_double_value", writer, variable, c_double(cell))
            do("end_row", writer)

    write(path, fill)


def delete_rows(path, rows):
    """Marks rows of a small compressed data set as deleted, as SAS's ``DELETE FROM`` does."""
    content = bytearray(path.read_bytes())
    (page,) = struct.unpack_from("<i", content, 200)
    (count,) = struct.unpack_from("<h", content, page + 36)
    pointers = [page + 40 + 24 * at for at in range(count)]
    # Byte 16 of a pointer is 4 for a compressed row and 5 for a deleted one. The first pointer leads to the row counts.
    row_pointers = [pointer for pointer in pointers if content[pointer + 16] == 4]
    for row in rows:
        content[row_pointers[row] + 16] = 5
    struct.pack_into("<q", content, page + struct.unpack_from("<q", content, pointers[0])[0] + 56, len(rows))
    path.write_bytes(content)


def write_catalog(path, formats):
    """``formats`` maps each SAS format's name to ``{value: label}``. Names of text formats start with ``$``."""

    def fill(writer):
        for name, labels in formats.items():
            label_set = create("add_label_set", writer, STRING if name.startswith("$") else DOUBLE, text(name))
            for code, label in labels.items():
                if isinstance(code, str):
                    create("label_string_value", label_set, text(code), text(label))
                else:
                    create("label_double_value", label_set, c_double(code), text(label))
        do("begin_writing_sas7bcat", writer, None)

    write(path, fill)
