"""Runs the contents of the distroless container images, each in an otherwise empty root folder.

Arguments: tributary, agency-node, a scratch folder. Needs root (for chroot) and openssl. No container engine takes
part: the Containerfile's final stages are interpreted here, and its programs are replaced by the given ones, which are
linked dynamically and so have their shared libraries copied into the root folder.
"""

import contextlib
import http.server
import json
import os
import re
import shutil
import socket
import ssl
import subprocess
import sys
import tempfile
import threading
from pathlib import Path

from pods import free_port, until

REPOSITORY = Path(__file__).resolve().parents[2]
CONTAINERFILE = (REPOSITORY / "deploy/container/Containerfile").read_text().replace("\\\n", " ")
BUNDLE = "etc/ssl/certs/ca-certificates.crt"
STATE = "var/lib/tributary"


def stage(name):
    """The instructions of a Containerfile stage, each with its arguments."""
    body = CONTAINERFILE.split(f" AS {name}\n")[1].split("\nFROM ")[0]
    return [line.split(" ", 1) for line in body.splitlines() if line and not line.startswith("#")]


def build(folder, programs):
    """Recreates the build stage's /image in `folder`, using the given programs instead of running cargo."""
    (folder / "image/bin").mkdir(parents=True)
    for program in programs:
        os.link(program, folder / "image/bin" / program.name)
    for instruction, command in stage("build"):
        if instruction == "RUN" and "cargo" not in command.split():
            subprocess.run(command.replace("/image/", f"{folder}/image/"), shell=True, cwd=REPOSITORY, check=True)


class Image:
    """The files and settings of a final Containerfile stage, with a folder as its root file system."""

    def __init__(self, folder, name):
        self.root, self.variables = folder / name, {}
        self.root.mkdir()
        for instruction, arguments in stage(name):
            if instruction == "COPY":
                self.copy(folder, *arguments.split())
            elif instruction == "ENV":
                self.variables.update(pair.split("=", 1) for pair in arguments.split())
            elif instruction == "USER":
                self.user = arguments
            elif instruction == "ENTRYPOINT":
                self.entry = json.loads(arguments)
            elif instruction == "CMD":
                self.default = json.loads(arguments)
        libraries = subprocess.run(["ldd", f"{self.root}{self.entry[0]}"], capture_output=True, text=True, check=False)
        for library in re.findall(r"(/\S+) \(0x", libraries.stdout):
            Path(f"{self.root}{library}").parent.mkdir(parents=True, exist_ok=True)
            shutil.copy(library, f"{self.root}{library}")

    def copy(self, folder, *words):
        *options, source, target = words
        subprocess.run(["cp", "-alT", f"{folder}{source}", f"{self.root}{target}"], check=True)
        for owner in (option.removeprefix("--chown=") for option in options if option.startswith("--chown=")):
            subprocess.run(["chown", "-R", owner, f"{self.root}{target}"], check=True)

    def command(self, *arguments):
        return [shutil.which("chroot") or "/usr/sbin/chroot", f"--userspec={self.user}", self.root, *self.entry, *arguments]

    def run(self, *arguments, succeeds=True):
        line = self.command(*arguments)
        done = subprocess.run(line, env=self.variables, capture_output=True, text=True, timeout=120, check=False)
        assert (done.returncode == 0) == succeeds, f"{arguments}: {done.stdout}{done.stderr}"
        return done.stdout if succeeds else done.stderr

    def write(self, name, text):
        """Unlinks a file before writing it, since a hard link would otherwise carry the change into the other image."""
        (self.root / name).unlink(missing_ok=True)
        (self.root / name).write_text(text)


class Server(http.server.BaseHTTPRequestHandler):
    """Accepts webhook notifications (POST), and answers bucket requests (GET, PUT) with S3's AccessDenied error."""

    def answer(self):
        self.rfile.read(int(self.headers.get("Content-Length", 0)))
        status, body = (200, b"") if self.command == "POST" else (403, b"<Error><Code>AccessDenied</Code></Error>")
        self.send_response(status)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    do_GET = do_PUT = do_POST = answer

    def log_message(self, *_):
        pass


