/** Decides about the chunks of the code that every program loads. esbuild makes one chunk for each set of entries that share code. */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import type { ImportKind, Metafile, Plugin } from 'esbuild';

const mainEntry = 'src/index.ts';
const smallEntry = 'src/node/core.ts';

/**
 * To read and parse a large file takes large blocks for a moment. Once such a block is freed, the allocator of glibc stops giving blocks
 * of that size back to the system. With the core in one file, each process keeps 5 MB more.
 */
const chunkBytes = 280_000;

/** Begins the names of the entries that only cut the core. Their own outputs are of no use. */
export const cutPrefix = 'core-cut-';

/**
 * Each `import()` is an entry, which would cut the core into 50 files. If all other entries import the main one, it stays together.
 * Some more entries then cut it into a few even chunks: each imports the files of the one before, and the next ones.
 * A bundler takes whole chunks. So the files that the small entry reaches come first, and its entries import only these.
 */
export function planCoreChunks(
  draft: Metafile,
  checkout: string,
): { files: string[]; entries: string[]; plugin: Plugin } {
  const main = listImported(draft, mainEntry, ['import-statement']);
  const small = new Set(listImported(draft, smallEntry, ['import-statement', 'dynamic-import']));
  const shared = main.filter((file) => small.has(file));
  const core = [...new Set([...shared, ...main])];
  const laterCuts = findCuts(draft, core.slice(shared.length)).map((end) => shared.length + end);
  const cuts = new Map(
    [...findCuts(draft, shared), ...laterCuts].map((end, at) => [`${cutPrefix}${at}`, core.slice(0, end)]),
  );
  const entries = Object.values(draft.outputs).flatMap(({ entryPoint }) => entryPoint ?? []);
  const others = new Map(
    entries
      .filter((file) => !core.includes(file))
      .map((file) => [join(checkout, file), toImports(small.has(file) ? shared : [mainEntry], checkout)]),
  );
  const plugin: Plugin = {
    name: 'core',
    setup(bundler) {
      bundler.onResolve({ filter: new RegExp(`^${cutPrefix}`) }, ({ path }) => ({ path, namespace: 'cut' }));
      bundler.onLoad({ filter: /./, namespace: 'cut' }, ({ path }) => ({
        contents: toImports(cuts.get(path) ?? [], checkout),
        resolveDir: checkout,
      }));
      bundler.onLoad({ filter: /\.ts$/ }, ({ path }) =>
        others.has(path) ? { contents: `${readFileSync(path, 'utf8')}${others.get(path)}`, loader: 'ts' } : undefined,
      );
    },
  };
  return { files: core, entries: [...cuts.keys()], plugin };
}

function toImports(files: readonly string[], checkout: string): string {
  return files.map((file) => `import ${JSON.stringify(join(checkout, file))};`).join('');
}

/** The files of the source that an entry reaches by these kinds of imports, each after those that it imports. */
function listImported({ inputs }: Metafile, entry: string, kinds: readonly ImportKind[]): string[] {
  const seen = new Set<string>();
  const visit = (file: string): string[] => {
    if (seen.has(file) || !file.startsWith('src/')) return [];
    seen.add(file);
    const imports = inputs[file]?.imports.filter(({ kind }) => kinds.includes(kind)) ?? [];
    return [...imports.flatMap(({ path }) => visit(path)), file];
  };
  return visit(entry);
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
