"""Prints the members that are up, after each change: python3 members.py SOCKET"""

import json
import sys
import time

import httpx

client = httpx.Client(transport=httpx.HTTPTransport(uds=sys.argv[1]))
while True:
    try:
        with client.stream("GET", "http://localhost/v1/events") as response:
            for line in response.iter_lines():
                if not line.startswith("data:"):
                    continue
                event = json.loads(line.removeprefix("data:"))
                if event["type"] == "resync":  # the first event of each stream
                    members = {member["name"]: member for member in event["members"]}
                elif event["node"]:
                    members[event["node"]] = event["member"]
                    members = {name: member for name, member in members.items() if member}
                print("up:", *sorted(name for name in members if members[name]["state"] == "up"), flush=True)
    except httpx.TransportError as error:  # the daemon restarts; keep the last members
        print("reconnecting:", error, file=sys.stderr)
    time.sleep(1)
