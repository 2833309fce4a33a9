"""Weights that a module has learned before: found again in the public file that they came from, by their values.

Names differ between that file and a module that is part of a larger one, or that PEFT has wrapped.
"""

from __future__ import annotations

import contextlib
import hashlib
import itertools
import os
import re
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Iterator, Mapping, Optional, Union

import torch
from torch import Tensor, nn

from .._scenario import temporary_folder
from .._models.files import BASE_FILE, CARD_JSON, MAX_HEADER_BYTES, TENSOR_FILE, ModelFiles, carries_base
from ..model import Model, load_model
from .refusals import ExportError

#: A model in one file, as Hugging Face's software writes it.
WEIGHTS = "model.safetensors"
#: The endings of names that are files, and not models on the hub.
CHECKPOINTS = (".safetensors", ".pt", ".pth", ".ckpt")
#: For checkpoints in parts or in another format.
ONE_FILE = 'To save a module as one file, use safetensors.torch.save_model(module, "model.safetensors")'
#: A model and its commit in a path of the usual cache.
COMMIT = re.compile(r"/models--([^/]+)/snapshots/([0-9a-f]{40})/")
#: The start of the name of a base that an earlier job has trained.
STAGE_PREFIX = "model-of-job-"
#: A copy of each released network that has been loaded into a module, by the contents of its tensors.
_RELEASES: dict[bytes, Path] = {}


@dataclass(frozen=True)
class Base:
    """The file, and where the module's tensors are in it."""

    #: ``model.base`` of a job, but for the frozen tensors.
    section: dict[str, Any]
    #: Names in the file by those in the module.
    names: dict[str, str]

    def frozen(self, module: nn.Module, used: set[str]) -> list[dict[str, Any]]:
        """The entries for the tensors that steps use and nobody trains."""
        every: dict[str, Tensor] = dict(module.named_parameters())
        every.update(module.named_buffers())
        entries = []
        for name, tensor in every.items():
            if name in used and name in self.names and not tensor.requires_grad:
                entries.append({"name": name, "shape": list(tensor.shape) or [1]})
                if self.names[name] != name:
                    entries[-1]["from"] = self.names[name]
        return entries


def find(base: Union[str, os.PathLike[str]], module: nn.Module) -> Base:
    """Looks for a module's tensors in a model on the hub, a folder, or a file of safetensors."""
    path = _path(base)
    known: dict[tuple[int, ...], dict[bytes, str]] = {}
    model = load_model(path) if b'"tributary.job_hash"' in _header(path) else None
    as_loaded = with_zero_padding(model.description["model"], model.state_dict()) if model else {}
    for name, tensor in itertools.chain(_read(path), ((name, as_loaded[name]) for name in (model.tensors if model else ()))):
        known.setdefault(tuple(tensor.shape), {}).setdefault(content(tensor), name)
    names, tells = {}, False
    stored = module.state_dict()
    tensors: dict[str, Tensor] = dict(module.named_parameters())
    tensors.update((name, buffer) for name, buffer in module.named_buffers() if name in stored)
    for name, tensor in tensors.items():
        if tensor.is_floating_point():
            found = known.get(tuple(tensor.shape), {}).get(content(tensor))
            if found is not None:
                names[name] = found
                # Zeros and ones are in every file.
                tells |= _varies(tensor)
    if not tells:
        raise ExportError(
            f"{base} has none of the module's weights: set `base` to the model that they came from, and load the "
            "module in single precision (dtype=torch.float32)"
        )
    commit = COMMIT.search(path.as_posix())
    # A path of this machine means nothing elsewhere.
    section: dict[str, Any] = {"name": commit[1].replace("--", "/", 1) if commit else path.parent.as_posix()}
    if commit:
        section["revision"] = commit[2]
        licence = _licence(path.parent)
        section.update({"licence": licence} if licence else {})
    section["file"] = {"name": path.name, "bytes": path.stat().st_size, "sha256": _sha256(path)}
    return Base(section, names)


def with_zero_padding(section: Mapping[str, Any], state: Mapping[str, Tensor]) -> dict[str, Tensor]:
    """Returns a released model's tensors without the noise in those padding rows that its steps replace by zeros."""
    values, cleared = [*section["inputs"], *section["steps"]] if "steps" in section else [], dict(state)
    aliases = {tensor["name"]: tensor.get("also", []) for tensor in section.get("tensors", [])}

    def source(number: int) -> Any:
        return source(values[number]["x"]) if values[number].get("op") in ("reshape", "gather") else values[number]

    for step in values:
        if step.get("op") == "fill" and "y" in step and values[step["y"]].get("values") == [0]:
            table, mask = source(step["x"]), source(step["mask"])
            if table.get("op") in ("embedding", "parameter") and mask.get("f") == "eq" and "number" in mask:
                for name in state.keys() & {table["weight"], *aliases.get(table["weight"], [])}:
                    cleared[name] = state[name].index_fill(0, torch.tensor(int(mask["number"])), 0)
    return cleared


