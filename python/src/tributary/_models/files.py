"""A model's file and the documents that travel with it, held in memory. This module runs no program."""

from __future__ import annotations

import json
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING, Any

from .._messages import warn
from .._scenario import temporary_folder

if TYPE_CHECKING:
    from numpy.typing import NDArray

MODEL_FILE, CARD_FILE, CARD_JSON, README = "model.safetensors", "model-card.md", "model-card.json", "README.md"
#: The file beside a custom network that has the weights of the earlier job's model on which it builds.
BASE_FILE = "base.safetensors"
#: The file beside a custom network that has the frozen tensors which travelled with its job.
TENSOR_FILE = "tensors.safetensors"
#: Up to release 0.6.0, these files beside a model had the rules by which its data were read.
SUMMARY_FILE, FILL_VALUES_FILE = "summary.json", "fill-values.json"
DOCUMENTS = (CARD_FILE, CARD_JSON, "privacy-statement.json", README)
#: Says that the model was not current when it was exported.
STATE_FILE = "release-state.json"
ADAPTER_FILES = ("adapter_config.json", "adapter_model.safetensors")
XGBOOST_FILE, CONFIG_FILE = "xgboost.json", "config.json"
#: What tells a generated README from the user's own.
README_MARK = b"<!-- Written by Tributary."

#: Element types of the format that numpy has, too.
TYPES = {"F64": "<f8", "F32": "<f4", "F16": "<f2", "I64": "<i8", "I32": "<i4", "U8": "|u1"}
#: The format's limit on the size of a header.
MAX_HEADER_BYTES = 100_000_000


@dataclass(repr=False)
class ModelFiles:
    """The files of a model as they were when it was read. They outlive their folder, and pickles contain them."""

    #: The model's file.
    path: Path
    #: Its metadata.
    description: dict[str, Any]
    #: The contents of that file and its companions, by name.
    contents: dict[str, bytes]
    _restored: Path | None = None

    @classmethod
    def read(cls, path: Path, copies: Mapping[str, bytes] | None = None) -> ModelFiles:
        """Reads a model's file and its companions, from their folder or from ``copies`` of its files."""
        find = copies.get if copies else lambda name: _read_optional(path.with_name(name))
        content = copies[path.name] if copies else path.read_bytes()
        description = _describe(_parse_header(content, path)[0])
        found = {name: find(name) for name in _companions(description, find)}
        contents = {name: each for name, each in found.items() if each is not None and not _is_own_readme(name, each)}
        return cls(path, description, {**contents, path.name: content})

    def read_tensors(self) -> dict[str, NDArray[Any]]:
        """The parameters by name. Only this method needs numpy."""
        try:
            import numpy
        except ImportError as missing:
            raise ImportError('models need numpy: pip install "tributary-federated[notebook]"') from missing

        content = self.contents[self.path.name]
        header, start = _parse_header(content, self.path)
        header.pop("__metadata__", None)
        elements = memoryview(content)[start:]
        try:
            return {
                name: numpy.frombuffer(elements[slice(*tensor["data_offsets"])], TYPES[tensor["dtype"]]).reshape(tensor["shape"])
                for name, tensor in header.items()
            }
        except (KeyError, TypeError, ValueError) as problem:
            raise ValueError(f"{self.path} is not a safetensors file that this module reads: {problem!r}") from problem

    def parse(self, name: str) -> dict[str, Any]:
        """One of the JSON documents, which is empty if the model came without it."""
        return dict(json.loads(self.contents.get(name, b"{}")))

    def file(self) -> Path:
        """The model's file, or a copy if it or a companion has changed since it was read."""
        return self.path if _holds(self.path.parent, self.contents) else self._copy() / MODEL_FILE

    def folder(self) -> Path:
        """A folder in which the programs find the model."""
        file = self.file()
        return file.parent if file.name == MODEL_FILE else self._copy()

    def save(self, target: Path) -> Path:
        """Writes the files into a folder, in place of an earlier model's."""
        if target.suffix == ".safetensors" or target.is_file():
            raise ValueError(f"{target} names a file: give a folder, such as {str(target.with_suffix(''))!r}")
        contents, earlier = self._by_standard_name(), read_description(target / MODEL_FILE)
        is_same = has_content(target / MODEL_FILE, contents[MODEL_FILE])
        if (target / "report.html").exists() and not is_same:
            raise ValueError(f"{target} holds the results of another run: give another folder")
        if (target / CONFIG_FILE).is_file() and "format" not in earlier:
            raise ValueError(f"{target} holds a pretrained or merged model, which saving would replace: give another folder")
        is_adapted = "adapted" in self.description
        if is_adapted and "adapted" not in earlier and target.is_dir() and any(target.iterdir()):
            raise ValueError(f"{target} has files that are not those of an adapted model: give a new folder")
        target.mkdir(mode=0o700 if is_adapted else 0o777, parents=True, exist_ok=True)
        if _is_own_readme(README, _read_optional(target / README)) and README in contents:
            del contents[README]
            warn([f"{target / README} is your own file and was kept: for a README with the Hub's metadata, give a new folder"])
        if "format" in earlier and not is_same:
            for name in ModelFiles.read(target / MODEL_FILE).contents.keys() - contents.keys():
                (target / name).unlink()
        for name, content in contents.items():
            (target / name).write_bytes(content)
        return target

    def _by_standard_name(self) -> dict[str, bytes]:
        return {MODEL_FILE if name == self.path.name else name: content for name, content in self.contents.items()}

    def _copy(self) -> Path:
        if self._restored is None or not _holds(self._restored, self._by_standard_name()):
            self._restored = self.save(temporary_folder())
        return self._restored


