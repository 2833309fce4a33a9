"""A data steward at the desk's service: a real identity provider, TLS, and a virtual passkey in Chromium.

The settings are those of docs/agency/desk.md. Requests between desk and provider are cross-site for the browser.
"""

from __future__ import annotations

import contextlib
import json
import os
import pathlib
import shutil
import subprocess
import sys

from browsing import NARROW, SOON, Inspector, Person
from harness import QUIET, SCRIPT
from playwright.sync_api import Browser, sync_playwright
from sign_in import eventually, stop

GUIDE = (pathlib.Path(__file__).parents[3] / "docs/agency/desk.md").read_text()
SCENE = json.loads(pathlib.Path(sys.argv[1]).read_text())
FOLDER = pathlib.Path(sys.argv[1]).parent
DESK = f"https://localhost:{SCENE['ports'][0]}"
ISSUER = f"https://127.0.0.1:{SCENE['ports'][1]}"
JANE = {"email": "jane.doe@example.gov", "email_verified": True}
# The provider's staff can give any account the steward's email address.
PEOPLE = {"1": JANE, "2": JANE, "3": JANE | {"email_verified": False}}


def command(party, *arguments):
    program, folder = SCENE[party]
    return [program, *arguments, "--data-dir", folder]


def call(party, *arguments):
    done = subprocess.run(
        command(party, *arguments),
        capture_output=True,
        text=True,
        timeout=SOON,
        check=False,
    )
    assert done.returncode == 0, f"{arguments}: {done.stderr}"
    return done.stdout + done.stderr


def start(stack, name, arguments, ready):
    path = FOLDER / f"{name}.log"
    with path.open("w") as log:
        process = subprocess.Popen(
            arguments, stdout=log, stderr=log, env=os.environ | {"RUST_LOG": "info"}
        )
    stack.callback(stop, process)
    eventually(ready, lambda: process.poll() is not None or ready in path.read_text())
    assert process.poll() is None, path.read_text()


def set_up(stack):
    data = pathlib.Path(SCENE["node"][1])
    files = {"certificate": SCENE["certificate"], "key": SCENE["key"]}
    said = {
        "issuer": ISSUER,
        "secret": "s3cret",
        "back": f"{DESK}/sign-in/back",
        "people": PEOPLE,
        "thin": True,
    }
    (FOLDER / "provider.json").write_text(json.dumps(said | files))
    start(
        stack,
        "provider",
        ["node", SCENE["provider"], FOLDER / "provider.json"],
        "the provider serves",
    )
    for source, name in [
        ("certificate", "desk.pem"),
        ("key", "desk.key"),
        ("certificate", "agency-ca.pem"),
    ]:
        shutil.copy(SCENE[source], data / name)
    section = GUIDE.split("```toml\n")[1].split("```")[0]
    for old, new in [
        ("0.0.0.0:8445", f"127.0.0.1:{SCENE['ports'][0]}"),
        ("https://desk.example.gov:8445", DESK),
        ("https://login.example.gov/realms/staff", ISSUER),
        ('"tributary-desk"', '"tributary"'),
        ('"jane.doe" =', "jane ="),
    ]:
        assert old in section, old
        section = section.replace(old, new)
    with (data / "node.toml").open("a") as settings:
        settings.write(section)
    secret = data / "desk-client-secret"
    secret.touch(0o600)
    secret.write_text("of last year")
    assert "the provider refuses the client" in call("node", "check-config")
    secret.write_text("s3cret")
    assert "sign_in" not in call("node", "check-config")
    start(stack, "desk", command("node", "desk", "--service"), "the desk is listening")
    details = [
        "--full-name",
        SCRIPT,
        "--organisation",
        "Office of Statistics",
        "--email",
        "team@example.gov",
    ]
    call("aggregator", "role", "describe", "local", *details)


class Steward(Person):
    """A person at a phone in dark mode, with JavaScript enabled and their own virtual authenticator."""

    def __init__(self, browser: Browser, inspector: Inspector, subject: str) -> None:
        context = browser.new_context(viewport=NARROW, color_scheme="dark")
        self.page, self.inspector, self.site = context.new_page(), inspector, DESK
        self.page.set_default_timeout(SOON * 1000)
        self.tools = context.new_cdp_session(self.page)
        self.tools.send("WebAuthn.enable")
        options = {"protocol": "ctap2", "transport": "internal", "hasResidentKey": True}
        options |= {"hasUserVerification": True, "isUserVerified": True}
        self.authenticator = self.tools.send(
            "WebAuthn.addVirtualAuthenticator", {"options": options}
        )
        assert self.go("/requests") == 401
        self.page.get_by_role("link", name="Sign in with your organisation").click()
        self.page.get_by_label("Subject").fill(subject)
        self.page.get_by_role("button", name="Log in").click()
        self.comes_to("Requests", "You are not signed in")

    def comes_to(self, *titles: str) -> None:
        self.page.wait_for_selector(
            ", ".join(f'h1:text-is("{title}")' for title in titles)
        )
        self.page.wait_for_load_state()
        self.inspector.look(self.page)

    def use_passkey(self, button: str, title: str) -> None:
        self.page.wait_for_load_state()
        with self.page.expect_navigation():
            self.page.get_by_role("button", name=button).click()
        assert self.page.locator("h1").inner_text() == title, self.said()
        self.inspector.look(self.page)

    def create_passkey(self) -> str:
        self.follow("Passkey")
        self.use_passkey("Create a passkey", "Your passkey was created")
        return self.page.locator("#fingerprint").inner_text()


