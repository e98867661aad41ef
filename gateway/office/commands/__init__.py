"""The office's commands, one module per command or group. They parse options, call :mod:`mesh.office`, and print."""
