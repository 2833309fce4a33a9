"""Loads released trees with XGBoost and compares its predictions with those of `tributary predict`, for every kind of label.

    python load_xgboost.py SIMULATE

Tables have missing cells, values that no job lists, cells that lie on splits and a column with one value. The last model is
one of `tributary new`, and its data frame is prepared as the guide says. Prints a line for each label and the largest
difference of all, relative above 1. Run by tests/tests/oracles/xgboost.rs.
"""

import json
import pathlib
import random
import subprocess
import sys
import tempfile

import numpy
import pandas
import xgboost

LABELS = {
    "two": 'column = "two", positive = "yes", negative = "no"',
    "kinds": 'column = "kinds", classes = ["a", "b", "c"]',
    "amount": 'column = "amount", min = 0, max = 40',
    "visits": 'column = "visits", counts = true, max = 30',
    "back": 'column = "back", positive = "1", negative = "0", duration = "days"',
}
FEATURES = """[
    { kind = "numeric", column = "dose", min = 0.0, max = 1.4 },
    { kind = "numeric", column = "cost", min = 0, max = 100000, transform = "log1p" },
    { kind = "numeric", column = "age", min = 0, max = 100, scaling = "unit" },
    { kind = "category", column = "town", values = ["x", "y", "z"] },
    { kind = "category", column = "rare", values = ["well"] },
]"""
CATEGORIES = {"town": ["x", "y", "z"], "rare": ["well"]}


def people(count, seed):
    """Made-up rows, whose labels follow from all columns."""
    draw = random.Random(seed)
    rows = []
    for _ in range(count):
        dose, age = draw.randrange(15) / 10, draw.randrange(100)
        town = draw.choice(["x", "y", "z"] * 12 + ["elsewhere"])
        rate = dose + (town == "y") + age / 100
        rows.append(
            {
                "dose": None if draw.random() < 0.1 else dose,
                "cost": round(draw.lognormvariate(5, 2), 2),
                "age": None if draw.random() < 0.1 else age,
                "town": town,
                "rare": "well" if draw.random() < 0.02 else None,
                "two": "yes" if draw.random() < rate / 3 else "no",
                "kinds": "abc"[min(2, int(rate * draw.random() * 2))],
                "amount": round(10 * rate + draw.random(), 3),
                "visits": int(rate * draw.random() * 4),
                "back": int(draw.random() < 0.7),
                "days": round(draw.expovariate(rate + 0.1), 3),
            }
        )
    return pandas.DataFrame(rows)


def job(label, privacy):
    """A job's file."""
    return f"""name = "t"
description = "t"
agencies = ["a", "b", "c"]
dataset = "t"
model = {{ family = "trees", depth = 3{", intervals = [0.5, 1, 2]" if label == "back" else ""} }}
training = {{ rounds = 15 }}
privacy = {{ {privacy} }}

[data]
label = {{ {LABELS[label]} }}
features = {FEATURES}
"""


def difference(simulate, folder, label, privacy):
    """The largest difference between what the two say of the same rows."""
    (folder / "job.toml").write_text(job(label, privacy))
    (folder / "scenario.toml").write_text('job = "job.toml"\ndata = "data"\nseed = 3\n')
    out = folder / "out"
    run = [simulate, "run", folder / "scenario.toml", "--out", out, "--no-comparisons"]
    subprocess.run(run, check=True, stdout=subprocess.DEVNULL)
    said = folder / "said.csv"
    table = folder / "data" / "test.csv"
    subprocess.run([simulate, "predict", "--model", out, "--out", said, table], check=True, capture_output=True)
    ours = pandas.read_csv(said).select_dtypes("number").to_numpy()
    frame = pandas.read_csv(table)[["dose", "cost", "age", "town", "rare"]]
    for column, values in CATEGORIES.items():
        listed = frame[column].where(frame[column].isin(values))
        frame[column] = listed.astype(pandas.CategoricalDtype(values))
    model = xgboost.Booster(model_file=str(out / "xgboost.json"))
    theirs = model.predict(xgboost.DMatrix(frame, enable_categorical=True))
    if label == "back":
        if "1 - exp(-prediction)" not in model.attributes()["prediction"]:
            raise SystemExit("nothing says what is predicted of times")
        theirs = 1 - numpy.exp(-theirs)
    if label == "amount":
        theirs = theirs.clip(0, 40)
    if label != "kinds":
        theirs = theirs.reshape(-1, 1)
    ours = ours[:, -theirs.shape[1] :]
    if ours.std() < 1e-3:
        raise SystemExit(f"{label}: all predictions are alike")
    return float((abs(ours - theirs) / abs(ours).clip(min=1)).max())


