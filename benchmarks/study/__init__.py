"""Sets the estimates of the study in ``python/notebooks/federation.ipynb`` beside those of R on the pooled data."""
