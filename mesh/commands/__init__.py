"""Commands for any device, and what all commands share. The office's are in `gateway.office.commands`.

:mod:`mesh.cli` loads them. Start with :mod:`.output` (errors and exit codes).
"""
