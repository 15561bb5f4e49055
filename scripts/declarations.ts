/** Writes the declaration files of the package: only those that the entries refer to, and each once where that is possible. */
import { execFileSync } from 'node:child_process';
import { mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path/posix';
import { entryPoints } from './api-surface.ts';
import { fewerCollections } from './package/bundle-once.ts';
import { describeDeclarations } from './package/describe-declarations.ts';
import { pruneDeclarations } from './package/prune-declarations.ts';

/** A relative path in `from './x.ts'`, `import('./x.ts')` or `import './x.ts'`. */
const relativeImport = /(\bfrom |\bimport\(|\bimport )(['"])(\.{1,2}\/[^'"]+)\.ts\2/g;

/** Declaration files without their extension, such as `testing/index`. */
const entries = Object.values(entryPoints).map((path) => path.replaceAll(/^src\/|\.ts$/g, ''));
/** The types are checked by `npm run types` and test/package. Each thread would infer the same types again. */
const onlyEmit = ['--noCheck', '--singleThreaded'];

/** Writes the declarations of the package into a folder. */
export async function writeDeclarations(folder: string): Promise<void> {
  const all = join(folder, 'all');
  const compiler = ['node_modules/typescript-native/bin/tsc', '-p', 'tsconfig.build.json', '--outDir', all];
  execFileSync(process.execPath, [...compiler, ...onlyEmit], {
    env: { ...fewerCollections, ...process.env },
    stdio: 'inherit',
  });
  await copyDeclarations(all, folder);
  rmSync(all, { recursive: true });
}

/**
 * Copies each declaration that the entries need as `x.d.cts`, because a project with `module: node16` that compiles to CommonJS accepts
 * no others. ES modules accept them too. So only the entries get an `x.d.ts` as well, and the files for NestJS, which is an ES module.
 */
async function copyDeclarations(from: string, to: string): Promise<void> {
  const hasBothForms = (path: string): boolean => entries.includes(path) || path.startsWith('clients/nestjs/');
  const needed = pruneDeclarations(entries, (one) => readFileSync(join(from, `${one}.d.ts`), 'utf8'));
  for (const [path, text] of await describeDeclarations(needed)) {
    mkdirSync(join(to, dirname(path)), { recursive: true });
    writeFileSync(join(to, `${path}.d.cts`), text.replaceAll(relativeImport, '$1$2$3.cjs$2'));
    if (!hasBothForms(path)) continue;
    const asModule = text.replaceAll(relativeImport, (_all, start: string, quote: string, target: string) => {
      const extension = hasBothForms(join(dirname(path), target)) ? 'js' : 'cjs';
      return `${start}${quote}${target}.${extension}${quote}`;
    });
    writeFileSync(join(to, `${path}.d.ts`), asModule);
  }
}
