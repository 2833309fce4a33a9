"""Runs the commands of the guides to Compose and Kubernetes in the built images.

Arguments: compose or kubernetes, a scratch folder, docker-compose or helm, tributary, agency-node. It needs root, and tests/python on the PYTHONPATH.
"""

import contextlib
import ctypes
import os
import re
import shlex
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

from engine import (
    REPOSITORY,
    Container,
    bind,
    build_images,
    capture,
    home,
    remove_all,
)
from pods import until

HERE = Path(__file__).resolve().parent
AGENCIES = "nih", "va", "doe"
#: The Compose guide then uses IPv4, and the Kubernetes guide IPv6.
HOSTS = "127.0.0.1 localhost aggregator\n::1 aggregator.example.gov\n"


def read_sections(page):
    """Returns each section as a script. A block of settings becomes the file that the text before it names last."""
    sections = {}
    for section in (REPOSITORY / "docs/operations" / page).read_text().split("\n## ")[1:]:
        script = ""
        for before, language, block in re.findall(r"(.*?)```(\w+)\n(.*?)```", section, re.DOTALL):
            if language == "sh":
                script += block
            elif language != "text":
                name = re.findall(rf"`([\w.]+\.{language})`", before)[-1]
                script += f"cat > {name} <<'END'\n{block}END\n"
        sections[section.splitlines()[0]] = script
    return sections


class Party:
    """A user's terminal: a folder, and the variables, functions and aliases of the commands so far."""

    def __init__(self, name):
        self.name, self.folder = name, home() / name
        self.folder.mkdir()
        for shared in ("deploy", "examples"):
            (self.folder / shared).symlink_to(REPOSITORY / shared)
        (self.folder / "session").write_text("")

    def run(self, script):
        """Runs commands that must succeed, and returns what they print."""
        session, file = self.folder / "session", self.folder / "script"
        save = f"{{ alias -p; declare -f; declare -p $(compgen -v | grep '^[a-z]') OLDPWD; export -p; echo cd $PWD; }} > {session}"
        file.write_text(f"shopt -s expand_aliases\ncd .\nsource {session}\nset -e\n{script}\n{save}\n")
        variables = os.environ | {"PARTY": self.name}
        streams = {"stdin": subprocess.DEVNULL, "stdout": subprocess.PIPE, "stderr": subprocess.STDOUT}
        done = subprocess.run(["bash", file], cwd=self.folder, env=variables, text=True, timeout=300, check=False, **streams)
        print(f"--- {self.name}\n{done.stdout}", flush=True)
        assert done.returncode == 0, script
        return done.stdout


def check_model(party):
    """The exported model must predict that an old patient with a long stay returns, and a young one with a short stay does not."""
    party.run("printf 'ward,age,days\\nheart,88,14\\nheart,21,1\\n' > new.csv")
    predicted = party.run("command tributary predict --model model/model.safetensors new.csv --out -")
    old, young = map(float, re.findall(r"^0\.\d+$", predicted, re.MULTILINE))
    assert old > 0.5 > young


def check_first_process():
    """A command that handles no signal must end on SIGTERM, although it is process 1."""
    state = bind(home() / "volume-aggregator", "/var/lib/tributary", is_read_only=False)
    waiting = Container("waiting", "tributary-aggregator", ["status", "--wait"], mounts=[state])
    waiting.start()
    until("the command waits", (waiting.bundle / "log").read_text)
    assert waiting.stop() == 143


def check_mounted_policy():
    """A policy file that is mounted by itself cannot be replaced, although its folder is writable."""
    state, policy = home() / "volume-nih", shutil.copy(home() / "volume-nih/policy.toml", home())
    mounts = [bind(state, "/var/lib/tributary", is_read_only=False), bind(policy, "/var/lib/tributary/policy.toml", is_read_only=True)]
    editor = Container("editor", "tributary-agency-node", ["policy", "allow", "--dataset", "stays"], mounts=mounts)
    with tempfile.TemporaryFile("w+") as output:
        assert editor.run(stdin=subprocess.DEVNULL, stdout=output) == 1
        output.seek(0)
        assert '+datasets = ["stays"' in output.read()


def check_compose():
    sections, user = read_sections("compose.md"), Party("user")
    stop = sections.pop("Stop the federation")
    user.run("".join(sections.values()))
    check_model(user)
    assert "container has 2048 MiB of memory, so jobs may use at most 1636 MiB" in user.run("nih check-config")
    user.run("mkdir release && central model release $job --out - | tar -x -C release && tributary model verify release")
    assert "general research use" in user.run("central model export $job --out - | tar -xO model-card.md")
    user.run("nih budget verify --export - < book.jsonl")
    user.run(stop)
    check_first_process()
    check_mounted_policy()
    assert "done" in user.run("docker compose up --detach --wait\ncentral job status $job\ndocker compose down")


