"""The `tapmesh sim` command: scenario lookup, reports and shrinking. Start reading at `cli`."""
