// The three managers that tests/cluster/harness/browser.rs describes.
import assert from "node:assert/strict";
import { execFile, spawn } from "node:child_process";
import { writeFile } from "node:fs/promises";
import { join } from "node:path";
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
  /** Its daemon, as `-H` names it. */
  socket: string;
}

interface Setup {
  binary: string;
  name: string;
  /** Where the hosts reach this process. */
  address: string;
  /** For the test's files. */
  directory: string;
  hosts: Host[];
  /** What only this script needs. */
  own: unknown;
}

export const setup = JSON.parse(process.argv[2] ?? "") as Setup;

export function host(key: number | string): Host {
  const found = setup.hosts.find(({ index, name }) => index === key || name === key);
  assert(found, `no host ${key}`);
  return found;
}

export const hosts = setup.hosts;

/** Runs the command line against host 1. */
export async function swarm(...args: string[]): Promise<string> {
  const env = { ...process.env, DOCKER_CONFIG: setup.directory };
  const options = { env, cwd: setup.directory };
  const { stdout } = await promisify(execFile)(setup.binary, ["-H", host(1).socket, ...args], options);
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

/** Starts `swarm ui` with a TLS context for `manager`, and a new token "admin". */
export async function startUiOverTls(manager: Host) {
  const certificates = join(setup.directory, "admin");
  await swarm("token", "create", "--cert", certificates, "admin");
  return startUi(["-H", `tcp://${manager.address}:2376`, "--tlsverify"], { DOCKER_CERT_PATH: certificates });
}

/** Starts `swarm ui` with an SSH context for `manager`. Its `ssh` is a script that connects to the host's socket. */
export async function startUiOverSsh(manager: Host) {
  const cases = hosts.map(({ address, socket }) => `${address}) exec ${setup.binary} -H ${socket} system dial-stdio;;`);
  const script = `#!/bin/sh\nwhile [ "$1" != -- ]; do shift; done\ncase $2 in\n${cases.join("\n")}\nesac\nexit 255\n`;
  await writeFile(join(setup.directory, "ssh"), script, { mode: 0o755 });
  return startUi(["-H", `ssh://root@${manager.address}`], { PATH: setup.directory });
}

export function startUi(context: string[], env: Record<string, string> = {}) {
  const child = spawn(setup.binary, [...context, "ui", "--no-open"], { env, stdio: ["ignore", "pipe", "inherit"] });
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
