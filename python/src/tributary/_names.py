"""The argument names of scikit-learn, XGBoost, LightGBM and CatBoost: those that we accept, and advice for the rest."""

from __future__ import annotations

import difflib
import functools
import inspect
from collections.abc import Callable, Iterable, Mapping
from typing import Any, TypeVar, cast

Method = TypeVar("Method", bound=Callable[..., Any])

#: Other libraries' names for our keyword arguments.
OTHER_NAMES = {
    "max_depth": "depth",
    "n_estimators": "rounds",
    "num_boost_round": "rounds",
    "num_iterations": "rounds",
    "iterations": "rounds",
    "max_iter": "rounds",
    "eta": "learning_rate",
    "learning_rate_init": "learning_rate",
    "hidden_layer_sizes": "hidden",
    "test_size": "test_share",
}
#: Other libraries' arguments that mean something else here, by the argument that comes closest.
RELATED_NAMES = {
    "num_leaves max_leaves max_leaf_nodes": "depth",
    "scale_pos_weight is_unbalance class_weights sample_weight": "class_weight",
    "subsample bagging_fraction max_samples batch_size": "sampling_rate",
    "objective loss loss_function criterion": "kind",
    "booster boosting_type": "family",
    "categorical_feature categorical_features cat_features enable_categorical": "category",
    "seed random_seed": "random_state",
    "verbose verbosity silent": "progress",
    "eval_set validation_fraction train_size": "test_share",
    "groups group": "person",
    "epochs n_epochs": "rounds",
    "clients num_clients n_clients num_partitions users": "agencies",
    "clients_per_round cohort cohort_size fraction_fit fraction_train": "agencies_per_round",
    "client_learning_rate client_lr local_lr": "local_learning_rate",
    "server_learning_rate server_lr lr": "learning_rate",
    "num_rounds": "rounds",
    "mu proximal": "proximal_mu",
    "dropout_rate drop_out": "agency_dropout",
    "mode unit": "privacy_unit",
}
#: Advice for other libraries' arguments that have no similar argument here.
ADVICE = {
    "base": "to train on a pretrained model, use tributary.tune, or name the columns of texts with text",
    "n_jobs nthread num_threads thread_count": "leave it out, because a simulation uses all cores",
    "early_stopping early_stopping_rounds n_iter_no_change eval_metric": (
        "set the job's [evaluation] and [evaluation.stopping] with settings={'evaluation.stopping.patience': 4, ...}"
    ),
    "max_bin max_bins": "with differential privacy, use settings={'model.histogram_bins': 32}",
    "colsample_bytree colsample_bylevel colsample_bynode feature_fraction max_features": (
        "with epsilon=None, settings={'model.method': 'greedy', 'model.candidates': 2} examines two columns for each split"
    ),
    "reg_alpha reg_lambda alpha gamma l2_regularization l2_leaf_reg min_child_weight min_child_samples min_samples_leaf "
    "min_samples_split min_split_loss": "to regularise the model, lower depth, rounds or learning_rate",
}
OTHER_SETTINGS = "other keys of the job go into settings={'section.key': value}"


def with_own_names(arguments: Mapping[str, Any]) -> dict[str, Any]:
    """Keyword arguments with each of ``OTHER_NAMES`` replaced by our name for it."""
    own = {name: value for name, value in arguments.items() if name not in OTHER_NAMES}
    given_as = {name: name for name, value in own.items() if value is not None}
    for other, name in OTHER_NAMES.items():
        if arguments.get(other) is not None:
            if name in given_as:
                raise TypeError(f"{given_as[name]} and {other} are the same setting: give one of them")
            own[name], given_as[name] = arguments[other], other
    return own


def advice(name: str, known: Iterable[str], settings: Mapping[str, str]) -> str:
    """What to do instead of passing ``name`` to a function that has the arguments ``known``.

    ``settings`` has the job key of each argument that only some functions have.
    """
    known = list(known)
    related = [own for others, own in RELATED_NAMES.items() if name in others.split()]
    for own in [*related, OTHER_NAMES.get(name, name)]:
        verb = "the closest is" if own in related else "use"
        if own in known:
            return f"{verb} {own}"
        if own in settings:
            return f"{verb} settings={{{settings[own]!r}: ...}}"
    for others, text in ADVICE.items():
        if name in others.split():
            return text
    similar = difflib.get_close_matches(name, known, n=1, cutoff=0.75)
    return f"did you mean {similar[0]}? If not, {OTHER_SETTINGS}" if similar else OTHER_SETTINGS


def explains_unknown_names(settings: Mapping[str, str]) -> Callable[[Method], Method]:
    """Decorates a method, so that the error about an unknown keyword argument includes ``advice``."""

    def decorate(method: Method) -> Method:
        known = list(inspect.signature(method).parameters)

        @functools.wraps(method)
        def checked(self: Any, *values: Any, **named: Any) -> Any:
            for name in named:
                if name not in known:
                    problem = f"{type(self).__name__} got an unexpected keyword argument {name!r}"
                    raise TypeError(f"{problem}: {advice(name, known, settings)}")
            return method(self, *values, **named)

        return cast(Method, checked)

    return decorate
