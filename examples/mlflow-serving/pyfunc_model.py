"""An MLflow model that answers with the class probabilities of a Tributary classifier. MLflow copies this file."""

from typing import Any

import mlflow
import pandas
import tributary


class TributaryClassifier(mlflow.pyfunc.PythonModel):  # type: ignore[misc, unused-ignore]
    def load_context(self, context: Any) -> None:
        self.model = tributary.load_model(context.artifacts["model"])

    def predict(self, context: Any, model_input: pandas.DataFrame, params: Any = None) -> pandas.DataFrame:
        return pandas.DataFrame(self.model.predict_proba(model_input), columns=self.model.classes_)


mlflow.models.set_model(TributaryClassifier())
