# The quick part of `./inv lint`, over the files of a commit: pre-commit install
#
# Every hook is a program of this checkout or of packaging/build-deps: nothing is downloaded, and a hook and
# `./inv lint` are always of one version. `./inv lint` installs them.
repos:
  - repo: local
    hooks:
      - id: ruff-check
        name: ruff check
        entry: out/venv/bin/ruff check --force-exclude
        language: system
        files: \.pyi?$
        require_serial: true
      - id: ruff-format
        name: ruff format
        entry: out/venv/bin/ruff format --check --force-exclude
        language: system
        files: \.pyi?$
        require_serial: true
      - id: shellcheck
        name: shellcheck
        entry: shellcheck --external-sources
        language: system
        types: [shell]
      - id: codespell
        name: codespell
        entry: out/venv/bin/codespell
        language: system
        types: [text]
