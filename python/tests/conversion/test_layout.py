"""Tests that numbers, symbols, cells, form values and columns read as they are shown, in each format."""

import unittest
from collections import Counter

from tributary._documents import text as kinds
from tributary._documents.formats import read_document

from .samples import docx, mail, pdf, stream

SOFT_HYPHEN = stream("begincmap 1 beginbfrange <20> <FF> <0020> endbfrange endcmap")
PROSE = [f"and the {side} text runs on here" for side in ("left", "right")]


def at(x, y, text, more="", size=8):
    return f"BT /F {size} Tf {x} {y} Td ({text}) Tj {more} 0 Ts 0 Tc ET\n"


def piece(text, formats=""):
    return f'<r><rPr>{formats}</rPr><t xml:space="preserve">{text}</t></r>'


def mapped(**characters):
    """The arguments for a font that draws these ASCII letters, and says that they are other characters."""
    pairs = "".join(f"<{ord(key):02x}> <{text.encode('utf-16-be').hex()}>" for key, text in characters.items())
    return {
        "font": "/ToUnicode 4 0 R",
        "objects": [stream(f"begincmap {len(characters)} beginbfchar {pairs} endbfchar endcmap")],
    }


class LayoutCase(unittest.TestCase):
    def expect(self, name, data, *lines, **counts):
        left_out = Counter()
        text = read_document(name, data.encode() if isinstance(data, str) else data, left_out)
        self.assertEqual([line for line in text.splitlines() if line], list(lines))
        self.assertEqual(dict(+left_out), {getattr(kinds, kind.upper()): count for kind, count in counts.items()})


