"""Tests that each format gives the text that its reader sees, and counts the rest."""

import json
import random
import re
import unittest
from collections import Counter
from pathlib import Path

import pypdfium2
from tributary._documents import text as kinds
from tributary._documents.formats import read_document
from tributary._documents.text import Refused

from .samples import docx, line, mail, pdf, picture, run, stream

PUBLIC = Path(__file__).resolve().parents[4] / "shared/data/documents"
BLACK_BOX = "q 0 g 28 195 150 17 re f Q\n"


class ReaderCase(unittest.TestCase):
    def expect(self, name, data, words, **counts):
        left_out = Counter()
        text = read_document(name, data.encode() if isinstance(data, str) else data, left_out)
        self.assertEqual(" ".join(text.split()), words)
        self.assertEqual(dict(+left_out), {getattr(kinds, kind.upper()): count for kind, count in counts.items()})


def scan(content):
    bitmap = pypdfium2.PdfDocument(pdf(content))[0].render(scale=2, grayscale=True)
    return picture(bitmap.to_numpy().tobytes(), bitmap.width)


class Pdf(ReaderCase):
    def test_text_that_is_not_drawn_is_left_out(self):
        noise = random.Random(1).randbytes(150 * 150)
        cases = {
            "black box": line("SECRET") + BLACK_BOX,
            "box that leaves the tips": line("SECRET") + "28 195 150 12 re f\n",
            "black on black": BLACK_BOX + line("SECRET"),
            "white": line("SECRET", state="1 g"),
            "white across a rule": line("SECRET", state="1 g") + "28 203 150 1 re f\n",
            "invisible": line("SECRET", state="3 Tr"),
            "tiny": line("SECRET", state="/F 1 Tf"),
            "off the page": line("SECRET", 500),
            "clipped": f"q 0 0 9 9 re W n {line('SECRET')} Q\n",
            "under a picture": line("SECRET") + picture(noise, 150, "150 0 0 100 20 150"),
        }
        for name, content in cases.items():
            with self.subTest(name):
                self.expect("a.pdf", pdf(content + line("Seen.", 300)), "Seen.", hidden=1)
        with self.assertRaises(Refused):
            read_document("a.pdf", pdf(line("SECRET") + picture(noise, 150)), Counter())

    def test_rotated_and_cropped_pages(self):
        for angle in (0, 90, 180, 270):
            keys = f"/Rotate {angle} /CropBox [20 100 250 380]"
            self.expect("a.pdf", pdf(line("SECRET") + BLACK_BOX + line("Seen.", 300), page_keys=keys), "Seen.", hidden=1)

    def test_a_label_on_a_black_box_does_not_reveal_the_text_beneath(self):
        self.expect("a.pdf", pdf(line("SECRET") + BLACK_BOX + line("WITHHELD", state="1 g")), "WITHHELD", hidden=1)

    def test_form_values_are_kept_and_annotations_are_not(self):
        fonts = "<< /Font << /F 3 0 R >> >>"
        objects = [
            "<< /Subtype /Widget /FT /Tx /T (name) /V (Ada) /DA (/F 12 Tf 0 g) /F 4 /Rect [30 250 200 270] >>",
            "<< /Subtype /FreeText /Contents (SECRET) /Rect [0 80 200 110] /AP << /N 8 0 R >> >>",
            "<< /Subtype /Square /IC [0 0 0] /Rect [20 190 200 220] >>",
            "<< /Subtype /Redact /Rect [20 140 200 170] >>",
            stream(line("SECRET", 10), f"/Subtype /Form /BBox [0 0 200 30] /Resources {fonts}"),
        ]
        content = line("Name:", 300) + line("SECRET") + line("SECRET", 150)
        form = f"/AcroForm << /Fields [4 0 R] /DR {fonts} >>"
        file = pdf(content, objects=objects, page_keys="/Annots [4 0 R 5 0 R 6 0 R 7 0 R]", catalog=form)
        self.expect("a.pdf", file, "Name: Ada", hidden=3, comments=1)
        file = pdf(content, objects=objects, page_keys="/Annots [5 0 R 6 0 R 7 0 R]")
        self.expect("a.pdf", file, "Name:", hidden=2, comments=1)

    def test_a_tick_stands_beside_its_label(self):
        for state, words in [("/Yes /F 4", "no ☒ yes"), ("/Off /F 4", "no yes"), ("/Yes /F 2", "no yes")]:
            objects = [
                f"<< /Subtype /Widget /FT /Btn /T (a) /AS {state} /Rect [10 198 22 210] /AP << /N << /Yes 5 0 R >> >> >>",
                stream("0 0 m 12 12 l S", "/Subtype /Form /BBox [0 0 12 12]"),
            ]
            form = "/AcroForm << /Fields [4 0 R] >>"
            self.expect(
                "a.pdf",
                pdf(line("no", 300) + line("yes"), objects=objects, page_keys="/Annots [4 0 R]", catalog=form),
                words,
            )

    def test_only_ligatures_keep_their_replacement_text(self):
        for replacement, words in [("SECRET", "XXX"), ("ffi", "ffi")]:
            self.expect("a.pdf", pdf(f"/Span << /ActualText ({replacement}) >> BDC {line('XXX')} EMC"), words)

    def test_a_hyphen_before_a_number_stays(self):
        self.expect("a.pdf", pdf(line("treat-", 214) + line("ed COVID-") + line("19", 186)), "treated COVID-19")

    def test_scans(self):
        words = "The patient was discharged."
        image = scan(line(words, 300) + BLACK_BOX)
        self.expect("a.pdf", pdf(image + line(words, 300, "3 Tr") + line("SECRET", state="3 Tr")), words, hidden=1)
        self.expect("a.pdf", pdf(line(words, 300) + image), words)
        self.expect("a.pdf", pdf(line("Letter"), image), "Letter", scanned=1)
        with self.assertRaisesRegex(Refused, "is a scan.*OCR"):
            read_document("a.pdf", pdf(image + line("Filed 1 May", 380), ""), Counter())

    def test_running_headers_go_and_rows_of_figures_stay(self):
        pages = [
            line("Annual report", 380) + line("Text") + line(f"{7 * n} 12", 45) + line(f"Page {n} of 3", 15)
            for n in (1, 2, 3)
        ]
        self.expect("a.pdf", pdf(*pages), "Text 7 12 Text 14 12 Text 21 12", headers=6)

    def test_a_font_without_characters_is_refused(self):
        private = stream("begincmap 1 beginbfrange <41> <7A> <E000> endbfrange endcmap")
        with self.assertRaisesRegex(Refused, "unreadable fonts"):
            read_document("a.pdf", pdf(line("Some words"), font="/ToUnicode 4 0 R", objects=[private]), Counter())

    def test_unmapped_codes_are_trusted_only_in_a_text_layer(self):
        system = "/CIDSystemInfo << /Registry (Adobe) /Ordering (Identity) /Supplement 0 >>"
        descendant = f"<< /Subtype /CIDFontType2 /BaseFont /Helvetica /DW 600 {system} >>"
        font = f"/Subtype /Type0 /Encoding /Identity-H /DescendantFonts [{descendant}]"
        with self.assertRaisesRegex(Refused, "unreadable fonts"):
            read_document("a.pdf", pdf(line(r"\000W\000K\000H"), font=font), Counter())
        self.expect("a.pdf", pdf(scan(line("HH")) + line(r"\004\064\004\060", state="3 Tr"), font=font), "да")


