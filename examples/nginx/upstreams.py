"""Keeps the upstreams of nginx current: python3 upstreams.py SOCKET FILE RELOAD_COMMAND...

FILE receives one `server` line for each member that is up and has an address. Include it in an `upstream` block.
While the daemon is isolated, the fault may be its own, so the unreachable members are included.
"""

import subprocess
import sys
import time
from pathlib import Path

import httpx

socket, file, *reload = sys.argv[1:]
client = httpx.Client(transport=httpx.HTTPTransport(uds=socket), base_url="http://localhost")
loaded = None


def update():
    global loaded
    answer = client.get("/v1/members").json()
    members = [
        member
        for member in answer["members"]
        if member["state"] == "up" or (answer["isolated"] and member.get("reason_code") == "unreachable")
    ]
    addresses = [member["addresses"][0] for member in members if member["addresses"]]
    # Addresses come from other nodes, so they must not add directives. nginx refuses an empty block.
    servers = [f"server {address};\n" for address in addresses if set(address) <= set("0123456789abcdef.:[]")]
    text = "".join(servers) or "server 127.0.0.1:1 down;\n"
    if text != loaded:
        Path(file + ".new").write_text(text)
        Path(file + ".new").replace(file)
        subprocess.run(reload, check=True)
        loaded = text


while True:
    try:
        with client.stream("GET", "/v1/events") as response:
            for line in response.iter_lines():
                if line.startswith("data:"):
                    update()
    except (httpx.TransportError, subprocess.CalledProcessError) as error:
        print("trying again:", error, file=sys.stderr)
    time.sleep(1)