class Pdf(LayoutCase):
    def test_digits_are_not_joined_across_a_gap_or_a_change_of_baseline(self):
        for more, expected in [
            ("/F 5 Tf 3 Ts (-6) Tj", "10⁻⁶"),
            ("3 Ts (5) Tj", "10⁵"),
            ("/F 5 Tf 3 Ts (4.5) Tj /F 8 Tf 0 Ts (7) Tj", "10^(4.5)7"),
            ("/F 5 Tf -0.5 Ts (2) Tj", "10₂"),
            ("/F 5 Tf 3 Ts (th) Tj", "10th"),
            ("[-170 (000)] TJ", "10 000"),
            ("20 Tc ( 30) Tj", "10 | 3 | 0"),
            ("1 g (.) Tj 0 g (5) Tj", "10 5"),
        ]:
            self.expect("a.pdf", pdf(at(30, 200, "Dose 10", more)), f"Dose {expected}")
        later = at(30, 200, "Dose 10") + at(30, 180, "Next") + at(60, 203, "9", size=5)
        self.expect("a.pdf", pdf(later), "Dose 10⁹", "Next")

    def test_only_a_hyphen_that_divides_a_word_goes(self):
        for above, below, expected in [
            ("a treat-", "ment", ["a treatment"]),
            ("Group AB-", "Allergies", ["Group AB-", "Allergies"]),
            ("Group AB-", "5 mg", ["Group AB-", "5 mg"]),
            ("for 13-", "24 days", ["for 13-24 days"]),
            ("a 5-year-", "old", ["a 5-year-old"]),
            ("in-person or in-", "person", ["in-person or in-person"]),
        ]:
            self.expect("a.pdf", pdf(at(30, 200, above) + at(30, 190, below)), *expected)
        font = "/Encoding /WinAnsiEncoding /ToUnicode 4 0 R"
        self.expect(
            "a.pdf", pdf(at(30, 200, r"from 13\25524 or \2555"), font=font, objects=[SOFT_HYPHEN]), "from 13-24 or -5"
        )

    def test_an_unreadable_character_leaves_a_mark(self):
        self.expect("a.pdf", pdf(at(30, 200, "Dose of 5 qg"), **mapped(q="\ue000")), "Dose of 5 \ufffdg", unreadable=1)

    def test_a_font_of_symbols_reads_as_it_draws(self):
        for claimed in ("m", "\uf06d"):
            file = pdf(at(30, 200, "5 m"), **mapped(m=claimed)).replace(b"/Helvetica", b"/Symbol   ")
            self.expect("a.pdf", file, "5 μ")

    def test_a_substitute_for_symbol_gives_no_latin_letters(self):
        def file(text):
            return pdf(at(30, 200, text), **mapped(x="μ", y="5")).replace(b"/Helvetica", b"/OpenSymbol")

        self.expect("a.pdf", file("5 mx"), "5 μμ")
        self.expect("a.pdf", file("10 a 25"), "10 \ufffd 25", unreadable=1)

    def test_neighbouring_tables_keep_their_own_columns(self):
        def table(top, step, *rows):
            return "".join(
                at(30 + step * x, top - 12 * y, text) for y, row in enumerate(rows) for x, text in enumerate(row) if text
            )

        first = table(300, 50, "ABCDE", ("x", "", "1", "", "2")) + at(30, 274, "Next")
        lines = ["A | B | C | D | E", "x | | 1 | | 2", "Next"]
        self.expect("a.pdf", pdf(first + table(260, 75, "FGH", ("y", "", "3"))), *lines, "F | G | H", "y | | 3")
        same = table(260, 50, ("y", "", "", "3"), ("z", "", "", "4"))
        self.expect("a.pdf", pdf(first + same), *lines, "y | | | 3 |", "z | | | 4 |")

    def test_a_tall_ruled_row_does_not_end_its_table(self):
        rules = "".join(f"{x} 190 m {x} 310 l S\n" for x in (25, 75, 125, 175))
        cells = at(30, 300, "A") + at(80, 300, "B") + at(130, 300, "C") + at(30, 200, "x") + at(130, 200, "1")
        self.expect("a.pdf", pdf(rules + cells), "A | B | C", "x | | 1")

    def test_a_typewriter_space_groups_thousands(self):
        rows = [("Beds", "12 345"), ("Cost", "67 890"), ("Loss", "11 000")]
        content = "".join(
            at(30, 200 - 12 * y, label) + at(90, 200 - 12 * y, number) + at(160, 200 - 12 * y, "7")
            for y, (label, number) in enumerate(rows)
        )
        file = pdf(content).replace(b"/Helvetica", b"/Courier  ")
        self.expect("a.pdf", file, *(f"{label} | {number} | 7" for label, number in rows))

    def test_values_stay_beside_their_labels_and_in_their_columns(self):
        for rows in (
            [("Smoker:", "never"), ("Diabetes:", ""), ("Pregnant:", "yes")],
            [(f"Day {day}", "pain in the left knee at night") for day in range(5)],
            [("Sign", "Yes", "No"), ("Fever", "", "X"), ("Cough", "X", ""), ("Pain", "3", "0")],
        ):
            columns = enumerate(zip(*rows))
            content = "".join(at(30 + 60 * x, 200 - 12 * y, text) for x, column in columns for y, text in enumerate(column))
            lines = [kinds.join_cells(row) if any(row[1:]) else row[0] for row in rows]
            self.expect("a.pdf", pdf(content), *lines)
        rows = [("Sign", "Day", "Night"), ("pain", "none", "none"), ("ache", "some", "none")]
        content = "".join(at(30 + 32 * x, 200 - 12 * y, text) for y, row in enumerate(rows) for x, text in enumerate(row))
        self.expect("a.pdf", pdf(content), *map(" | ".join, rows))
        blanks = at(30, 200, "Name:__________ Age:____") + at(56, 201, "Ada", size=7) + at(120, 201, "36", size=7)
        self.expect("a.pdf", pdf(blanks), "Name:__________ Ada Age:____ 36")

    def test_a_wrapped_cell_stays_whole_and_a_rule_divides_close_cells(self):
        cells = [
            (30, 200, "Doors were"),
            (30, 190, "kept closed"),
            (100, 200, "12"),
            (130, 200, "at all"),
            (130, 190, "times"),
        ]
        self.expect("a.pdf", pdf("".join(at(*cell) for cell in cells)), "Doors were kept closed | 12 | at all times")
        self.expect("a.pdf", pdf(at(30, 200, "Yes") + at(48, 200, "No") + "46 195 m 46 210 l S"), "Yes | No")

    def test_columns_of_prose_stay_in_order(self):
        places = [(side, row) for side in (0, 1) for row in range(5)]
        for order in (places, sorted(places, key=lambda place: place[1])):
            content = "".join(at(30 + 120 * side, 300 - 10 * row, PROSE[side]) for side, row in order)
            self.expect("a.pdf", pdf(content), *(PROSE[side] for side, _ in places))

    def test_a_drawn_tick_stands_beside_its_label(self):
        boxes = "0.7 w 30 199 8 8 re S 70 199 8 8 re S 70 199 m 78 207 l S 70 207 m 78 199 l S\n"
        labels = at(41, 200, "Yes") + at(81, 200, "No")
        self.expect("a.pdf", pdf(labels + boxes), "☐ Yes ☒ No")
        self.expect("a.pdf", pdf(labels + boxes + "68 197 12 12 re f"), "Yes | No")

    def test_right_to_left_text_keeps_its_numbers_and_ligatures(self):
        hebrew, arabic = mapped(a="א", b="ב", c="ג", d="ד"), mapped(a="س", b="لا", c="م", d="و")
        self.expect("a.pdf", pdf(at(30, 200, ".dc ,13-24 ba"), **hebrew), "אב 13-24, גד.")
        self.expect("a.pdf", pdf(at(30, 200, "dc 3.5 24-13 cba"), **arabic), "سلام 13-24 3.5 مو")


