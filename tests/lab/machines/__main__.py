"""Follows the guides on three machines with a real systemd, each with three services.

It needs root, Debian 12 and systemd-nspawn. The files and commands come from the guides themselves.
"""

import argparse
import http.client
import tempfile
import threading
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path

from tests.lab.clock import wait_for
from tests.lab.guides import block, example
from tests.lab.machines.machine import WAIT_SECONDS_MAX, Machine, build_package, enter_namespaces, run
from tests.lab.network import Network

CONFIG = "/etc/cluster-host/cluster.toml"
DROP_INS = "/etc/cluster-host/cluster.services"
NGINX_PORT = 8000
# An application that is killed with its requests in flight, as most are.
APPLICATION = """
import http.server, sys, time

class Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        time.sleep(0.05)
        self.send_response(200)
        self.end_headers()
        self.wfile.write(self.connection.getsockname()[0].encode())

    def log_message(*_):
        pass

http.server.ThreadingHTTPServer(("", 8080), Handler).serve_forever()
"""
WORKER = 'check.exec = ["systemctl", "is-active", "worker"]\n'


def unit(command):
    return f"[Unit]\nAfter=network.target\n[Service]\nExecStart={command}\n[Install]\nWantedBy=multi-user.target\n"


def wait_all_up(machines):
    for machine in machines:
        machine.wait_for(
            "cluster-host services; test $(cluster-host services | grep -cE '^(web|worker|exporter) +up +3 of 3 +3 ') = 3"
        )
        machine.wait_for("test $(grep -o ':8080' /etc/nginx/conf.d/upstream-web.conf | wc -l) = 3")


@contextmanager
def traffic(proxy):
    """Sends requests through a machine's nginx, and requires that none fails."""
    outcomes, is_over = [], threading.Event()

    def send():
        while not is_over.is_set():
            connection = http.client.HTTPConnection(proxy.address, NGINX_PORT, timeout=5)
            try:
                connection.request("GET", "/")
                response = connection.getresponse()
                outcomes.append(response.read().decode() if response.status == 200 else f"status {response.status}")
            except (OSError, http.client.HTTPException) as error:
                outcomes.append(repr(error))
            connection.close()

    senders = [threading.Thread(target=send, daemon=True) for _ in range(4)]
    for sender in senders:
        sender.start()
    try:
        yield
        sent = len(outcomes)
        wait_for("requests to all three instances", lambda: len(set(outcomes[sent:])) >= 3, WAIT_SECONDS_MAX)
    finally:
        is_over.set()
        for sender in senders:
            sender.join()
    failures = Counter(it for it in outcomes if not it.startswith("10.0.0."))
    print(f"    {failures.total()} of {len(outcomes)} requests failed")
    assert not failures, failures


def install(machines, files):
    """Install the package, and run three services from two tables and a file"""
    config = block("services.md", "[services.web]") + block("services.md", "[topologies.hosted]")
    config += block(example("nginx-upstream"), "[[on_event]]")
    machines[0].copy(*files)
    machines[0].run(
        "dpkg --extract cluster-host_*.deb unpacked; for it in secret new; do unpacked/usr/bin/cluster-host keygen $it; done"
    )

    for machine in machines:
        if machine is not machines[0]:
            machine.copy(*files, machines[0].root / "srv/secret", machines[0].root / "srv/new")
        # systemd-resolved has a global server, which knows nothing about the cluster.
        machine.write("/etc/systemd/resolved.conf.d/global.conf", "[Resolve]\nDNS=10.0.0.254\n")
        machine.run("ls *.deb | grep -v ^cluster-host | xargs --no-run-if-empty dpkg --install")
        # A provisioning script may have made the group for the applications' units.
        if machine is machines[0]:
            machine.run("groupadd --system cluster-host")
        # D-Bus read its rules before the package created its user.
        machine.run("systemctl restart dbus; systemctl restart systemd-resolved")

        machine.write("/srv/application.py", APPLICATION)
        machine.write("/etc/systemd/system/web.service", unit("/usr/bin/python3 /srv/application.py"))
        machine.write("/etc/systemd/system/web.service.d/drain.conf", block("../reference/node.md", "ExecStop="))
        machine.write("/etc/systemd/system/exporter.service", unit("/usr/bin/python3 -m http.server -d /mnt 9100"))
        machine.write("/etc/systemd/system/worker.service", unit("/bin/sleep infinity"))
        machine.write("/srv/cluster.toml", config)
        machine.run(block("services.md", "dpkg --install") + "systemctl enable --now web exporter worker")
        machine.write(
            "/etc/cluster-host/hosted.json", block("services.md", "rds.example").replace("shop.rds.example", "10.0.9.9")
        )
        machine.write(f"{DROP_INS}/worker.toml", WORKER)