def without_a_job(simulate, folder):
    """The same for a table with words and truths, of which nobody has said how they are to be read."""
    draw = random.Random(4)
    frame = people(3000, 5)[["dose", "town", "two"]]
    frame["smokes"] = [draw.choice(["Yes", "No", None]) for _ in frame.index]
    frame["young"] = [draw.random() < 0.3 for _ in frame.index]
    frame["airbag"] = [draw.choice(["none", "front", "side"]) for _ in frame.index]
    ill = (frame["smokes"] == "Yes") ^ frame["young"] | (frame["airbag"] == "none")
    frame["two"] = [("yes" if draw.random() < 0.1 + 0.6 * each else "no") for each in ill]
    table, new, out = folder / "frame.csv", folder / "new", folder / "results"
    frame.to_csv(table, index=False)
    command = [simulate, "new", table, "--target", "two", "--epsilon", "none", "--family", "trees", "--out", new]
    subprocess.run(command, check=True, stdout=subprocess.DEVNULL)
    command = [simulate, "run", new / "scenario.toml", "--out", out, "--no-comparisons", "--rounds", "20"]
    subprocess.run(command, check=True, stdout=subprocess.DEVNULL)
    said = folder / "said.csv"
    subprocess.run([simulate, "predict", "--model", out, "--out", said, table], check=True, capture_output=True)
    ours = pandas.read_csv(said).select_dtypes("number").to_numpy()[:, -1]

    file = (out / "model.safetensors").read_bytes()
    header = json.loads(file[8 : 8 + int.from_bytes(file[:8], "little")])
    features = json.loads(header["__metadata__"]["tributary.data"])["features"]
    assert {feature["column"] for feature in features} == {"dose", "town", "smokes", "young", "airbag"}
    frame = pandas.read_csv(table)
    # From here on as in the guide.
    for feature in features:
        if feature["kind"] == "category":
            cells = frame[feature["column"]].astype(str)
            cells = cells.where(cells.isin(feature["values"]))
            frame[feature["column"]] = cells.astype(pandas.CategoricalDtype(feature["values"]))
        else:
            frame[feature["column"]] = pandas.to_numeric(frame[feature["column"]])
    model = xgboost.Booster(model_file=str(out / "xgboost.json"))
    names = [feature["column"] for feature in features]
    theirs = model.predict(xgboost.DMatrix(frame[names], enable_categorical=True))
    if ours.std() < 0.05:
        raise SystemExit("without a job: all predictions are alike")
    return float(abs(ours - theirs).max())


def main():
    simulate = sys.argv[1]
    largest = 0.0
    with tempfile.TemporaryDirectory() as name:
        folder = pathlib.Path(name)
        for seed, agency in enumerate(["a", "b", "c"]):
            (folder / "data" / agency).mkdir(parents=True)
            people(1500, seed).to_csv(folder / "data" / agency / "train.csv", index=False)
        people(800, 9).to_csv(folder / "data" / "test.csv", index=False)
        noisy = 'mode = "record", epsilon = 8, delta = 1e-6'
        for label, privacy in [("two", noisy), *((label, 'mode = "none"') for label in LABELS)]:
            found = difference(simulate, folder, label, privacy)
            print(f"{label}, {privacy}: {found:.1e}")
            largest = max(largest, found)
        found = without_a_job(simulate, folder)
        print(f"without a job: {found:.1e}")
        largest = max(largest, found)
    print(f"largest difference {largest:.1e}")
    if largest > 1e-5:
        raise SystemExit(1)


if __name__ == "__main__":
    main()
