"""Runs the pods of a rendered Helm chart as processes of this machine, in place of a cluster.

Arguments, variables, volumes, probes and the time to stop are those of the manifest. Paths of volumes are moved into a
folder, and ports to free ones on the loopback. The superuser also gives files and processes the owners that the kubelet
would. Nothing is isolated: a read-only root, limits and network policies are not tried.
"""

import os
import re
import socket
import subprocess
import tempfile
import time
import urllib.request
from collections.abc import Callable
from pathlib import Path
from typing import Any

Object = dict[str, Any]
IS_ROOT = os.geteuid() == 0


def until(what: str, holds: Callable[[], bool]) -> None:
    deadline = time.monotonic() + 60
    while not holds():
        assert time.monotonic() < deadline, f"not in time: {what}"
        time.sleep(0.05)


def free_port() -> int:
    with socket.socket() as probe:
        probe.bind(("127.0.0.1", 0))
        return int(probe.getsockname()[1])


def project(folder: Path, files: dict[str, str], mode: int, group: int) -> None:
    """Writes a Secret or a ConfigMap as the kubelet does: links into a folder that is replaced as a whole."""
    version = Path(tempfile.mkdtemp(prefix="..", dir=folder))
    version.chmod(0o755)
    for name, text in files.items():
        (version / name).write_text(text)
        (version / name).chmod(mode | 0o440)
        if IS_ROOT:
            os.chown(version / name, 0, group)
        if not (folder / name).is_symlink():
            (folder / name).symlink_to(f"..data/{name}")
    (folder / "..next").symlink_to(version.name)
    (folder / "..next").replace(folder / "..data")


def pod_names(stateful_set: Object) -> list[str]:
    return [f"{stateful_set['metadata']['name']}-{n}" for n in range(stateful_set["spec"].get("replicas", 0))]


