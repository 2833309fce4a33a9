"""Those who are told: mail servers and web hooks on the loopback, until the process is ended.

notices.py FOLDER    reads server.pem, server.key and secret there; writes ports.json, and what arrives as JSON lines

/signed   fails twice, then wants a token and a signature    signed.jsonl, tried.jsonl
/chat/T0  takes everything                                   chat.jsonl
/v1/logs  reads OTLP by its schema                           otlp.jsonl
/hangs    never answers
mail      after STARTTLS or over TLS, with a password        mail.jsonl
"""

import asyncio
import email
import email.policy
import json
import ssl
import sys
import threading
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any

from aiosmtpd.smtp import SMTP, AuthResult, Envelope
from google.protobuf import json_format
from opentelemetry.proto.collector.logs.v1.logs_service_pb2 import ExportLogsServiceRequest
from standardwebhooks.webhooks import Webhook

FOLDER = Path(sys.argv[1])
HERE = "127.0.0.1"
#: A server in trouble, and one that sends its callers elsewhere.
FAILURES = [503, 307]


def keep(name: str, what: object) -> None:
    with (FOLDER / f"{name}.jsonl").open("a") as file:
        file.write(json.dumps(what) + "\n")


def collect(request: ExportLogsServiceRequest) -> None:
    (logs,) = request.resource_logs
    assert logs.resource.attributes[0].value.string_value == "tributary-aggregator"
    for record in logs.scope_logs[0].log_records:
        at = time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(record.time_unix_nano // 10**9))
        assert json.loads(record.body.string_value)["at"] == at
        with (FOLDER / "otlp.jsonl").open("a") as file:
            file.write(record.body.string_value + "\n")


class Hooks(BaseHTTPRequestHandler):
    def do_POST(self) -> None:
        body = self.rfile.read(int(self.headers["content-length"]))
        status = 204
        if self.path == "/hangs":
            threading.Event().wait()
        elif self.path == "/chat/T0":
            keep("chat", json.loads(body))
        elif self.path == "/v1/logs":
            collect(json_format.Parse(body, ExportLogsServiceRequest()))
        elif self.path != "/signed" or self.headers["authorization"] != "Bearer sesame":
            status = 403
        elif FAILURES:
            status = FAILURES.pop(0)
            keep("tried", json.loads(body))
        else:
            keep("signed", Webhook((FOLDER / "secret").read_text().strip()).verify(body, dict(self.headers)))
        self.send_response(status)
        self.send_header("location", "/chat/T0")
        self.send_header("content-length", "0")
        self.end_headers()


class Mailbox:
    async def handle_DATA(self, server: SMTP, session: Any, envelope: Envelope) -> str:
        assert isinstance(envelope.content, bytes)
        if not session.authenticated:
            return "530 sign in first"
        mail = email.message_from_bytes(envelope.content, policy=email.policy.default)
        keep("mail", {"to": envelope.rcpt_tos, "subject": mail["subject"], "text": mail.get_content()})
        return "250 OK"


def signs_in(server: SMTP, session: Any, envelope: Envelope, mechanism: str, account: Any) -> AuthResult:
    return AuthResult(success=(account.login, account.password) == (b"tributary", b"open sesame"), handled=False)


async def main() -> None:
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(FOLDER / "server.pem", FOLDER / "server.key")
    ports = {}
    for name in ["http", "https"]:
        hooks = ThreadingHTTPServer((HERE, 0), Hooks)
        if name == "https":
            hooks.socket = tls.wrap_socket(hooks.socket, server_side=True)
        threading.Thread(target=hooks.serve_forever, daemon=True).start()
        ports[name] = hooks.server_port

    def smtp(**options: Any) -> SMTP:
        return SMTP(Mailbox(), hostname="localhost", authenticator=signs_in, **options)

    loop = asyncio.get_running_loop()
    servers = {
        "starttls": await loop.create_server(lambda: smtp(tls_context=tls, require_starttls=True), HERE, 0),
        "smtps": await loop.create_server(lambda: smtp(auth_require_tls=False), HERE, 0, ssl=tls),
        "smtp": await loop.create_server(lambda: smtp(auth_require_tls=False), HERE, 0),
    }
    ports |= {name: server.sockets[0].getsockname()[1] for name, server in servers.items()}
    (FOLDER / "ports.json").write_text(json.dumps(ports))
    print("listening", flush=True)
    await asyncio.Event().wait()


if __name__ == "__main__":
    asyncio.run(main())
