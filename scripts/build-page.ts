import { readFileSync } from 'node:fs';
import { basename, join, resolve } from 'node:path';
import { build } from 'esbuild';

const checkout = resolve(import.meta.dirname, '..');

/** Builds the page of the console from `web/`. Returns the text of each file by name. */
export async function buildPage(): Promise<Record<string, string>> {
  const { outputFiles, metafile } = await build({
    absWorkingDir: join(checkout, 'web'),
    entryPoints: ['main.tsx', 'style.css', 'icon.svg'],
    entryNames: '[name]-[hash]',
    chunkNames: '[name]-[hash]',
    // Editors and charts are large, so the browser loads them when a view uses them.
    splitting: true,
    metafile: true,
    // The page reads device files with the reader of the command line.
    alias: { 'csv-parse/sync': 'csv-parse/browser/esm/sync' },
    loader: { '.svg': 'copy' },
    outdir: 'out',
    write: false,
    bundle: true,
    minify: true,
    format: 'esm',
    target: ['chrome123', 'firefox124', 'safari17.5'],
    footer: { js: '/*! The licences of the libraries in this file are in licences.txt. */' },
    logLevel: 'warning',
  });
  const files = new Map(outputFiles.map(({ path, text }) => [basename(path), text]));
  let html = readFileSync(join(checkout, 'web/index.html'), 'utf8');
  for (const name of files.keys()) html = html.replace(`"${name.replace(/-\w+\./, '.')}"`, `"${name}"`);
  files.set('index.html', html);
  files.set('licences.txt', readLicences(Object.keys(metafile.inputs)));
  return Object.fromEntries(files);
}

/** The licence of each package that one of these files belongs to. */
function readLicences(inputs: readonly string[]): string {
  const names = new Set(inputs.flatMap((path) => /.*node_modules\/((?:@[^/]+\/)?[^/]+)/.exec(path)?.[1] ?? []));
  return [...names]
    .toSorted()
    .map((name) => `${name}\n\n${readFileSync(join(checkout, 'node_modules', name, 'LICENSE'), 'utf8')}`)
    .join('\n\n');
}