def set_up_nginx(machines):
    """Debian's nginx follows a service"""
    for machine in machines:
        machine.run(block(example("nginx-upstream"), "update-nginx.path"))
        machine.wait_for("test -e /etc/nginx/conf.d/upstream-web.conf")
        # nginx must not hide a failure by trying another instance.
        site = f"server {{ listen {NGINX_PORT}; location / {{ proxy_pass http://web; proxy_next_upstream off; }} }}\n"
        machine.write("/etc/nginx/conf.d/site.conf", site)
        machine.run("systemctl enable nginx; systemctl restart nginx")
    wait_all_up(machines)
    machines[0].wait_for("cluster-host status | tee /dev/stderr | grep -x 'no warnings'")


def check_resolver(machine):
    machine.wait_for("resolvectl query web.service.cluster.internal")
    for _ in range(10):
        machine.run(
            "resolvectl query www.example.org | grep 10.0.9.8; resolvectl query web.service.cluster.internal | grep 10.0.0.3"
        )
    machine.run("resolvectl service _db._tcp.service.cluster.internal | grep :5432")


def set_up_resolver(machines):
    """systemd-resolved finds services, next to a global server"""
    for machine in machines:
        machine.run(block("proxies.md", "cluster-dns.service"))
        check_resolver(machine)


def rotate_secret(machines):
    """Rotate the secret with one edit per machine and step"""
    old, new = '{ file = "/etc/cluster-host/secret" }', '{ file = "/etc/cluster-host/new" }'
    with traffic(machines[0]):
        for value, listed in [(f"[{old}, {new}]", "#1 +#1 #2"), (f"[{new}, {old}]", "#1 +#1 #2"), (new, "#1 +#1")]:
            for machine in machines:
                machine.run(
                    f"install -o cluster-host -m 400 new /etc/cluster-host/; sed -i 's|^secret = .*|secret = {value}|' {CONFIG}"
                )
            time.sleep(1)
            machines[0].wait_for(f"cluster-host secrets; test $(cluster-host secrets | grep -cE ' {listed}$') = 3")


def reboot_each(machines):
    """Reboot each machine under traffic"""
    for index, machine in enumerate(machines):
        with traffic(machines[index - 1]):
            # The exporter has no start hook to end this drain.
            machine.run("cluster-host drain --instance exporter")
            machine.reboot()
            wait_all_up(machines)
        check_resolver(machine)


def hold_machine(machines):
    """A hold covers the machine, and outlasts a reboot"""
    machine, observer = machines[2], machines[0]
    held = "cluster-host members --state leaving --attribute maintenance=disk"
    is_held = f"test $({held} | grep -cE '^(web|worker|exporter)@{machine.address}') = 3"
    with traffic(observer):
        # A service that is added during the hold is held too.
        machine.run(f"mv {DROP_INS}/worker.toml /srv/; cluster-host reload")
        output = machine.run("cluster-host hold --reason disk")
        assert all(f"{it}@{machine.address} is leaving" in output for it in ("web", "exporter")), output
        machine.run(f"mv /srv/worker.toml {DROP_INS}/")
        observer.wait_for(is_held)
        machine.reboot()
        machine.wait_for(is_held)
        machine.run("cluster-host hold --cancel")
        wait_all_up(machines)


