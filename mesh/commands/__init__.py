"""Commands for the venue office and for any device, one module per command or command group.

:mod:`mesh.cli` loads them. Start with :mod:`.output` (errors and exit codes) and :mod:`.venue`.
"""
