"""Trains a PyTorch module with DP-SGD at three real nodes, whose data stewards approve the job."""

import signal
from contextlib import chdir
from tempfile import TemporaryDirectory

import numpy
import torch
import tributary
from local_federation import AGENCIES, run, start_federation
from sklearn.datasets import load_digits
from sklearn.model_selection import train_test_split

x, y = load_digits(return_X_y=True)
x_train, x_test, y_train, y_test = train_test_split(x / 16, y, test_size=0.2, random_state=0)
torch.manual_seed(0)
network = torch.nn.Sequential(torch.nn.Linear(64, 32), torch.nn.ReLU(), torch.nn.Linear(32, 10))

# Treat `kill` like Ctrl-C, so that the `with` blocks stop the daemons and delete their files.
signal.signal(signal.SIGTERM, signal.default_int_handler)
with TemporaryDirectory() as folder, chdir(folder):
    for at, agency in enumerate(AGENCIES):
        numpy.savez(f"{agency}.npz", x=x_train[at::3], y=y_train[at::3])
    with start_federation() as address:
        print(f"Three nodes are connected to the aggregator at {address}.", flush=True)
        job = tributary.connect(identity="ada").fit(
            "digits", "y", model=network, origin="untrained",
            algorithm="fedsgd", epsilon=2, rounds=20, learning_rate=3, sampling_rate=1,
        )
        for agency in AGENCIES:
            request = run(f"node study list --data-dir {agency} --pending --quiet --wait")
            if agency == AGENCIES[0]:
                print(run(f"node study show --data-dir {agency} {request}"))
            run(f"node study approve --data-dir {agency} {request} --key {agency}-jane.key --wait")
            print(f"The steward of {agency} has approved the job.", flush=True)
        trained = job.wait(timeout=600).module

torch.save(trained.state_dict(), "digits.pt")
for name, module in (("untrained", network), ("trained", trained)):
    predicted = module(torch.tensor(x_test).float()).argmax(1).numpy()
    print(f"test accuracy, {name}: {(predicted == y_test).mean():.2f}")
