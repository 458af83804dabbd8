// Prints the members that are up, after each change: node members.mjs SOCKET
import { once } from "node:events";
import { get } from "node:http";
import { createInterface } from "node:readline";
import { setTimeout } from "node:timers/promises";

let members;
for (;; await setTimeout(1000)) {
  try {
    const [response] = await once(get({ socketPath: process.argv[2], path: "/v1/events" }), "response");
    for await (const line of createInterface({ input: response })) {
      if (!line.startsWith("data:")) continue;
      const event = JSON.parse(line.slice("data:".length));
      if (event.type === "resync") members = new Map(event.members.map((member) => [member.name, member]));
      else if (event.member) members.set(event.node, event.member);
      else members.delete(event.node);
      const up = [...members.values()].filter((member) => member.state === "up");
      console.log("up:", ...up.map((member) => member.name).sort());
    }
  } catch (error) { // the daemon restarts; keep the last members
    console.error("reconnecting:", error.message);
  }
}
