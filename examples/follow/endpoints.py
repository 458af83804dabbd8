"""Prints the endpoints of a service, after each change: python3 endpoints.py SOCKET SERVICE"""

import json
import sys
import time

import httpx

socket, service = sys.argv[1:]
client = httpx.Client(transport=httpx.HTTPTransport(uds=socket))
while True:
    try:
        with client.stream("GET", f"http://localhost/v1/endpoints/{service}?follow=true") as response:
            response.raise_for_status()
            for line in response.iter_lines():
                if not line.startswith("data:"):
                    continue
                data = json.loads(line.removeprefix("data:"))
                if "endpoints" in data:  # the complete list
                    print("endpoints:", *(endpoint["address"] for endpoint in data["endpoints"]), flush=True)
                else:
                    print("keeping the last list:", data.get("detail"), file=sys.stderr)
    except httpx.HTTPError as error:  # the daemon restarts; keep the last list
        print("reconnecting:", error, file=sys.stderr)
    time.sleep(1)
