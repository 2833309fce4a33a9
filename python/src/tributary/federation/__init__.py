"""Real federations and local files behind one set of methods, built on the JSON output of the command ``tributary``.

>>> federation = tributary.connect(identity="ada")    # or tributary.local("DIR")
>>> federation.catalogue("visits")
>>> federation.regress("back ~ age + sex", "visits", family="logistic", epsilon=1).summary()
>>> federation.fit("visits", target="back", epsilon=2).wait().predict_proba(today)
>>> federation.tune("chats", "HuggingFaceTB/SmolLM2-135M-Instruct", epsilon=8).wait().generate("What is ...?")
"""

from ._command import FederationError
from .base import Federation
from .contrasts import Curve
from .descriptive import Rates, Survival, Table1
from .files import LocalFederation, local
from .jobs import Job
from .regression import Regression, load_fit
from .remote import RemoteFederation, connect
from .results import Figure, Plan, Result
from .studies import Study
from .subgroups import Subgroups
from .synthetic import Measurement, Synthetic
from .trained import TrainedModel

__all__ = [
    "Curve",
    "Federation",
    "FederationError",
    "Figure",
    "Job",
    "LocalFederation",
    "Measurement",
    "Plan",
    "Rates",
    "Regression",
    "RemoteFederation",
    "Result",
    "Study",
    "Subgroups",
    "Survival",
    "Synthetic",
    "Table1",
    "TrainedModel",
    "connect",
    "load_fit",
    "local",
]
