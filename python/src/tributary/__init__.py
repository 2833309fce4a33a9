"""Tributary in Python: real federations, simulations and their results.

>>> import tributary
>>> federation = tributary.connect(identity="ada")          # or tributary.local("DIR"): the same methods on local files
>>> federation.regress("late ~ distance", "flights", family="logistic", epsilon=1).summary()

A simulation shows the accuracy to expect at an epsilon. Its noise is derived from a seed and gives no privacy.

>>> model = tributary.fit(frame, target="late", site="carrier", epsilon=2)    # a data frame, or a file
>>> model.predict_proba(frame)
>>> tributary.FederatedClassifier(epsilon=2).fit(X, y)      # for scikit-learn's pipelines and searches
>>> tributary.tune("chats.jsonl", base="HuggingFaceTB/SmolLM2-135M-Instruct", epsilon=8).generate("What is ...?")
>>> tributary.tune("scans", base="facebook/dinov2-small", epsilon=4).predict("new-scans")    # a classifier
>>> run = tributary.simulate("scenario.toml", "results")    # a whole federation on this machine
>>> run.rounds[["round", "survivors", "epsilon"]]
>>> run.model.tensors["layers.0.weight"].shape
>>> many = tributary.sweep("scenario.toml", "many", seeds=10, vary={"epsilon": [0.5, 1, 2, 4]})
>>> many.plot("epsilon", "accuracy")
>>> tributary.Run("tributary-demo").privacy                 # results of `tributary demo`, `run` or `job finish`

The command `tributary` (also ``python -m tributary``) comes with this package. Data frames need pandas, plots need
matplotlib and arrays need numpy: ``pip install "tributary-federated[notebook]"``. These libraries are imported on first
use.
"""

from typing import TYPE_CHECKING, Any

from ._arrays import write_table
from ._experiment.run_session import Context
from ._messages import SimulatedPrivacyWarning, TributaryWarning
from ._program import SimulationError
from .adapting import Adapted, adapt
from .comparing import compare
from .evaluating import evaluate
from .export import ExportError, Network, export, group_norm, load, write_job
from .federation import Federation, FederationError, connect, load_fit, local
from .fitting import Fitted, fit
from .model import Model, load_model
from .results import Run
from .run import simulate
from .sweep import Sweep, sweep
from .tuning import Tuned, tune

if TYPE_CHECKING:
    from .estimators import FederatedClassifier as FederatedClassifier
    from .estimators import FederatedRegressor as FederatedRegressor

# Without the estimators, so that `from tributary import *` works where scikit-learn is not installed.
__all__ = [
    "Adapted",
    "Context",
    "ExportError",
    "Federation",
    "FederationError",
    "Fitted",
    "Model",
    "Network",
    "Run",
    "SimulatedPrivacyWarning",
    "SimulationError",
    "Sweep",
    "TributaryWarning",
    "Tuned",
    "adapt",
    "compare",
    "connect",
    "evaluate",
    "export",
    "fit",
    "group_norm",
    "load",
    "load_fit",
    "load_model",
    "local",
    "simulate",
    "sweep",
    "tune",
    "write_job",
    "write_table",
]


def __getattr__(name: str) -> Any:
    """Imports the estimators, and with them scikit-learn, on first use."""
    if name in ("FederatedClassifier", "FederatedRegressor"):
        from . import estimators

        return getattr(estimators, name)
    raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
