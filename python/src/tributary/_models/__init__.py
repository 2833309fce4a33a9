"""The implementation that ``Model``, ``Fitted``, ``Tuned``, ``Adapted`` and ``TrainedModel`` share."""
