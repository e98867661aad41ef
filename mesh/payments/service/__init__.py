"""The scaffolding of long-running programs: options, settings, event output and status. Start with `program`."""
