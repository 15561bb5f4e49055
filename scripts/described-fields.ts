/** Loads declarations with their doc comments, which the compiler would otherwise drop. */
import { readFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import { join, relative, resolve } from 'node:path';
import { pathToFileURL } from 'node:url';
import { compileFunction } from 'node:vm';
import { build, type Plugin } from 'esbuild';
import ts from 'typescript';
import type { createSchemas } from '../src/cli/file-schemas.ts';

const checkout = resolve(import.meta.dirname, '..');

/**
 * The exports of each of these source files. Every field in them has its doc comment as the trait `doc`.
 *
 * @param constants - Names of constants by their file. Each is exported with a `$` before its name, also if the source keeps it private.
 */
export async function loadDescribed(
  files: readonly string[],
  constants: ReadonlyMap<string, readonly string[]> = new Map(),
): Promise<readonly Readonly<Record<string, unknown>>[]> {
  const entry = join(checkout, 'package.json');
  const { outputFiles } = await build({
    stdin: {
      contents: `module.exports = [${files.map((file) => `require('./${file}')`).join()}];`,
      resolveDir: checkout,
    },
    bundle: true,
    write: false,
    packages: 'external',
    plugins: [keepComments(constants)],
    format: 'cjs',
    supported: { 'dynamic-import': false },
    platform: 'node',
    define: { 'import.meta.url': JSON.stringify(pathToFileURL(entry).href) },
    logLevel: 'warning',
  });
  const module = { exports: [] };
  compileFunction(outputFiles[0]?.text ?? '', ['module', 'require', 'withDoc'])(module, createRequire(entry), withDoc);
  return module.exports;
}

/** The JSON Schemas of all files, with descriptions. */
export async function buildSchemas(): ReturnType<typeof createSchemas> {
  const [module] = await loadDescribed(['src/cli/file-schemas.ts']);
  return (module as { readonly createSchemas: typeof createSchemas }).createSchemas();
}

function keepComments(constants: ReadonlyMap<string, readonly string[]>): Plugin {
  return {
    name: 'comments',
    setup(bundler) {
      bundler.onLoad({ filter: /\.ts$/ }, ({ path }) => {
        const text = readFileSync(path, 'utf8');
        const names = constants.get(relative(checkout, path).replaceAll('\\', '/')) ?? [];
        const code = text.includes('/kinds.ts') ? wrapProperties(path, text) : text;
        return { contents: code + names.map((name) => `export { ${name} as $${name} };`).join(''), loader: 'ts' };
      });
    },
  };
}

/** Makes `name: withDoc(value, 'comment')` of each property that has a doc comment. */
function wrapProperties(path: string, text: string): string {
  const insertions: [offset: number, text: string][] = [];
  const visit = (node: ts.Node): void => {
    const isProperty = ts.isPropertyAssignment(node) || ts.isShorthandPropertyAssignment(node);
    const comment = isProperty ? /\/\*\*([^]*?)\*\/\s*$/.exec(text.slice(node.pos, node.getStart()))?.[1] : undefined;
    if (comment !== undefined) {
      const doc = JSON.stringify(comment.replaceAll(/\s*\n\s*\*?\s*/g, ' ').trim());
      if (ts.isPropertyAssignment(node)) {
        insertions.push([node.initializer.getStart(), 'withDoc('], [node.end, `, ${doc})`]);
      } else insertions.push([node.end, `: withDoc(${node.getText()}, ${doc})`]);
    }
    ts.forEachChild(node, visit);
  };
  visit(ts.createSourceFile(path, text, ts.ScriptTarget.Latest, true));
  return insertions
    .toSorted(([left], [right]) => right - left)
    .reduce((rest, [offset, inserted]) => rest.slice(0, offset) + inserted + rest.slice(offset), text);
}

function withDoc(value: unknown, doc: string): unknown {
  const isField = typeof value === 'object' && value !== null && 'form' in value && 'traits' in value;
  return isField ? { ...value, traits: { ...(value.traits as object), doc } } : value;
}
