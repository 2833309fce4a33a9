"""Federated training as a plain PyTorch loop, against which the tests compare."""

import copy

import torch


def train(module, records, loss, rate, steps=1):
    """Takes full-batch steps on a copy of the module."""
    module, (*inputs, target) = copy.deepcopy(module).train(), map(torch.as_tensor, records)
    optimiser = torch.optim.SGD([each for each in module.parameters() if each.requires_grad], lr=rate)
    for _ in range(steps):
        optimiser.zero_grad()
        loss(module(*inputs), target).backward()
        optimiser.step()
    return module


def average(states, weights):
    return {name: sum(state[name] * weight for state, weight in zip(states, weights)) / sum(weights) for name in states[0]}


def fedavg(module, agencies, loss, rounds, rate, steps=1):
    module = copy.deepcopy(module)
    for _ in range(rounds):
        states = [train(module, records, loss, rate, steps).state_dict() for records in agencies]
        mean = average(states, [len(records[0]) for records in agencies])
        module.load_state_dict({name: value if states[0][name].is_floating_point() else value.round() for name, value in mean.items()})
    return module.eval()


def assert_same(found, expected, tolerance=1e-4):
    torch.testing.assert_close(found.state_dict(), expected.state_dict(), atol=tolerance, rtol=0)