def read_journal(machines):
    """A check that fails in the sandbox is a warning in the journal, and so is a bad file"""
    machine = machines[1]
    warnings = "journalctl --unit cluster-host --priority warning --output cat"
    machine.write(f"{DROP_INS}/job.toml", 'check.exec = ["pgrep", "sleep"]\n')
    machine.wait_for(f"{warnings} | grep '^libcluster.*sandbox'")
    machine.write(f"{DROP_INS}/typo.toml", "prot = 8081\n")
    machine.wait_for(f"{warnings} | grep typo.toml")

    # The bad file costs only its own service, even at a restart.
    machine.run("systemctl restart cluster-host")
    wait_all_up(machines)
    machine.run(f"rm {DROP_INS}/{{job,typo}}.toml")
    machines[0].wait_for("test $(cluster-host members | grep -c ^job@) = 0")


def upgrade_package(machines):
    """An upgrade restarts the daemon, unless the policy forbids that, or the daemon would lose something"""
    machine = machines[0]

    def restarts():
        pid = "systemctl show cluster-host --property MainPID --value"
        before = machine.run(pid)
        output = machine.run("dpkg --install cluster-host_*.deb; systemctl is-active cluster-host")
        return machine.run(pid) != before, output

    # Only the unit has this variable and this file. The bad file has never been good.
    settings = "[Service]\nEnvironment=JOB_PORT=8090\nLoadCredential=secret:/etc/cluster-host/secret\n"
    machine.write("/etc/systemd/system/cluster-host.service.d/own.conf", settings)
    machine.write(f"{DROP_INS}/job.toml", 'port = 8090\nattributes.port = "${JOB_PORT}"\n')
    machine.write(f"{DROP_INS}/typo.toml", "prot = 8081\n")
    machine.run(f"""
        cp {CONFIG} good.toml
        sed -i '1i reload.watch = false' {CONFIG}
        sed -i 's,^secret = .*,secret.file = "/run/credentials/cluster-host.service/secret",' {CONFIG}
        systemctl daemon-reload
        systemctl restart cluster-host
    """)
    machine.wait_for("cluster-host ready --instance job")
    is_restarted, output = restarts()
    assert is_restarted, output

    machine.run(f"sed -i 's,/run/credentials/cluster-host.service,${{CREDENTIALS_DIRECTORY}},' {CONFIG}")
    is_restarted, output = restarts()
    assert is_restarted, output

    machine.run("printf '#!/bin/sh\\nexit 101\\n' | install /dev/stdin /usr/sbin/policy-rc.d")
    assert not restarts()[0]
    machine.run("rm /usr/sbin/policy-rc.d")

    # This is how 0.3 leaves a running service with a bad file: without saved options.
    machine.write(f"{DROP_INS}/job.toml", "prot = 8090\n")
    machine.run("rm /var/lib/cluster-host/*/services*")
    is_restarted, output = restarts()
    assert not is_restarted and "job.toml:1: prot" in output and "typo" not in output, output

    machine.run(f"rm {DROP_INS}/{{job,typo}}.toml; cluster-host reload; sed -i '1i clutser = 1' {CONFIG}")
    is_restarted, output = restarts()
    assert not is_restarted and "cluster.toml:1: clutser" in output, output

    machine.run(f"""
        cp good.toml {CONFIG}
        systemctl restart cluster-host
        systemctl show cluster-host --property ExecReload | grep kill
    """)
    wait_all_up(machines)


