"""Checks the Helm charts: lint, values, Kubernetes' schemas, and the life of their pods with the real programs.

Arguments: helm, aggregator, agency-node. Needs openssl for the certificates that an organisation would bring. Several
replicas are run if the variables DATABASE, BUCKET and BUCKET_KEY name an empty database and an S3 server.
"""

import contextlib
import json
import os
import re
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

import kubernetes_validate
import yaml
from pods import Object, Release, pod_names, until

DEPLOY = Path(__file__).resolve().parents[2] / "deploy"
HELM, *PROGRAMS = sys.argv[1:]
#: The oldest that the charts allow, and the newest of the package.
VERSIONS = "1.29", kubernetes_validate.latest_version()
CENTRE, NODE = "aggregator", "agency-node"
POLICY = (DEPLOY / "config/policy.toml").read_text()
IMAGE = {"repository": "registry.example/tributary"}
LEAST: dict[str, Object] = {
    CENTRE: {"image": IMAGE, "hosts": ["127.0.0.1"]},
    NODE: {"image": IMAGE, "aggregator": "https://aggregator.example:7443", "policy": POLICY},
}
PEERS = [{"namespaceSelector": {"matchLabels": {"kubernetes.io/metadata.name": "monitoring"}}}]
PLACED = {
    "state": {"size": "1.5Ti", "storageClass": "fast"},
    "imagePullSecrets": [{"name": "registry"}],
    "env": [{"name": "HTTPS_PROXY", "valueFrom": {"secretKeyRef": {"name": "proxy", "key": "url"}}}],
    "user": 1000680000,
    "supplementalGroups": [1000680001],
    "nodeSelector": {"zone": "inner"},
    "tolerations": [{"key": "data", "operator": "Exists"}],
    "affinity": {"podAntiAffinity": {}},
    "backupClaim": "backups",
    "secrets": {"one": "a", "two": "b"},
}
MOST: dict[str, Object] = {
    CENTRE: {
        "portal": {"secret": "pages", "port": 443, "address": "https://portal.example"},
        "service": {"annotations": {"a": "b"}, "loadBalancerSourceRanges": ["192.0.2.0/24"]},
        "metrics": {"from": PEERS},
        "serviceAccountName": "aggregator",
        "webIdentity": {"roleArn": "arn:aws:iam::123456789012:role/tributary"},
    },
    NODE: {"metrics": {"enabled": True, "from": PEERS}, "certificateSecret": "own", "data": {"a": "b", "c": "d"}},
}


def helm(command: list[str], side: str, values: Object) -> "subprocess.CompletedProcess[str]":
    chart = DEPLOY / "helm" / f"tributary-{side}"
    line = [HELM, *command, str(chart), "--kube-version", VERSIONS[0], "--values", "-"]
    return subprocess.run(line, input=json.dumps(values), capture_output=True, text=True, check=False)


def render(side: str, values: Object) -> list[Object]:
    done = helm(["template", side], side, LEAST[side] | values)
    assert done.returncode == 0, done.stderr
    return [found for found in yaml.safe_load_all(done.stdout) if found]


def spec(objects: list[Object], kind: str) -> Object:
    (found,) = [one for one in objects if one["kind"] == kind]
    return dict(found["spec"])


