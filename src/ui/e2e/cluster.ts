// The three managers that tests/cluster/exclusive/dashboard.rs started. This runs in the network namespace of host 1.
import assert from "node:assert/strict";
import { execFile, spawn } from "node:child_process";
import { createInterface } from "node:readline";
import { setTimeout as pause } from "node:timers/promises";
import { promisify } from "node:util";

/** The limit on any one wait. */
export const TIMEOUT_MS = 60_000;
const POLL_MS = 100;

export interface Host {
  index: number;
  name: string;
  address: string;
}

interface Setup {
  binary: string;
  name: string;
  socket: string;
  /** A directory with the client certificate of the full-access token "admin". */
  certificates: string;
  hosts: Host[];
}

const setup = JSON.parse(process.argv[2] ?? "") as Setup;

export function host(key: number | string): Host {
  const found = setup.hosts.find(({ index, name }) => index === key || name === key);
  assert(found, `no host ${key}`);
  return found;
}

export const hosts = setup.hosts;

/** Runs the command line against host 1. */
export async function swarm(...args: string[]): Promise<string> {
  const { stdout } = await promisify(execFile)(setup.binary, ["-H", setup.socket, ...args]);
  return stdout.trim();
}

export async function dev(verb: string, ...args: (string | number)[]) {
  await promisify(execFile)(setup.binary, ["dev", verb, "--name", setup.name, ...args.map(String)]);
}

export async function until(what: string, holds: () => Promise<boolean>) {
  const deadline = Date.now() + TIMEOUT_MS;
  while (!(await holds())) {
    assert(Date.now() < deadline, `timed out waiting until ${what}`);
    await pause(POLL_MS);
  }
}

/** Starts `swarm ui` with a TLS context for `manager`. */
export function startUi(manager: Host) {
  const args = ["-H", `tcp://${manager.address}:2376`, "--tlsverify", "ui", "--no-open"];
  const env = { DOCKER_CERT_PATH: setup.certificates };
  const child = spawn(setup.binary, args, { env, stdio: ["ignore", "pipe", "inherit"] });
  const lines: AsyncIterator<string> = createInterface(child.stdout)[Symbol.asyncIterator]();
  return {
    async nextLink() {
      const line = await lines.next();
      assert(!line.done, "swarm ui has exited");
      return line.value;
    },
    stop: () => child.kill(),
  };
}
