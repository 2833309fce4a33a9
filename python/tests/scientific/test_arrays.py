"""Checks that the programs read arrays as numpy and Arrow wrote them.

Runs the program that is installed with the package, or the one that ``TRIBUTARY_SIMULATE`` names.
"""

import csv
import io
import json
import subprocess
import tempfile
import unittest
from pathlib import Path
from unittest import mock

import numpy
import pandas
import pyarrow
import tributary
from numpy.testing import assert_array_equal
from pyarrow import parquet
from tributary import _arrays, _program

GRID = numpy.arange(5 * 2 * 3 * 4).reshape(5, 2, 3, 4)


class Dataset:
    """Has the name and methods of PyTorch's class, and reuses one buffer."""

    buffer = numpy.zeros(GRID.shape[1:], "int16")

    def __len__(self):
        return len(GRID)

    def __getitem__(self, at):
        self.buffer[:] = GRID[at]
        return self.buffer, at


class Arrays(unittest.TestCase):
    def setUp(self):
        folder = tempfile.TemporaryDirectory()
        self.addCleanup(folder.cleanup)
        self.root = Path(folder.name)
        self.site = self.root / "data" / "north"
        self.site.mkdir(parents=True)

    def read(self, table):
        """The cells of a table by column, from the CSV copy that the programs make of it."""
        copy = self.root / f"{table}.csv"
        command = [_program.find(), "tributary", "catalogue", "tables", table, "--data", self.site.parent, "--pool", copy]
        done = subprocess.run(command, capture_output=True, text=True, check=False)
        if done.returncode:
            raise RuntimeError(done.stderr)
        csv.field_size_limit(1 << 30)
        header, *rows = csv.reader(io.StringIO(copy.read_text()))
        return dict(zip(header, map(list, zip(*rows))))

    def assert_cells(self, cells, expected, name=""):
        assert_array_equal(numpy.array([json.loads(cell) for cell in cells], "float32"), expected.astype("float32"), name)

    def test_every_ordinary_type_and_layout_of_numpy(self):
        arrays = {}
        for code in ("b1", "i1", "i2", "i4", "i8", "u1", "u2", "u4", "u8", "f2", "f4", "f8"):
            values = {"b": GRID % 3, "i": GRID - 60, "u": GRID * 2, "f": numpy.where(GRID == 7, numpy.nan, GRID / 8 - 3)}[code[0]]
            for ends, mark in (("little", "<"), ("big", ">")):
                arrays |= {f"{code}_{ends}_{order}": values.astype(mark + code, order=order) for order in "CF"}
        singles = {
            "name": numpy.array(["é", "bb", "", "007", "x"], ">U3"),
            "whole": numpy.array([-(2**62), -1, 0, 1, 2], ">i8"),
            "real": numpy.array([0.1, numpy.nan, 2, 3, 4], "f4"),
            "day": numpy.array(["2020-02-29", "NaT", "1969-12-31", "2021-01-01", "2021-01-02"], "M8[D]"),
        }
        numpy.savez(self.site / "plain.npz", **arrays, **singles)
        numpy.savez_compressed(self.site / "packed.npz", **arrays, **singles)
        for table in ("plain", "packed"):
            found = self.read(table)
            for name, array in arrays.items():
                self.assert_cells(found[name], array, name)
            self.assertEqual(found["name"], singles["name"].tolist())
            self.assertEqual(found["whole"], singles["whole"].astype(str).tolist())
            self.assertEqual(found["real"][:3], ["0.1", "", "2"])
            self.assertEqual(found["day"][:3], ["2020-02-29", "", "1969-12-31"])

    def test_a_fortran_array_that_takes_several_passes(self):
        large = numpy.asfortranarray(numpy.random.default_rng(1).integers(0, 10, (45, 250, 200)))
        numpy.save(self.site / "large.npy", large)
        self.assert_cells(self.read("large")["x"], large)

    def test_unusable_numpy_files_are_refused_with_the_cause(self):
        numpy.save(self.site / "objects.npy", numpy.array([{}, {}]), allow_pickle=True)
        numpy.savez(self.site / "unequal.npz", x=GRID, y=GRID[:3])
        numpy.save(self.site / "complex.npy", GRID * 1j)
        numpy.save(self.site / "short.npy", GRID)
        (self.site / "short.npy").write_bytes((self.site / "short.npy").read_bytes()[:-1])
        numpy.savez(self.site / "flipped.npz", x=GRID)
        content = bytearray((self.site / "flipped.npz").read_bytes())
        content[500] ^= 1
        (self.site / "flipped.npz").write_bytes(content)
        causes = {"objects": "pickled", "unequal": "has 5 records", "complex": "complex", "short": "length", "flipped": "checksum"}
        for table, cause in causes.items():
            with self.subTest(table), self.assertRaisesRegex(RuntimeError, f"array .*{cause}"):
                self.read(table)
        with self.assertRaisesRegex(ValueError, "pickled"):
            tributary.write_table(self.site / "objects.npy", self.root / "out.parquet")

    def test_every_kind_of_parquet_list(self):
        gaps = numpy.where(GRID % 5 == 0, None, GRID)
        stored = pyarrow.FixedShapeTensorArray.from_numpy_ndarray(GRID).storage
        moved = pyarrow.fixed_shape_tensor(pyarrow.int64(), GRID.shape[1:], permutation=[2, 0, 1])
        columns = {
            "nested": (pyarrow.array(gaps.tolist()), gaps),
            "truths": (pyarrow.array((GRID > 9).tolist()), GRID > 9),
            "fixed": (pyarrow.array(GRID[:, 0].tolist(), pyarrow.list_(pyarrow.list_(pyarrow.uint8(), 4), 3)), GRID[:, 0]),
            "tensor": (pyarrow.FixedShapeTensorArray.from_numpy_ndarray(GRID.astype("f2")), GRID),
            "moved": (pyarrow.ExtensionArray.from_storage(moved, stored), GRID.transpose(0, 3, 1, 2)),
        }
        ragged = [[[1, 2], [3, 4]], [[1], [2, 3, 4]], None, [[1, 2], None], []]
        table = pyarrow.table({"ragged": ragged} | {name: column for name, (column, _) in columns.items()})
        parquet.write_table(table, self.site / "lists.parquet", row_group_size=2)
        found = self.read("lists")
        for name, (_, expected) in columns.items():
            self.assert_cells(found[name], expected, name)
        self.assertEqual(found["ragged"], ["[[1,2],[3,4]]", "[[],[null]]", "", "[[],[null]]", ""])

    @mock.patch.object(_arrays, "ELEMENTS_PER_BATCH", 50)
    def test_write_table_takes_dictionaries_datasets_and_frames(self):
        frame = pandas.DataFrame({"x": list(GRID), "y": range(5)})
        for name, data in {"mapping": {"x": GRID.astype(">f4"), "y": range(5)}, "dataset": Dataset(), "frame": frame}.items():
            described = tributary.write_table(data, self.site / f"{name}.parquet")
            self.assertEqual([(each.shape, each.min, each.max) for each in described.values()], [((2, 3, 4), 0, 119), ((), 0, 4)])
            found = self.read(name)
            self.assert_cells(found["x"], GRID, name)
            self.assertEqual(found["y"], list("01234"))
            self.assertIn("from_records = true", (self.root / f"{name}.card.toml").read_text())

    def test_write_table_keeps_gaps_and_public_bounds(self):
        data = {"x": numpy.ma.masked_equal(GRID, 3), "y": [None, [1, None], [3, 4], None, [5, 6]]}
        tributary.write_table(data, self.site / "gaps.parquet", bounds={"x": (-1, 255), "y": (0, 9)})
        found = self.read("gaps")
        self.assert_cells(found["x"], numpy.where(GRID == 3, numpy.nan, GRID))
        self.assertEqual(found["y"], ["", "[1,null]", "[3,4]", "", "[5,6]"])
        card = (self.root / "gaps.card.toml").read_text()
        self.assertTrue("255" in card and "from_records" not in card, card)

    def test_write_table_refuses_another_shape_and_too_large_a_record(self):
        with self.assertRaisesRegex(ValueError, r"record 2 of column 'x' has the shape \(4, 3, 2\), but the first has \(2, 3, 4\)"):
            tributary.write_table({"x": [GRID[0], GRID[1], GRID[2].T]}, self.site / "bad.parquet")
        with self.assertRaisesRegex(ValueError, "134,217,728 elements"):
            tributary.write_table({"x": numpy.broadcast_to(numpy.uint8(1), (20, 512, 512, 512))}, self.site / "bad.parquet")
        self.assertEqual(list(self.site.iterdir()), [])


if __name__ == "__main__":
    unittest.main()
