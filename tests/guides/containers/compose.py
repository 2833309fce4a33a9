"""Stands in for the `docker compose` commands of the guide. Docker Compose itself reads the file, and runc runs the services."""

import json
import os
import subprocess
import sys
from pathlib import Path

from engine import REPOSITORY, TARGETS, Container, bind, capture, home, read_image

#: The keys of a service that this file applies, or that have no effect in the guide.
KNOWN = {
    "build", "cap_drop", "command", "entrypoint", "healthcheck", "image", "mem_limit", "networks", "pull_policy", "read_only",
    "restart", "security_opt", "stop_grace_period", "tmpfs", "volumes",
}


def mount(volume, image):
    """As an engine does, fills a new named volume with the image's folder, including its owner and mode."""
    folder = Path(volume["source"])
    if volume["type"] == "volume":
        folder = home() / f"volume-{folder}"
        if not folder.exists():
            capture("cp", "-aT", image["Root"] + volume["target"], folder)
    return bind(folder, volume["target"], volume.get("read_only", False))


def describe(name, service, arguments=()):
    assert service.keys() <= KNOWN and not service.get("command") and not service.get("entrypoint"), service
    mounts = [mount(volume, read_image(service["image"])) for volume in service["volumes"]]
    mounts += [{"type": "tmpfs", "source": "tmpfs", "destination": path} for path in service["tmpfs"]]
    limits = {"memory_bytes": int(service.get("mem_limit", 0)), "is_read_only": service["read_only"]}
    return Container(name, service["image"], list(arguments), mounts=mounts, **limits)


def check_builds(services):
    """The images exist already, so only checks that Compose would build the same ones."""
    built = {service["image"]: service["build"] for service in services.values() if "build" in service}
    assert built.keys() == {service["image"] for service in services.values()}
    for image, build in built.items():
        assert build["target"] in TARGETS and image == f"localhost/tributary-{build['target']}"
        assert Path(build["context"], build["dockerfile"]).resolve() == REPOSITORY / "deploy/container/Containerfile"


def main():
    program = os.environ["REAL_COMPOSE"]
    # The real program rejects an unknown option before it prints the help.
    command = next(place for place, word in enumerate([*sys.argv, ""]) if place > 2 and not word.startswith("-"))
    subprocess.run([program, *sys.argv[2:command], "--help"], check=True, stdout=subprocess.DEVNULL)
    services = json.loads(capture(program, "config", "--format", "json"))["services"]
    match sys.argv[1:]:
        case ["compose", "build"]:
            check_builds(services)
        case ["compose", "run", "--rm", "-T", name, *arguments]:
            sys.exit(describe(f"{name}-run-{os.getpid()}", services[name], arguments).run())
        case ["compose", "exec", "-T", name, *arguments]:
            sys.exit(Container(name).exec(arguments))
        case ["compose", "up", "--detach", "--wait", *names]:
            for name in names or services:
                if not Container(name).is_running():
                    describe(name, services[name]).start()
            for name in names or services:
                Container(name).wait_for_command(services[name]["healthcheck"]["test"][1:])
        case ["compose", "down"]:
            assert [Container(name).stop() for name in services] == [0] * len(services)
        case other:
            sys.exit(f"no stand-in for docker {other}")


if __name__ == "__main__":
    main()
