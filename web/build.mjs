// Builds the page into the agent's package. The same sources and packages give the same bytes.
import { build } from "esbuild";
import { appendFile, copyFile, readFile, readdir } from "node:fs/promises";

const target = "../agent/swarm_agent/webui/static";

for (const name of await readdir("src")) {
  const hasPlainButton = /<button\b/.test(await readFile(`src/${name}`, "utf8"));
  if (hasPlainButton && name !== "button.tsx") throw new Error(`src/${name}: use Button or SubmitButton of button.tsx`);
}

const { metafile } = await build({
  entryPoints: { app: "src/main.tsx", terminal: "src/terminal.ts" },
  outdir: target,
  bundle: true,
  minify: true,
  format: "esm",
  target: "es2022",
  charset: "utf8",
  legalComments: "none",
  jsx: "automatic",
  jsxImportSource: "preact",
  metafile: true,
  logLevel: "warning",
});
for (const name of ["index.html", "terminal.html", "icon.svg"]) await copyFile(`src/${name}`, `${target}/${name}`);

// Each bundle ends with the licences of the packages in it, as those licences require.
for (const [file, { inputs }] of Object.entries(metafile.outputs)) {
  const folders = Object.keys(inputs).flatMap((path) => path.match(/^node_modules\/(@[^/]+\/)?[^/]+/)?.[0] ?? []);
  for (const folder of [...new Set(folders)].sort()) {
    const licence = await readFile(`${folder}/LICENSE`, "utf8");
    await appendFile(file, `/*! ${folder.replace("node_modules/", "")}\n\n${licence.trim()}\n*/\n`);
  }
}
