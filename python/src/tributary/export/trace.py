"""Reads a module: ``torch.export`` lists its operations on one record, and each becomes steps of a job."""

from __future__ import annotations

import contextlib
import functools
import io
import logging
import re
import traceback
import warnings
from operator import getitem
from typing import TYPE_CHECKING, Any, Iterator, Mapping, Optional, Sequence

import torch
from torch import fx, nn
from torch.export import ExportedProgram
from torch.export.graph_signature import InputKind, OutputKind
from torch.fx.node import map_arg
from torch.nn.utils.rnn import PackedSequence

from . import refusals
from .objective import Objective
from .operators import KNOWN, arithmetic, call, fourier, indexing, layers, name_of, recurrent, shapes, shapes_of, windows
from .refusals import ExportError, Place, Refused
from .state import unchanged
from .steps import Steps, Value, Weight
from .substitutes import Tracing

if TYPE_CHECKING:
    from types import TracebackType

# They fill `KNOWN`.
_ = (arithmetic, indexing, layers, recurrent, shapes, windows)

#: What becomes of a module whose operations ask for a number of a record.
READS_VALUES = ("item", "_local_scalar_dense", "nonzero", "sym_size", "_assert_scalar", "masked_select", "unique")
#: Tensors that have the shape of another one, and nothing of its numbers.
LIKE = ("zeros_like", "ones_like", "full_like", "new_zeros", "new_ones", "new_full", "empty_like", "new_empty")
#: Operators whose result differs between records, whatever their operands are.
DRAWS = ("rand", "dropout", "native_dropout")
#: Operators with which a module looks for missing elements.
NAN_TESTS = ("isnan", "isfinite", "nan_to_num", "nanmean", "nansum")
#: What a cross-entropy decomposes into, one after another. Listing them saves a pass for each.
ENTROPY_PARTS = (torch.ops.aten.nll_loss_nd.default, torch.ops.aten.nll_loss.default, torch.ops.aten.nll_loss_forward.default)
BAG = (
    "forward() uses nn.EmbeddingBag, which concatenates a batch's texts: give each record its own row of tokens, and take "
    "nn.Embedding and mean(1), or sum(1)"
)
PACKED = (
    "forward() packs sequences of several lengths (pack_padded_sequence), and a job's records all have the same "
    "length: pass them to the recurrent layer unpacked, and take the mean or the maximum of its outputs in place of "
    "the last one"
)
BATCH_NORM = (
    "{what}: it mixes the records of a batch, so per-record gradients do not exist. tributary.group_norm(model) puts "
    'GroupNorm in its place. For pretrained layers, pass origin="public" or `base` instead, which keeps their running '
    "statistics"
)


def steps_of(
    objective: Objective,
    example: tuple[torch.Tensor, ...],
    pictures: Sequence[bool],
    known: Mapping[str, str],
    any_shape: bool,
) -> tuple[Steps, Value]:
    """The steps of a module over one record, and which value is its answer: ``[1, outputs]``, or of ``any_shape``.

    Buffers are constants, unless they are ``known`` in a base's file. Inputs that are ``pictures`` come point by point, and not channel by channel as the module reads them.
    """
    stored = [value.permute(0, 2, 3, 1) if is_picture else value for value, is_picture in zip(example, pictures)]
    to = Steps((tuple(value.shape) for value in stored), (not value.is_floating_point() for value in stored))
    inputs = [to.permute(x, (0, 3, 1, 2)) if is_picture else x for x, is_picture in zip(to.inputs, pictures)]
    with training(objective.module, True):
        program = Program(objective, example)
    return to, _answer(to, program.add_steps(to, inputs, known), any_shape)


