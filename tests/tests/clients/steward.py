"""Uses ``tributary node`` commands to act as the data steward of the agency whose policy requires approvals."""

import json
import os
import subprocess
import threading
from contextlib import contextmanager


def call(*words):
    """Runs a command of ``tributary``, and returns its output."""
    command = [os.environ["TRIBUTARY_SIMULATE"], "tributary", *words]
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stderr
    return done.stdout


def waiting():
    """The hashes of the jobs and studies that wait for a decision."""
    node = os.environ["TEST_STEWARD_NODE"]
    requests = json.loads(call("node", "study", "list", "--json", "--data-dir", node))
    return [request["job"] for request in requests if request["state"] == "waits"]


def decide(decision, request):
    node, key = os.environ["TEST_STEWARD_NODE"], os.environ["TEST_STEWARD_KEY"]
    option = ["--key", key] if decision == "approve" else ["--reason", "A test"]
    call("node", "study", decision, request, "--data-dir", node, *option)


@contextmanager
def deciding_once(decision="approve"):
    """Applies ``decision`` to the first new request that arrives during the ``with`` block. Others keep waiting."""
    earlier, stop = set(waiting()), threading.Event()

    def work():
        while not stop.wait(0.1):
            for request in set(waiting()) - earlier:
                decide(decision, request)
                return

    thread = threading.Thread(target=work)
    thread.start()
    try:
        yield
    finally:
        stop.set()
        thread.join()
