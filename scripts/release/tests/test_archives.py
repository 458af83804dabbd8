"""The archives and the Debian packages, of both architectures."""

import pathlib
import re
import shutil
import subprocess
import threading
from http.server import BaseHTTPRequestHandler, HTTPServer

from lab import FOREIGN, NATIVE, REPOSITORY, Lab, run, up, write

# Gossip uses broadcast, because qemu 7.2 lacks the socket option IP_MULTICAST_ALL.
CONFIG = """
[node]
name = "NODE"
[topologies.gossip]
strategy = "gossip"
config = { broadcast_only = true, multicast_addr = "127.255.255.255" }
connect = "none"
[topologies.dns]
strategy = "dns"
config = { query = "nodes.shop.test", node_basename = "app" }
connect = "none"
[topologies.postgres]
strategy = "postgres"
config = { url = "postgres://app@db.shop.test/postgres" }
connect = "none"
"""
ZONE = """
@ 5 SOA ns admin 1 60 60 60 5
db 5 A 127.0.0.1
nodes 5 A 127.0.0.2
nodes 5 A 127.0.0.3
"""
RESOLV_CONF = "nameserver 127.0.0.1\n"
NODES = {NATIVE: "app@127.0.0.2", FOREIGN: "app@127.0.0.3"}
SERVER_USER = {"user": 65534, "group": 65534, "cwd": "/"}
EC2_CONFIG = """
[topologies.aws]
strategy = "ec2"
config = { auto_scaling_groups = ["shop"], name = "shop@{ip}", regions = ["eu-west-1"], endpoint = "ENDPOINT" }
connect = "none"
"""
# The elements are those of https://docs.aws.amazon.com/AWSEC2/latest/APIReference/API_DescribeInstances.html.
EC2_RESPONSE = b"""<DescribeInstancesResponse><reservationSet><item><instancesSet><item>
    <instanceId>i-1</instanceId>
    <instanceState><name>running</name></instanceState>
    <privateIpAddress>10.0.0.1</privateIpAddress>
</item></instancesSet></item></reservationSet></DescribeInstancesResponse>"""


class Ec2Api(BaseHTTPRequestHandler):
    """Lists one instance, whatever the request. `make lab SUITE=ec2` tests the requests."""

    def do_POST(self):
        self.rfile.read(int(self.headers["Content-Length"]))
        self.send_response(200)
        self.send_header("Content-Length", str(len(EC2_RESPONSE)))
        self.end_headers()
        self.wfile.write(EC2_RESPONSE)


