"""`tapmesh completion`: print a shell completion script."""

from typing import Final

import click
from click.shell_completion import get_completion_class

from mesh.commands.output import echo

_VARIABLE: Final = "_TAPMESH_COMPLETE"
"""The environment variable that triggers click's completion mode."""


@click.command()
@click.argument("shell", type=click.Choice(["bash", "zsh", "fish"]))
@click.pass_context
def completion(context: click.Context, shell: str) -> None:
    """Print the tab completion script for a shell.

    \b
      bash   eval "$(tapmesh completion bash)"                     in ~/.bashrc
      zsh    eval "$(tapmesh completion zsh)"                      in ~/.zshrc
      fish   tapmesh completion fish > ~/.config/fish/completions/tapmesh.fish
    """
    completer_class = get_completion_class(shell)
    assert completer_class is not None, "click supports every shell in the list of choices"
    completer = completer_class(context.find_root().command, {}, "tapmesh", _VARIABLE)
    # Avoid `source()`, which runs bash to check its version and warns if bash is missing.
    echo(completer.source_template % completer.source_vars())
