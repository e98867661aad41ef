"""Wristband payments, an application of the mesh: what readers, gateways and the office share. Start with `entries`.

`formats`, `entries`, `views` and `device` are pure rules. `storage` reads a device's files, `running` is a live device,
and `service` is the program around it. Nothing here imports the office, `reader` or `gateway`.
"""