class Release:
    """One chart's objects, in a folder that has its claims and its programs' logs."""

    def __init__(self, home: Path, program: Path, name: str = "") -> None:
        """`name` chooses one of several pods, such as aggregator-replica-1."""
        self.home, self.program, self.name = home, program, name
        self.root = home / "root"
        self.root.mkdir(parents=True)
        self.secrets: dict[str, dict[str, str]] = {}
        self.ports: dict[int, int] = {}
        self.objects: list[Object] = []
        self.process: subprocess.Popen[bytes] | None = None

    @property
    def pod(self) -> Object:
        """The one pod that would run."""
        running = [o for o in self.objects if o["kind"] == "Job" or o.get("spec", {}).get("replicas")]
        (owner,) = [o for o in running if not self.name or self.name in pod_names(o)]
        return dict(owner["spec"]["template"]["spec"])

    def port(self, inside: int) -> int:
        return self.ports.setdefault(inside, free_port())

    def claim(self, name: str) -> Path:
        folder = self.home / "claims" / name
        folder.mkdir(parents=True, exist_ok=True)
        return folder

    def moved(self, text: str) -> str:
        """With the paths and addresses of this machine."""
        mounts = "|".join(mount["mountPath"] for mount in self.pod["containers"][0]["volumeMounts"])
        text = re.sub(rf"(?<![\w/.])({mounts})\b", lambda found: f"{self.root}{found[1]}", text)
        # The pod's own name in the cluster's DNS is an address of this machine, too.
        own = rf"(?:\[::\]|\$\(POD_NAME\)\.{self.program.name}-metrics\.default\.svc):(\d+)"
        return re.sub(own, lambda found: f"127.0.0.1:{self.port(int(found[1]))}", text)

    def apply(self, objects: list[Object]) -> None:
        """Mounts the volumes of these objects. A daemon that runs sees them change."""
        self.objects = objects
        group = self.pod["securityContext"]["fsGroup"]
        volumes = {volume["name"]: volume for volume in self.pod["volumes"]}
        maps = {o["metadata"]["name"]: o["data"] for o in objects if o["kind"] == "ConfigMap"}
        for mount in self.pod["containers"][0]["volumeMounts"]:
            volume, at = volumes[mount["name"]], self.root / mount["mountPath"].lstrip("/")
            at.parent.mkdir(parents=True, exist_ok=True)
            if claim := volume.get("persistentVolumeClaim"):
                at.unlink(missing_ok=True)
                at.symlink_to(self.claim(claim["claimName"]))
                if not claim.get("readOnly"):
                    self.hand_to_group(at.resolve(), group)
                continue
            at.mkdir(exist_ok=True)
            if secret := volume.get("secret"):
                assert secret.get("optional") or secret["secretName"] in self.secrets, secret
                project(at, self.secrets.get(secret["secretName"], {}), secret.get("defaultMode", 0o644), group)
            elif source := volume.get("configMap"):
                project(at, {name: self.moved(text) for name, text in maps[source["name"]].items()}, 0o644, group)
            else:
                at.chmod(0o777)

    def hand_to_group(self, volume: Path, group: int) -> None:
        """What `fsGroup` does to a volume whenever it is mounted."""
        is_lazy = self.pod["securityContext"].get("fsGroupChangePolicy") == "OnRootMismatch"
        if is_lazy and volume.stat().st_mode & 0o2770 == 0o2770:
            return
        for path in [volume, *volume.rglob("*")]:
            if IS_ROOT:
                os.chown(path, -1, group)
            path.chmod(path.stat().st_mode | (0o2770 if path.is_dir() else 0o660))

    def spawn(self, container: Object, arguments: list[str], output: Any) -> "subprocess.Popen[bytes]":
        first = self.pod["containers"][0]
        assert container["volumeMounts"] == first["volumeMounts"] and "command" not in container
        variables = {variable["name"]: self.moved(variable.get("value", self.name)) for variable in container["env"]}
        context = self.pod["securityContext"]
        who: dict[str, Any] = {}
        if IS_ROOT:
            who = {"user": context["runAsUser"], "group": context["runAsGroup"], "extra_groups": [context["fsGroup"]]}
        return subprocess.Popen(
            [self.program, *map(self.moved, arguments)],
            env={**variables, "TMPDIR": self.moved("/tmp")},
            cwd=self.root,
            stdin=subprocess.DEVNULL,
            stdout=output,
            stderr=subprocess.STDOUT,
            **who,
        )

    def run(self, container: Object, arguments: list[str]) -> tuple[int, str]:
        process = self.spawn(container, arguments, subprocess.PIPE)
        try:
            said, _ = process.communicate(timeout=60)
        finally:
            process.kill()
        return process.returncode, said.decode()

    def exec(self, *arguments: str) -> str:
        """`kubectl exec` of a command that succeeds."""
        code, said = self.run(self.pod["containers"][0], list(arguments))
        assert code == 0, f"{arguments}: {said}"
        return said

    def start(self) -> tuple[bool, str]:
        """Whether all containers that end have succeeded, and what they said. A daemon runs afterwards."""
        (main,) = self.pod["containers"]
        is_job = self.pod.get("restartPolicy") == "Never"
        log = ""
        for container in self.pod.get("initContainers", []) + [main] * is_job:
            code, said = self.run(container, container["args"])
            log += said
            if code != 0:
                return False, log
        if not is_job:
            with open(self.home / "log", "ab") as output:
                self.process = self.spawn(main, main["args"], output)
        return True, log

    def probe(self, kind: str) -> bool:
        assert self.process and self.process.poll() is None, (self.home / "log").read_text()
        (main,) = self.pod["containers"]
        probe = main[f"{kind}Probe"]
        if "exec" in probe:
            program, *arguments = probe["exec"]["command"]
            assert program == f"/bin/{self.program.name}", program
            return self.run(main, arguments)[0] == 0
        (port,) = [port["containerPort"] for port in main["ports"] if port["name"] == probe["httpGet"]["port"]]
        return self.get(port, probe["httpGet"]["path"]) is not None

    def get(self, port: int, path: str) -> str | None:
        direct = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        try:
            with direct.open(f"http://127.0.0.1:{self.port(port)}{path}", timeout=10) as answer:
                return str(answer.read().decode())
        except OSError:
            return None

    def stop(self) -> None:
        """SIGTERM, which has to end the daemon in order within the pod's time."""
        assert self.process
        self.process.terminate()
        assert self.process.wait(self.pod["terminationGracePeriodSeconds"]) == 0, (self.home / "log").read_text()

    def kill(self) -> None:
        if self.process:
            self.process.kill()
            self.process.wait()
