"""People sign in by a real OpenID Connect provider, at the pages and for the command line, as the guide says.

Arguments: the program `aggregator`, the provider's script, a certificate for localhost and 127.0.0.1 with its key, three
free ports, and `--browser PROGRAM` for a real one. Provider and portal are two sites, as browsers count them.
"""

from __future__ import annotations

import argparse
import calendar
import contextlib
import json
import os
import pathlib
import re
import shlex
import shutil
import subprocess
import tempfile
import time
from collections.abc import Callable

from windows import SOON, Window, plain_windows, real_windows

DOCS = pathlib.Path(__file__).parents[2] / "docs"
GUIDE = (DOCS / "central/sign-in.md").read_text().split("\n## Single sign-on\n")[1]
REFERENCE = (DOCS / "reference/aggregator/sign-in.md").read_text()
# With all that has to be escaped on its way.
SECRET = "s3cret +/:%&="
WAY_IN = "Sign in with your organisation"


def eventually(what: str, holds: Callable[[], object]) -> None:
    end = time.monotonic() + SOON
    while not holds():
        assert time.monotonic() < end, f"not in time: {what}"
        time.sleep(0.05)


class Office:
    """A provider and an aggregator with the guide's settings."""

    def __init__(self, options: argparse.Namespace, folder: pathlib.Path, stack: contextlib.ExitStack) -> None:
        self.options, self.folder, self.stack = options, folder, stack
        service, portal, provider = options.ports
        self.data, self.portal = folder / "data", f"https://127.0.0.1:{portal}"
        self.issuer = f"https://localhost:{provider}"
        self.people = {
            "1": {"preferred_username": "ada", "groups": ["staff", "fl-research"]},
            "2": {"preferred_username": "ada", "groups": ["fl-audit"]},
            "3": {"preferred_username": "local", "groups": ["fl-ops"]},
            "4": {"preferred_username": "joe", "groups": ["staff"]},
        }
        self.variant: dict[str, object] = {}
        self.tell_provider()
        self.agg("init", "--listen", f"127.0.0.1:{service}", "--name", "office")
        shutil.copy(options.certificate, self.data / "organisation-ca.pem")
        (self.data / "client-secret").touch(0o600)
        (self.data / "client-secret").write_text(SECRET + "\n")
        section = GUIDE.split("```toml\n")[1].split("```")[0]
        with (self.data / "aggregator.toml").open("a") as settings:
            settings.write(f'[portal]\nlisten = "127.0.0.1:{portal}"\naddress = "{self.portal}"\n')
            settings.write(f'certificate = "{options.certificate}"\nkey = "{options.key}"\n')
            settings.write(section.replace("https://login.example.gov/realms/staff", self.issuer))

    def tell_provider(self) -> None:
        files = {"certificate": self.options.certificate, "key": self.options.key}
        said = {"issuer": self.issuer, "secret": SECRET, "back": self.portal + "/sign-in/back", "people": self.people}
        (self.folder / "provider.json").write_text(json.dumps(said | files | self.variant))

    def start(self, name: str, command: list[str], ready: str) -> subprocess.Popen[bytes]:
        """Starts a program, and waits until its log says something."""
        with (self.folder / f"{name}.log").open("w") as log:
            process = subprocess.Popen(command, stdout=log, stderr=log, env=os.environ | {"RUST_LOG": "info"})
        self.stack.callback(stop, process)
        eventually(f"{name} says {ready}", lambda: process.poll() is not None or re.search(ready, self.log(name)))
        assert process.poll() is None, self.log(name)
        return process

    def start_provider(self) -> None:
        command = ["node", self.options.provider, str(self.folder / "provider.json")]
        self.provider = self.start("provider", command, "the provider serves")

    def change_provider(self, **variant: object) -> None:
        """Restarts the provider with the options of its script."""
        self.variant = variant
        self.tell_provider()
        stop(self.provider)
        self.start_provider()

    def serve(self) -> None:
        self.service = self.start("service", [self.options.aggregator, "serve", "--data-dir", str(self.data)], "web pages")

    def log(self, name: str) -> str:
        return (self.folder / f"{name}.log").read_text()

    def call(self, *arguments: str) -> tuple[bool, str]:
        done = subprocess.run([self.options.aggregator, *arguments], capture_output=True, text=True, timeout=SOON)
        return done.returncode == 0, done.stderr + done.stdout

    def agg(self, *arguments: str, succeeds: bool = True) -> str:
        """What a command on the aggregator's machine says."""
        succeeded, said = self.call(*arguments, "--data-dir", str(self.data))
        assert succeeded == succeeds, f"{arguments}: {said}"
        return said

    def jobs(self, identity: str) -> tuple[bool, str]:
        return self.call("job", "list", "--identity", str(self.folder / identity))

    def guide(self, start: str, name: str = "", identity: str = "") -> list[str]:
        """The arguments of the guide's command that begins so."""
        line = next(line for line in GUIDE.splitlines() if line.startswith(start))
        line = line.replace("https://portal.example.gov", self.portal).replace("researcher/ada-3f9c2a71", name)
        line = line.removeprefix("tributary ").removeprefix("aggregator ")
        return shlex.split(line.replace("~/tributary", shlex.quote(str(self.folder / identity))))

    def connect(self, identity: str) -> tuple[subprocess.Popen[bytes], str]:
        """A command that waits, and its code."""
        arguments = [*self.guide("tributary connect", identity=identity), "--ca-file", self.options.certificate]
        process = self.start("connect", [self.options.aggregator, *arguments], r"\n[A-Z]{4}-[A-Z]{4}\n")
        assert self.portal + "/connect " in self.log("connect")
        return process, self.log("connect").split()[-1]


