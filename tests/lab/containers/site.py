"""Two machines with Docker and our Debian package, and a proxy on the first."""

import http.client
import json
import socket
import threading
from collections import Counter
from contextlib import contextmanager

from tests.lab.clock import wait_for
from tests.lab.docker.engine import ACCOUNTS
from tests.lab.guides import block
from tests.lab.machines.machine import WAIT_SECONDS_MAX, run
from tests.lab.processes import spawn

HAPROXY_PORT = 8001
NGINX_PORT = 8000
# It answers with its container's host name. GRACE is how long it goes on after its stop signal.
APPLICATION = """
import http.server, os, signal, socket, threading

class Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        self.send_response(200)
        self.end_headers()
        self.wfile.write(socket.gethostname().encode())

    def log_message(*_):
        pass

class Server(http.server.ThreadingHTTPServer):
    request_queue_size = 128
    server_bind = http.server.socketserver.TCPServer.server_bind

    def handle_error(*_):
        pass

signal.signal(signal.SIGHUP, signal.SIG_IGN)
signal.signal(signal.SIGTERM, lambda *_: threading.Timer(float(os.environ.get("GRACE", 2)), os._exit, [0]).start())
Server(("", 8080), Handler).serve_forever()
"""
MORE_CONFIG = """
[services.databases]
strategy = "docker"
config.prefix = "db"

[dns]
listen = "127.0.0.1:8600"
"""


def pack_image(root, archive, files):
    for name in "etc", "run", "tmp", "var/tmp":
        (root / name).mkdir(parents=True, exist_ok=True)
    for name, text in {**{f"etc/{name}": text for name, text in ACCOUNTS.items()}, **files}.items():
        (root / name).write_text(text)
    run(f"tar --create --file {archive} --directory {root} --exclude ./usr/share/doc --exclude ./wheels .")
    return archive


def install_engine(machine, root):
    """Adds the files of Debian's packages, as far as the machine lacks them."""
    run(f"""tar --create --directory {root} --exclude '*.wants' --exclude ./etc/init.d . |
        tar --extract --directory {machine.root} --keep-directory-symlink --skip-old-files""")
    machine.run("ldconfig; for name in iptables ip6tables; do ln -sf xtables-nft-multi /usr/sbin/$name; done")


def install(machines, package, tools, directory):
    image = pack_image(tools / "python-image", directory / "shop.tar", {"application.py": APPLICATION})
    for machine in machines:
        install_engine(machine, tools / "docker")
        machine.copy(package, image, tools / "compose/bin/docker-compose", tools / "docker/usr/bin/docker")
        settings = {"live-restore": True, "exec-opts": ["native.cgroupdriver=cgroupfs"]}
        machine.write("/etc/docker/daemon.json", json.dumps(settings))
        machine.write("/srv/cluster.toml", block("containers.md", "[services.containers]") + MORE_CONFIG)
        machine.write("/srv/secret", "the secret of the tests with containers")
        machine.run("""
            install docker docker-compose /usr/local/bin/
            groupadd --force --system docker
            systemctl daemon-reload
            systemctl enable --now docker
            docker import --change 'CMD ["/usr/bin/python3", "/application.py"]' shop.tar shop
        """)
        machine.run(block("services.md", "dpkg --install"))


def start_proxies(network, directory):
    temporary = "".join(f"{kind}_temp_path {kind};" for kind in ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"])
    (directory / "haproxy.cfg").write_text("global\n maxconn 200\n" + block("proxies.md", "resolvers cluster"))
    (directory / "nginx.conf").write_text(
        "daemon off; master_process off; user root; pid nginx.pid; events {}\n"
        f"http {{ access_log off; {temporary}\n{block('proxies.md', 'upstream web')} }}"
    )
    with network.inside(0), open(directory / "proxies.log", "a") as log:
        for command in "haproxy -db -f haproxy.cfg", "nginx -e stderr -p . -c nginx.conf":
            spawn(command.split(), cwd=directory, stdout=log, stderr=log)


def ask(machine, path):
    """Returns the answer of a machine's daemon."""
    connection = http.client.HTTPConnection("localhost")
    with socket.socket(socket.AF_UNIX) as connection.sock:
        connection.sock.connect(f"/proc/{machine.init_pid()}/root/run/cluster-host/cluster-host.sock")
        connection.request("GET", path)
        return json.load(connection.getresponse())


def endpoints(machine, service="web"):
    return {it["node"].split("@")[0]: it["address"] for it in ask(machine, f"/v1/endpoints/{service}")["endpoints"]}


def members(machine):
    """Returns the incarnations of all members but the daemons."""
    found = ask(machine, "/v1/members")["members"]
    return {it["name"]: it["incarnation"] for it in found if not it["name"].startswith("cluster-host@")}


def wait_for_endpoints(machines, names, service="web"):
    for machine in machines:
        wait_for(
            f"{sorted(names)} on {machine.name}",
            lambda machine=machine: set(endpoints(machine, service)) == set(names),
            WAIT_SECONDS_MAX,
            tolerated=(OSError, KeyError),
        )


def request(machine, port):
    """Returns the name of the container that has answered, or else the error."""
    connection = http.client.HTTPConnection(machine.address, port, timeout=10)
    try:
        connection.request("GET", "/")
        response = connection.getresponse()
        return response.read().decode() if response.status == 200 else f"error: status {response.status}"
    except (OSError, http.client.HTTPException) as error:
        return f"error: {error!r}"
    finally:
        connection.close()


@contextmanager
def traffic(proxy):
    """Sends requests through HAProxy, and requires that none fails."""
    outcomes, is_over = [], threading.Event()

    def send():
        while not is_over.wait(0.02):
            outcomes.append(request(proxy, HAPROXY_PORT))

    wait_for("HAProxy", lambda: not request(proxy, HAPROXY_PORT).startswith("error"), WAIT_SECONDS_MAX)
    senders = [threading.Thread(target=send, daemon=True) for _ in range(4)]
    for sender in senders:
        sender.start()
    try:
        yield outcomes
    finally:
        is_over.set()
        for sender in senders:
            sender.join()
    failures = Counter(it for it in outcomes if it.startswith("error"))
    print(f"    {failures.total()} of {len(outcomes)} requests failed")
    assert outcomes and not failures, failures
