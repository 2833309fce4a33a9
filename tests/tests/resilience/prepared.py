"""Tests the store of prepared records at real daemons.

Usage: prepared.py PROGRAMS [TEST...], with `benchmarks` on the module path.
"""

import fcntl
import itertools
import os
import shutil
import signal
import sqlite3
import subprocess
import sys
import tempfile
import time
import unittest
from array import array
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager
from pathlib import Path

from scaling import inputs
from scaling.federation import TABLE, Agencies, Preparation
from scaling.table import UNFINISHED_JOB

TEXTS = 1000
TIMEOUT = 120

# The interval at which a node commits the features that it has computed.
COMMIT_SECONDS = 5

# Nodes round their sums at random, so two runs of this job differ by up to about 3e-7 in a parameter.
ROUNDING = 2e-6
EXACT_JOB = (
    "--target label --set privacy={mode='none',clip_norm=1.0,sampling_rate=1.0} "
    "--set training.rounds=2 --set training.seed=1"
)


class StoreTest(unittest.TestCase):
    """A federation whose largest node is observed."""

    programs: Path

    def install(self, width: int) -> None:
        self.folder = Path(self.enterContext(tempfile.TemporaryDirectory()))
        self.agencies = self.enterContext(Agencies(self.programs, self.folder, TIMEOUT))
        self.agencies.install(TABLE, [TEXTS, 100, 100], inputs.write_encoder(self.folder / "base", width))
        self.node = self.agencies.largest
        self.store = self.folder / self.node / "prepared"
        self.addCleanup(lambda: print(*self.agencies.last_words(), sep="\n", file=sys.stderr))
        for name in self.agencies.names:
            # Not looking for trainer programs shortens each start.
            self.agencies.edit(f"{name}/node.toml", "^trainer = .*", 'trainer = "reference"')

    def restart(self) -> None:
        self.agencies.kill(self.node)
        self.agencies.start_node(self.node)

    @contextmanager
    def paused(self) -> Iterator[None]:
        """Stops the node, so that its files do not change."""
        node = self.agencies.running[self.node]
        node.send_signal(signal.SIGSTOP)
        os.waitid(os.P_PID, node.pid, os.WSTOPPED | os.WEXITED | os.WNOWAIT)
        try:
            yield
        finally:
            node.send_signal(signal.SIGCONT)

    def list_files(self) -> list[Path]:
        return list(self.store.glob("features-*/*.db"))

    def read_features(self) -> list[bytes]:
        """Returns the committed rows. It reads a copy, so that it takes none of the node's locks."""
        rows = []
        with tempfile.TemporaryDirectory() as copy:
            shutil.copytree(self.store, copy, dirs_exist_ok=True)
            for file in Path(copy).glob("features-*/*.db"):
                with closing(sqlite3.connect(file)) as database:
                    if database.execute("SELECT name FROM sqlite_master").fetchall():
                        rows += [value for (value,) in database.execute("SELECT value FROM rows ORDER BY id")]
        return rows


class Lifetime(StoreTest):
    def test_features_are_computed_once_and_last_as_long_as_their_records(self) -> None:
        self.install(width=8)
        agencies = self.agencies
        # Only a node that declares many records says that it is preparing them.
        agencies.run_at(self.node, "dataset declare notes --declared-records 1000000")
        agencies.start_nodes()
        study = agencies.open_study()
        agencies.finish(agencies.submit(f"--target label --epsilon 1 --set training.rounds=2 --study {study}"))
        self.assertEqual(agencies.preparations(), [Preparation(TEXTS, 0)])
        features = self.read_features()
        self.assertEqual(self.find_on_disk(features[:20]), features[:20])

        job = self.query_during_preparation(f"{UNFINISHED_JOB} --study {study}")
        self.assertEqual(agencies.wait_for_preparation(2), Preparation(0, TEXTS))
        agencies.wait_for_round(job, 2)
        agencies.hold(job)
        self.restart()
        self.assertEqual(agencies.wait_for_preparation(1), Preparation(0, TEXTS))

        self.rewrite(inputs.change_texts(self.node, TEXTS, 10))
        self.assertEqual(agencies.wait_for_preparation(2), Preparation(10, TEXTS - 10))
        self.assertEqual(self.find_on_disk(features[:20]), features[10:20])
        self.check_backup(features[10:])

        agencies.run("job cancel", job)
        agencies.wait_for_log(self.node, "has ended")
        self.rewrite(itertools.islice(inputs.generate_texts(self.node, TEXTS), 15, None))
        with self.paused():
            self.assertEqual(self.read_features(), features[15:])
        self.assertEqual(self.find_on_disk(features[:20]), features[15:20])

        agencies.run_at(self.node, "dataset withdraw notes --reason ended --yes")
        agencies.wait("the store is empty", lambda: not any(self.store.iterdir()), TIMEOUT)
        agencies.wait("the node closes the store's files", lambda: not self.has_open_files(), TIMEOUT)

    def query_during_preparation(self, options: str) -> str:
        """Submits a job, whose preparation waits for the lock of the stored features until a query is answered."""
        with self.list_files()[0].with_name("lock").open() as lock:
            fcntl.flock(lock, fcntl.LOCK_EX)
            job = self.agencies.submit(options)
            cause = {"cause": "preparing", "agencies": [self.node]}
            self.agencies.wait_for_status(job, "the node prepares", lambda now: cause in now["summary"]["waits"])
            self.agencies.time_query()
            self.agencies.run("query --timeout 2m", "SELECT COUNT(*) FROM notes")
            self.assertEqual(len(self.agencies.preparations()), 1)
            self.assertTrue(self.has_open_files())
        return job

    def rewrite(self, records: Iterator[inputs.Record]) -> None:
        """Changes the source, and waits until the node has replaced its features."""
        [outdated] = self.list_files()
        inputs.write_table(self.agencies.source_path(self.node), records)
        self.agencies.wait("the outdated features are deleted", lambda: not outdated.exists(), TIMEOUT)

    def check_backup(self, features: list[bytes]) -> None:
        self.agencies.run_at(self.node, "backup create --with-keys --out backup")
        backup = (self.folder / "backup").read_bytes()
        self.assertIn(b"SQLite format 3", backup, "a compressed backup cannot be searched")
        self.assertFalse(b"CREATE TABLE rows" in backup or any(row in backup for row in features))

    def find_on_disk(self, rows: list[bytes]) -> list[bytes]:
        """Returns the rows that are in any file of the data directory, even in unused pages."""
        with self.paused():
            content = b"".join(path.read_bytes() for path in self.store.parent.rglob("*") if path.is_file())
        return [row for row in rows if row in content]

    def has_open_files(self) -> bool:
        """Whether the node holds any file of the store, including the unnamed ones."""
        with self.paused():
            descriptors = Path(f"/proc/{self.agencies.process}/fd").iterdir()
            return any(path.readlink().is_relative_to(self.store) for path in descriptors)