def write_key(path: pathlib.Path, kind: str, encoding: str) -> None:
    """Writes a new private key as PEM, with Node.js because the provider needs that anyway."""
    pair = f"crypto.generateKeyPairSync('{kind}', {{modulusLength: 2048, namedCurve: 'P-256'}})"
    script = f"console.log({pair}.privateKey.export({{type: '{encoding}', format: 'pem'}}))"
    path.touch(0o600)
    path.write_bytes(subprocess.check_output(["node", "-e", script]))


def stop(process: subprocess.Popen[bytes]) -> None:
    process.kill()
    process.wait()


class Walk:
    """One step after the other; each goes on from those before."""

    def __init__(self, office: Office, new_window: Callable[[], Window]) -> None:
        self.office, self.new_window = office, new_window

    def sign_in(self, subject: str, method: str = "pwd", page: str = "/jobs") -> Window:
        window = self.new_window()
        window.open(self.office.portal + page)
        window.follow(WAY_IN)
        window.press("Log in", subject=subject, method=method)
        return window

    def stays_out(self, window: Window, *words: str) -> None:
        window.reads("You are not signed in", "ask the help desk, extension 4100", *words)
        assert window.open(self.office.portal + "/jobs") == 401

    def allow(self, window: Window, identity: str) -> str:
        command, code = self.office.connect(identity)
        window.open(self.office.portal + "/connect")
        window.press("Continue", code=code.lower())
        window.reads(code, name_in(window), "for 12 hours", "in your name")
        window.press("Allow")
        assert command.wait(SOON) == 0, self.office.log("connect")
        return code

    def starts_without_the_provider(self) -> None:
        office = self.office
        assert "the provider cannot be reached" in office.agg("check-config")
        (office.data / "client-secret").chmod(0o644)
        assert "sign_in.client_secret_file" in office.agg("check-config", succeeds=False)
        (office.data / "client-secret").chmod(0o600)
        office.serve()
        window = self.new_window()
        window.open(office.portal + "/")
        window.follow(WAY_IN)
        self.stays_out(window, "cannot be reached")
        office.start_provider()
        (office.data / "client-secret").write_text("of last year\n")
        assert "the provider refuses the client" in office.agg("check-config")
        (office.data / "client-secret").write_text(SECRET + "\n")
        assert "warning" not in office.agg("check-config")
        token = office.folder / "token"
        token.write_text(office.agg("role", "token", "--role", "researcher", "--name", "ada").split()[-1])
        way = ["--aggregator", f"https://127.0.0.1:{office.options.ports[0]}", "--token-file", str(token)]
        assert office.call("connect", *way, "--identity", str(office.folder / "by-token"))[0]

    def groups_give_roles(self) -> None:
        self.ada = self.sign_in("1")
        self.name = name_in(self.ada)
        assert re.fullmatch("researcher/ada-[0-9a-f]{8}", self.name) and self.ada.address().endswith("/jobs")
        namesake = self.sign_in("2")
        assert name_in(namesake).startswith("auditor/ada-") and name_in(namesake)[-8:] != self.name[-8:]
        assert namesake.open(self.office.portal + "/ask") == 403
        self.stays_out(self.sign_in("3"), 'Operators have to sign in with "mfa"')
        assert name_in(self.sign_in("3", "mfa")).startswith("operator/local-")
        self.stays_out(self.sign_in("4"), "none of your groups grants a role")
        self.stays_out(self.sign_in("5"), "access_denied (not staff)")

    def a_command_gets_a_certificate(self) -> None:
        office, ada = self.office, self.ada
        code = self.allow(ada, "desk")
        self.until = office.log("connect").split(f"connected as {self.name} until ")[1].split()[0]
        left = calendar.timegm(time.strptime(self.until, "%Y-%m-%dT%H:%M:%SZ")) - time.time()
        assert 11 * 3600 < left <= 12 * 3600 and office.jobs("desk")[0], self.until
        ada.open(office.portal + "/connect")
        ada.press("Continue", code=code)
        ada.reads("No command is waiting with this code")
        command, code = office.connect("other")
        # Codes and sessions are not in the process.
        stop(office.service)
        office.serve()
        ada.press("Continue", code=code)
        ada.press("Deny")
        assert command.wait(SOON) == 1 and "denied" in office.log("connect")
        assert not (office.folder / "other").exists()
        succeeded, said = office.call(*office.guide("tributary connect", identity="by-token"))
        assert not succeeded and "holds an identity that was created with a token" in said, said

    def nothing_makes_it_last_longer(self) -> None:
        office = self.office
        chain = office.folder / "desk/chain.pem"
        before = chain.read_text()
        office.agg("ca", "rotate")
        eventually("it is renewed", lambda: office.jobs("desk")[0] and chain.read_text() != before)
        own = [line for line in office.agg("certificate", "list").splitlines() if self.name in line]
        assert len(own) == 2 and all(self.until in line for line in own), own
        window = self.new_window()
        window.open(office.call("portal", "--no-open", "--identity", str(office.folder / "desk"))[1].split()[-1])
        window.press("Sign in")
        assert name_in(window) == self.name and window.open(office.portal + "/connect") == 403
        token = ["token", "--role", "auditor", "--name", self.name.split("/")[1]]
        for command in [token, ["link", self.name]]:
            assert "uses single sign-on" in office.agg("role", *command, succeeds=False)

    def names_keys_and_groups_change(self) -> None:
        office = self.office
        office.people["1"] = {"preferred_username": "byron", "groups": ["fl-research", "fl-audit"]}
        office.tell_provider()
        stop(office.provider)
        office.start_provider()
        assert name_in(self.sign_in("1")) == self.name and office.jobs("desk")[0]
        assert f'"byron", subject 1 of {office.issuer}' in office.agg("role", "list")
        office.people["1"]["groups"] = ["fl-audit"]
        office.tell_provider()
        self.auditor = self.sign_in("1", page="/connect")
        assert name_in(self.auditor) == self.name.replace("researcher", "auditor")
        assert self.ada.open(office.portal + "/jobs") == 401
        eventually("the certificate ends", lambda: "Sign in again: tributary connect --portal" in office.jobs("desk")[1])
        self.allow(self.auditor, "desk")
        assert office.jobs("desk")[0]

    def an_operator_revokes(self) -> None:
        office = self.office
        assert "is the same person" in office.agg(*office.guide("tributary aggregator role revoke", self.name))
        assert not office.jobs("desk")[0] and self.auditor.open(office.portal + "/jobs") == 401
        self.stays_out(self.sign_in("1"), "was revoked")
        office.agg(*office.guide("tributary aggregator role admit", self.name))
        eventually("she is let in", lambda: self.sign_in("1").open(office.portal + "/jobs") == 200)
        assert not office.jobs("desk")[0] and self.auditor.open(office.portal + "/jobs") == 401
        assert office.jobs("by-token")[0], "her namesake with a token has noticed nothing"
        office.agg("audit", "verify")
        record = office.agg("audit", "export")
        for kind in "signed-in-by-provider sign-in-refused role-ended command-allowed command-denied admitted".split():
            assert f'"{kind}"' in record, kind
        assert not any(secret in record + office.log("service") for secret in ["s3cret", "eyJ", "trb1_"])

    def signing_out_ends_the_session_at_the_provider(self) -> None:
        office, window = self.office, self.sign_in("2")
        window.press("Sign out")
        window.press("Log out")
        window.reads("Logged out")
        assert window.open(office.portal + "/jobs") == 401
        # Without the provider's confirmation its session survives, and it has to ask again all the same.
        window = self.sign_in("2")
        window.press("Sign out")
        window.open(office.portal + "/jobs")
        window.follow(WAY_IN)
        window.reads("Subject", "Log in")

    def groups_come_from_user_info(self) -> None:
        office = self.office
        office.change_provider(thin=True)
        assert name_in(self.sign_in("2")).startswith("auditor/ada-")
        office.people["2"]["groups"] = []
        office.tell_provider()
        self.stays_out(self.sign_in("2"), "lists no groups")
        assert re.search(r" ended .*subject 2 ", office.agg("role", "list"))

    def the_settings_for_login_gov_work(self) -> None:
        office, level = self.office, "urn:acr.login.gov:auth-only"
        key, settings = office.data / "client-key.pem", office.data / "aggregator.toml"
        section = REFERENCE.split("```toml\n")[1].split("```")[0].replace("https://secure.login.gov/", office.issuer)
        section = re.sub('client = ".*"', 'client = "tributary"\nca_file = "organisation-ca.pem"', section)
        settings.write_text(settings.read_text().split("[sign_in]")[0] + section.replace("select_account", "login"))
        office.people["6"] = {"email": "ada@example.gov", "email_verified": True}
        office.people["7"] = {"email": "ada@example.gov", "email_verified": False}
        for kind, encoding in [("ec", "sec1"), ("rsa", "pkcs8")]:
            write_key(key, kind, encoding)
            assert "the provider refuses the client" in office.agg("check-config")
            office.change_provider(clientKey=str(key), acr=level)
            assert "refuses the client" not in office.agg("check-config")
        stop(office.service)
        office.serve()
        window = self.sign_in("6")
        assert name_in(window).startswith("researcher/ada-")
        self.stays_out(self.sign_in("7"), "give one to the subject 7")
        window.press("Sign out")
        window.press("Log out")
        assert window.address() == office.portal + "/" and window.open(office.portal + "/jobs") == 401
        office.change_provider(clientKey=str(key), acr="weaker")
        self.stays_out(self.sign_in("6"), level)

    def steps(self) -> list[Callable[[], None]]:
        first = [self.starts_without_the_provider, self.groups_give_roles, self.a_command_gets_a_certificate]
        then = [self.nothing_makes_it_last_longer, self.names_keys_and_groups_change, self.an_operator_revokes]
        others = [self.groups_come_from_user_info, self.the_settings_for_login_gov_work]
        return [*first, *then, self.signing_out_ends_the_session_at_the_provider, *others]


def name_in(window: Window) -> str:
    found = re.search(r"Signed in as (\w+/[a-z0-9-]+)", window.text())
    assert found, f"nobody is signed in at {window.address()}:\n{window.text()}"
    return found[1]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    for name in ["aggregator", "provider", "certificate", "key"]:
        parser.add_argument(name)
    parser.add_argument("ports", nargs=3, type=int)
    parser.add_argument("--browser")
    options = parser.parse_args()
    os.environ.pop("TRIBUTARY_AGGREGATOR_DIR", None)
    with contextlib.ExitStack() as stack:
        office = Office(options, pathlib.Path(stack.enter_context(tempfile.TemporaryDirectory())), stack)
        windows = real_windows(options.browser, office.portal) if options.browser else plain_windows(options.certificate)
        for step in Walk(office, stack.enter_context(windows)).steps():
            print(step.__name__, flush=True)
            try:
                step()
            except Exception:
                print(*(log.read_text()[-3000:] for log in office.folder.glob("*.log")), sep="\n")
                raise
    print("nothing wrong")


if __name__ == "__main__":
    main()