def check_manifests(side: str) -> None:
    page = (DEPLOY.parent / "docs" / "operations" / "kubernetes.md").read_text()
    guide = page.split("## The aggregator\n" if side == CENTRE else "## A node\n")[1]
    shown = yaml.safe_load(guide.split("```yaml\n")[1].split("```")[0])
    for values in [{}, shown, PLACED | MOST[side] | {"maintenance": ["check-config"]}]:
        linted = helm(["lint", "--strict"], side, LEAST[side] | values)
        assert linted.returncode == 0, linted.stdout
        objects = render(side, values)
        for one in objects:
            for version in VERSIONS:
                kubernetes_validate.validate(one, version, strict=True)
        pod = spec(objects, "StatefulSet")["template"]
        ports = {port["name"]: port["containerPort"] for port in pod["spec"]["containers"][0].get("ports", [])}
        for service in (one["spec"] for one in objects if one["kind"] == "Service"):
            assert service["selector"].items() <= pod["metadata"]["labels"].items()
            assert all(port["targetPort"] in ports for port in service.get("ports", []))
        # Metrics are for those who are named, and all else is for everybody.
        rules = spec(objects, "NetworkPolicy").get("ingress", [])
        for_all = {port["port"] for rule in rules if not rule.get("from") for port in rule["ports"]}
        assert for_all == {number for name, number in ports.items() if name != "metrics"}
    wrong = [{key: None} for key in LEAST[side]] + [{"replicas": 2}, {"user": 0}, {"state": {"size": "much"}}]
    for values in wrong + [{"files": {"policy.toml": ""}}, {"aggregator": "http://plain"}, {"hosts": []}]:
        refused = helm(["template", side], side, LEAST[side] | values)
        assert refused.returncode != 0 and "schema" in refused.stderr, values

    def grace(settings: str) -> int:
        daemon = spec(render(side, {"settings": settings}), "StatefulSet")
        return int(daemon["template"]["spec"]["terminationGracePeriodSeconds"])

    unit = (DEPLOY / "systemd" / f"{side}.service").read_text()
    assert f"TimeoutStopSec={grace('# drain_seconds = 900')}\n" in unit
    assert grace("drain_seconds = 1_200 # long") > 1200
    (tunables,) = [variable["value"] for variable in pod["spec"]["containers"][0]["env"] if "GLIBC" in variable["name"]]
    assert f"GLIBC_TUNABLES={tunables}\n" in unit
    assert spec(render(side, {"stopped": True}), "StatefulSet")["replicas"] == 0


def guide_values(heading: str) -> Object:
    page = (DEPLOY.parent / "docs" / "reference" / "operations" / "charts.md").read_text()
    return dict(yaml.safe_load(page.split(f"## {heading}\n")[1].split("```yaml\n")[1].split("```")[0]))


def validated(side: str, values: Object) -> list[Object]:
    objects = render(side, values)
    for one in objects:
        for version in VERSIONS:
            kubernetes_validate.validate(one, version, strict=True)
    return objects


def check_public_address() -> None:
    for values, address in [
        ({"hosts": ["2001:db8::1"], "service": {"port": 443}}, "https://[2001:db8::1]:443"),
        ({"hosts": [], "address": "https://a.example:8000"}, "https://a.example:8000"),
    ]:
        (files,) = [one["data"] for one in validated(CENTRE, values) if one["kind"] == "ConfigMap"]
        assert f'address = "{address}"\n' in files["aggregator.toml"]


def check_gpu_manifests() -> None:
    values = guide_values("Language models and GPUs")
    pod = spec(validated(NODE, values), "StatefulSet")["template"]["spec"]
    assert pod["runtimeClassName"] == values["runtimeClassName"]
    # `check-config` looks for the GPU, too.
    for container in pod["initContainers"] + pod["containers"]:
        assert "agency-node-transformers:" in container["image"]
        assert container["resources"]["limits"] == values["resources"]["limits"] | {"nvidia.com/gpu": 1}
    assert "nvidia" not in json.dumps(render(NODE, {}))


def check_replica_manifests() -> None:
    values = guide_values("Several replicas") | {"replicas": 3, "keysSecret": "keys", "backupClaim": "backups"}
    objects = validated(CENTRE, values)
    first, others = (one for one in objects if one["kind"] == "StatefulSet")
    assert pod_names(first) + pod_names(others) == ["aggregator-0", "aggregator-replica-0", "aggregator-replica-1"]
    # A StatefulSet's selector cannot change, and a claim would tie the replicas to one machine.
    assert first["spec"]["selector"] == spec(render(CENTRE, {}), "StatefulSet")["selector"]
    assert "persistentVolumeClaim" not in json.dumps(others)
    public, headless = (one["spec"] for one in objects if one["kind"] == "Service")
    assert headless["publishNotReadyAddresses"] and not public["publishNotReadyAddresses"]
    policy = spec(objects, "NetworkPolicy")
    ((peers,),) = [rule["from"] for rule in policy["ingress"] if {"port": 7444} in rule["ports"]]
    selectors = [policy["podSelector"], peers["podSelector"], spec(objects, "PodDisruptionBudget")["selector"]]
    for own, other in [(first, others), (others, first)]:
        labels = own["spec"]["template"]["metadata"]["labels"].items()
        assert not other["spec"]["selector"]["matchLabels"].items() <= labels
        for selector in [public["selector"], headless["selector"], *(one["matchLabels"] for one in selectors)]:
            assert selector.items() <= labels
    stopped = render(CENTRE, values | {"stopped": True})
    assert [one["spec"]["replicas"] for one in stopped if one["kind"] == "StatefulSet"] == [0, 0]
    store = '[store]\ndatabase = "postgres://u@h/d"\n'
    for settings, words in [("", "PostgreSQL"), (store + 'objects = "/srv"', "bucket"), (store + "[cluster]", "each pod")]:
        refused = helm(["template", CENTRE], CENTRE, LEAST[CENTRE] | values | {"settings": settings})
        assert refused.returncode != 0 and words in refused.stderr, refused.stderr


