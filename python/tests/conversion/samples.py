"""Writes small PDF, Word and mail files. Each word that a reader cannot see contains ``SECRET``."""

import io
import zipfile
from email.message import EmailMessage

OPEN_XML = "http://schemas.openxmlformats.org"


def line(text, y=200, state=""):
    """The operators that draw a line on a page of 300 by 400 points."""
    return f"q BT /F 12 Tf {state} 30 {y} Td ({text}) Tj ET Q\n"


def picture(pixels, width, place="300 0 0 400 0 0"):
    """The operators that draw a grey picture."""
    return f"q {place} cm BI /W {width} /H {len(pixels) // width} /BPC 8 /CS /G /F /AHx ID {pixels.hex()}> EI Q\n"


def stream(content, keys=""):
    return f"<< {keys} /Length {len(content)} >>\nstream\n{content}\nendstream"


def pdf(*pages, page_keys="", catalog="", objects=(), font=""):
    """A file with these content streams. The font is object 3, and ``objects`` are numbered from 4."""
    first = 4 + len(objects)
    kids = " ".join(f"{first + 2 * number} 0 R" for number in range(len(pages)))
    parts = [
        f"<< /Type /Catalog /Pages 2 0 R {catalog} >>",
        f"<< /Type /Pages /Count {len(pages)} /Kids [{kids}] >>",
        f"<< /Type /Font /Subtype /Type1 /BaseFont /Helvetica {font} >>",
        *objects,
    ]
    shared = f"/Type /Page /Parent 2 0 R /MediaBox [0 0 300 400] /Resources << /Font << /F 3 0 R >> >> {page_keys}"
    for content in pages:
        parts += [f"<< {shared} /Contents {len(parts) + 2} 0 R >>", stream(content)]
    body, table = "%PDF-1.7\n", f"xref\n0 {len(parts) + 1}\n0000000000 65535 f \n"
    for number, part in enumerate(parts, 1):
        table += f"{len(body):010} 00000 n \n"
        body += f"{number} 0 obj\n{part}\nendobj\n"
    return f"{body}{table}trailer << /Root 1 0 R /Size {len(parts) + 1} >>\nstartxref\n{len(body)}\n%%EOF".encode()


def run(text, formats=""):
    return f'<r><rPr>{formats}</rPr><t xml:space="preserve">{text} </t></r>'


def docx(body, **parts):
    """A file with this body, and with parts such as ``styles``. Elements need no prefix, and attributes have ``w:``."""
    namespace, file = f"{OPEN_XML}/wordprocessingml/2006/main", io.BytesIO()
    with zipfile.ZipFile(file, "w", zipfile.ZIP_DEFLATED) as archive:
        for name, content in {"document": f"<body>{body}</body>", **parts}.items():
            archive.writestr(f"word/{name}.xml", f'<{name} xmlns="{namespace}" xmlns:w="{namespace}">{content}</{name}>')
    return file.getvalue()


def mail(text, html=None, subject="SECRET", **options):
    """A message with a text attachment."""
    message = EmailMessage()
    message["From"], message["Subject"] = "SECRET@example.org", subject
    message.set_content(text, **options)
    if html:
        message.add_alternative(html, subtype="html")
    message.add_attachment("SECRET", filename="notes.txt")
    return bytes(message)
