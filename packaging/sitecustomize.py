"""Point the archive's Python at the system's certificates and time zones. Python imports this module when it starts.

Python and psycopg each bring an OpenSSL that looks in a directory of its own, and both obey these variables.
"""

import os
import sys

# Debian has only the directory, and Red Hat's certificates are only in the file.
for _variable, _path in (("SSL_CERT_DIR", "/etc/ssl/certs"), ("SSL_CERT_FILE", "/etc/ssl/cert.pem")):
    if os.access(_path, os.R_OK):
        os.environ.setdefault(_variable, _path)

# The system's time zones get updates, but a minimal system has none.
os.environ.setdefault("PYTHONTZPATH", f"/usr/share/zoneinfo:{sys.base_prefix}/share/zoneinfo")