class Program:
    """The operations of a module on one record, in its current mode. Its first ``trained`` arguments depend on parameters."""

    def __init__(
        self, objective: Objective, record: Sequence[torch.Tensor], marks_detach: bool = False, trained: int = 0
    ) -> None:
        self._module = module = objective.module
        with _quiet(), unchanged(module), torch.enable_grad():
            with Tracing(marks_detach).during(module, objective.outputs):
                program = _exported(module, *objective.arguments(record), may_keep_views=marks_detach)
            #: The positions of the arguments in which the module looks for missing elements itself.
            self.handles_gaps = _tested_for_nan(program, trained)
            self._program = _decomposed(program)
        read = {node.name for node in program.graph.nodes if node.users}
        #: The positions of the arguments that the module uses.
        self.uses = {at for at, name in enumerate(program.graph_signature.user_inputs) if name in read}

    def add_steps(
        self, to: Steps, arguments: Sequence[Value], known: Mapping[str, str], owner: Optional[nn.Module] = None
    ) -> list[Any]:
        """Adds the steps, and returns the outputs. A loss may read the parameters of its ``owner``."""
        module, program, inputs = self._module, self._program, iter(arguments)
        every = [*module.named_parameters(remove_duplicate=False), *module.named_buffers(remove_duplicate=False)]
        names = {id(tensor): name for name, tensor in reversed(every)}
        first = {name: names[id(tensor)] for name, tensor in every}
        owned = {value.data_ptr(): name for name, value in (owner or module).named_parameters()}
        to.zero_padded |= _zero_padded(module, program)
        depends: set[fx.Node] = set()
        values: dict[fx.Node, Any] = {}
        held = {**program.state_dict, **program.constants}
        specs = {spec.arg.name: spec for spec in program.graph_signature.input_specs}
        for node in program.graph.nodes:
            if node.op == "placeholder":
                kind, name = specs[node.name].kind, str(specs[node.name].target)
                shape = tuple(node.meta["val"].shape) or (1,)
                if kind == InputKind.USER_INPUT:
                    values[node] = next(inputs)
                elif first.get(name, name) in known or (kind == InputKind.PARAMETER and (owner is None or held[name].requires_grad)):
                    values[node] = Weight(first.get(name, name), shape)
                elif owner is not None and held[name].data_ptr() in owned:
                    values[node] = Weight(owned[held[name].data_ptr()], shape)
                else:
                    values[node] = held[name].detach()
                # A frozen parameter must not become a constant, which would leave this machine without an origin.
                is_own = isinstance(values[node], Weight) and values[node].name not in known
                if kind == InputKind.USER_INPUT or held[name].requires_grad or is_own:
                    depends.add(node)
            elif node.op == "call_function":
                if depends.intersection(node.all_input_nodes) or name_of(node) in DRAWS:
                    depends.add(node)
                try:
                    values[node] = _operation(to, node, values)
                except Refused as problem:
                    fixed = None if node in depends else _without_records(node, held, specs, {})
                    if fixed is None:
                        raise refusals.of_node(node).error(*problem.args) from None
                    values[node] = fixed
        results = zip(program.graph_signature.output_specs, program.graph.output_node().args[0])  # type: ignore[arg-type]
        return [values[node] for spec, node in results if spec.kind == OutputKind.USER_OUTPUT and isinstance(node, fx.Node)]


def _zero_padded(module: nn.Module, program: ExportedProgram) -> set[str]:
    """Returns the embedding tables whose padding row is zero, and stays so because they are only looked up."""
    names, parameters = program.graph_signature.inputs_to_parameters, dict(module.named_parameters(remove_duplicate=False))
    nodes = [node for node in program.graph.nodes if node.name in names]
    shared = {parameters[names[node.name]] for node in nodes if any(name_of(user) != "embedding" for user in node.users)}
    padded = [part for part in module.modules() if isinstance(part, nn.Embedding) and part.padding_idx is not None]
    tables = {part.weight for part in padded if not part.weight[part.padding_idx].any()} - shared
    return {name for name, parameter in parameters.items() if parameter in tables}


def _tested_for_nan(program: ExportedProgram, trained: int) -> set[int]:
    """Returns the positions of the arguments that reach a test for NaN before they meet a trained value."""
    positions = {name: at for at, name in enumerate(program.graph_signature.user_inputs) if at >= trained}
    # The source -1 stands for any trained value.
    sources: dict[fx.Node, set[int]] = {}
    tested: set[int] = set()
    for node in program.graph.nodes:
        if node.op == "placeholder":
            is_source = node.name in (*program.graph_signature.user_inputs, *program.graph_signature.inputs_to_parameters)
            sources[node] = {positions.get(node.name, -1)} if is_source else set()
            continue
        sources[node] = set().union(*(sources[operand] for operand in node.all_input_nodes))
        name = name_of(node)
        if (name in NAN_TESTS or (name in ("eq", "ne") and node.args[0] is node.args[1])) and -1 not in sources[node]:
            tested |= sources[node]
    return tested


