"""Builds the distroless images with Buildah, and runs containers with runc, the runtime below Docker and Kubernetes.

All containers share the caller's network namespace and /etc/hosts. The variable CONTAINERS names the folder with the
images and the state of runc, which lets separate processes address the same containers.
"""

import dataclasses
import json
import os
import re
import shutil
import subprocess
from pathlib import Path

import images
from pods import until

REPOSITORY = Path(__file__).resolve().parents[3]
TARGETS = "aggregator", "agency-node"


def home():
    return Path(os.environ["CONTAINERS"])


def capture(*command):
    return subprocess.run(command, check=True, stdout=subprocess.PIPE, text=True).stdout.strip()


def build_images(programs):
    """Builds both images from the Containerfile. Its stage `build` gets the given programs instead of compiling them."""
    stage, file = home() / "stage", REPOSITORY / "deploy/container/Containerfile"
    images.build(stage, map(Path, programs))
    # Unlike the programs of a release, these are linked dynamically.
    for library in set(re.findall(r"(/\S+) \(0x", capture("ldd", *programs))):
        copy = Path(f"{stage}/image/root{library}")
        copy.parent.mkdir(parents=True, exist_ok=True)
        shutil.copy(library, copy)
    buildah = "buildah", "--root", home() / "storage", "--runroot", home() / "locks", "--storage-driver", "vfs"
    (home() / "context").mkdir()
    for target in TARGETS:
        name = f"tributary-{target}"
        options = "--pull-never", "--isolation", "chroot", "--build-context", f"build={stage}", "--target", target
        capture(*buildah, "bud", "--quiet", *options, "-f", file, "-t", name, home() / "context")
        config = json.loads(capture(*buildah, "inspect", "--type", "image", name))["OCIv1"]["config"]
        root = capture(*buildah, "mount", capture(*buildah, "from", "--pull-never", name))
        (home() / f"{name}.json").write_text(json.dumps(config | {"Root": root}))


def read_image(reference):
    """Returns the settings and the root folder of an image such as registry.example/tributary-aggregator:1.0.0."""
    return json.loads((home() / f"{reference.rsplit('/', 1)[-1].split(':')[0]}.json").read_text())


def bind(folder, target, is_read_only):
    return {"type": "bind", "source": str(folder), "destination": target, "options": ["rbind", "ro" if is_read_only else "rw"]}


def runc(*arguments):
    return ["runc", "--root", str(home() / "runc"), *arguments]


def remove_all():
    for name in capture(*runc("list", "--quiet")).split():
        subprocess.run(runc("delete", "--force", name), check=False)


@dataclasses.dataclass
class Container:
    """A container without capabilities, whose command is process 1."""

    name: str
    image: str = ""
    #: Arguments of the image's entry point, in place of its default ones.
    arguments: list = dataclasses.field(default_factory=list)
    variables: list = dataclasses.field(default_factory=list)
    mounts: list = dataclasses.field(default_factory=list)
    #: UID:GID, in place of the image's.
    user: str = ""
    groups: list = dataclasses.field(default_factory=list)
    memory_bytes: int = 0
    is_read_only: bool = True

    @property
    def bundle(self):
        return home() / "bundles" / self.name

    @property
    def id(self):
        """The name of the container's control group too, so it must differ between concurrent tests."""
        return f"{home().name}-{self.name}"

    def run(self, **streams):
        """Runs the container to its end, and returns its exit code."""
        return subprocess.run(self._prepare(), check=False, **streams).returncode

    def start(self):
        """Starts the container, which outlives this process."""
        command = ["sh", "-c", '"$@"; echo $? > exit.new; mv exit.new exit', "sh", *self._prepare()]
        with (self.bundle / "log").open("ab") as log:
            subprocess.Popen(command, cwd=self.bundle, stdin=subprocess.DEVNULL, stdout=log, stderr=log, start_new_session=True)
        until(f"{self.name} starts", lambda: self.is_running() or (self.bundle / "exit").exists())

    def is_running(self):
        state = subprocess.run(runc("state", self.id), capture_output=True, check=False)
        return state.returncode == 0 and json.loads(state.stdout)["status"] == "running"

    def exec(self, command, **streams):
        return subprocess.run(runc("exec", self.id, *command), check=False, **streams).returncode

    def wait_for(self, probe):
        def passes():
            assert self.is_running(), (self.bundle / "log").read_text()
            return probe()

        until(f"{self.name} is ready", passes)

    def wait_for_command(self, command):
        self.wait_for(lambda: self.exec(command, stdin=subprocess.DEVNULL, capture_output=True) == 0)

    def stop(self):
        """Sends SIGTERM, and returns the exit code."""
        capture(*runc("kill", self.id, "TERM"))
        until(f"{self.name} ends", (self.bundle / "exit").exists)
        return int((self.bundle / "exit").read_text())

    def _prepare(self):
        image = read_image(self.image)
        uid, gid = map(int, (self.user or image["User"]).split(":"))
        variables = dict(variable.split("=", 1) for variable in image["Env"] + self.variables)
        system = [
            {"type": "proc", "source": "proc", "destination": "/proc"},
            {"type": "tmpfs", "source": "tmpfs", "destination": "/dev", "options": ["mode=755"]},
            {"type": "sysfs", "source": "sysfs", "destination": "/sys", "options": ["ro"]},
            {"type": "cgroup", "source": "cgroup", "destination": "/sys/fs/cgroup", "options": ["ro"]},
            bind("/etc/hosts", "/etc/hosts", is_read_only=True),
        ]
        process = {
            "args": image["Entrypoint"] + (self.arguments or image["Cmd"]),
            "env": [f"{name}={value}" for name, value in variables.items()],
            "user": {"uid": uid, "gid": gid, "additionalGids": self.groups},
            "cwd": "/",
            "capabilities": {},
            "noNewPrivileges": True,
        }
        linux = {
            "namespaces": [{"type": kind} for kind in ("pid", "mount", "uts", "ipc", "cgroup")],
            "resources": {"memory": {"limit": self.memory_bytes}} if self.memory_bytes else {},
        }
        root = {"path": image["Root"], "readonly": self.is_read_only}
        config = {"ociVersion": "1.0.2", "root": root, "hostname": self.name, "process": process, "linux": linux}
        self.bundle.mkdir(parents=True, exist_ok=True)
        (self.bundle / "exit").unlink(missing_ok=True)
        (self.bundle / "config.json").write_text(json.dumps(config | {"mounts": system + self.mounts}))
        return runc("run", "--bundle", str(self.bundle), self.id)