def use_stable_names(machines):
    """Debian's etcd and NATS form their clusters with stable names, and keep them through a reboot of all machines"""
    for machine in machines:
        machine.run("systemctl stop etcd nats-server; rm -rf /var/lib/etcd/*")
        for service, unit_name in [("etcd", "etcd"), ("nats", "nats-server")]:
            table = block(example("stable-names"), f"[services.{service}]").replace("@s1", f"@{machine.name}")
            machine.write(
                f"/etc/systemd/system/{unit_name}.service.d/override.conf",
                block(example("stable-names"), f"ExecStart=start-{service}"),
            )
            machine.run(
                block(example("stable-names"), f"cat > start-{service}")
                + f"""
                install start-{service} /usr/local/bin/
                echo '{table}' >> {CONFIG}
                systemctl daemon-reload
                systemctl enable --now {unit_name}
            """
            )

    def check():
        for machine in machines:
            machine.wait_for(
                "cluster-host services; test $(cluster-host services | grep -cE '^(etcd|nats) +up +3 of 3') = 2"
            )
            machine.wait_for(
                "curl --silent 127.0.0.1:8222/jsz | tee /dev/stderr"
                " | jq --exit-status '.meta_cluster | .cluster_size == 3 and .leader'"
            )
            machine.wait_for("test $(etcdctl member list | grep -c 'started.*node.cluster.internal') = 3")

    check()
    machines[0].run("etcdctl put key value")
    with ThreadPoolExecutor() as pool:
        list(pool.map(Machine.reboot, machines))
    check()
    machines[1].wait_for("etcdctl get key | grep value")


def retire_machine(machines):
    """One command retires a dead machine"""
    wait_all_up(machines)
    machines[2].power_off()
    # These are five services, and the daemon's own node.
    machines[0].wait_for("test $(cluster-host members --state down | grep -cE '@(10.0.0.3|s3)') = 6")
    machines[0].wait_for("cluster-host forget 10.0.0.3")
    machines[1].wait_for("test $(cluster-host members | grep -cE '@(10.0.0.3|s3)') = 0")


def main():
    parser = argparse.ArgumentParser(prog=__package__, description=__doc__)
    parser.add_argument("--program", type=Path, required=True)
    parser.add_argument("--plugins", type=Path, required=True)
    parser.add_argument(
        "--packages", type=Path, required=True, help="directory with the .deb files that this machine lacks"
    )
    parser.add_argument("steps", nargs="*", help="parts of the names of the steps; the default is all")
    options = parser.parse_args()
    enter_namespaces()

    # The guides use these addresses.
    network = Network(3, subnet="10.0")
    network.join("10.0.0.254")
    run("""
        dnsmasq --conf-file=/dev/null --no-resolv --no-hosts --pid-file= --user=root --local=/#/ --address=/example.org/10.0.9.8
    """)
    directory = Path(tempfile.mkdtemp(dir="/run"))
    files = [
        build_package(options.program.resolve(), options.plugins.resolve(), directory),
        *options.packages.glob("*.deb"),
    ]
    machines = [Machine(network, node, directory) for node in network.nodes]
    try:
        for machine in machines:
            machine.wait_booted()
        print(install.__doc__)
        install(machines, files)
        for step in [
            set_up_nginx,
            set_up_resolver,
            upgrade_package,
            rotate_secret,
            reboot_each,
            hold_machine,
            read_journal,
            use_stable_names,
            retire_machine,
        ]:
            if not options.steps or any(part in step.__name__ for part in options.steps):
                print(step.__doc__)
                step(machines)
        print("test result: ok")
    except (AssertionError, TimeoutError):
        for machine in machines:
            journal = machine.try_run("journalctl --no-pager --lines 25 --priority warning").stdout
            programs = machine.try_run("journalctl --no-pager --boot --lines 40 --unit nats-server").stdout
            print(f"--- {machine.name}", machine.console.read_text()[-500:], journal, programs, sep="\n")
        raise
    finally:
        for machine in machines:
            machine.power_off()


main()