def certificates(folder: Path) -> tuple[str, dict[str, str]]:
    """An authority, and a Secret with a certificate of it."""
    new = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 20".split()
    leaf = "-CA ca.crt -CAkey ca.key -addext basicConstraints=CA:FALSE -addext subjectAltName=DNS:va.example".split()
    for name, more in [("ca", []), ("tls", leaf)]:
        files = ["-subj", f"/CN={name}", "-keyout", f"{name}.key", "-out", f"{name}.crt"]
        subprocess.run(new + files + more, cwd=folder, check=True, capture_output=True)
    return (folder / "ca.crt").read_text(), {name: (folder / name).read_text() for name in ("tls.crt", "tls.key")}


def start(release: Release, values: Object) -> str:
    """Brings a release up without a warning, until its probes pass."""
    release.apply(render(release.program.name, values))
    has_started, said = release.start()
    assert has_started and "warning" not in said, said
    for kind in ("startup", "liveness", "readiness"):
        if f"{kind}Probe" in release.pod["containers"][0]:
            until(f"{release.home.name}: {kind}", lambda: release.probe(kind))
    return said


def refuse(release: Release, values: Object, words: str) -> None:
    release.apply(render(release.program.name, values))
    has_started, said = release.start()
    assert not has_started and words in said, said


def check_pods(folder: Path, centre: Release, nih: Release, va: Release) -> None:
    authority, certificate = certificates(folder)
    centre.secrets = {"pages": certificate, "authorities": {"va.pem": authority}}
    pki = '[[pki]]\nagency = "va"\nauthority = "/etc/tributary/secrets/pki/va.pem"\nname = "DNS:va.example"\n'
    central = {"portal": {"secret": "pages"}, "secrets": {"pki": "authorities"}, "backupClaim": "backups"}
    central_values: Object = central | {"settings": f"log_json = true\n[timeouts]\ndrain_seconds = 5\n{pki}"}
    start(centre, central_values)

    def token(agency: str) -> dict[str, str]:
        return {"token": centre.exec("enrol", "token", "--agency", agency).splitlines()[-1]}

    # Neither a missing token nor wrong settings leave anything in the way, or use the token up.
    address = {"aggregator": f"https://127.0.0.1:{centre.port(7443)}"}
    values: Object = address | {"data": {"tables": "tables"}, "backupClaim": "backups"}
    (nih.claim("tables") / "t.csv").write_text("x,y\n" + "".join(f"{n},{n % 2}\n" for n in range(200)))
    refuse(nih, values, "token file")
    nih.secrets["agency-node-token"] = token("nih")
    refuse(nih, values | {"settings": "thraeds = 1"}, "thraeds")
    assert "enrolled as nih" in start(nih, values)
    nih.exec("dataset", "add", "--name", "flights", "--path", "/srv/tables/t.csv", "--no-person")
    until("the daemon is back", lambda: nih.probe("readiness"))
    keys = nih.exec("fingerprint")

    # A policy counts without a restart.
    before = spec(nih.objects, "StatefulSet")
    for policy, is_ready in [("datasets = 1", False), (POLICY, True)]:
        nih.apply(render(NODE, values | {"policy": policy}))
        assert spec(nih.objects, "StatefulSet") == before
        until("the policy is read", lambda: nih.probe("readiness") == is_ready)

    # A key from a Secret; the end of its certificate is what the alert goes by.
    va.secrets = {"agency-node-token": token("va"), "own": certificate}
    start(va, address | {"certificateSecret": "own", "metrics": {"enabled": True}})
    assert re.search(r"certificate_not_after_timestamp_seconds \d{10}\n", va.get(9444, "/metrics") or "")

    # A lost volume is no new agency with a fresh budget.
    nih.exec("backup", "create", "--with-keys", "--out", "/backup/node.tar")
    (nih.claim("backups") / "book.jsonl").write_text(nih.exec("budget", "export"))
    centre.exec("backup", "create", "--with-keys", "--out", "/backup/centre.tar")
    nih.stop()
    refuse(nih, values | {"state": {"existingClaim": "lost"}}, "the token has been used already")

    # Other settings restart the pod, which keeps its keys and needs no token.
    nih.secrets.clear()
    start(nih, values | {"settings": "threads = 1"})
    assert spec(nih.objects, "StatefulSet") != before and nih.exec("fingerprint") == keys
    assert "threads = 1" in (nih.claim("agency-node-state") / "state/node.toml").read_text()

    # Without the aggregator a node is not ready, and is not restarted for it.
    centre.stop()
    until("the session is gone", lambda: not va.probe("readiness"))
    assert va.probe("liveness")
    nih.stop()

    # Both come back on new volumes, as the guides say.
    fresh = {"state": {"existingClaim": "new"}}
    start(centre, central_values | fresh | {"maintenance": ["backup", "restore", "/backup/centre.tar"]})
    assert "set up already" in start(centre, central_values | fresh)
    restore = ["backup", "restore", "/backup/node.tar", "--book", "/backup/book.jsonl"]
    start(nih, values | fresh | {"maintenance": restore})
    start(nih, values | fresh)
    assert nih.exec("fingerprint") == keys and "flights" in nih.exec("dataset", "list")
    nih.stop()
    nih.secrets["agency-node-token"] = token("nih")
    start(nih, values | fresh | {"maintenance": ["renew", "--token-file", "/etc/tributary/token/token"]})
    start(nih, values | fresh)


