"""The two front ends of :mod:`mesh.office`: `commands`, and the pages of `tapmesh office`. They share `text`.

`server` authenticates requests and passes them to the handlers in `pages`, whose interface is `handlers`. Pages read
snapshots of the manager's stores (`replica`). Forms run as `jobs`, which call the same functions as the commands.
`sync` keeps the manager connected to the mesh whenever nothing else needs it.
"""
