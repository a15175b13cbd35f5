// Bundles the dashboard in memory.
import { build, type Metafile } from "esbuild";
import { readdirSync, readFileSync } from "node:fs";
import { relative } from "node:path";

/** The contents of each file, by its path below /ui/. */
export type Files = Map<string, Uint8Array>;

export async function bundle({ minify }: { minify: boolean }): Promise<Files> {
  const { outputFiles, metafile } = await build({
    entryPoints: ["app/main.tsx"],
    outdir: "dist/assets",
    publicPath: "/ui/assets",
    entryNames: "[name]-[hash]",
    loader: { ".woff2": "file" },
    bundle: true,
    splitting: true,
    format: "esm",
    target: ["chrome123", "firefox121", "safari17.5"],
    minify,
    legalComments: "none",
    banner: { js: "/* Third-party licences: /ui/licenses.txt */" },
    metafile: true,
    write: false,
  });
  const files: Files = new Map(outputFiles.map((file) => [relative("dist", file.path), file.contents]));
  // The entry point's style sheet includes those of the chunks that are loaded on demand.
  for (const path of files.keys()) {
    if (path.endsWith(".css") && !path.startsWith("assets/main-")) files.delete(path);
  }
  files.set("index.html", Buffer.from(indexPage(metafile)));
  files.set("favicon.svg", readFileSync("app/favicon.svg"));
  files.set("licenses.txt", Buffer.from(licences(metafile)));
  return files;
}

function indexPage({ outputs }: Metafile): string {
  const main = Object.entries(outputs).find(([, output]) => output.entryPoint === "app/main.tsx");
  if (!main?.[1].cssBundle) throw new Error("the bundle has no script or no style sheet for app/main.tsx");
  const url = (path: string) => (path.startsWith("/") ? path : `/ui/${relative("dist", path)}`);
  const chunks = main[1].imports.filter(({ kind }) => kind === "import-statement");
  const fonts = Object.keys(outputs).filter((path) => path.endsWith(".woff2"));
  const tags = [
    ...fonts.map((path) => `<link rel="preload" as="font" crossorigin href="${url(path)}" />`),
    `<link rel="stylesheet" href="${url(main[1].cssBundle)}" />`,
    ...chunks.map(({ path }) => `<link rel="modulepreload" href="${url(path)}" />`),
    `<script type="module" src="${url(main[0])}"></script>`,
  ];
  return readFileSync("app/index.html", "utf8").replace("<!-- assets -->", tags.join("\n    "));
}

/** The licence of every package that has code in the bundle. */
function licences({ inputs }: Metafile): string {
  const packages = Object.keys(inputs).flatMap((path) => /^.*node_modules\/(@[^/]+\/)?[^/]+/.exec(path)?.[0] ?? []);
  const notice = (directory: string) => {
    const { name, version } = JSON.parse(readFileSync(`${directory}/package.json`, "utf8")) as Record<string, string>;
    const file = readdirSync(directory).find((entry) => /^licen[cs]e/i.test(entry));
    if (!file) throw new Error(`${directory} has no licence file, so it cannot be bundled`);
    return `===== ${[name, version].join(" ")} =====\n\n${readFileSync(`${directory}/${file}`, "utf8").trim()}\n`;
  };
  return [...new Set(packages)].sort().map(notice).join("\n");
}
