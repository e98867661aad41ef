"""Move the quick start's ledger to a server and pay a guest, with the commands of the manual.

The machines are those of test_quick_start.py, with nginx. A self-signed certificate stands in for certbot's.
"""

import json
import re
import shutil
from contextlib import closing

import pytest

from tests.support.backends.webhook import write_certificate
from tests.support.deadline import DEADLINE_S
from tests.support.machines.archive import build_archive
from tests.support.machines.debian import blank_root
from tests.support.machines.event import Event
from tests.support.machines.nspawn import machines, router, unavailable_reason, wait_until
from tests.support.machines.quick_start import Organiser, commands
from tests.support.machines.register import Register
from tests.support.processes.manual import plain_commands, read_sections
from tests.support.processes.payouts import execute
from tests.support.supplier import supplier_list
from tests.support.wording import ClaimStatus, NightVerdict

DOMAIN, CODE, IBAN = "balance.example.org", "K7M2-XW4Q-9B", "DE89370400440532013000"
DEVICE, HOME = "/var/lib/tapmesh/device", "/home/organiser"
PAGE = "administration/server.md"
SET_UP = plain_commands(read_sections(PAGE, "Prepare the guest page in the office", "Install the guest page"))
PRINTED = plain_commands(read_sections("guide/hardware.md", "Import printed codes by command"))
MOVE = plain_commands(
    read_sections(PAGE, "If the ledger runs on a machine that was set up as a server", "Publish the ledger's address")
)
GUEST = f"""
import sys, urllib.error, urllib.parse, urllib.request
form = urllib.parse.urlencode(dict(word.split("=") for word in sys.argv[1:])).encode()
try:
    print(urllib.request.urlopen("https://{DOMAIN}/", form).read().decode())
except OSError as error:
    print(error)
"""
RESTORE = f"""set -e
cd {DEVICE}
sudo -u tapmesh tapmesh settlement backup /tmp/backup.db --dir .
systemctl stop tapmesh-gateway@device
rm settlement.db*
install -o tapmesh -g tapmesh -m 600 /tmp/backup.db settlement.db
"""


def at_office(laptop, command, **options):
    return laptop.run(f"SSL_CERT_FILE={HOME}/server.pem {command}", **options).stdout


def visit(laptop, **form):
    return at_office(
        laptop,
        "/opt/tapmesh/current/bin/python guest.py " + " ".join(f"{name}={value}" for name, value in form.items()),
    )


def sell_and_close(laptop, till, organiser):
    """Follow the quick start. Return the UID of a wristband with 40.00."""
    install, start_office = commands("laptop")
    _, set_up = commands("board")
    (retire,) = commands("board", "afterwards")
    for machine in (laptop, till.machine):
        machine.run(install)
    with organiser.office(laptop, start_office) as office:
        event = Event("Riverside", office)
        codes = event.create(keep_ledger=None)
        organiser.type(laptop, set_up, codes["Laptop"])
        organiser.type(till.machine, set_up, codes["Bar A"])
        event.top_up(till, "ada", 40_00)
        till.close_night()
        office.wait_for("/closing", NightVerdict.COMPLETE_IN_CLOSING.format(night=1))
        wait_until(lambda: till.machine.run(retire, check=False).returncode == 0)
    return event.wristbands["ada"].image.uid


def rent(server, laptop, directory):
    (address,) = wait_until(lambda: [address for address in server.addresses() if "." in address])
    write_certificate(pem := directory / "server.pem", host=DOMAIN)
    (live := server.path(f"/etc/letsencrypt/live/{DOMAIN}")).mkdir(parents=True)
    for target in (live / "fullchain.pem", live / "privkey.pem", laptop.path(f"{HOME}/server.pem")):
        shutil.copy(pem, target)
    laptop.run(f"echo {address} {DOMAIN} >> /etc/hosts", user="root")
    laptop.path(f"{HOME}/guest.py").write_text(GUEST)
    server.run("cp -r /media/usb/tapmesh-* .")


@pytest.mark.timeout(20 * DEADLINE_S)
@pytest.mark.soak
def test_ledger_moves_to_a_server_where_a_guest_claims_and_is_paid(tmp_path, stack, require_system):
    lacking = unavailable_reason()
    require_system(not lacking, lacking)
    archive = build_archive(tmp_path / "archive")
    stack.callback(shutil.rmtree, archive)
    names = "laptop", "bar", "server"
    laptop, bar, server = stack.enter_context(machines(tmp_path, *names, root=blank_root("nginx"), boot=False))
    stack.enter_context(router(laptop))
    till = stack.enter_context(closing(Register(bar, "Bar A")))
    for machine in (laptop, bar, server):
        machine.insert_stick(archive)
        machine.boot()
    uid = sell_and_close(laptop, till, Organiser())
    bar.cut_power()
    rent(server, laptop, tmp_path)
    laptop.path(f"{HOME}/supplier.csv").write_bytes(supplier_list({uid: CODE}))
    for command in (*SET_UP[:3], PRINTED[0]):
        at_office(laptop, command)

    retire, pack, *on_server = MOVE[:6]
    retired = re.search(r"/var/lib/tapmesh/retired/[-\d]+", laptop.run(retire).stdout)[0]
    laptop.run(re.sub(r"/var/\S+", retired, pack))
    for name in ("ledger.tar.gz", "guest-page.json"):
        shutil.copy(laptop.path(f"{HOME}/{name}"), server.path(HOME))
    server.run(f"sudo chown organiser {HOME}/*")
    outputs = [server.run(command).stdout for command in (*on_server, SET_UP[-1])]
    assert all(output.splitlines()[-1].startswith("READY") for output in outputs[-2:]), outputs
    assert "Sent it 1 printed code" in [at_office(laptop, command) for command in MOVE[6:]][-1]
    as_page = "systemd-run --quiet --pipe --wait -p DynamicUser=yes -p SupplementaryGroups=tapmesh"
    files = server.run(f"find {DEVICE} -type f", user="root").stdout.split()
    readable = server.run(f"{as_page} find {' '.join(files)} -readable", user="root", check=False).stdout.splitlines()
    assert {line for line in readable if line in files} == {
        f"{DEVICE}/settlement.db{end}" for end in ("", "-wal", "-shm")
    }

    server.run(RESTORE, user="root")
    server.cut_power()
    server.boot()
    ticket = wait_until(lambda: re.search(r'"ticket" value="(\w+)"', visit(laptop, code=CODE)), server.journal)[1]
    # The page may have started before the restored ledger began its new epoch. It is unavailable while it loads that.
    claim = {"ticket": ticket, "step": "confirm", "name": "Ada", "account": IBAN}
    wait_until(lambda: "Claim received" in visit(laptop, **claim), server.journal)
    at_office(laptop, "tapmesh night end-event --no-mdns")
    assert json.loads(at_office(laptop, "tapmesh payouts run --sign --no-mdns --json 2>/dev/null"))["run"]
    at_office(laptop, f"tapmesh payouts export --no-mdns --name Fest --iban {IBAN} --earlier-runs none --out bank")
    assert list(execute(laptop.path(f"{HOME}/bank")).values()) == [(IBAN, 40_00)]
    wait_until(lambda: ClaimStatus.SENT in visit(laptop, code=CODE), server.journal)
    assert "The guest page is stopped" in server.run(retire).stdout
