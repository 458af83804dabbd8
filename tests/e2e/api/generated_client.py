"""Generates a client with openapi-python-client in the current directory, and reads the API at a socket with it."""

import importlib
import subprocess
import sys
from pathlib import Path

import httpx

http = httpx.Client(transport=httpx.HTTPTransport(uds=sys.argv[1]), base_url="http://localhost")
Path("openapi.json").write_bytes(http.get("/v1/openapi.json").content)
command = "openapi-python-client generate --path openapi.json --meta none --output-path generated --fail-on-warning"
subprocess.run(command.split(), check=True)
sys.path.insert(0, ".")
client = importlib.import_module("generated").Client("http://localhost").set_httpx_client(http)


def call(operation, *arguments):
    response = importlib.import_module(f"generated.api.default.{operation}").sync_detailed(*arguments, client=client)
    assert response.status_code == 200 and response.parsed is not None, response
    return response.parsed


members = call("members").members
assert [(member.state, member.reason_code) for member in members] == [("leaving", "draining"), ("down", "stopped")]
assert call("endpoints", "web").endpoints == []
for member in members:
    assert call("explain", member.name).name == member.name
for operation in ("topologies", "daemon", "hooks", "plugins", "targets"):
    call(operation)
