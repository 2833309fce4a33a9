"""Runs a researcher's own PyTorch module for a simulation, where a job's network would differ from PyTorch or cannot exist.

``simulations/federation/src/python`` is the other end. It draws the batches, and takes every step of the server.
"""
