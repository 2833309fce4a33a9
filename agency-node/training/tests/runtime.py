"""Tests the transformers trainer's command ``runtime`` with a mock of PyTorch.

Run by agency-node/training/src/remote/python_tests.rs; needs no PyTorch.
"""

from __future__ import annotations

import json
import subprocess
import sys
import tempfile
import unittest
from pathlib import Path
from typing import Any

SOURCE = Path(__file__).resolve().parents[3] / "python/src"

#: Announces its import with the allocator's setting, loads a library, and finds the GPUs that a scheduler has allotted.
TORCH = """
import ctypes, os, types
print(os.environ.get("PYTORCH_CUDA_ALLOC_CONF"))
ctypes.CDLL(os.environ["LIBRARY"])
count = len(os.environ.get("ALLOTTED", ""))
cuda = types.SimpleNamespace(is_available=lambda: count > 0, device_count=lambda: count)
"""

#: The command, without its check for the other packages.
COMMAND = """
from tributary.transformers_trainer import program, runtime
describe = runtime.describe
runtime.describe = lambda looks_for_gpu, _, packages: describe(looks_for_gpu, lambda: None, packages)
program.main()
"""


class RuntimeTest(unittest.TestCase):
    def setUp(self) -> None:
        temporary = tempfile.TemporaryDirectory()
        self.addCleanup(temporary.cleanup)
        self.folder = Path(temporary.name).resolve()
        self.library = self.folder / "libcuda.so.1"
        subprocess.run(["cc", "-shared", "-xc", "/dev/null", "-o", self.library], check=True)

    def ask(self, build: str, tag: str = "manylinux", device: str = "auto", **variables: str) -> tuple[Any, list[str]]:
        """The answer, and what PyTorch printed if it was imported."""
        module = self.folder / "module"
        files = {"torch/__init__.py": TORCH, "torch/version.py": f"__version__ = '2.13'\n{build}"}
        files |= {"torch-2.13.dist-info/WHEEL": f"Tag: {tag}", "torch-2.13.dist-info/METADATA": "Name: torch"}
        for name, text in files.items():
            (module / name).parent.mkdir(parents=True, exist_ok=True)
            (module / name).write_text(text, encoding="utf-8")
        variables |= {"PYTHONPATH": f"{SOURCE}:{module}", "LIBRARY": str(self.library)}
        arguments = ["runtime", "--device", device] if device else []
        command = [sys.executable, "-B", "-S", "-c", COMMAND, *arguments]
        *printed, answer = subprocess.check_output(command, env=variables, text=True).splitlines()
        return json.loads(answer), printed

    def test_pytorch_is_not_imported_if_no_gpu_is_possible(self) -> None:
        for build, device in [("cuda = None", "auto"), ("hip = '7'", "cpu")]:
            answer, printed = self.ask(build, device=device, ALLOTTED="0")
            self.assertEqual((answer["gpus"], printed), (0, []))
            self.assertEqual(answer["libtorch"], str(self.folder / "module/torch/lib"))

    def test_a_driver_on_the_library_path_lets_pytorch_count_the_gpus(self) -> None:
        answer, printed = self.ask("cuda = '13'", LD_LIBRARY_PATH=str(self.folder), ALLOTTED="13")
        self.assertEqual((answer["gpus"], printed), (2, ["expandable_segments:True"]))

    def test_a_build_for_amd_is_asked_with_the_users_allocator(self) -> None:
        answer, printed = self.ask("hip = '7'", PYTORCH_ALLOC_CONF="expandable_segments:False")
        self.assertEqual((answer["gpus"], printed), (0, ["None"]))
        self.assertIn("finds no GPU", answer["problem"])

    def test_a_wrapper_may_drop_the_arguments(self) -> None:
        for device, gpus in [("auto", 1), ("cpu", 0)]:
            self.assertEqual(self.ask("hip = '7'", device="", ALLOTTED="0", TRIBUTARY_REPORT_RUNTIME=device)[0]["gpus"], gpus)

    def test_a_clusters_build_reports_its_libraries(self) -> None:
        self.assertIn(str(self.library), self.ask("", tag="linux", device="cpu")[0]["libraries"])


if __name__ == "__main__":
    unittest.main()
