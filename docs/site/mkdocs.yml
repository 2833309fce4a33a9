# The documentation site. Build it with `cargo xtask docs`.
site_name: Tributary
site_description: Cross-silo federated learning with secure aggregation and differential privacy
# hooks.py adds the Markdown pages, each under its path in the repository.
docs_dir: assets
site_dir: ../../target/site
hooks: [hooks.py]
use_directory_urls: false

validation:
  omitted_files: warn
  absolute_links: warn
  unrecognized_links: warn
  anchors: warn

extra:
  generator: false
  # A page belongs to the first pattern that matches it; `*` also matches `/`. A page that matches none is an error.
  # The pages of one pattern appear in the order in which the section's first page links to them.
  sections:
    Start: [docs/README.md, README.md, docs/start/install.md, docs/start/first-model.md, docs/start/*]
    Analyse:
      - docs/analyse/connect.md
      - docs/analyse/sql.md
      - docs/analyse/regression.md
      - docs/analyse/survival-and-table1.md
      - docs/analyse/cohort.md
      - docs/analyse/synthetic.md
      - docs/analyse/*
    Train:
      - docs/train/tables.md
      - docs/train/experiments.md
      - docs/train/agencies.md
      - docs/train/tasks.md
      - docs/train/tuning.md
      - docs/train/classifiers.md
      - docs/train/network.md
      - docs/train/fairness.md
      - docs/train/*
    Examples: [examples/README.md, examples/*]
    # what-leaves.md belongs to Concepts.
    Run a node: [docs/agency/README.md, "docs/agency/[!w]*"]
    Run the aggregator: [docs/central/README.md, docs/central/*]
    Both services: [docs/operations/README.md, docs/operations/*]
    Concepts:
      - docs/how-it-works.md
      - docs/trust/privacy.md
      - docs/trust/promises.md
      - docs/trust/sensitivity.md
      - docs/trust/rounding.md
      - docs/agency/what-leaves.md
      - docs/trust/roster.md
    Reference:
      - docs/reference/README.md
      - docs/reference/commands.md
      - docs/reference/settings/README.md
      - docs/reference/settings/*
      - docs/reference/results/README.md
      - docs/reference/results/*
      - docs/reference/*
      - docs/trust/*
      - tests/tests/evidence/README.md
      - proto/secagg/PROTOCOL.md
      - CHANGELOG.md
      - docs/changelogs/*
    Developers: [ARCHITECTURE.md, CONTRIBUTING.md, SECURITY.md, docs/developers/*, benchmarks/*, tests/*]
  # Pages whose address differs from their path. The manual's front page opens the site, in place of the README.
  addresses: {docs/README.md: index.html, README.md: overview.html}
  # The files that pages can show as images.
  images: [docs/images/*, examples/*.png, examples/*.svg]
  # Markdown files that are test data.
  not_pages: ["*/tests/*/model-card.md"]
  # The packages whose exported names form the Python API reference.
  python_packages: [tributary, tributary.federation]

theme:
  name: material
  # Web fonts would be loaded from another host.
  font: false
  features: [navigation.tabs, navigation.footer, search.highlight, content.code.copy]
  palette:
    primary: blue grey
extra_css: [site.css]

markdown_extensions:
  # For the cards on the front page.
  - md_in_html
  - sane_lists
  - pymdownx.highlight
  - pymdownx.superfences:
      # Accepts words after the language, such as the `build` that marks a block for the tests.
      relaxed_headers: true
  - toc:
      permalink: true
      toc_depth: 3
      # The same anchors as on GitHub and GitLab.
      slugify: !!python/object/apply:pymdownx.slugs.slugify {kwds: {case: lower}}

plugins:
  - search
  - mkdocstrings:
      handlers:
        python:
          paths: [../../python/src]
          options:
            allow_inspection: false
            filters: ["!^_"]
            heading_level: 3
            inherited_members: true
            members_order: source
            merge_init_into_class: true
            separate_signature: true
            show_root_full_path: false
            show_root_heading: true
            show_source: false
