"""The parts of ``scale.py``. The tests of prepared records use its federation and inputs too."""