class Word(ReaderCase):
    def test_hidden_and_deleted_text_is_left_out(self):
        styles = (
            '<style w:type="character" w:styleId="a"><rPr><vanish/></rPr></style>'
            '<style w:type="character" w:styleId="b"><basedOn w:val="a"/></style>'
        )
        white, inherited = '<color w:val="FFFFFF"/>', '<rStyle w:val="b"/>'
        hiding = ["<vanish/>", inherited, white, '<highlight w:val="black"/>', '<sz w:val="2"/>']
        runs = "".join(run("SECRET", formats) for formats in hiding) + run("one", inherited + '<vanish w:val="0"/>')
        changes = f"<del>{run('SECRET')}</del><moveFrom>{run('SECRET')}</moveFrom><ins>{run('two')}</ins>"
        table = f'<tbl><tr><tc><tcPr><shd w:fill="000080"/></tcPr><p>{run("three", white)}</p></tc></tr></tbl>'
        self.expect("a.docx", docx(f"<p>{runs}{changes}</p>{table}", styles=styles), "one two three", hidden=5, deleted=2)

    def test_fields_tables_boxes_and_notes_are_kept(self):
        choices = '<ddList><result w:val="1"/><listEntry w:val="SECRET"/><listEntry w:val="chosen"/></ddList>'
        box = f"<txbxContent><p>{run('box')}</p></txbxContent>"
        body = (
            f'<p><fldSimple>{run("field")}</fldSimple><r><fldChar w:fldCharType="begin"><ffData>{choices}</ffData></fldChar></r></p>'
            f'<tbl><tr><tc><p>{run("a")}</p></tc><tc><p>{run("b")}<r><footnoteReference w:id="1"/></r></p></tc></tr></tbl>'
            f"<p><r><AlternateContent><Choice><drawing>{box}</drawing></Choice><Fallback><pict>{box}</pict></Fallback>"
            "</AlternateContent></r></p>"
        )
        notes = f'<footnote w:id="1"><p>{run("note")}{run("SECRET", "<vanish/>")}</p></footnote>'
        self.expect("a.docx", docx(body, footnotes=notes), "field chosen a | b [1] box 1. note", hidden=1)

    def test_shapes_and_fills_hide_text(self):
        white = run("word", '<color w:val="FFFFFF"/>')
        box = f"<txbxContent><p>{white}</p></txbxContent>"
        for shape in [
            f'<shape fillcolor="white [3201]">{box}</shape>',
            f'<shape style="visibility:hidden">{box}</shape>',
            f'<anchor><docPr hidden="1"/><wsp>{box}</wsp></anchor>',
            f'<wgp><wsp><cNvPr hidden="1"/>{box}</wsp></wgp>',
            f'<wsp><spPr><solidFill><srgbClr val="FFFFFF"/></solidFill></spPr>{box}</wsp>',
        ]:
            body = f'<p><r><pict>{shape}<shape fillcolor="white" filled="f">{box}</shape></pict></r></p>'
            self.expect("a.docx", docx(body), "word", hidden=1)
        for formats in ("<textFill><noFill/></textFill>", '<color w:val="000080"/><highlight w:val="darkBlue"/>'):
            self.expect("a.docx", docx(f"<p>{run('SECRET', formats)}{run('seen')}</p>"), "seen", hidden=1)

    def test_symbols_word_art_and_nested_fields_read_as_shown(self):
        begin, separate, end = (f'<r><fldChar w:fldCharType="{kind}"/></r>' for kind in ("begin", "separate", "end"))
        for content, words in [
            (run("m\uf0b3", '<rFonts w:ascii="Symbol"/>') + run("m"), "μ≥ m"),
            ('<r><pict><shape><textpath string="title"/></shape></pict></r>', "title"),
            (begin + begin + separate + run("SECRET") + end + separate + run("result") + end, "result"),
            ("<pPr><rPr><del/></rPr></pPr>" + run("last"), "last"),
        ]:
            self.expect("a.docx", docx(f"<p>{content}</p>"), words)


