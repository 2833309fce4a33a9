"""Writes `reference.csv`, the epsilons that Google's dp-accounting gives for the mechanisms of `oracle.rs`.

    pip install -c tests/python/requirements/dev.txt dp-accounting
    python dp/tests/reference.py
"""

import csv
import itertools
import json
import math
import pathlib

import dp_accounting as dp
from dp_accounting.pld import privacy_loss_distribution as losses

# The orders of `dp/src/accountant/orders.rs`.
ORDERS = [*range(2, 129), *range(144, 1025, 16)]


def renyi(event, delta, relation=dp.NeighboringRelation.ADD_OR_REMOVE_ONE):
    return dp.rdp.RdpAccountant(ORDERS, relation).compose(event).get_epsilon(delta)


def by_losses(distribution, steps, delta):
    return distribution.self_compose(steps).get_epsilon_for_delta(delta)


def gaussian_event(sigma, steps, q=1.0):
    event = dp.GaussianDpEvent(sigma)
    return dp.SelfComposedDpEvent(event if q == 1 else dp.PoissonSampledDpEvent(q, event), steps)


def gaussian(delta, sigma, steps, q=1.0):
    bound = renyi(gaussian_event(sigma, steps, q), delta)
    # Both accountants round up to a grid. For a small epsilon, dp-accounting's default grid is coarser than ours.
    interval = 1e-5 if bound < 1 else 1e-4
    distribution = losses.from_gaussian_mechanism(sigma, sampling_prob=q, value_discretization_interval=interval)
    return bound, by_losses(distribution, steps, delta)


def discrete_gaussian(delta, sigma, sensitivity, steps):
    distribution = losses.from_discrete_gaussian_mechanism(sigma, sensitivity)
    return renyi(gaussian_event(sigma / sensitivity, steps), delta), by_losses(distribution, steps, delta)


def distributed(delta, nodes, sigma_local_int, clip_scaled, dim, beta, steps, q):
    """A sum of discrete Gaussians after randomised rounding: Kairouz, Liu and Steinke (2021), theorem 1."""
    sensitivity = clip_scaled + math.sqrt(dim)
    if beta > 0:
        tail = math.sqrt(2 * math.log(1 / beta)) * (clip_scaled + math.sqrt(dim) / 2)
        sensitivity = min(sensitivity, math.sqrt(clip_scaled**2 + dim / 4 + tail))
    tau = 10 * sum(math.exp(-2 * math.pi**2 * sigma_local_int**2 * k / (k + 1)) for k in range(1, nodes))
    ratio = sensitivity / (sigma_local_int * math.sqrt(nodes))
    bound = min(math.sqrt(ratio**2 + tau * dim / 2), ratio + tau * math.sqrt(dim))
    return renyi(gaussian_event(1 / bound, steps, q), delta), None


def group(delta, k, q, sigma, steps):
    """Each of a group's k records is sampled independently, so the sensitivity is binomial."""
    weights = [math.comb(k, n) * q**n * (1 - q) ** (k - n) for n in range(k + 1)]
    distribution = losses.from_mixture_gaussian_mechanism(sigma, list(range(k + 1)), weights)
    return None, by_losses(distribution, steps, delta)


def laplace(delta, b, steps):
    return None, by_losses(losses.from_laplace_mechanism(b), steps, delta)


def discrete_laplace(delta, a, sens, steps):
    return None, by_losses(losses.from_discrete_laplace_mechanism(a, sens), steps, delta)


def tree(delta, sigma, steps):
    event = dp.SingleEpochTreeAggregationDpEvent(sigma, steps)
    return renyi(event, delta, dp.NeighboringRelation.REPLACE_SPECIAL), None


def zcdp(delta, rho):
    return renyi(dp.ZCDpEvent(rho), delta), None


def grid(**values):
    return [dict(zip(values, combination)) for combination in itertools.product(*values.values())]


ROUNDED = {"beta": [math.exp(-0.5)], "steps": [1], "q": [1]}
MECHANISMS = [
    ("gaussian", gaussian, grid(sigma=[0.8, 3.0, 25.0], steps=[1, 40])),
    ("poisson_subsampled_gaussian", gaussian, grid(q=[0.004, 0.02, 0.1], sigma=[1.0, 2.0, 5.0], steps=[200, 3000])),
    ("discrete_gaussian_scalar", discrete_gaussian, grid(sigma=[4.0, 30.0], sensitivity=[3], steps=[1, 8])),
    (
        "distributed_discrete_gaussian",
        distributed,
        grid(nodes=[20], sigma_local_int=[4e5], clip_scaled=[1e5], dim=[10**6], beta=[0.0], steps=[300], q=[1, 0.1])
        + grid(nodes=[900], sigma_local_int=[0.6, 1.0, 15.0], clip_scaled=[25.0], dim=[1000], **ROUNDED),
    ),
    ("mixture_of_gaussians_group", group, grid(k=[1, 2, 5], q=[0.03], sigma=[2.0], steps=[400])),
    ("laplace", laplace, grid(b=[3.0], steps=[12])),
    ("discrete_laplace", discrete_laplace, grid(a=[0.4], sens=[1], steps=[12])),
    ("tree_aggregation", tree, grid(sigma=[4.0], steps=[700])),
    ("zcdp", zcdp, grid(rho=[0.05, 0.7, 2.0])),
]


def main():
    deltas = itertools.cycle([1e-5, 1e-6, 1e-8])
    with pathlib.Path(__file__).with_suffix(".csv").open("w", newline="") as file:
        table = csv.writer(file, lineterminator="\n")
        table.writerow(["id", "mechanism", "parameters", "delta", "epsilon_renyi", "epsilon_losses"])
        for name, epsilons, cases in MECHANISMS:
            for number, (parameters, delta) in enumerate(zip(cases, deltas), 1):
                values = ["" if value is None else f"{value:.9g}" for value in epsilons(delta, **parameters)]
                table.writerow([f"{name} {number}", name, json.dumps(parameters), delta, *values])


if __name__ == "__main__":
    main()
