"""The body of a mail, without headers, attachments, and the earlier messages that a reply quotes."""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Iterator
from email import errors, message_from_bytes, policy
from typing import Any

from .text import ATTACHMENTS, DAMAGED, MAILBOX, QUOTED, Refused, decode
from .web import decode_html, parse_html, read_page, remove_elements

_ENCRYPTED = "is encrypted, or wrapped in a signature: open it in a mail program, and save a decrypted copy"
_QUOTES = "blockquote[type=cite], blockquote.gmail_quote, .gmail_attr, .moz-cite-prefix, .yahoo_quoted"
_QUOTED_LINES = re.compile(r"^(On .*(\n.*)?wrote:\s*\n)?(>.*\n?)+", re.MULTILINE)
#: A line that begins with "greater than". With a space, it is a quotation if other quoted lines or their author adjoin it.
_BOUND, _SPACED_BOUND = re.compile(r">(=|[-.]?\d)"), re.compile(r"> ?(=|[-.]?\d)")
#: The headers that a mail program copies into the body, above an earlier message. A date or an amount is no sender.
_COPIED_HEADERS = re.compile(
    r"^([-_]{4,}.*\n+)?From: (?!\d[^@\n]*$).*\n"
    # A list of recipients may continue on further lines.
    r"((To|B?[Cc]c):(.*[;,<] *\n(?![\w-]+:|\n))*.*\n|(Sent|Date|Subject|Reply-To|Importance|Attachments):.*\n){2,}"
    r"|^-{4,} ?Original Message ?-{4,}$",
    re.MULTILINE,
)


def read_mail(data: bytes, left_out: Counter[str]) -> str:
    """Returns the text that the sender wrote or forwarded."""
    if data.startswith((b"\xff\xfe", b"\xfe\xff")):
        data = decode(data).encode()
    data = data.removeprefix(b"\xef\xbb\xbf").lstrip()
    if len(re.findall(rb"(?m)^From \S+ .*\d\d:\d\d.*\n[\w-]+:", data)) > 1:
        raise Refused(MAILBOX)
    message = message_from_bytes(data, policy=policy.default)
    if not message.keys():
        raise Refused(DAMAGED)
    # Gateways put tags such as [EXTERNAL] before the subject.
    subject = re.sub(r"^(\s*(\[.*?\]|\(.*?\)|\{.*?\}|\*+.*?\*+))*\s*", "", str(message.get("Subject", "")).lower())
    prefix = re.search(r"\b(re|aw|fwd?|wg|tr|rv) ?:", subject)
    is_forwarded = prefix is not None and prefix[1] not in ("re", "aw")
    is_reply = subject.startswith("re:") or ("In-Reply-To" in message and not is_forwarded)
    return "\n\n".join(_read_body(part, is_reply, left_out) for part in _bodies(message, left_out))


def _bodies(part: Any, left_out: Counter[str]) -> Iterator[Any]:
    """The parts that a mail program shows as the message. Some programs split it around each attachment."""
    kind = part.get_content_type()
    if kind in ("multipart/encrypted", "application/pkcs7-mime", "application/x-pkcs7-mime"):
        raise Refused(_ENCRYPTED)
    # After a broken header or boundary, the remaining headers and the attachments would pass for the body.
    broken = (errors.MissingHeaderBodySeparatorDefect, errors.MultipartInvariantViolationDefect)
    if part.is_attachment() or part.get_filename() or not kind.startswith(("multipart/", "text/plain", "text/html")):
        left_out[ATTACHMENTS] += 1
    elif any(isinstance(defect, broken) for defect in part.defects):
        raise Refused(DAMAGED)
    elif kind == "multipart/alternative":
        choices = [list(_bodies(child, left_out)) for child in part.iter_parts()]
        choices = [choice for choice in choices if any(body.get_payload().strip() for body in choice)]
        yield from max(choices, key=lambda choice: choice[0].get_content_subtype() == "html", default=[])
    elif kind == "multipart/related":
        children = list(part.iter_parts())
        left_out[ATTACHMENTS] += len(children) - 1
        roots = [child for child in children if child["Content-ID"] == part.get_param("start", "")]
        yield from _bodies((roots or children)[0], left_out)
    elif part.is_multipart():
        for child in part.iter_parts():
            yield from _bodies(child, left_out)
    else:
        yield part


def _read_body(part: Any, is_reply: bool, left_out: Counter[str]) -> str:
    data, charset = part.get_payload(decode=True), part.get_content_charset()
    if any(isinstance(defect, errors.InvalidBase64LengthDefect) for defect in part.defects):
        raise Refused(DAMAGED)
    if part.get_content_subtype() == "html":
        page = parse_html(decode_html(data, charset))
        if is_reply:
            left_out[QUOTED] += remove_elements(page, f"{_QUOTES}, #divRplyFwdMsg, #divRplyFwdMsg ~ *")
        text = read_page(page, left_out)
    else:
        text = re.sub(r"\r\n?", "\n", decode(data, charset))
        if str(part.get_param("format")).lower() == "flowed":
            text = re.sub(r"(?<!--) \n(?![>\n])", "" if str(part.get_param("delsp")).lower() == "yes" else " ", text)
    if re.search(r"(?m)^-----BEGIN PGP MESSAGE-----", text):
        raise Refused(_ENCRYPTED)
    text, uuencoded = re.subn(r"(?ms)^begin [0-7]{3} .*?^end$", "", text)
    left_out[ATTACHMENTS] += uuencoded
    own = _QUOTED_LINES.sub(_keep_bounds, _COPIED_HEADERS.split(text)[0]) if is_reply else _COPIED_HEADERS.sub("", text)
    left_out[QUOTED] += len(text.split()) - len(own.split())
    return own


def _keep_bounds(quoted: re.Match[str]) -> str:
    lines = quoted[0].splitlines(keepends=True)
    return "".join(lines if all(map(_SPACED_BOUND.match, lines)) else filter(_BOUND.match, lines))
