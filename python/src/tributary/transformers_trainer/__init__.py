"""The program ``tributary-transformers-trainer``: per-record gradients of LoRA adapters, on transformers and PEFT.

A node or a simulation starts it and speaks the trainer protocol with it. Sampling, noise, masks and the privacy budget stay
in the caller. Only ``program``, ``protocol``, ``runtime`` and ``sandbox`` may be imported before the sandbox is entered: the other
modules import PyTorch.
"""