def serve_https(folder):
    """Starts the server. Returns its address and its certificate."""
    new = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=test -keyout key -out crt"
    leaf = " -addext basicConstraints=critical,CA:FALSE -addext subjectAltName=IP:127.0.0.1"
    subprocess.run((new + leaf).split(), cwd=folder, check=True, capture_output=True)
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(folder / "crt", folder / "key")
    server = http.server.ThreadingHTTPServer(("127.0.0.1", 0), Server)
    server.socket = context.wrap_socket(server.socket, server_side=True)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    return f"https://127.0.0.1:{server.server_port}", (folder / "crt").read_text()


def check_tributary(centre, node):
    """Checks that each image has the command `tributary`, and that only the aggregator's has all of its commands."""
    for image, words, exists in [(centre, "model verify", True), (node, "node status", True), (node, "aggregator", False)]:
        entry, image.entry = image.entry, ["/bin/tributary"]
        image.run(*words.split(), "--help", succeeds=exists)
        image.entry = entry


def check_notices(*images):
    """Checks that each image has the licences of the crates and of the C library."""
    for image in images:
        assert b": aws-lc/LICENSE" in (image.root / "usr/share/doc/tributary/copyright").read_bytes()
        assert (image.root / "usr/share/doc/libc6/copyright").is_file()


def check_federation(centre, node, ends):
    """Checks that both programs work as their image's `USER`, and that the node reads its image's time zone files."""
    port = free_port()
    centre.run("init", "--listen", f"127.0.0.1:{port}")
    token = centre.run("enrol", "token", "--agency", "nih").splitlines()[-1]
    daemon = subprocess.Popen(centre.command(*centre.default), env=centre.variables, stderr=subprocess.DEVNULL)
    ends.callback(daemon.kill)

    def listens():
        with socket.socket() as probe:
            return probe.connect_ex(("127.0.0.1", port)) == 0

    until("the aggregator listens", listens)
    node.write("tmp/token", token)
    node.run("enrol", "--aggregator", f"https://127.0.0.1:{port}", "--token-file", "/tmp/token")
    daemon.terminate()
    assert daemon.wait(60) == 0
    assert "tributary (uid 65532)" in centre.run("audit", "export")

    node.write("tmp/t.csv", "x,at\n" + "1,2024-07-01T12:00:00Z\n" * 200)
    node.write("tmp/mapping.toml", '[file]\ntimezone = "America/New_York"\n')
    add = ["--path", "/tmp/t.csv", "--mapping", "/tmp/mapping.toml", "--no-person"]
    node.run("dataset", "add", "summer", *add)
    (node.root / "usr/share/zoneinfo/America/New_York").unlink()
    assert "no time zone" in node.run("dataset", "add", "winter", *add, succeeds=False)


def check_authorities(folder, centre, node):
    """Checks that each image has a bundle of public CA certificates, and that its program trusts that bundle."""
    address, certificate = serve_https(folder)
    for image, file in [(centre, "aggregator.toml"), (node, "node.toml")]:
        public = (image.root / BUNDLE).read_text()
        assert public.count("BEGIN CERTIFICATE") > 50
        with (image.root / STATE / file).open("a") as settings:
            settings.write(f'\n[[follow]]\nto = "{address}/hook"\n')
        image.run("follow", "test", succeeds=False)
        image.write(BUNDLE, public + certificate)
        image.run("follow", "test")
    with (centre.root / STATE / "aggregator.toml").open("a") as settings:
        settings.write(f'\n[store]\nobjects = "s3://b/p"\nobjects_endpoint = "{address}"\n')
    centre.variables |= {"AWS_ACCESS_KEY_ID": "made-up", "AWS_SECRET_ACCESS_KEY": "made-up"}
    assert "AccessDenied" in centre.run("check-config", succeeds=False)
    centre.write(BUNDLE, public)
    assert "`objects_ca` names a file" in centre.run("check-config", succeeds=False)


def main():
    if os.geteuid() != 0 or not Path("/", BUNDLE).exists() or not Path("/usr/share/zoneinfo").is_dir():
        print("skipped: needs root, and Debian's ca-certificates and tzdata")
        return
    *programs, scratch = map(Path, sys.argv[1:])
    os.umask(0o022)
    with tempfile.TemporaryDirectory(dir=scratch) as name, contextlib.ExitStack() as ends:
        folder = Path(name)
        build(folder, programs)
        centre, node = (Image(folder, name) for name in ("aggregator", "agency-node"))
        check_notices(centre, node)
        check_tributary(centre, node)
        check_federation(centre, node, ends)
        check_authorities(folder, centre, node)


if __name__ == "__main__":
    main()