def check_read_only_policy(agency):
    """`setup --person` must register nothing until the policy has the change that it prints."""
    setup = "tributary node setup --no-serve --dataset stays --path /srv/tables/stays.csv --person patient --new-records --preset standard"
    assert "the policy cannot be written here" in agency.run(f"{setup} | patch policy.toml")
    assert "stays" not in agency.run("tributary node dataset list")
    assert "the privacy unit is the person" in agency.run(f"$upgrade\n{setup}")


def check_kubernetes(ends):
    sections = read_sections("kubernetes.md")
    central, ada, *agencies = map(Party, ("central", "ada", *AGENCIES))
    central.run(sections["The aggregator"] + "source examples/guides/tutorial-files.sh")
    balancer = subprocess.Popen(["socat", "TCP6-LISTEN:443,fork,reuseaddr", "TCP6:[::1]:7443"])
    ends.callback(balancer.kill)
    for party in (ada, *agencies):
        shutil.copy(central.folder / f"{party.name}.invitation", party.folder)
    # The last agency enrols with a bare token, which carries no codebook itself.
    central.run("tributary aggregator enrol token --agency doe > ../doe/doe.invitation")
    for agency in agencies:
        tables = shutil.copytree(central.folder / "tables" / agency.name, home() / "clusters" / agency.name / "claims/research-tables")
        (tables / "stays.csv").write_text("patient,days\n" + "".join(f"p{row // 2},{row % 9}\n" for row in range(400)))
        (agency.folder / "passphrase").write_text("a long passphrase\n")
        assert "the card of visits has these columns" in agency.run(sections["A node"].replace("nih", agency.name))
        agency.run(sections["Change the policy"])
        assert "already allows this" in agency.run("tributary node policy allow --operation query")
    for agency in agencies:
        agency.run(sections["Trust the other agencies"])
    ada.run(sections["Submit a job"])
    nih = agencies[0]
    # The backup then lacks the job's charges, which the restore must take from the ledger's copy.
    backup, restore = sections["Back up and restore"].split("$upgrade", 1)
    nih.run("$upgrade --set settings='threads = 1'\n" + backup)
    for agency in agencies:
        agency.run(sections["Approve the job"])
    for agency in agencies:
        agency.run(sections["Export the model"])
    check_model(nih)
    ledger = nih.run("tributary node budget export")
    nih.run("$upgrade" + restore)
    assert nih.run("tributary node budget export").startswith(ledger)
    check_read_only_policy(nih)


def install_commands(tributary):
    """Puts the stand-ins, and the `tributary` of a user's own machine, on the PATH."""
    folder = home() / "bin"
    folder.mkdir()
    (folder / "tributary").symlink_to(tributary)
    for name, script, *arguments in [("docker", "compose.py"), ("helm", "cluster.py", "helm"), ("kubectl", "cluster.py", "kubectl")]:
        (folder / name).write_text(f'#!/bin/sh\nexec {shlex.join([sys.executable, str(HERE / script), *arguments])} "$@"\n')
        (folder / name).chmod(0o755)
    os.environ.update(PATH=f"{folder}:{os.environ['PATH']}", NO_PROXY="*", no_proxy="*")


def isolate_network():
    """Gives this process and its children a network with only the loopback, and the guides' host names."""
    new_network, new_mounts = 0x40000000, 0x20000
    assert ctypes.CDLL(None).unshare(new_network | new_mounts) == 0, "cannot create namespaces"
    capture("mount", "--make-rprivate", "/")
    (home() / "hosts").write_text(HOSTS)
    capture("mount", "--bind", home() / "hosts", "/etc/hosts")
    capture("ip", "link", "set", "lo", "up")


def main():
    if os.geteuid() != 0:
        print("skipped: containers need root")
        return
    guide, scratch, tool, *programs = sys.argv[1:]
    os.umask(0o022)
    with tempfile.TemporaryDirectory(dir=scratch) as folder, contextlib.ExitStack() as ends:
        os.environ.update(CONTAINERS=folder, REAL_COMPOSE=tool, REAL_HELM=tool)
        build_images(programs)
        install_commands(programs[0])
        isolate_network()
        ends.callback(remove_all)
        if guide == "compose":
            check_compose()
        else:
            check_kubernetes(ends)


if __name__ == "__main__":
    main()
