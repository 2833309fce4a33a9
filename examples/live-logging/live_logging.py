"""Logs the metrics of each training round to TensorBoard and MLflow as soon as the round ends."""

import mlflow
import tributary
from matplotlib import pyplot
from sklearn.datasets import load_digits
from torch import manual_seed, nn
from torch.utils.tensorboard import SummaryWriter

METRICS = ("accuracy", "loss", "epsilon")


def log_to_tensorboard(metrics: dict[str, float]) -> None:
    for name in METRICS:
        writer.add_scalar(name, metrics[name], int(metrics["round"]))
    writer.flush()


def log_to_mlflow(metrics: dict[str, float]) -> None:
    mlflow.log_metrics({name: metrics[name] for name in METRICS}, step=int(metrics["round"]))


x, y = load_digits(return_X_y=True)
manual_seed(0)
network = nn.Sequential(nn.Linear(64, 32), nn.ReLU(), nn.Linear(32, 10))
mlflow.set_tracking_uri("sqlite:///mlflow.db")
mlflow.set_experiment("digits")
with SummaryWriter("runs/digits") as writer, mlflow.start_run() as run:
    model = tributary.fit(
        x / 16, y, model=network, algorithm="fedsgd", learning_rate=3, sampling_rate=1, epsilon=8, rounds=30, seed=1,
        callbacks=[log_to_tensorboard, log_to_mlflow],
    )

# The figure is drawn from MLflow's log.
figure, axes = pyplot.subplots(1, len(METRICS), figsize=(9, 3), layout="constrained")
for ax, name in zip(axes, METRICS, strict=True):
    history = mlflow.MlflowClient().get_metric_history(run.info.run_id, name)
    ax.plot([each.step for each in history], [each.value for each in history])
    ax.set(xlabel="training round", ylabel=name)
figure.savefig("live_logging.png")