class Faults(StoreTest):
    def test_no_fault_of_the_store_changes_the_model(self) -> None:
        # With this width, a preparation lasts long enough to be interrupted.
        self.install(width=384)
        agencies = self.agencies
        for name in agencies.names:
            agencies.edit(f"{name}/policy.toml", r"^modes = \[", 'modes = ["none", ')
        settings = self.folder / self.node / "node.toml"
        with_store = settings.read_text()
        agencies.edit(f"{self.node}/node.toml", r"(^prepared\..*\n)+", "")
        agencies.start_nodes()
        expected = self.train(lambda: None)
        self.assertFalse(self.store.exists())
        self.assertGreater(max(expected), 0)

        settings.write_text(with_store)
        self.restart()
        for fault in (self.kill_and_delete_after_preparation, self.delete_during_preparation):
            self.assert_same_model(self.train(fault), expected)
            shutil.rmtree(self.store, ignore_errors=True)
        if self.mount_small_disk():
            self.assert_same_model(self.train(self.fill_disk), expected)
        agencies.run_at(self.node, "budget verify")

    def train(self, fault: Callable[[], None]) -> array:
        """Returns the parameters of a job without noise, during which a fault occurs."""
        job = self.agencies.submit(EXACT_JOB)
        self.agencies.approve(job)
        fault()
        self.agencies.finish(job)
        self.agencies.run("model export --out model.safetensors", job)
        model = (self.folder / "model.safetensors").read_bytes()
        return array("f", model[8 + int.from_bytes(model[:8], "little") :])

    def assert_same_model(self, actual: array, expected: array) -> None:
        difference = max(abs(one - other) for one, other in zip(actual, expected, strict=True))
        self.assertLess(difference, ROUNDING)

    def kill_and_delete_after_preparation(self) -> None:
        with self.paused_when(self.is_encoding):
            time.sleep(COMMIT_SECONDS)
        with self.paused_when(lambda: bool(self.read_features())):
            committed = len(self.read_features())
            self.restart()
        self.assertLess(committed, TEXTS)
        with self.paused_when(lambda: "accepted job" in self.agencies.read_log(self.node)):
            shutil.rmtree(self.store)
        self.assertEqual(self.agencies.preparations(), [Preparation(TEXTS - committed, committed)])

    def delete_during_preparation(self) -> None:
        with self.paused_when(self.is_encoding):
            self.assertLess(len(self.read_features()), TEXTS)
            shutil.rmtree(self.store)

    def fill_disk(self) -> None:
        with self.paused_when(self.is_encoding), (self.store / "filler").open("wb") as filler:
            os.posix_fallocate(filler.fileno(), 0, shutil.disk_usage(self.store).free)
        self.agencies.wait_for_log(self.node, "disk is full")

    def mount_small_disk(self) -> bool:
        self.store.mkdir()
        mount = ["mount", "-t", "tmpfs", "-o", "size=80m,mode=700", "tmpfs", self.store]
        if subprocess.run(mount, capture_output=True, check=False).returncode:
            print("skipped in part: mounting a small file system needs root")
            return False
        self.addCleanup(subprocess.run, ["umount", "--lazy", self.store], check=True)
        return True

    def is_encoding(self) -> bool:
        return any(file.stat().st_size for file in self.list_files())

    @contextmanager
    def paused_when(self, is_reached: Callable[[], bool]) -> Iterator[None]:
        """Lets the node run in short steps, and keeps it paused once a condition holds."""
        deadline = time.monotonic() + TIMEOUT
        while time.monotonic() < deadline:
            with self.paused():
                if is_reached():
                    yield
                    return
            time.sleep(0.01)
        self.fail(f"the condition was not reached:\n{self.agencies.read_log(self.node)}")


if __name__ == "__main__":
    StoreTest.programs = Path(sys.argv.pop(1)).resolve()
    unittest.main()
