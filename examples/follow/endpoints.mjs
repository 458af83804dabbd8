// Prints the endpoints of a service, after each change: node endpoints.mjs SOCKET SERVICE
import { once } from "node:events";
import { get } from "node:http";
import { createInterface } from "node:readline";
import { setTimeout } from "node:timers/promises";

const [socketPath, service] = process.argv.slice(2);
for (;; await setTimeout(1000)) {
  try {
    const [response] = await once(get({ socketPath, path: `/v1/endpoints/${service}?follow=true` }), "response");
    if (response.statusCode !== 200) console.error("reconnecting:", response.statusMessage);
    for await (const line of createInterface({ input: response })) {
      if (!line.startsWith("data:")) continue;
      const { endpoints, detail } = JSON.parse(line.slice("data:".length));
      if (endpoints) console.log("endpoints:", ...endpoints.map((endpoint) => endpoint.address)); // the complete list
      else console.error("keeping the last list:", detail);
    }
  } catch (error) { // the daemon restarts; keep the last list
    console.error("reconnecting:", error.message);
  }
}
