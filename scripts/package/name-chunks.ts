/** Gives the chunks names that pack well. esbuild ends each name with a hash of its own, and thousands of lines repeat these names. */
import { createHash } from 'node:crypto';
import { basename } from 'node:path';
import type { Metafile } from 'esbuild';

const hashedName = /[\w.-]+-[A-Z0-9]{8}\.cjs/g;

/**
 * Returns a function that replaces the names of the chunks in a path or in code.
 * The numbers follow the paths of the source, so that similar code is close together in the tarball.
 * All names end with one hash of the build. So a process whose package was replaced while it ran cannot load a chunk of the other version.
 */
export function nameChunks({ outputs }: Metafile): (text: string) => string {
  const chunks = Object.entries(outputs)
    .filter(([path]) => path.includes('/chunks/'))
    .map(([path, { inputs }]) => {
      const sources = Object.keys(inputs).filter((source) => source.startsWith('src/'));
      return `${sources[Math.floor(sources.length / 2)] ?? ''} ${basename(path)}`;
    })
    .toSorted()
    .map((line) => line.slice(line.lastIndexOf(' ') + 1));
  const build = createHash('sha256').update(chunks.join()).digest('hex').slice(0, 8);
  const names = new Map(chunks.map((name, at) => [name, `${String(at).padStart(3, '0')}-${build}.cjs`]));
  return (text) => text.replaceAll(hashedName, (name) => names.get(name) ?? name);
}
