/** Decides about the chunks of the code that every program loads. esbuild makes one chunk for each set of entries that share code. */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import type { Metafile, Plugin } from 'esbuild';

const mainEntry = 'src/index.ts';

/**
 * To read and parse a large file takes large blocks for a moment. Once such a block is freed, the allocator of glibc stops giving blocks
 * of that size back to the system. With the core in one file, each process keeps 5 MB more.
 */
const chunkBytes = 250_000;

/** Begins the names of the entries that only cut the core. Their own outputs are of no use. */
export const cutPrefix = 'core-cut-';

/**
 * Each `import()` is an entry, which would cut the core into 50 files. If all other entries import the main one, it stays together.
 * Some more entries then cut it into a few even chunks: each imports the files of the one before, and the next ones.
 */
export function planCoreChunks(
  draft: Metafile,
  checkout: string,
): { files: string[]; entries: string[]; plugin: Plugin } {
  const core = listCore(draft);
  const cuts = new Map(findCuts(draft, core).map((end, at) => [`${cutPrefix}${at}`, core.slice(0, end)]));
  const entries = Object.values(draft.outputs).flatMap(({ entryPoint }) => entryPoint ?? []);
  const others = new Set(entries.filter((file) => !core.includes(file)).map((file) => join(checkout, file)));
  const plugin: Plugin = {
    name: 'core',
    setup(bundler) {
      bundler.onResolve({ filter: new RegExp(`^${cutPrefix}`) }, ({ path }) => ({ path, namespace: 'cut' }));
      bundler.onLoad({ filter: /./, namespace: 'cut' }, ({ path }) => ({
        contents: (cuts.get(path) ?? []).map((file) => `import './${file}';`).join(''),
        resolveDir: checkout,
      }));
      bundler.onResolve({ filter: /^scalebus:core$/ }, () => ({ path: join(checkout, mainEntry) }));
      bundler.onLoad({ filter: /\.ts$/ }, ({ path }) =>
        others.has(path)
          ? { contents: `${readFileSync(path, 'utf8')}import 'scalebus:core';`, loader: 'ts' }
          : undefined,
      );
    },
  };
  return { files: core, entries: [...cuts.keys()], plugin };
}

/** The files of the source that the main entry loads at once, each after those that it imports. */
function listCore({ inputs }: Metafile): string[] {
  const seen = new Set<string>();
  const visit = (file: string): string[] => {
    if (seen.has(file) || !file.startsWith('src/')) return [];
    seen.add(file);
    const imports = inputs[file]?.imports.filter(({ kind }) => kind === 'import-statement') ?? [];
    return [...imports.flatMap(({ path }) => visit(path)), file];
  };
  return visit(mainEntry);
}

/** The places in the list at which a new chunk begins. */
function findCuts({ outputs }: Metafile, core: readonly string[]): number[] {
  const sizes = new Map(Object.values(outputs).flatMap(({ inputs }) => Object.entries(inputs)));
  const cuts: number[] = [];
  let bytes = 0;
  for (const [at, file] of core.entries()) {
    if (bytes >= chunkBytes) {
      cuts.push(at);
      bytes = 0;
    }
    bytes += sizes.get(file)?.bytesInOutput ?? 0;
  }
  return cuts;
}
