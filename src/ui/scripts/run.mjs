// Runs a TypeScript program, which Node 18 and 20 cannot do themselves: node scripts/run.mjs FILE [ARGUMENT...]
import { build } from "esbuild";
import process from "node:process";
import { fileURLToPath, pathToFileURL, URL } from "node:url";

const [entry] = process.argv.splice(2, 1);
// Below node_modules, so that the program's imports resolve.
const cache = fileURLToPath(new URL("../node_modules/.cache/run/", import.meta.url));
const outfile = `${cache}${entry.replace(/\W/g, "_")}.mjs`;
await build({ entryPoints: [entry], outfile, bundle: true, platform: "node", format: "esm", packages: "external" });
await import(pathToFileURL(outfile).href);
