# Checks of each commit: `pip install pre-commit && pre-commit install`. The tools are those of `make check`, from .venv.
repos:
  - repo: local
    hooks:
      - id: ruff
        name: style
        entry: .venv/bin/ruff check --fix
        language: system
        types_or: [python, pyi]
      - id: ruff-format
        name: format
        entry: .venv/bin/ruff format
        language: system
        types_or: [python, pyi, markdown]
      - id: mypy
        name: types
        entry: .venv/bin/mypy
        language: system
        files: ^(agent/swarm_agent|collections/swarm/cluster/plugins/module_utils/swarm_client)/.*\.pyi?$|^pyproject\.toml$
        pass_filenames: false
      - id: mypy-collections
        name: types of the collections
        entry: .venv/bin/mypy --config-file collections/mypy.ini
        language: system
        files: ^(agent/swarm_agent|client/swarm_cli|collections/swarm)/.*\.pyi?$|^collections/mypy\.ini$
        pass_filenames: false
      - id: lint-imports
        name: layers
        entry: .venv/bin/lint-imports
        language: system
        files: ^(agent/swarm_agent|client/swarm_cli|collections/swarm/cluster/plugins)/.*\.pyi?$|^pyproject\.toml$
        pass_filenames: false
