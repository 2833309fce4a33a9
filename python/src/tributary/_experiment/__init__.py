"""The arguments of ``fit`` and ``sweep`` that describe an experiment: the algorithm, the agencies, the data and strategies."""
