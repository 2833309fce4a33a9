"""Trains a classifier on made-up claims in a simulated federation, and packages it as an MLflow model."""

import shutil
from pathlib import Path

import mlflow
import numpy
import pandas
import tributary
from mlflow.types import ColSpec, Schema

# The offices "007" and "7" differ, "NA" is a real code, and some offices and amounts are missing.
RISKS = {"007": 0.8, "7": 0.1, "NA": 0.3, None: 0.55}
random = numpy.random.default_rng(0)
offices, amounts = random.choice(numpy.array(list(RISKS)), 10_000), random.uniform(0, 1000, 10_000).round(2)
is_late = random.random(10_000) < numpy.array([RISKS[office] for office in offices]) + (amounts - 500) / 5000
amounts[random.random(10_000) < 0.1] = numpy.nan
claims = pandas.DataFrame({"office": offices, "amount": amounts, "status": numpy.where(is_late, "late", "on time")})
# In a column that is not categorical, Tributary would read "NA" as a missing value.
claims["office"] = claims["office"].astype("category")
tributary.fit(claims, target="status", epsilon=2, seed=1).save("claims-model")

# MLflow converts each request to these types. A "string" keeps its leading zeros, and a "double" may be missing.
inputs = Schema([ColSpec("string", "office"), ColSpec("double", "amount")])
shutil.rmtree("claims-mlflow", ignore_errors=True)
mlflow.pyfunc.save_model(
    "claims-mlflow",
    python_model=str(Path(__file__).with_name("pyfunc_model.py")),
    artifacts={"model": "claims-model"},
    signature=mlflow.models.ModelSignature(inputs),
    input_example=pandas.DataFrame({"office": ["007"], "amount": [120.5]}),
    pip_requirements=["tributary-federated", "pandas"],
)
