import os
import threading
import time
from wsgiref.simple_server import make_server

import httpx
from httpx_sse import connect_sse

API = f"http://127.0.0.1:{os.getenv('API_PORT', '4444')}"
peers = []


def follow_peers():
    global peers
    client = httpx.Client(base_url=API, timeout=10, trust_env=False)
    while True:
        try:
            with connect_sse(client, "GET", "/v1/endpoints/web?follow=true") as source:
                for event in source.iter_sse():
                    if event.event == "endpoints":
                        peers = [it["address"] for it in event.json()["endpoints"] if not it["self"]]
        except httpx.HTTPError as error:
            print("reconnecting to cluster-host:", error, flush=True)
        time.sleep(1)


def app(environ, start_response):
    start_response("200 OK", [("Content-Type", "text/plain")])
    return [f"Python sees: {' '.join(peers) or 'nobody'}\n".encode()]


threading.Thread(target=follow_peers, daemon=True).start()
if __name__ == "__main__":
    make_server("127.0.0.1", int(os.environ["PORT"]), app).serve_forever()
