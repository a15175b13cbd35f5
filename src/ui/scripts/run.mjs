// Runs a TypeScript program, which Node 18 and 20 cannot do themselves: node scripts/run.mjs FILE [ARGUMENT...]
import { build } from "esbuild";
import { rmSync } from "node:fs";
import process from "node:process";
import { fileURLToPath, pathToFileURL, URL } from "node:url";

const [entry] = process.argv.splice(2, 1);
// Below node_modules, so that the program's imports resolve. Each run has its own file, because some run as root.
const outfile = fileURLToPath(new URL(`../node_modules/.run-${process.pid}.mjs`, import.meta.url));
process.on("exit", () => rmSync(outfile, { force: true }));
await build({ entryPoints: [entry], outfile, bundle: true, platform: "node", format: "esm", packages: "external" });
await import(pathToFileURL(outfile).href);
