"""The reports of registers, which combine their sales with the other views."""
