"""Sets the estimates of the study in ``examples/notebooks/federation.ipynb`` beside those of R on the pooled data."""