def _without_records(
    node: fx.Node, held: Mapping[str, Any], specs: Mapping[str, Any], known: dict[fx.Node, Any]
) -> Any:
    """What an operation gives that reads neither a record nor a trained parameter."""
    if node in known:
        return known[node]
    if node.op == "placeholder":
        known[node] = held[str(specs[node.name].target)].detach()
        return known[node]
    read = {before: _without_records(before, held, specs, known) for before in node.all_input_nodes}
    with torch.no_grad():
        args, kwargs = map_arg(node.args, read.__getitem__), map_arg(node.kwargs, read.__getitem__)
        known[node] = node.target(*args, **kwargs)  # type: ignore[operator]
    return known[node]


def _exported(module: nn.Module, args: tuple[torch.Tensor, ...], kwargs: dict[str, torch.Tensor], may_keep_views: bool) -> ExportedProgram:
    """The operations as the module calls them, without changes in place.

    Removing those takes longer than the trace, and also rewrites views. Only a network with its own loss may skip that,
    because policies list the hashes of the other networks.
    """
    try:
        program = torch.export.export(module, args, kwargs, strict=False)
        return program if may_keep_views and all(map(_is_functional, program.graph.nodes)) else program.run_decompositions({})
    except ExportError:
        raise
    except Exception as error:
        place, text = refusals.of_error(module, error.__traceback__), str(error)
        if "data-dependent" in text:
            raise place.error("forward() has data-dependent control flow: use torch.where") from None
        if _reads_packed(error.__traceback__):
            raise place.error(PACKED) from None
        if "numpy" in text:
            raise place.error("forward() computes outside PyTorch: replace NumPy functions with torch functions") from None
        raise place.error(f"torch.export cannot read forward(): {[*text.splitlines(), ''][0]}") from error


def _is_functional(node: fx.Node) -> bool:
    """Whether an operation is used, changes no tensor, and is not a view that PyTorch has yet to rewrite."""
    if not isinstance(node.target, torch._ops.OpOverload):
        return node.op in ("placeholder", "output") or node.target is getitem
    schema = node.target._schema
    if not node.users or schema.is_mutable or torch.Tag.maybe_aliasing_or_mutating in node.target.tags:
        return False
    return name_of(node) in KNOWN or not any(argument.alias_info for argument in schema.arguments)


@functools.cache
def _decompositions() -> Any:
    return torch.export.default_decompositions()


def _decomposed(program: ExportedProgram) -> ExportedProgram:
    """The operations, larger ones whole where they are known, and otherwise as PyTorch takes them apart."""
    changed = program.graph_signature.buffers_to_mutate
    while True:
        for node in program.graph.nodes:
            _refuse(node, changed)
        unknown = _unknown(program.graph)
        parts = _decompositions() if unknown else {}
        smaller = {operator: parts[operator] for operator in unknown if operator in parts}
        if not smaller:
            return program
        program = program.run_decompositions({**smaller, **{part: parts[part] for part in ENTROPY_PARTS if part in parts}})


def _reads_packed(trace: Optional[TracebackType]) -> bool:
    """Whether an error came up while a packed sequence was at hand."""
    held = (value for frame, _ in traceback.walk_tb(trace) for value in frame.f_locals.values())
    return any(isinstance(value, PackedSequence) for value in held)


def _unknown(graph: fx.Graph) -> set[Any]:
    """Operators without steps, but for those that give the same for all records."""
    depends: set[fx.Node] = set()
    for node in graph.nodes:
        if node.op == "placeholder" or name_of(node) in DRAWS or (name_of(node) not in LIKE and depends.intersection(node.all_input_nodes)):
            depends.add(node)
    called = {node.target for node in depends if name_of(node) not in KNOWN}
    return {target for target in called if isinstance(target, torch._ops.OpOverload)}


