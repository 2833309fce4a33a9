"""Runs the training of a simulation on a Dask cluster.

For models that need libtorch, `simulate` sends calls to a trainer program over a socket. This package runs the trainers on
the cluster's workers and forwards the calls. Each call is self-contained, so any worker can serve or retry it.
"""

from __future__ import annotations

import tempfile
from contextlib import contextmanager
from typing import TYPE_CHECKING, Any, Iterator, Optional, Union

if TYPE_CHECKING:
    from distributed import Client
    from distributed.deploy import Cluster

    AnyCluster = Union[Client, Cluster, str]


@contextmanager
def trainers(cluster: Optional[AnyCluster]) -> Iterator[dict[str, Any]]:
    """Provides the options that make `simulate` train on a cluster, with one trainer per worker thread.

    Raises:
        ImportError: If Dask is not installed.
        RuntimeError: If there is no worker yet, or a worker lacks the trainer program.
    """
    if cluster is None:
        yield {}
        return
    from . import relay, worker

    with _connect(cluster) as client, tempfile.TemporaryDirectory(prefix="tributary-") as folder:
        threads = client.nthreads()
        if not threads:
            raise RuntimeError("the cluster has no workers yet: `client.wait_for_workers(4)` waits for four of them")
        said = client.run(worker.missing, on_error="return")
        lacking = {address: problem for address, problem in said.items() if problem}
        for address, problem in lacking.items():
            raise RuntimeError(
                f"{len(lacking)} of {len(threads)} workers cannot train: install this package with its trainer program "
                f"on every worker. Worker {address} reports: {problem}"
            )
        with relay.program(client, folder) as path:
            yield {"trainer_program": path, "trainers": sum(threads.values())}


def _connect(cluster: AnyCluster) -> Client:
    """A connection of one's own, with which all ends that was started through it."""
    try:
        from distributed import Client
    except ImportError as missing:
        raise ImportError("a simulation on a cluster needs Dask: pip install distributed") from missing
    if not isinstance(cluster, Client):
        return Client(cluster, set_as_default=False)
    alike = {"security": cluster.security, "direct_to_workers": cluster.direct_to_workers}
    return Client(cluster.scheduler.address, set_as_default=False, **alike)
