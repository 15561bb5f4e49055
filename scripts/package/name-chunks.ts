/** Names each chunk after its code. esbuild calls most of them `chunk`, with a hash that changes with every edit. */
import { basename } from 'node:path';
import type { Metafile } from 'esbuild';

const hashedName = /[\w.-]+-[A-Z0-9]{8}\.cjs/g;

/**
 * Returns a function that replaces the names of the chunks in a path or in code.
 * A chunk has the name of its entry, or else of its largest source file: `src/features/rules/run.ts` gives `rules.run.cjs`.
 *
 * @param core - The source files that every program loads. Their chunks have many subjects, so they are called `startup` and their three largest.
 */
export function nameChunks(outputs: Metafile['outputs'], core: readonly string[]): (text: string) => string {
  const names = new Map<string, string>();
  const counts = new Map<string, number>();
  for (const [path, output] of Object.entries(outputs)) {
    if (!/\/chunks\/.*\.cjs$/.test(path)) continue;
    const name = nameOf(output, core);
    const count = (counts.get(name) ?? 0) + 1;
    counts.set(name, count);
    names.set(basename(path), count === 1 ? `${name}.cjs` : `${name}-${count}.cjs`);
  }
  return (text) => text.replaceAll(hashedName, (name) => names.get(name) ?? name);
}

function nameOf({ entryPoint, inputs }: Metafile['outputs'][string], core: readonly string[]): string {
  // If other chunks use the code of an entry too, the chunk of the entry only passes on its names.
  if (entryPoint !== undefined) return toSubject(entryPoint) + (entryPoint in inputs ? '' : '.exports');
  const [largest] = Object.entries(inputs).toSorted(([, a], [, b]) => b.bytesInOutput - a.bytesInOutput);
  if (largest === undefined) return 'helpers';
  return core.includes(largest[0]) ? `startup.${listLargestFolders(inputs).join('-')}` : toSubject(largest[0]);
}

function listLargestFolders(inputs: Metafile['outputs'][string]['inputs']): string[] {
  const sizes = new Map<string, number>();
  for (const [source, { bytesInOutput }] of Object.entries(inputs)) {
    const [folder = ''] = toSubject(source)
      .replace(/^(?:cluster|state|io)\./, '')
      .split('.');
    sizes.set(folder, (sizes.get(folder) ?? 0) + bytesInOutput);
  }
  return [...sizes]
    .toSorted(([, a], [, b]) => b - a)
    .slice(0, 3)
    .map(([folder]) => folder)
    .toSorted();
}

function toSubject(source: string): string {
  return source.replaceAll(/^src\/(?:features\/)?|^.*node_modules\/@?|\.\w+$/g, '').replaceAll('/', '.');
}
