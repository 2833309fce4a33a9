"""One builder for each corpus of the published results. `build_corpora.py` is their command."""
