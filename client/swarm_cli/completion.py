"""`swarm completion`: lets a shell complete verbs, options and the names of the project's services."""

from __future__ import annotations

import argparse

from .arguments import Commands, add_verb, below, merge_shared
from .project.files import service_names


def add_commands(commands: Commands) -> None:
    parser = add_verb(commands, "completion", completion, "print the script that completes commands in a shell")
    parser.add_argument("shell", choices=("bash", "zsh", "fish"))


def completion(shell: str) -> None:
    """Print the script that completes commands. Add one line to your shell's start-up file.

    eval "$(swarm completion bash)"        ~/.bashrc
    eval "$(swarm completion zsh)"         ~/.zshrc, after compinit
    swarm completion fish | source         ~/.config/fish/config.fish
    """
    from argcomplete.shell_integration import shellcode  # no other verb needs it

    print(shellcode(["swarm"], shell=shell))


def answer(top: argparse.ArgumentParser) -> None:
    """Tell the shell what may come next, and exit."""
    import argcomplete

    for parser in (it for it in below(top) if "--project-name" in it._option_string_actions):
        for action in (it for it in parser._actions if it.metavar == "SERVICE"):
            vars(action)["completer"] = _services
    argcomplete.autocomplete(top, always_complete_options=False)


def _services(parsed_args: argparse.Namespace, **_others: object) -> list[str]:
    try:
        merge_shared(options := argparse.Namespace(**vars(parsed_args)))
        return service_names(options)
    except ValueError:
        return []
