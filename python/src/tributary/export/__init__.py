"""Exports a custom PyTorch module to a job, and loads the trained parameters back into the module.

PyTorch is imported when one of these functions needs it.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Optional, Sequence, Union

from .job import write_job
from .network import MICROBATCH, Network
from .refusals import ExportError

if TYPE_CHECKING:
    import os

    from torch import Tensor, nn

    from ..model import Model
    from ..results import Run

__all__ = ["ExportError", "Network", "export", "group_norm", "load", "write_job"]


def export(
    module: nn.Module,
    example: Union[Tensor, Sequence[Tensor]],
    picture: Optional[tuple[int, int, int]] = None,
    *,
    text: bool = False,
    intervals: Sequence[float] = (),
    target: Optional[str] = None,
    microbatch: int = MICROBATCH,
    base: Union[str, os.PathLike[str], None] = None,
) -> Network:
    """Converts a module to a job's computation graph, and checks that both give the same outputs.

    Args:
        module: Maps a batch of records to one logit per class (a single logit for two classes), to the log hazard of
            each interval, or to the values of ``target``.
        example: One record, as ``forward`` reads it in a batch of one. A record's features fill the inputs in order.
            Integer inputs index an embedding table: the job needs a block of columns with values from 0 to the table's
            last index.
        picture: Height, width and channels, if the job's columns are pixels in channels-last order, as in an image
            folder. ``forward`` reads ``[1, channels, height, width]``.
        text: Whether integer inputs are text tokens.
        intervals: The end of each time interval, for a time-to-event model.
        target: The values to predict instead of a label: ``"features"`` for the job's features that are listed after
            the module's inputs (a regression), or ``"inputs"`` for the module's own inputs (an autoencoder).
        microbatch: The number of records that a node processes at a time. It affects memory use, not the result.
        base: The public model that the module's trained weights came from: its name on the Hugging Face hub, a folder
            or a safetensors file. Frozen parameters keep these weights, and all others are fine-tuned from them. Only
            trainable parameters are transmitted, and batch norm layers keep their running statistics.

    Raises:
        ExportError: The module does something that Tributary cannot train. The message says where, and what to use
            instead.
    """
    _check_torch()
    import torch

    from .base import find
    from .exporter import exported, whole_tables
    from .modules import fixed_norms
    from .target import check_options

    check_options(target, text, intervals)
    if not isinstance(module, torch.nn.Module):
        raise TypeError(f"module must be a torch.nn.Module, such as Net() of a class Net, and not {module!r}")
    records = tuple(example) if isinstance(example, (list, tuple)) else (example,)
    if not records or not all(isinstance(record, torch.Tensor) for record in records):
        kind = type(example).__name__
        raise TypeError(f"example must be one input record, such as torch.zeros(1, 7), not this {kind}")
    known = None if base is None else find(base, module)
    with whole_tables(module), fixed_norms(module, known is not None):
        return exported(module, records, picture, text, list(intervals), target, microbatch, known)


def group_norm(model: nn.Module) -> nn.Module:
    """Replaces each batch norm layer in ``model`` with a ``GroupNorm``, and returns the model.

    Batch norm mixes the records of a batch, so no record has a gradient of its own that could be clipped.
    """
    _check_torch()
    from .modules import with_group_norm

    return with_group_norm(model)


def load(
    module: nn.Module,
    file: Union[str, os.PathLike[str], Model, Run],
    base: Union[str, os.PathLike[str], None] = None,
) -> nn.Module:
    """Loads a released model into the module that it was exported from, and returns the module in evaluation mode.

    Dropout is then disabled; call the module's ``train()`` to train it further. ``file`` is ``model.safetensors``, its
    folder, ``Run.model`` or the run itself. The weights of a base model are loaded too; pass their location as ``base`` if
    they have moved since the export.

    The file may lack constant buffers and aliases of tied tensors. Any other mismatch raises ``ValueError``, as does a
    module whose outputs differ from those of the released network.
    """
    _check_torch()
    from .modules import loaded

    return loaded(module, file, base)


def _check_torch() -> None:
    try:
        import torch  # noqa: F401
    except ImportError as missing:
        raise ImportError('custom networks need torch: pip install "tributary-federated[torch]"') from missing