class Archives(Lab):
    def test_packages_have_their_checksums_and_all_pages(self):
        listed = run("sha256sum", "--check", "SHA256SUMS", cwd=REPOSITORY / "dist")
        # Each architecture has an archive, a Debian package, a static program and a dynamic one.
        self.assertEqual(listed.count(": OK"), 2 * 4, listed)
        for arch, debian in [("x86_64", "amd64"), ("aarch64", "arm64")]:
            archive = self.unpack(f"cluster-host-*-{arch}-unknown-linux-gnu")
            [package] = REPOSITORY.glob(f"dist/cluster-host_*-1_{debian}.deb")
            installed = self.directory / debian
            run("dpkg-deb", "--extract", package, installed)
            run("cmp", archive / "bin/cluster-host", installed / "usr/bin/cluster-host")
            self.assertEqual(
                files(archive / "lib/cluster-host/plugins"), files(installed / "usr/lib/cluster-host/plugins")
            )
            self.assertEqual(files(archive / "docs"), files(REPOSITORY / "docs"))
            self.assertEqual(files(installed / "usr/share/doc/cluster-host/docs"), files(REPOSITORY / "docs"))
            self.assertEqual(dead_links(archive), [])
            self.assertEqual(dead_links(installed), [])

    def test_man_finds_the_pages_of_an_archive_through_the_path(self):
        archive = self.unpack(f"cluster-host-*-{NATIVE}-unknown-linux-gnu")
        page = run("env", "--unset=MANPATH", f"PATH={archive}/bin:/usr/bin", "man", "--where", "cluster-host-run")
        self.assertEqual(page.strip(), f"{archive}/man/man1/cluster-host-run.1.gz")

    def test_the_emulated_daemon_loads_its_plugins_and_joins_a_native_daemon(self):
        # With systemd-resolved, the file is a link into /run, which is empty here.
        if (linked := pathlib.Path("/etc/resolv.conf").resolve()).is_relative_to("/run"):
            write(linked, "")
        run("mount", "--bind", write(self.directory / "resolv.conf", RESOLV_CONF), "/etc/resolv.conf")
        self.addCleanup(run, "umount", "/etc/resolv.conf")
        commands = {}
        for arch, node in NODES.items():
            archive = self.unpack(f"cluster-host-*-{arch}-unknown-linux-gnu")
            emulator = [f"qemu-{arch}-static", "-L", f"/usr/{arch}-linux-gnu"] if arch == FOREIGN else []
            program = [*emulator, archive / "bin/cluster-host"]
            config = write(archive / "cluster.toml", CONFIG.replace("NODE", node))
            socket = f"unix:{archive}/api.sock"
            self.start(arch, *program, "run", "--config", config, "--listen", socket)
            commands[node] = [*program, "members", "--api", socket]
        self.expect_cluster(commands)

    def test_static_programs_form_a_cluster_from_a_root_with_only_etc(self):
        commands = {}
        for arch, node in NODES.items():
            root, program = self.static_root(arch)
            write(root / "etc/cluster.toml", CONFIG.replace("NODE", node))
            self.start(arch, *program, "run", "--config=/etc/cluster.toml", "--listen=unix:/api.sock")
            commands[node] = [*program, "members", "--api=unix:/api.sock"]
        self.expect_cluster(commands)

    def test_the_static_program_reports_that_it_cannot_load_plugin_files(self):
        root, program = self.static_root(NATIVE)
        (self.unpack(f"cluster-host-*-{NATIVE}-unknown-linux-gnu") / "lib/cluster-host/plugins").rename(
            root / "plugins"
        )
        result = subprocess.run([*program, "plugins", "--plugins=/plugins"], capture_output=True, text=True)
        self.assertIn("is linked statically, and cannot load plugin files", result.stdout + result.stderr)

    def test_the_dynamic_bundle_loads_plugin_files(self):
        plugins = self.unpack(f"cluster-host-*-{NATIVE}-unknown-linux-gnu") / "lib/cluster-host/plugins"
        program = self.unpack(f"cluster-host-bundle-*-{NATIVE}-linux-dynamic") / "cluster-host"
        config = '{ hosts = ["a@127.0.0.1"] }'
        subprocess.run(
            [program, "plugins", "test", plugins / "libstrategy_epmd.so", "epmd", "--config", config], check=True
        )

    def test_the_daemon_loads_the_ec2_plugin_although_it_has_a_build_of_its_own(self):
        api = HTTPServer(("127.0.0.1", 0), Ec2Api)
        threading.Thread(target=api.serve_forever).start()
        self.addCleanup(api.server_close)
        self.addCleanup(api.shutdown)

        archive = self.unpack(f"cluster-host-*-{NATIVE}-unknown-linux-gnu")
        program = archive / "bin/cluster-host"
        config = write(archive / "cluster.toml", EC2_CONFIG.replace("ENDPOINT", f"http://127.0.0.1:{api.server_port}"))
        socket = f"unix:{archive}/api.sock"
        credentials = ["AWS_ACCESS_KEY_ID=a", "AWS_SECRET_ACCESS_KEY=a"]
        self.start("daemon", "env", *credentials, program, "run", "--config", config, "--listen", socket)

        self.wait_for({"shop@10.0.0.1"}, lambda: up(program, "members", "--api", socket))

    def static_root(self, arch):
        """Returns a root with the static program and /etc, and the command that runs the program there."""
        root = self.directory / arch
        write(root / "etc/resolv.conf", RESOLV_CONF)
        # If glibc followed this line, the missing library would end each lookup.
        write(root / "etc/nsswitch.conf", "hosts: myhostname [UNAVAIL=return] files dns\n")
        shutil.copy(self.unpack(f"cluster-host-bundle-*-{arch}-linux") / "cluster-host", root)
        if arch == NATIVE:
            return root, ["chroot", root, "/cluster-host"]
        shutil.copy(shutil.which(f"qemu-{arch}-static"), root / "qemu")
        return root, ["chroot", root, "/qemu", "/cluster-host"]

    def expect_cluster(self, commands):
        """Starts DNS and PostgreSQL, and waits until each strategy of each node reports the other node."""
        self.start_servers()
        for node, members in commands.items():
            for topology in ["gossip", "dns", "postgres"]:
                self.wait_for(set(commands) - {node}, lambda: up(*members, "--topology", topology))

    def start_servers(self):
        zone = write(self.directory / "shop.test.zone", ZONE)
        knot = f"server:\n  listen: 127.0.0.1@53\n  rundir: {self.directory}\ndatabase:\n  storage: {self.directory}\n"
        knot += f"zone:\n  - domain: shop.test\n    file: {zone}\n"
        self.start("knot", "knotd", "--config", write(self.directory / "knot.conf", knot))

        postgres = max(pathlib.Path("/usr/lib/postgresql").glob("*/bin"))
        data = self.directory / "database"
        data.mkdir()
        shutil.chown(data, SERVER_USER["user"])
        run(postgres / "initdb", "--username=app", "--auth=trust", "--no-sync", "--no-locale", data, **SERVER_USER)
        self.start("postgres", postgres / "postgres", "-D", data, "-h", "127.0.0.1", "-k", data, **SERVER_USER)


def dead_links(directory):
    dead = []
    for page in directory.rglob("*.md"):
        links = re.findall(r"\]\(([^()#:\s]+)[#)]", page.read_text())
        dead += [f"{page}: {link}" for link in links if not (page.parent / link).exists()]
    return dead


def files(directory):
    return {path.relative_to(directory) for path in directory.rglob("*")}