class Rtf(ReaderCase):
    def test_symbols_powers_and_form_values_read_as_shown(self):
        fonts = r"{\fonttbl{\f1\fcharset0 Segoe UI Symbol;}{\f2\fcharset2{\*\panose 05}Symbol;}}"
        field = r"{\field{\*\fldinst{\*\formfield{%s}}}{\fldrslt}}"
        for content, words in [
            (fonts + r"{\f2 m\'b3\u-3987\'6d\plain m}{\f1 m}", "μ≥μmm"),
            (r"10\super 9\nosupersub /1", "10⁹/1"),
            (r"\mac caf\'8e", "café"),
            (field % r"\fftype2\ffres1{\*\ffl SECRET}{\*\ffl yes}", "yes"),
            (field % r"\fftype1\ffres25\ffdefres0" + field % r"\fftype1\ffres1", "☐☒"),
        ]:
            self.expect("a.rtf", rf"{{\rtf1 {content}}}", words)

    def test_shapes_and_patterns_hide_text(self):
        for content in (r"\cf1\chshdng10000 SECRET", r"\shp{\*\shpinst{\sp{\sn fHidden}{\sv 1}}{\shptxt\plain SECRET}}"):
            self.expect("a.rtf", r"{\rtf1{\colortbl;\red0\green0\blue0;}{" + content + "}seen}", "seen", hidden=1)

    def test_hidden_and_deleted_text_is_left_out(self):
        source = (
            r"{\rtf1{\colortbl;\red255\green255\blue255;\red0\green0\blue0;}one \v SECRET\v0 two {\deleted SECRET}"
            r"{\cf1 SECRET {\highlight2 three }}{\highlight2 SECRET }{\v{\footnote\plain SECRET}}{\*\annotation SECRET}"
            r"{\header{\shp{\shptxt SECRET}}}C:\\v}"
        )
        self.expect("a.rtf", source, r"one two three C:\v", hidden=4, deleted=1, comments=1, headers=1)

    def test_notes_boxes_and_scripts_are_kept(self):
        source = (
            rb"{\rtf1\ansicpg1251 a{\footnote note} {\shp{\*\shpinst{\shptxt box}}{\shprslt{\dptxbxtext box}}}"
            rb"{\pict\bin2 }}}\u-10179?\u-8704? \'e4"
            b"\xe0}"
        )
        self.expect("named-wrongly.doc", source, "a 😀 да note box")