def check_replicas(first: Release, second: Release, third: Release, node: Release) -> None:
    """The guide's way from one pod to three, which go on without the first."""
    values = guide_values("Several replicas")
    settings = re.sub(r"postgres://[^\"]+", os.environ["DATABASE"], values["settings"])
    values["settings"] = settings.replace("https://s3.example.gov", os.environ["BUCKET"])
    secrets = {"aggregator-store": {"password": "unused", "s3-credentials": os.environ["BUCKET_KEY"]}}
    first.secrets = second.secrets = third.secrets = secrets
    start(first, values)
    secrets["aggregator-keys"] = {"keys.json": first.exec("keys", "export")}
    first.stop()
    values |= {"replicas": 3, "keysSecret": "aggregator-keys"}
    for pod in (second, first, third):
        start(pod, values)
    status = third.exec("status")
    assert all(f"127.0.0.1:{pod.port(7444)}" in status for pod in (first, second, third)), status
    assert "keys-exported" in second.exec("audit", "export")

    node.secrets["agency-node-token"] = {"token": first.exec("enrol", "token", "--agency", "cdc").splitlines()[-1]}
    first.stop()
    start(node, {"aggregator": f"https://127.0.0.1:{second.port(7443)}"})
    # A replica that is replaced has lost its folder.
    second.kill()
    until("the session is gone", lambda: not node.probe("readiness"))
    shutil.rmtree(second.root / "var/lib/tributary")
    start(second, values)
    until("the session is back", lambda: node.probe("readiness"))


def main() -> None:
    check_public_address()
    check_gpu_manifests()
    check_replica_manifests()
    for side in (CENTRE, NODE):
        check_manifests(side)
    os.umask(0o022)
    with tempfile.TemporaryDirectory() as name, contextlib.ExitStack() as ends:
        # The pods' user has to reach the programs.
        folder = Path(name)
        folder.chmod(0o755)
        aggregator, node = (Path(shutil.copy(program, folder)) for program in PROGRAMS)
        releases = [Release(folder / who, program) for who, program in [("c", aggregator), ("nih", node), ("va", node)]]
        for release in releases:
            ends.callback(release.kill)
        check_pods(folder, *releases)
        if "DATABASE" in os.environ:
            names = ["aggregator-0", "aggregator-replica-0", "aggregator-replica-1"]
            releases = [Release(folder / name, aggregator, name) for name in names] + [Release(folder / "cdc", node)]
            for release in releases:
                ends.callback(release.kill)
            check_replicas(*releases)


if __name__ == "__main__":
    main()