def _parse_header(content: bytes, path: Path) -> tuple[dict[str, Any], int]:
    """Returns the header of a safetensors file, and the offset of its tensors. Raises ``ValueError`` if it has none."""
    start = 8 + int.from_bytes(content[:8], "little")
    if start > len(content):
        raise ValueError(f"{path} is not a safetensors file, or is truncated")
    try:
        header = dict(json.loads(content[8:start]))
        _describe(header)
    except (TypeError, ValueError, AttributeError) as problem:
        raise ValueError(f"{path} is not a safetensors file that this module reads: {problem!r}") from problem
    return header, start


def has_content(path: Path, content: bytes) -> bool:
    """Whether a file exists and has these bytes."""
    try:
        return path.stat().st_size == len(content) and path.read_bytes() == content
    except OSError:
        return False


def carries_base(model: Mapping[str, Any]) -> bool:
    """Whether the base of a job's section ``model`` is the job's own tensor file."""
    return "tensor_file" in model and "base" in model and bool(model["tensor_file"]["file"] == model["base"]["file"])


def _companions(description: Mapping[str, Any], find: Callable[[str], bytes | None]) -> list[str]:
    """The names of the files beside a model that belong to it. Its folder may also hold another model's export."""
    model = description["model"] if isinstance(description.get("model"), dict) else {}
    names = [] if "reading" in description else [SUMMARY_FILE, FILL_VALUES_FILE]
    if "steps" in model and "base" in model:
        names.append(TENSOR_FILE if carries_base(model) else BASE_FILE)
    try:
        if json.loads(find(CARD_JSON) or b"{}")["job_hash"] != description["job_hash"]:
            return names
    except (KeyError, TypeError, ValueError):
        return names
    by_family = {"trees": [XGBOOST_FILE], "decoder": [CONFIG_FILE], "encoder": [CONFIG_FILE]}
    has_adapters = "lora" in model or "resolved" in model
    return [*names, *DOCUMENTS, STATE_FILE, *(ADAPTER_FILES if has_adapters else by_family.get(model.get("family", ""), []))]


def _describe(header: Mapping[str, Any]) -> dict[str, Any]:
    """The metadata of a header. Values of more than a word are JSON."""
    prefix = "tributary."
    texts = {name.removeprefix(prefix): text for name, text in header.get("__metadata__", {}).items() if name.startswith(prefix)}
    return {name: json.loads(text) if text.startswith(("{", "[")) else text for name, text in texts.items()}


def read_description(path: Path) -> dict[str, Any]:
    """The metadata of a file of any size, which is empty unless the file is a job's model."""
    try:
        with path.open("rb") as file:
            length = file.read(8)
            return _describe(_parse_header(length + file.read(min(int.from_bytes(length, "little"), MAX_HEADER_BYTES)), path)[0])
    except (OSError, ValueError):
        return {}


def _read_optional(path: Path) -> bytes | None:
    return path.read_bytes() if path.is_file() else None


def _holds(folder: Path, contents: Mapping[str, bytes]) -> bool:
    return all(has_content(folder / name, content) for name, content in contents.items())


def _is_own_readme(name: str, content: bytes | None) -> bool:
    return name == README and content is not None and README_MARK not in content