class Html(ReaderCase):
    def test_hidden_elements_are_left_out(self):
        sheet = (
            "<style>p.b { display: block } .a, .b, p::after { display: none } @media print { p { display: none } }"
            "@media screen { #c { visibility: hidden !important } } @media (max-width: 600px) { p { opacity: 0 } }</style>"
        )
        styles = [
            "color: #fff",
            "background: black",
            "font-size: 0",
            "opacity: 0",
            "color: rgb(255 255 255)",
            "background: rgb(0 0 0) none repeat scroll 0% 0%",
            "font: normal 0/0 a",
            "-webkit-text-fill-color: transparent",
            "position: absolute; right: 9999px",
            "transform: translateX(-9999px)",
            "left: -9999px",
            "height: 0; overflow: hidden",
        ]
        for attributes in ["hidden", "class=a", "id=c style='visibility: visible'", *(f"style='{each}'" for each in styles)]:
            with self.subTest(attributes):
                self.expect("a.html", f"<head>{sheet}<p {attributes}><b>SECRET</b><p class=b>seen", "seen", hidden=1)
        page = "<nav>Home</nav><del>SECRET</del><!-- SECRET --><script>SECRET</script><p style='color: white; background: navy'>seen"
        self.expect("a.html", page, "seen", navigation=1, deleted=1, comments=1)

    def test_black_bars_popovers_and_definitions_are_left_out(self):
        page = (
            "<link rel=stylesheet href=a.css><span style='background: black'>SECRET</span><p popover>SECRET</p>"
            "<svg><defs><text>SECRET</text></defs></svg><div style='background: black'><span>seen"
        )
        self.expect("a.html", page, "seen", hidden=3)

    def test_layout_and_form_values_are_kept(self):
        page = (
            b"<h1>A\n<b>b</b>c</h1><table><tr><td><p>x<td>10<sup>9</sup><tr><td>y<td>2</table><pre>a\n  b</pre><input value=Ada>"
            b"<input type=hidden value=SECRET><input type=checkbox checked><select><option>SECRET<option selected>yes</select>"
        )
        self.assertEqual(read_document("a.html", page, Counter()), "A bc\n\nx | 10⁹\ny | 2\n\na\n  b\n\nAda ☒ yes\n")

    def test_encodings(self):
        for encoding in ("utf-8", "utf-8-sig", "utf-16", "cp1252"):
            self.expect("a.html", "<meta charset=iso-8859-1>Größe 5 €".encode(encoding), "Größe 5 €")
        self.expect("a.html", "<meta charset=koi8-r>привет".encode("koi8-r"), "привет")


