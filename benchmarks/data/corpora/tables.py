"""The four tables of `benchmarks/accuracy` that no package provides. Each is shuffled, and has its target in the column `y`."""

import pandas

from .sampling import shuffle
from .sources import Files, github_file, read_zipped_csv

BANK = github_file("pycaret/datasets", "37f8450103962ba333c86bbb12552019480dc385", "data/common/bank.csv")
CONCRETE = github_file("pycaret/datasets", "82fba2b525b609490ffe18303d4adf4b0845c3a8", "data/common/concrete.csv")
DIABETES = github_file("swatia600/MyDiabetesCare", "d0bc4b1b7f79591a476a7aef59c938b729d29e4b", "dataset_diabetes.zip")
MAMMOGRAPHY = github_file("jbrownlee/Datasets", "ae93223ff9895d5eab3e3c03d1f9bebc26e3138e", "mammography.csv")

#: Identifiers, nearly constant columns and the mostly missing weight are left out.
DIABETES_COLUMNS = [
    "race", "gender", "age", "time_in_hospital", "payer_code", "medical_specialty", "num_lab_procedures", "num_procedures",
    "num_medications", "number_outpatient", "number_emergency", "number_inpatient", "diag_1", "diag_2", "diag_3", "number_diagnoses",
    "max_glu_serum", "A1Cresult", "metformin", "repaglinide", "nateglinide", "glimepiride", "glipizide", "glyburide", "pioglitazone",
    "rosiglitazone", "insulin", "glyburide-metformin", "change", "diabetesMed",
]


def build_bank(files: Files) -> pandas.DataFrame:
    """UCI Bank Marketing (Moro, Cortez and Rita 2014). The target, in the last column, is whether a client subscribed to a deposit."""
    table = pandas.read_csv(files.find(BANK))
    return shuffle(table.iloc[:, :-1].assign(y=(table.iloc[:, -1] == "yes").astype(int)))


def build_concrete(files: Files) -> pandas.DataFrame:
    """UCI Concrete Compressive Strength (Yeh 1998)."""
    names = ["cement", "slag", "ash", "water", "plasticizer", "coarse", "fine", "age", "y"]
    return shuffle(pandas.read_csv(files.find(CONCRETE), header=0, names=names))


def build_diabetes(files: Files) -> pandas.DataFrame:
    """Each patient's first stay in UCI Diabetes 130-US Hospitals (Strack et al. 2014). The target is readmission within 30 days."""
    stays = read_zipped_csv(files.find(DIABETES), "diabetic_data.csv").astype({"encounter_id": int})
    stays = stays.sort_values("encounter_id").drop_duplicates("patient_nbr")
    table = stays[DIABETES_COLUMNS].mask(stays[DIABETES_COLUMNS] == "?").replace("None", "untested")
    # A prefix keeps codes from being read as numbers.
    diagnoses = {name: "icd" + table[name] for name in ("diag_1", "diag_2", "diag_3")}
    codes = {name: "c" + stays[f"{name}_id"] for name in ("admission_type", "discharge_disposition", "admission_source")}
    return shuffle(table.assign(**diagnoses, **codes, y=(stays["readmitted"] == "<30").astype(int)))


def build_mammography(files: Files) -> pandas.DataFrame:
    """Microcalcifications in mammograms (Woods et al. 1993)."""
    table = pandas.read_csv(files.find(MAMMOGRAPHY), names=[*(f"x{column}" for column in range(6)), "y"], quotechar="'")
    return shuffle(table.assign(y=(table["y"] == 1).astype(int)))
