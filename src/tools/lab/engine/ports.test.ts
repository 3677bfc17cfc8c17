// Goal: the kernel never gives a port of a lab to another socket. Method: ask for so many ports that some draws collide.
import assert from "node:assert/strict";
import { test } from "node:test";
import { freePorts } from "./ports.ts";

test("free ports differ, and lie below the ephemeral range", async () => {
  const ports = await freePorts(200);
  assert.equal(new Set(ports).size, 200);
  assert.ok(Math.max(...ports) < 32_768);
});
