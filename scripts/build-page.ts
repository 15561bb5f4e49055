import { readFileSync } from 'node:fs';
import { basename, join, resolve } from 'node:path';
import { gzipSync } from 'node:zlib';
import { build } from 'esbuild';

const checkout = resolve(import.meta.dirname, '..');

/** Builds the page of the console from `web/`. Returns each file by name, as gzip in Base64. */
export async function buildPage(): Promise<Record<string, string>> {
  const licence = readFileSync(join(checkout, 'node_modules/preact/LICENSE'), 'utf8');
  const { outputFiles } = await build({
    absWorkingDir: join(checkout, 'web'),
    entryPoints: ['main.tsx', 'style.css', 'icon.svg'],
    entryNames: '[name]-[hash]',
    loader: { '.svg': 'copy' },
    outdir: 'out',
    write: false,
    bundle: true,
    minify: true,
    format: 'esm',
    target: ['chrome123', 'firefox124', 'safari17.5'],
    footer: { js: `/*! Contains Preact. ${licence} */` },
    logLevel: 'warning',
  });
  const files = new Map(outputFiles.map(({ path, text }) => [basename(path), text]));
  let html = readFileSync(join(checkout, 'web/index.html'), 'utf8');
  for (const name of files.keys()) html = html.replace(`"${name.replace(/-\w+\./, '.')}"`, `"${name}"`);
  files.set('index.html', html);
  return Object.fromEntries([...files].map(([name, text]) => [name, gzipSync(text, { level: 9 }).toString('base64')]));
}
