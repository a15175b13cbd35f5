// Runs app/**/*.test.ts with Node's test runner.
import { build } from "esbuild";
import { spawnSync } from "node:child_process";

const { metafile } = await build({
  entryPoints: ["app/**/*.test.ts"],
  outdir: "../../target/ui-test",
  outExtension: { ".js": ".mjs" },
  bundle: true,
  platform: "node",
  format: "esm",
  sourcemap: "inline",
  metafile: true,
});
const tests = Object.keys(metafile.outputs);
if (tests.length === 0) throw new Error("no tests found");
const { status } = spawnSync(process.execPath, ["--enable-source-maps", "--test", ...tests], { stdio: "inherit" });
process.exit(status ?? 1);