class Word(LayoutCase):
    def test_equations_and_symbols_keep_their_characters(self):
        def math(**parts):
            return "".join(f"<{name}>{piece(text)}</{name}>" for name, text in parts.items())

        begin, end = (f'<r><fldChar w:fldCharType="{kind}"/></r>' for kind in ("begin", "end"))
        for content, expected, counts in [
            (f"<oMath>{piece('μ')}{piece('SECRET', '<vanish/>')}</oMath>", "5μ0", {"hidden": 1}),
            (f"<oMath><f>{math(num='1', den='a+2')}</f></oMath>", "5 1/(a+2)0", {}),
            (f"<oMath><sSup>{math(e='10', sup='-3')}</sSup></oMath>", "5 10⁻³ 0", {}),
            (piece("4", '<vertAlign w:val="superscript"/>') + piece(".5", '<position w:val="8"/>'), "5^(4.5)0", {}),
            (piece("m", '<rFonts w:hAnsi="SymbolMT"/>') + '<r><sym w:font="Symbol" w:char="F0B1"/></r>', "5μ±0", {}),
            (begin + '<r><instrText>SYMBOL 179 \\f "Symbol"</instrText></r>' + end, "5≥0", {}),
            ('<r><sym w:font="MT Extra" w:char="F06C"/></r>', "5\ufffd0", {"unknown_characters": 1}),
            ('<r><object><OLEObject ProgID="Equation.3"/></object></r>', "5\ufffd0", {"unknown_characters": 1}),
            (piece("1", "<strike/>"), "5 1 0", {}),
            (piece("SECRET", '<color w:val="FFFFFF"/>'), "5 0", {"hidden": 1}),
        ]:
            self.expect("a.docx", docx(f"<p>{piece('5')}{content}{piece('0')}</p>"), expected, **counts)

    def test_lists_resume_and_restart_as_in_word(self):
        def level(depth, style, text):
            return f'<lvl w:ilvl="{depth}"><start w:val="1"/><numFmt w:val="{style}"/><lvlText w:val="{text}"/></lvl>'

        def item(key, depth, text="x", mark=""):
            numbers = f'<numPr><ilvl w:val="{depth}"/><numId w:val="{key}"/></numPr>'
            return f"<p><pPr>{numbers}<rPr>{mark}</rPr></pPr>{piece(text, mark)}</p>"

        numbering = (
            f'<abstractNum w:abstractNumId="0">{level(0, "decimal", "%1.")}{level(1, "lowerRoman", "%1(%2)")}</abstractNum>'
            '<num w:numId="1"><abstractNumId w:val="0"/></num><num w:numId="2"><abstractNumId w:val="0"/>'
            '<lvlOverride w:ilvl="0"><startOverride w:val="7"/></lvlOverride></num>'
        )
        body = item(1, 0) + item(0, 0) + item(1, 1) * 2 + item(1, 0, "SECRET", "<vanish/>") + item(1, 0) + item(1, 1)
        lines = ["1. x", "x", "1(i) x", "1(ii) x", "2. x", "2(i) x", "7. x", "8. x"]
        self.expect("a.docx", docx(body + item(2, 0) * 2, numbering=numbering), *lines, hidden=1)

    def test_a_row_that_begins_late_keeps_its_columns(self):
        cell = f"<tc><p>{piece('1')}</p></tc>"
        table = f'<tbl><tr>{cell * 3}</tr><tr><trPr><gridBefore w:val="2"/></trPr>{cell}</tr></tbl>'
        self.expect("a.docx", docx(table), "1 | 1 | 1", "| | 1")


