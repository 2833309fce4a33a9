"""Sends claims to the MLflow server, and checks that its answer equals the model's own `predict_proba`."""

import argparse
import json
from urllib.request import Request, urlopen

import numpy
import pandas
import tributary

parser = argparse.ArgumentParser(description=__doc__)
parser.add_argument("--port", type=int, default=5001)
url = f"http://127.0.0.1:{parser.parse_args().port}/invocations"

claims = [
    {"office": "007", "amount": 120.5},
    {"office": "7", "amount": 120.5},
    {"office": "NA", "amount": 120.5},
    {"office": None, "amount": 120.5},
    {"office": "007", "amount": None},
]
body = json.dumps({"dataframe_records": claims}).encode()
with urlopen(Request(url, body, {"Content-Type": "application/json"}), timeout=60) as response:
    served = pandas.DataFrame(json.load(response)["predictions"])
print(pandas.DataFrame(claims).join(served.round(3)))

numpy.testing.assert_array_equal(served, tributary.load_model("claims-model").predict_proba(claims))
print("The server's answer equals predict_proba.")
