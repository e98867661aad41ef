"""nginx on the ledger's machine. One site provides HTTPS for both the guest page and the phone uplink."""

import re
from typing import Final

from reader.board.machine import BoardError, Machine, deploy_file

_SITE: Final = "/etc/nginx/conf.d/tapmesh-guest-page.conf"
_DOMAIN: Final = re.compile(r"[a-z0-9]+([.-]+[a-z0-9]+)*")


def served_domain(machine: Machine) -> str | None:
    match = re.search(r"server_name\s+([^\s;]+)", machine.read(_SITE))
    return None if match is None else match[1]


def require_certificate(machine: Machine, domain: str) -> None:
    if not _DOMAIN.fullmatch(domain):
        raise BoardError("--domain takes a host name, such as balance.example.org. Nothing was changed")
    if not (machine.has_program("nginx") and machine.path(f"/etc/letsencrypt/live/{domain}/fullchain.pem").exists()):
        raise BoardError(
            f"nginx or the certificate for {domain} is missing. Run 'sudo apt-get install nginx python3-certbot-nginx' "
            f"and 'sudo certbot certonly --nginx -d {domain}', then repeat this command. Nothing was changed"
        )


def serve(machine: Machine, domain: str) -> None:
    """Install the site and load it, or raise `BoardError` and keep the previous one."""
    previous_site = machine.read(_SITE)
    previous_domain = served_domain(machine)
    machine.write(_SITE, deploy_file("nginx", "tapmesh-guest-page.conf").replace("balance.example.org", domain))
    if (checked := machine.run("nginx", "-t")).returncode:
        if previous_site:
            machine.write(_SITE, previous_site)
        else:
            machine.remove(_SITE)
        raise BoardError(f"nginx refuses its configuration, so the change was undone: {checked.stderr.strip()}")
    machine.start("nginx.service")
    machine.systemctl("reload", "nginx.service")
    if previous_domain not in {None, domain}:
        machine.say(f"nginx no longer serves {previous_domain}. Update the addresses in the office's Settings.")


def set_up_phone_uplink(machine: Machine, domain: str) -> None:
    with machine.exclusively():
        if (served := served_domain(machine)) not in {None, domain}:
            raise BoardError(
                f"nginx already serves {served}, and guests' QR codes may link to it. Use that name, or remove {_SITE} "
                "first. Nothing was changed"
            )
        require_certificate(machine, domain)
        serve(machine, domain)
    machine.say(f"nginx now forwards https://{domain}/phones/ to the gateway on this machine.")
    machine.say(f"Next, enter {domain} as the phone uplink address in the office's Settings.")
    machine.say("Then check it here with 'tapmesh doctor'.")
