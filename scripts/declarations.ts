/** Writes the declaration files of the package: only those that the entries refer to, and each once where that is possible. */
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path/posix';
import { describeDeclarations } from './package/describe-declarations.js';
import { pruneDeclarations } from './package/prune-declarations.js';

/** A relative path in `from './x.js'`, `import('./x.js')` or `import './x.js'`. */
const relativeImport = /(\bfrom |\bimport\(|\bimport )(['"])(\.{1,2}\/[^'"]+)\.js\2/g;

/**
 * Copies each declaration that the entries need as `x.d.cts`, because a project with `module: node16` that compiles to CommonJS accepts
 * no others. ES modules accept them too. So only the entries get an `x.d.ts` as well, and the files for NestJS, which is an ES module.
 *
 * @param entries - Declaration files without their extension, such as `testing/index`.
 */
export async function copyDeclarations(entries: readonly string[], from: string, to: string): Promise<void> {
  const hasBothForms = (path: string): boolean => entries.includes(path) || path.startsWith('clients/nestjs/');
  const needed = pruneDeclarations(entries, (one) => readFileSync(join(from, `${one}.d.ts`), 'utf8'));
  for (const [path, text] of await describeDeclarations(needed)) {
    mkdirSync(join(to, dirname(path)), { recursive: true });
    writeFileSync(join(to, `${path}.d.cts`), text.replaceAll(relativeImport, '$1$2$3.cjs$2'));
    if (!hasBothForms(path)) continue;
    const asModule = text.replaceAll(relativeImport, (all, start: string, quote: string, target: string) =>
      hasBothForms(join(dirname(path), target)) ? all : `${start}${quote}${target}.cjs${quote}`,
    );
    writeFileSync(join(to, `${path}.d.ts`), asModule);
  }
}