class Others(LayoutCase):
    def test_rtf(self):
        row = r"\trowd%s\pard\intbl %s\row "
        table = row % (r"\cellx100\cellx200\cellx300", r"a\par b\cell c\cell d\cell") + row % (
            r"\cellx200\cellx300",
            r"1\cell 2\cell",
        )
        self.expect("a.rtf", rf"{{\rtf1 {table}}}", "a b | c | d", "1 | | 2")
        for content, expected, counts in [
            (r"10{\up6 4}{\super .5} 3{\dn4\u8722?2}", "10^4.5 3₋₂", {}),
            (
                r"3{\mmath{\*\moMath{\mf{\mnum{\mr 1}}{\mden{\mr 2}{\v\mr 9}}}}{\mmathPict{\pict 00}}}",
                "3 1/2",
                {"hidden": 1},
            ),
            (r'5{\field{\*\fldinst SYMBOL 109 \\f "Symbol" \\s 10}{\fldrslt\f3\fs20}}g', "5μg", {}),
            (r"{\strike 10}5 mg, 1\pmartabqr 2", "10 5 mg, 1\t2", {}),
            (r"\ansicpg0 caf\'e9 \'81", "café \ufffd", {"unknown_characters": 1}),
        ]:
            self.expect("a.rtf", rf"{{\rtf1 {content}}}", expected, **counts)

    def test_html(self):
        for page, expected in [
            ("10<span style='vertical-align: super'>9</span> 10<a style='position: relative; top: -5px'>x</a>", "10⁹ 10^x"),
            (
                "3<span style='margin-left: 2em'>0</span><img src=a>1 <b style='display: flex'><i>4</i><i>5</i></b>",
                "3 0 1 4 5",
            ),
            ("5 <font face=Symbol>m</font>g for 13&shy;24 da&shy;ys", "5 μg for 13-24 days"),
            ("<math><msup><mn>10</mn><mn>3</mn></msup><mfrac><mn>1</mn><mn>2</mn></mfrac></math>", "10³ 1/2"),
            ("<ol type=a><li value=3>item</ol>", "c. item"),
            ("<ol style='list-style: none'><li>5 mg</ol>", "5 mg"),
            ("<s>10</s>5 <i style='text-decoration-line: line-through'>2</i>3", "10 5 2 3"),
            ("10<cite style='vertical-align: super'>4</cite> <math><mfenced><mn>3</mn><mn>4</mn></mfenced>", "10⁴ (3,4)"),
        ]:
            self.expect("a.html", page, expected)

    def test_cells_keep_their_columns_beside_inner_tables_and_long_spans(self):
        rows = "<tr><td>A<td>B<td>C<tr><td rowspan=5>x<td><td><table><tr><td>1<td>2</table><tbody><tr><td>y<td>3<td>4"
        self.expect("a.html", f"<table>{rows}</table>", "A | B | C", "x | | 1; 2", "y | 3 | 4")

    def test_bounds_and_dates_are_no_quoted_mail(self):
        lines = ["Count:", "> 100 cells", "From: 1 May", "To: 9 May", "Date: 30 April"]
        message = mail("\n".join([*lines, "> SECRET", "> 5 SECRET"]), subject="Re: a")
        self.expect("a.eml", message, *lines, attachments=1, quoted=5)

    def test_a_tag_before_the_subject_hides_no_forwarding(self):
        for subject, lines, counts in [("[EXTERNAL] FW: a", ["FYI", "Report"], 6), ("[EXTERNAL] RE: FW: a", ["FYI"], 7)]:
            message = b"In-Reply-To: <a@example.org>\n" + mail(
                "FYI\nFrom: A\nSent: today\nTo: B\n\nReport", subject=subject
            )
            self.expect("a.eml", message, *lines, attachments=1, quoted=counts)
