"""Measures from how many texts a shared language model pays, and how far it is from that of a trusted curator.

    python benchmarks/training/narratives.py target/corpora/{osha,msha}.csv.gz --out target/narratives

A corpus has the columns site, text and split (train, validation or test), in a random order of rows. The script prints tables in
Markdown, and draws `narratives.svg`. The folder keeps each result, so a repeated command continues; use a new
folder after changing Tributary, a corpus or `--scored`. The script needs the package with its extra `transformers`, Opacus and matplotlib. It looks for a GPU, but has run only on processors.
"""

from __future__ import annotations

import argparse
import functools
from pathlib import Path

import torch
from narrative_study import gap, report
from narrative_study.models import Consortium

ALL_TEXTS = 1_000_000


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("corpora", type=Path, nargs="+")
    parser.add_argument("--out", type=Path, required=True)
    parser.add_argument("--sizes", type=int, nargs="+", default=[500, 2000], help="the texts of five equal agencies")
    parser.add_argument("--base", default="EleutherAI/pythia-14m")
    parser.add_argument("--other-bases", nargs="*", default=["EleutherAI/pythia-31m"], help="tuned on the last corpus, at the smallest size")
    parser.add_argument("--scored", type=int, default=1000, help="the test texts of five equal agencies")
    options = parser.parse_args()
    # Denormal probabilities would slow a processor down.
    torch.set_flush_denormal(True)
    consortium = functools.partial(Consortium, scored=options.scored, out=options.out.resolve())
    sizes = sorted(options.sizes)
    complete = []
    for corpus in options.corpora:
        complete += [consortium(corpus, options.base, size, has_real_sites=False) for size in sizes]
        complete.append(consortium(corpus, options.base, ALL_TEXTS, has_real_sites=True))
    others = [consortium(options.corpora[-1], base, sizes[0], has_real_sites=False) for base in options.other_bases]
    for each in complete + others:
        each.score_base()
        each.train_shared()
    for each in complete:
        each.train_alone()
        each.train_adapted()
        each.train_pooled()
    # The curator's search takes as long as five jobs.
    curated = [each for each in complete + others if each.size == sizes[0]]
    for each in curated:
        gap.train(each)
    report.print_overview(complete)
    report.print_gaps(curated)
    report.print_causes(complete[0], gap.add_causes(complete[0]))
    for each in complete:
        report.print_sites(each)
    report.draw(complete, options.out / "narratives.svg")


if __name__ == "__main__":
    main()