def _refuse(node: fx.Node, changed: Mapping[str, str]) -> None:
    """Operations that no steps can stand for."""
    name = name_of(node) if node.op == "call_function" else ""
    place = refusals.of_node(node)
    if "embedding_bag" in name:
        raise place.error(BAG)
    if "batch_norm" in name and name not in KNOWN:
        raise place.error(BATCH_NORM.format(what="forward() calls batch_norm"))
    if node.name in changed:
        raise place.error(
            f'forward() changes the buffer "{changed[node.name]}": between two batches a model keeps its parameters '
            "and nothing else. Recompute the buffer in every call, or make it a parameter"
        )
    if name in READS_VALUES:
        raise place.error("a tensor's shape or a Python scalar depends on the record: multiply by a mask instead")
    is_random = isinstance(node.target, torch._ops.OpOverload) and torch.Tag.nondeterministic_seeded in node.target.tags
    if is_random and name not in KNOWN:
        raise place.error(f"forward() draws random numbers with {name}: derive them from torch.rand or torch.randn")


def _operation(to: Steps, node: fx.Node, values: dict[fx.Node, Any]) -> Any:
    """What an operation gives: computed here if it is the same for all records."""
    args: Sequence[Any] = map_arg(node.args, values.__getitem__)
    kwargs: dict[str, Any] = map_arg(node.kwargs, values.__getitem__)
    name = name_of(node)
    if name == "<built-in function getitem>":
        if args[0][args[1]] is None and node.users:
            raise Refused("forward() uses the positions of pooled maxima, or a dropout's mask, which a job cannot express")
        return args[0][args[1]]
    if name.startswith("_assert"):
        return None
    if name in ("empty_like", "new_empty", "empty"):
        return torch.zeros(shapes_of(node), dtype=node.meta["val"].dtype)
    if name in LIKE:
        args = [torch.empty(shapes_of(node), device=node.meta["val"].device, dtype=node.meta["val"].dtype), *args[1:]]
    if any(isinstance(read, fourier.Complex) for read in _flat([args, kwargs])):
        return fourier.complex_operation(to, node, args, kwargs)
    if name not in DRAWS and not any(isinstance(read, (Value, Weight)) for read in _flat([args, kwargs])):
        assert isinstance(node.target, torch._ops.OpOverload)
        return node.target(*args, **kwargs)
    if name not in KNOWN:
        used = node.meta.get("original_aten", node.target)
        raise Refused(f"forward() uses {used}, which Tributary does not support", f"supported operators: {operators()}")
    return call(to, node, args, kwargs)


def operators() -> str:
    """The operators that are known, those for each number of dimensions once."""
    return ", ".join(sorted({re.sub("[123]d$", "", name) for name in KNOWN if not name.startswith("_")}))


def _flat(argument: Any) -> Iterator[Any]:
    if isinstance(argument, (list, tuple)):
        for entry in argument:
            yield from _flat(entry)
    elif isinstance(argument, dict):
        yield from _flat(list(argument.values()))
    else:
        yield argument


def _answer(to: Steps, answers: list[Any], any_shape: bool) -> Value:
    """The one answer, `[1, outputs]` if not any shape will do."""
    answer, gives = answers[0], "a constant"
    if isinstance(answer, Value):
        # A single logit may have lost its dimension.
        answer = to.reshape(answer, (1, 1)) if answer.shape == (1,) else answer
        if any_shape or (len(answer.shape) == 2 and answer.shape[0] == 1):
            return answer
        gives = f"the shape {list(answer.shape)}"
    raise Place().error(
        f"forward() maps one record to {gives}: for classification or survival, the output has to be "
        "[1, outputs], a logit for each class (one if there are two) or a log hazard for each interval. "
        "A regression or autoencoder needs `target`, set to \"inputs\" or \"features\""
    )


@contextlib.contextmanager
def training(module: nn.Module, mode: bool) -> Iterator[None]:
    """Trains or evaluates the module, and leaves it as it was."""
    before = [(part, part.training) for part in module.modules()]
    module.train(mode)
    try:
        yield
    finally:
        for part, was in before:
            part.training = was


@contextlib.contextmanager
def _quiet() -> Iterator[None]:
    """Without what PyTorch says to its own developers."""
    log = logging.getLogger("torch")
    before = log.level
    log.setLevel(logging.CRITICAL)
    try:
        with warnings.catch_warnings(), contextlib.redirect_stderr(io.StringIO()):
            warnings.simplefilter("ignore")
            yield
    finally:
        log.setLevel(before)