def waiting():
    return [
        one["job"]
        for one in json.loads(call("node", "requests", "list", "--json"))
        if one["state"] == "waits"
    ]


def request(*arguments):
    """Submits a job or study to the aggregator, and returns its hash once it awaits approval at the node."""
    call("aggregator", *arguments)
    eventually("a request waits", waiting)
    return waiting()[0]


def walk(browser, inspector):
    stranger = Steward(browser, inspector, "3")
    stranger.reads("no verified email address", "desk.stewards")
    job = request("job", "submit", SCENE["job"])
    jane, impostor = Steward(browser, inspector, "1"), Steward(browser, inspector, "2")
    own, foreign = jane.create_passkey(), impostor.create_passkey()
    assert own != foreign
    impostor.go(f"/requests/{job}")
    impostor.reads("A sign-in alone is not enough")
    call("node", "steward", "add", "jane", "--passkey", own)

    # The impostor's authenticator signs the right challenge with its own key.
    impostor.go(f"/requests/{job}")
    impostor.press("Approve")
    impostor.page.wait_for_load_state()
    impostor.page.evaluate(
        """() => {
            const get = navigator.credentials.get.bind(navigator.credentials);
            navigator.credentials.get = ({publicKey}) => get({publicKey: {...publicKey, allowCredentials: []}});
        }"""
    )
    impostor.use_passkey("Sign with your passkey", "Nothing was changed")
    impostor.reads("not that of the registered passkey")

    jane.go(f"/requests/{job}")
    jane.unfold("Requester", "Data used")
    jane.reads(
        SCRIPT,
        "Office of Statistics",
        "team@example.gov",
        "an operator of the aggregator",
    )
    assert "current rows" not in jane.said()
    jane.follow("unlock the checks")
    jane.use_passkey("Unlock with your passkey", "The checks are unlocked")
    jane.follow("Continue")
    jane.unfold("Data used")
    jane.reads("current rows")
    jane.press("Approve")
    jane.page.wait_for_load_state()
    jane.tools.send(
        "WebAuthn.setResponseOverrideBits", jane.authenticator | {"isBadUV": True}
    )
    with jane.page.expect_navigation():
        jane.page.get_by_role("button", name="Sign with your passkey").click()
    jane.reads("has not verified the person")
    assert waiting() == [job]
    jane.tools.send("WebAuthn.setResponseOverrideBits", jane.authenticator)
    jane.go(f"/requests/{job}")
    jane.press("Approve")
    jane.use_passkey("Sign with your passkey", "Approved")
    eventually("the job is done", lambda: "  done" in call("aggregator", "job", "list"))
    assert own in call("node", "audit", "export")
    call("node", "audit", "verify")

    study = request("access", "request", SCENE["study"])
    jane.go(f"/requests/{study}")
    jane.press("Approve")
    jane.use_passkey("Sign with your passkey", "Approved")
    jane.follow("Back to the request")
    jane.unfold("Add a message to the researcher")
    jane.reads("This text LEAVES the agency")
    jane.fill({"Message to the researcher": SCRIPT})
    jane.press("Revoke")
    eventually(
        "the message arrives",
        lambda: SCRIPT in call("aggregator", "access", "status", study),
    )

    for path in [
        "/",
        "/passkey",
        "/cards",
        "/cards/toy",
        "/budget",
        "/record",
        "/datasets",
    ]:
        assert jane.go(path) == 200, path
    jane.press("Sign out")
    assert jane.go("/requests") == 401
    jane.page.get_by_role("link", name="Sign in with your organisation").click()
    jane.page.get_by_label("Subject").wait_for()


def main():
    # Browsers make no passkey on a site with a certificate error, so this one certificate is trusted by its key.
    pin = """const key = new crypto.X509Certificate(fs.readFileSync(process.argv[1])).publicKey;
    console.log(crypto.createHash("sha256").update(key.export({type: "spki", format: "der"})).digest("base64"))"""
    pin = subprocess.check_output(
        ["node", "-e", pin, SCENE["certificate"]], text=True
    ).strip()
    arguments = [*QUIET, f"--ignore-certificate-errors-spki-list={pin}"]
    arguments += ["--no-sandbox"] if os.geteuid() == 0 else []
    with contextlib.ExitStack() as stack:
        set_up(stack)
        playwright = stack.enter_context(sync_playwright())
        browser = playwright.chromium.launch(
            executable_path=sys.argv[2], args=arguments
        )
        inspector = Inspector(browser, DESK)
        walk(browser, inspector)
        browser.close()
    with_script = (
        "Your passkey - ",
        "Confirm your approval - ",
        "Unlock the checks - ",
    )
    wrong = [
        line
        for line in inspector.wrong
        if not (line.startswith(with_script) and line.endswith("a script"))
    ]
    assert not wrong, "\n".join(["", *wrong])
    print(f"{len(inspector.seen)} pages, nothing wrong")


if __name__ == "__main__":
    main()
