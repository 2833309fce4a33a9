"""Exports a custom PyTorch module to a job, and loads the trained parameters back into the module.

PyTorch is imported when one of these functions needs it.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Callable, Mapping, Optional, Sequence, Union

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
    example: Union[Mapping[str, Any], Tensor, Sequence[Tensor]],
    picture: Optional[tuple[int, int, int]] = None,
    *,
    text: bool = False,
    intervals: Sequence[float] = (),
    target: Union[str, Sequence[str], None] = None,
    loss: Optional[Callable[..., Tensor]] = None,
    prediction: Union[str, int, None] = None,
    loss_bounds: Optional[tuple[float, float]] = None,
    metrics: Optional[Mapping[str, tuple[Callable[..., Tensor], float, float]]] = None,
    missing: Optional[Mapping[str, float]] = None,
    microbatch: int = MICROBATCH,
    base: Union[str, os.PathLike[str], None] = None,
    origin: Any = None,
) -> Network:
    """Converts a module to a job's computation graph, and checks that both train and predict alike.

    If ``example`` is a dictionary, the graph also computes the loss, and the job's features are array columns. If it is a
    tensor, the job has a label or blocks of columns, and a built-in loss.

    Args:
        module: Any module if ``example`` is a dictionary. Otherwise it maps a batch of records to one logit per class (a single logit for two classes), to the log hazard of
            each interval, or to the values of ``target``.
        example: One made-up record by column name, without a batch dimension. The columns are bound to the arguments of
            ``forward`` by name. Or tensors with one record, as ``forward`` reads it in a batch of one. A record's features fill the inputs in order.
            Integer inputs index an embedding table: the job needs a block of columns with values from 0 to the table's
            last index.
        picture: Height, width and channels, if the job's columns are pixels in channels-last order, as in an image
            folder. ``forward`` reads ``[1, channels, height, width]``.
        text: Whether integer inputs are text tokens.
        intervals: The end of each time interval, for a time-to-event model.
        loss: Called as ``loss(module(*inputs), *targets)``, or without a target as ``loss(module(*inputs), *inputs)``.
            Missing target elements are left out. The default is the ``loss`` that the module returns, or else the squared
            error, or cross-entropy for classes.
        prediction: The name or position of the output that the model predicts. The default is ``logits``, or else the
            first tensor that is not named as a loss.
        loss_bounds: The range to which evaluations clamp a record's loss. By default it is derived from the untrained
            module's loss on records like the example.
        metrics: For each name, a function that is called like the loss, and its lowest and highest value.
        missing: For each input column, the number that replaces a missing element; 0 by default.
        target: The target column or columns of a dictionary. With tensors, the values to predict instead of a label: ``"features"`` for the job's features that are listed after
            the module's inputs (a regression), or ``"inputs"`` for the module's own inputs (an autoencoder).
        microbatch: The number of records that a node processes at a time. It affects memory use, not the result.
        base: The public model that the module's trained weights came from: its name on the Hugging Face hub, a folder
            or a safetensors file. Frozen parameters keep these weights, and all others are fine-tuned from them. Only
            trainable parameters are transmitted, and batch norm layers keep their running statistics.
        origin: Where the module's other tensors come from: ``"untrained"``, ``"public"``, or the model of an earlier job,
            which becomes a stage. Local runs start from these tensors. All parties of a real job would see them, so they
            are submitted only with an origin.

    Raises:
        ExportError: The module does something that Tributary cannot train. The message says where, and what to use
            instead.
    """
    _check_torch()
    import torch

    from .base import find
    from .exporter import exported
    from .modules import fixed_norms
    from .objective import Objective
    from .own_loss import exported_with_loss, warn_of_pooling
    from .target import check_options
    from .tensor_file import Origin, with_tensor_file

    if not isinstance(module, torch.nn.Module):
        raise TypeError(f"module must be a torch.nn.Module, such as Net() of a class Net, and not {module!r}")
    stated = Origin.read(origin, module)
    if base is not None and stated and stated.tensors:
        raise ExportError("an earlier job as the `origin` cannot be combined with a `base`: give one of them")
    own = stated.as_base(module) if stated else None
    if isinstance(example, Mapping):
        if picture or text or intervals:
            raise ExportError("`picture`, `text` and `intervals` need tensors as the example, and not a dictionary")
        objective, known = Objective.bind(module, example, target, prediction), own if base is None else find(base, module)
        with fixed_norms(module, known is not None):
            network = exported_with_loss(objective, loss, loss_bounds, metrics or {}, missing or {}, microbatch, known)
            warn_of_pooling(network)
            return with_tensor_file(network, module, stated)
    if loss is not None or prediction is not None or loss_bounds or metrics or missing or not (target is None or isinstance(target, str)):
        raise ExportError('a loss needs named columns: give an example such as {"x": zeros(7), "y": 0.0} and target="y"')
    check_options(target, text, intervals)
    records = tuple(example) if isinstance(example, (list, tuple)) else (example,)
    if not records or not all(isinstance(record, torch.Tensor) for record in records):
        kind = type(example).__name__
        raise TypeError(f"example must be one input record, such as torch.zeros(1, 7), not this {kind}")
    known = own if base is None else find(base, module)
    with fixed_norms(module, known is not None):
        network = exported(module, records, picture, text, list(intervals), target, microbatch, known)
        return with_tensor_file(network, module, stated)


def group_norm(model: nn.Module) -> nn.Module:
    """Replaces each batch norm layer in ``model`` with a ``GroupNorm``, and returns the model.

    Batch norm mixes the records of a batch, so no record has a gradient of its own that could be clipped. An activation
    that is a submodule of the layer is kept. A layer with any other behaviour of its own raises ``ExportError``.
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