class Mail(ReaderCase):
    def test_one_body_is_read(self):
        self.expect("a.eml", mail("Größe", charset="latin-1", cte="base64"), "Größe", attachments=1)
        self.expect("a.eml", mail("seen SECRET", "seen<p hidden>SECRET"), "seen", attachments=1, hidden=1)

    def test_forwarded_headers_go_with_all_their_recipients(self):
        text = "From: SECRET\nTo: SECRET;\nSECRET\nBcc: SECRET\nSubject: SECRET\n\nseen"
        self.expect("a.eml", mail(text, subject="Fw: a"), "seen", attachments=1, quoted=9)

    def test_only_replies_lose_their_quotations(self):
        headers = "From: SECRET\nSent: today\nTo: SECRET\n\n"
        self.expect(
            "a.eml", mail("On Monday, Bo wrote:\n> SECRET\n>5 mg", subject="Re: a"), ">5 mg", attachments=1, quoted=6
        )
        self.expect("a.eml", mail(f"Yes\n{headers}SECRET", subject="RE: a"), "Yes", attachments=1, quoted=7)
        self.expect("a.eml", mail("", "Yes<blockquote type=cite>SECRET", subject="Re: a"), "Yes", attachments=1, quoted=1)
        self.expect("a.eml", mail(f"See\n{headers}> this", subject="Fwd: a"), "See > this", attachments=1, quoted=6)


class Files(unittest.TestCase):
    def test_refusals_name_the_remedy(self):
        compound = b"\xd0\xcf\x11\xe0"
        for name, data, remedy in [
            ("a.doc", compound, "save it as .docx"),
            ("a.msg", compound, "save it as .eml"),
            ("a.docx", compound + "EncryptedPackage".encode("utf-16-le"), "password"),
            ("a.docx", docx("<altChunk/>"), "open it in Word"),
            ("a.pdf", b"%PDF-1.7", "export it again"),
            ("a.pdf", b"<html>Please sign in", "export it again"),
            ("a.rtf", rb"{\rtf1 cut", "export it again"),
            ("a.eml", b"From a Mon May 1 10:00\nTo: b\n\nc\n\n" * 2, "export each"),
            ("a.eml", b"To: a\nbroken\nCc: SECRET\n\nb", "export it again"),
            ("a.eml", mail("-----BEGIN PGP MESSAGE-----"), "decrypted copy"),
            ("a.html", "привет".encode("cp1251"), "save it as UTF-8"),
            ("a.jsonl", b"{}", "move it out"),
        ]:
            with self.subTest(data), self.assertRaisesRegex(Refused, remedy):
                read_document(name, data, Counter())

    @unittest.skipUnless(PUBLIC.is_dir(), "the public documents are not on this machine")
    def test_public_documents(self):
        for name, expected in json.loads((PUBLIC / "expected.json").read_bytes())["files"].items():
            with self.subTest(name):
                data = (PUBLIC / name).read_bytes()
                if "unusable" in expected or name.endswith((".doc", ".msg")):
                    with self.assertRaisesRegex(Refused, expected.get("unusable", "legacy").split()[-1]):
                        read_document(name, data, Counter())
                    continue
                text = " ".join(read_document(name, data, Counter()).replace("|", " ").split())
                self.assertTrue(re.search(".*".join(map(re.escape, expected.get("in_order", []))), text))
                self.assertEqual([each for each in expected.get("anywhere", []) if each not in text], [])
                self.assertEqual(
                    [each for each in expected.get("absent", []) + expected.get("unseen", []) if each in text], []
                )
                self.assertEqual([each for each in expected.get("at_most_once", []) if text.count(each) > 1], [])