def remember(model: Model, state: Mapping[str, Tensor]) -> None:
    """Records where a released network's trained tensors came from, so that a later job lists it as a stage."""
    folder = model.save(temporary_folder())
    _RELEASES.update((content(state[name]), folder) for name in model.tensors if name in state and _varies(state[name]))


@contextlib.contextmanager
def forgetting_unchanged(start: nn.Module) -> Iterator[None]:
    """Keeps ``remember`` from recording the tensors that a job has left as they are in ``start``, the module that it began with.

    Otherwise a later job from the same start would count as a further stage.
    """
    before = {key: _RELEASES.get(key) for key in map(content, (*start.parameters(), *start.buffers()))}
    yield
    for key, folder in before.items():
        _RELEASES.pop(key, None)
        _RELEASES.update({key: folder} if folder else {})


def is_released(tensor: Tensor) -> bool:
    """Whether this process has loaded a tensor from a job's model."""
    return content(tensor) in _RELEASES


def find_released(module: nn.Module) -> dict[str, Model]:
    """Returns the models from which this process has loaded some of a module's parameters, by the hashes of their jobs."""
    folders = {_RELEASES.get(content(tensor)) for tensor in module.parameters() if not nn.parameter.is_lazy(tensor)}
    return {model.description["job_hash"]: model for model in map(load_model, filter(None, folders))}


def list_stages(model: Model) -> set[str]:
    """Returns the hashes of the jobs that a model's epsilon covers."""
    stages = model._stored.parse(CARD_JSON).get("stages", {}).get("jobs", [])
    return {model.description["job_hash"], *(stage["job_hash"] for stage in stages)}


def carried_tensors(model: Model) -> dict[str, Tensor]:
    """Returns the frozen tensors that travelled with a model's job."""
    section = model.description.get("model") or {}
    if not carries_base(section):
        return {}
    stored = (model._copies or {}).get(TENSOR_FILE, b"")
    if hashlib.sha256(stored).hexdigest() != section["base"]["file"]["sha256"]:
        raise ValueError(f"{TENSOR_FILE} beside the model is missing or damaged: export the model again, into a folder of its own")
    tensors = ModelFiles(Path(TENSOR_FILE), {}, {TENSOR_FILE: stored}).read_tensors()
    return {entry["name"]: torch.tensor(tensors[entry["name"]]) for entry in section["base"]["frozen"]}


def whole_state(model: Model, base: Union[str, os.PathLike[str], None] = None) -> dict[str, Tensor]:
    """Returns a released model's real weights, with the frozen ones. ``base`` is where its base is, if that has moved."""
    section = model.description.get("model") or {}
    if "steps" not in section:
        return model.state_dict()
    if frozen := carried_tensors(model):
        return {**frozen, **model.state_dict()}
    if base is None and section.get("base") and BASE_FILE in (model._copies or {}):
        base = model.save(temporary_folder()) / BASE_FILE
    return complete(section, model.state_dict(), base)


def find_stage(module: nn.Module, base: Any, may_be_origin: bool = False) -> Optional[Path]:
    """Returns a copy of the file of the earlier job's model that ``base`` is, or else that the module has weights of.

    With ``may_be_origin``, the caller can use a model that is no whole base, by putting the module's tensors into the job.
    """
    if base is None:
        models = find_released(module)
        if may_be_origin and len(models) > 1:
            # A later stage also holds the layers that it has kept frozen.
            latest = {job: model for job, model in models.items() if models.keys() <= list_stages(model)}
            models = latest or models
    elif hasattr(base, "save"):
        models = {"": load_model(base.save(temporary_folder()))}
    elif Path(base).expanduser().exists() and b'"tributary.job_hash"' in _header(_path(base)):
        models = {"": load_model(_path(base))}
    else:
        # A module on a public base may have been trained since.
        return find_stage(module, None, may_be_origin)
    sections = [] if may_be_origin else [model.description["model"] for model in models.values()]
    if base is None and any(map(carries_base, sections)):
        raise ExportError("the module has the weights of a model with frozen tensors: pass that model as `origin`")
    if len(models) > 1:
        raise ExportError("the module has the weights of several earlier models, and a network can build on only one")
    if any("base" in section and not carries_base(section) for section in sections):
        raise ExportError("the earlier model has a base of its own, so no real job can build on it: continue its job with from_job, or give each stage an `origin`")
    for model in models.values():
        # A submitted job names its base by the last part of this path.
        return model.save(temporary_folder() / f"{STAGE_PREFIX}{model.description['job_hash'][:12]}") / WEIGHTS
    return None


