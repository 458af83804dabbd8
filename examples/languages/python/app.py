"""The service `web`, on port 8080. examples/languages/README.md describes its routes."""

import json
import random
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.request import urlopen


class Handler(BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        body = answer(self.path)
        self.send_response_only(200)
        self.end_headers()
        self.wfile.write(body.encode())


def answer(path: str) -> str:
    match path.split("/"):
        case ["", "endpoints", service]:
            return " ".join(addresses(service)) + "\n"
        case ["", "call", service]:
            address = random.choice(addresses(service))
            with urlopen(f"http://{address}/", timeout=5) as response:
                return f"{address} says {response.read().decode()}"
        case _:
            return "hello from Python\n"


def addresses(service: str) -> list[str]:
    with urlopen(f"http://127.0.0.1:4444/v1/endpoints/{service}", timeout=5) as response:
        return [endpoint["address"] for endpoint in json.load(response)["endpoints"]]


ThreadingHTTPServer(("", 8080), Handler).serve_forever()
