"""Stands in for the `helm upgrade` and `kubectl` commands of the guide. Helm itself renders the chart, and runc runs its pod.

The variable PARTY names an organisation, which has its own Secrets, claims and pod.
"""

import json
import os
import shutil
import subprocess
import sys
import urllib.request
from pathlib import Path

import yaml
from engine import Container, bind, capture, home
from pods import project

PARTY = os.environ["PARTY"]


def folder_of(kind, name):
    return home() / "clusters" / PARTY / kind / name


def prepare_volume(volume, objects, group):
    """Returns a volume's folder, with the owner and modes that the kubelet gives it."""
    claim = volume.get("persistentVolumeClaim")
    folder = folder_of("claims", claim["claimName"]) if claim else folder_of("volumes", volume["name"])
    folder.mkdir(parents=True, exist_ok=True)
    if secret := volume.get("secret"):
        source = folder_of("secrets", secret["secretName"])
        assert source.exists() or secret.get("optional"), secret
        project(folder, {file.name: file.read_text() for file in source.glob("*")}, secret["defaultMode"], group)
    elif "configMap" in volume:
        (files,) = [one["data"] for one in objects if one["kind"] == "ConfigMap"]
        project(folder, files, 0o644, group)
    elif not (claim and claim.get("readOnly")):
        os.chown(folder, -1, group)
        folder.chmod(0o2775)
    return folder


def describe(name, container, pod, folders):
    context = pod["securityContext"]
    return Container(
        f"{PARTY}-{name}",
        container["image"],
        container["args"],
        [f"{variable['name']}={variable['value']}" for variable in container["env"]],
        [bind(folders[mount["name"]], mount["mountPath"], mount.get("readOnly", False)) for mount in container["volumeMounts"]],
        user=f"{context['runAsUser']}:{context['runAsGroup']}",
        groups=[context["fsGroup"]],
        memory_bytes=int(container["resources"].get("limits", {}).get("memory", "0Gi").removesuffix("Gi")) << 30,
        is_read_only=container["securityContext"]["readOnlyRootFilesystem"],
    )


def answers(port, path):
    """Probes a pod as the kubelet of an IPv6 cluster does."""
    try:
        urllib.request.build_opener(urllib.request.ProxyHandler({})).open(f"http://[::1]:{port}{path}", timeout=5).close()
    except OSError:
        return False
    return True


def start_pod(name, pod, folders):
    (main,) = pod["containers"]
    is_job = pod.get("restartPolicy") == "Never"
    for container in pod.get("initContainers", []) + [main] * is_job:
        assert describe(container["name"], container, pod, folders).run(stdin=subprocess.DEVNULL) == 0, container["name"]
    if is_job:
        return
    daemon, probe = describe(name, main, pod, folders), main["readinessProbe"]
    daemon.start()
    if "exec" in probe:
        daemon.wait_for_command(probe["exec"]["command"])
    else:
        (port,) = [port["containerPort"] for port in main["ports"] if port["name"] == probe["httpGet"]["port"]]
        daemon.wait_for(lambda: answers(port, probe["httpGet"]["path"]))


def upgrade(release, options):
    rendered = capture(os.environ["REAL_HELM"], "template", release, *options)
    objects = [found for found in yaml.safe_load_all(rendered) if found]
    running = [one for one in objects if one["kind"] == "Job" or one.get("spec", {}).get("replicas")]
    templates = [one["spec"]["template"] for one in running]
    daemon, earlier = Container(f"{PARTY}-{release}-0"), folder_of("releases", release)
    if daemon.is_running() and json.loads(earlier.read_text()) != templates:
        assert daemon.stop() == 0
    earlier.parent.mkdir(parents=True, exist_ok=True)
    earlier.write_text(json.dumps(templates))
    for pod in (template["spec"] for template in templates):
        folders = {volume["name"]: prepare_volume(volume, objects, pod["securityContext"]["fsGroup"]) for volume in pod["volumes"]}
        if not daemon.is_running():
            start_pod(f"{release}-0", pod, folders)


def main():
    match sys.argv[1:]:
        case ["helm", "upgrade", "--install", release, *options]:
            upgrade(release, [option for option in options if not option.startswith("--wait")])
        case ["kubectl", "create", "secret", "generic", name, option]:
            key, _, file = option.removeprefix("--from-file=").rpartition("=")
            folder_of("secrets", name).mkdir(parents=True)
            shutil.copy(file, folder_of("secrets", name) / (key or Path(file).name))
        case ["kubectl", "delete", "secret", name]:
            shutil.rmtree(folder_of("secrets", name))
        case ["kubectl", "exec", "-i", pod, "--", *command]:
            sys.exit(Container(f"{PARTY}-{pod}").exec(command))
        case ["kubectl", "wait", "--for=delete", pod, "--timeout", _]:
            assert not Container(f"{PARTY}-{pod.removeprefix('pod/')}").is_running()
        case other:
            sys.exit(f"no stand-in for {other}")


if __name__ == "__main__":
    main()