def complete(
    section: Mapping[str, Any], state: Mapping[str, Tensor], place: Union[str, os.PathLike[str], None] = None
) -> dict[str, Tensor]:
    """A released model's tensors with those of its base: frozen ones, and what others are the difference from."""
    base = section.get("base")
    if not base:
        return dict(state)
    if not place and base["name"].startswith(STAGE_PREFIX) and not Path(base["name"]).exists():
        job = base["name"].removeprefix(STAGE_PREFIX)
        raise ValueError(f"this model builds on that of job {job}: export that one too, and call load(module, file, base=FOLDER)")
    try:
        path = _path(place or base["name"], None if place else base.get("revision"), base["file"]["name"])
    except ExportError as problem:
        raise ValueError(f"{problem}. Pass the base model's location: load(module, file, base=FOLDER)") from problem
    if _sha256(path) != base["file"]["sha256"]:
        raise ValueError(f"{path} differs from the base weights that this model was trained on")
    there = {name: value.float() if value.is_floating_point() else value for name, value in _read(path)}
    whole = {tensor["name"]: there[tensor.get("from", tensor["name"])] for tensor in base.get("frozen", [])}
    begun = {tensor["name"]: there[tensor["base"]] for tensor in section["tensors"] if "base" in tensor}
    for name, value in state.items():
        whole[name] = value + begun[name].to(value.dtype) if name in begun else value
    return whole


def _path(base: Union[str, os.PathLike[str]], revision: Optional[str] = None, file: str = WEIGHTS) -> Path:
    """Returns the file ``base``, or the one named ``file`` in that folder or model on the hub."""
    path = Path(base).expanduser()
    if path.is_dir():
        # A copy may have the usual name.
        path = path / (WEIGHTS if not (path / file).is_file() and (path / WEIGHTS).is_file() else file)
    if path.is_file():
        # `tributary node model export` writes a model under any name.
        if path.suffix == ".safetensors" or b'"tributary.job_hash"' in _header(path):
            return path
        raise ExportError(f'{path} is not a .safetensors file, which a base must be. {ONE_FILE}, or pass origin="public" instead of `base`')
    if path.exists() or path.suffix in CHECKPOINTS or path.parent.is_dir() and path.parent != Path("."):
        raise ExportError(f"there is no {path}. {ONE_FILE}")
    try:
        from huggingface_hub import hf_hub_download
    except ImportError as missing:
        raise ImportError("downloading a model needs the Hugging Face client: pip install huggingface_hub") from missing
    name = re.sub("^hf[-_]hub:", "", os.fspath(base))
    try:
        # Its card says the licence.
        hf_hub_download(name, "README.md", revision=revision)
    except Exception:  # noqa: BLE001, S110
        pass
    try:
        return Path(hf_hub_download(name, file, revision=revision))
    except Exception as problem:
        text = [*str(problem).splitlines(), ""][0]
        raise ExportError(
            f"{name} is not a local folder, and its {file} cannot be downloaded from the hub: {text} {ONE_FILE}"
        ) from problem


def _read(path: Path) -> Iterator[tuple[str, Tensor]]:
    try:
        from safetensors import SafetensorError, safe_open
    except ImportError as missing:
        raise ImportError("loading pretrained weights needs safetensors: pip install safetensors") from missing
    try:
        with safe_open(path, framework="pt") as file:
            for name in file.keys():
                yield name, file.get_tensor(name)
    except SafetensorError as problem:
        raise ExportError(f"{path} is not a safetensors file ({problem}). {ONE_FILE}") from problem


def _header(path: Path) -> bytes:
    with path.open("rb") as file:
        return file.read(min(int.from_bytes(file.read(8), "little"), MAX_HEADER_BYTES))


def content(tensor: Tensor) -> bytes:
    """Tells tensors apart, in whatever precision they are stored."""
    values = tensor.detach().to("cpu", torch.float32).contiguous()
    return hashlib.blake2b(values.numpy().tobytes(), digest_size=16).digest()


def hash_frozen(module: nn.Module, trained: Optional[Mapping[str, Tensor]] = None) -> Optional[str]:
    """Returns the SHA-256 of the parameters that are frozen or, for a released model, not among its ``trained`` ones."""
    frozen = [each for name, each in module.named_parameters() if (not each.requires_grad if trained is None else name not in trained)]
    return hashlib.sha256(b"".join(map(content, frozen))).hexdigest() if frozen else None


def _varies(tensor: Tensor) -> bool:
    return bool((tensor != tensor.reshape(-1)[0]).any())


def _sha256(path: Path) -> str:
    digest = hashlib.sha256()
    with path.open("rb") as file:
        while part := file.read(1 << 20):
            digest.update(part)
    return digest.hexdigest()


def _licence(folder: Path) -> Optional[str]:
    """The one that a model's card begins with."""
    card = folder / "README.md"
    if not card.is_file():
        return None
    head = re.match(r"---\n(.*?)\n---", card.read_text(encoding="utf-8", errors="replace"), re.DOTALL)
    found = re.search(r"^license: *[\"']?([^\"'\n]+)", head[1], re.MULTILINE) if head else None
    return found[1].strip() if found else None
