// Writes the dashboard to dist/, from where the binary embeds it.
import { existsSync, mkdirSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { gzipSync } from "node:zlib";
import { bundle } from "./bundle.ts";

/** For all files together, including those that are loaded on demand. */
const MAX_GZIPPED_BYTES = 300_000;

const files = await bundle({ minify: true });
const size = [...files.values()].reduce((sum, contents) => sum + gzipSync(contents).length, 0);
const summary = `dashboard: ${Math.ceil(size / 1000)} kB gzipped, limit ${MAX_GZIPPED_BYTES / 1000} kB`;
if (size > MAX_GZIPPED_BYTES) {
  console.error(`${summary}: too large, dist/ was not written`);
  process.exit(1);
}

// Unchanged files keep their times, so that cargo does not rebuild the binary.
mkdirSync("dist/assets", { recursive: true });
for (const [name, contents] of files) {
  const path = `dist/${name}`;
  if (!existsSync(path) || !readFileSync(path).equals(contents)) writeFileSync(path, contents);
}
for (const name of readdirSync("dist/assets")) {
  if (!files.has(`assets/${name}`)) rmSync(`dist/assets/${name}`);
}
console.log(summary);
