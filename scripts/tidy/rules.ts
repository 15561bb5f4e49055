/**
 * The rules about the shape of the source. Each takes parsed files and returns what is wrong, one
 * line for each violation; an empty list means that the rule holds.
 */
import ts from 'typescript';
import { surfaceText } from '../api-surface.ts';
import { featureFolders, folderOf, folders, loadsModules, mayNameBuffer, permits, realTime } from './modules.ts';
import { copyRule } from './copy-rule.ts';
import { importedPath, importedPaths, lineOf, type Source, visit } from './source.ts';

/** A rule that looks at one file. */
export type FileRule = (source: Source) => readonly string[];

/** Every file of `src` is in a known folder, and imports only what `findImportFault` allows. */
export const importRule: FileRule = (source) => {
  const from = folderOf(source.path) ?? '?';
  if (!folders.includes(from)) return [`${source.path}: no folder is called ${from}`];
  return source.uses.flatMap(({ name, line }) => {
    if (name === undefined) {
      return loadsModules.test(source.path) ? [] : [`${source.path}:${line} loads a computed module`];
    }
    const fault = name.startsWith('.') ? findImportFault(source.path, importedPath(source.path, name)) : undefined;
    return fault === undefined ? [] : [`${source.path}:${line} ${fault}: ${name}`];
  });
};

function findImportFault(path: string, target: string): string | undefined {
  const [from = '?', to] = [folderOf(path), folderOf(target)];
  if (to === undefined) return 'leaves src';
  if (isEntry(target)) return 'imports an index';
  if (folders.indexOf(to) > folders.indexOf(from)) return `${from} may not import ${to}`;
  const isBetweenFeatures = from !== to && featureFolders.includes(from) && featureFolders.includes(to);
  if (isBetweenFeatures && !/^\/(api\.ts|feature\.ts|api\/.+)$/.test(target.slice(`src/${to}`.length))) {
    return `from ${to}, import only api.ts, api/ and feature.ts`;
  }
  return undefined;
}

/** A feature that imports another one names it in its `feature.ts`, under `needs` or `uses`. */
export function needsRule(sources: readonly Source[]): readonly string[] {
  return featureFolders.flatMap((folder) => {
    const own = sources.filter(({ path }) => folderOf(path) === folder);
    const declaration = own.find(({ path }) => path === `src/${folder}/feature.ts`)?.text ?? '';
    const named = Array.from(declaration.matchAll(/\b(?:needs|uses): \[([^\]]*)\]/g), ([, list]) => list).join();
    const imported = new Set(own.flatMap(importedPaths).map(folderOf));
    return featureFolders
      .filter((other) => other !== folder && imported.has(other))
      .filter((other) => !named.split(/\W+/).includes(other.slice(other.indexOf('/') + 1)))
      .map((other) => `src/${folder}/feature.ts does not name ${other}, which its files import`);
  });
}

/** A file uses only the packages and Node modules that are permitted to it. */
export const packageRule: FileRule = ({ path, uses }) =>
  uses.flatMap(({ name, line, typeOnly, dynamic }) => {
    if (name === undefined || name.startsWith('.')) return [];
    const own = permits.filter((one) => one.name.test(name) && one.files.test(path.slice('src/'.length)));
    if (own.length === 0) return [`${path}:${line} may not use ${name}`];
    const free = dynamic || typeOnly || own.some((permit) => permit.dynamic !== true);
    return free ? [] : [`${path}:${line} ${name} must be loaded by import()`];
  });

/** No file imports itself through others, type imports included. */
export function cycleRule(sources: readonly Source[]): readonly string[] {
  const imports = new Map(sources.map((source) => [source.path, importedPaths(source)]));
  const done = new Set<string>();
  const wrong: string[] = [];
  const follow = (path: string, trail: readonly string[]): void => {
    const start = trail.indexOf(path);
    if (start >= 0) wrong.push([...trail.slice(start), path].join(' -> '));
    if (start >= 0 || done.has(path)) return;
    for (const next of imports.get(path) ?? []) follow(next, [...trail, path]);
    done.add(path);
  };
  for (const path of imports.keys()) follow(path, []);
  return wrong;
}

/** No file that `scalebus/core` reaches imports from `state/` or `features/`. Types and `import()` count too. */
export function coreRule(sources: readonly Source[]): readonly string[] {
  const entry = 'src/node/core.ts';
  const byPath = new Map(sources.map((source) => [source.path, source]));
  if (!byPath.has(entry)) return [`there is no ${entry}`];
  // Maps each file to the chain of imports that reaches it. The loop also visits the entries that it adds.
  const chains = new Map([[entry, entry]]);
  const wrong: string[] = [];
  for (const [path, chain] of chains) {
    const source = byPath.get(path);
    for (const next of source === undefined ? [] : importedPaths(source)) {
      if (/^src\/(state|features)\//.test(next)) wrong.push(`${chain} -> ${next}`);
      else if (!chains.has(next)) chains.set(next, `${chain} -> ${next}`);
    }
  }
  return wrong;
}

// The patterns use character classes, so that they do not match these lines.
const bannedWords: ReadonlyArray<readonly [RegExp, string]> = [
  [/\bFIXM[E]\b/, 'a leftover'],
  [/\bTOD[O]\b(?!\(#\d+\))/, 'without an issue number'],
  [/\b(describe|it|context|suite|test)\.onl[y]\b/, 'runs one test alone'],
];

/** Words that must not reach the main branch, in code and comments alike. */
export const wordRule: FileRule = (source) =>
  source.text.split('\n').flatMap((line, index) =>
    bannedWords.flatMap(([word, why]) => {
      const found = word.exec(line);
      return found === null ? [] : [`${source.path}:${index + 1} ${found[0]}: ${why}`];
    }),
  );

const clockNames = new Set(['setTimeout', 'setInterval', 'setImmediate', 'queueMicrotask', 'performance']);
const clockMembers = new Set([
  'Date.now',
  'Math.random',
  'process.nextTick',
  'process.hrtime',
  'crypto.randomUUID',
  'crypto.getRandomValues',
]);

/** Real time and real randomness are read by a few listed files only; all others take a Clock or a Random. */
export const clockRule: FileRule = (source) => {
  if (realTime.some((files) => files.test(source.path))) return [];
  return find(source, (node) => {
    if (ts.isNewExpression(node) && node.expression.getText() === 'Date') {
      return (node.arguments?.length ?? 0) === 0 ? 'new Date(): take a Clock' : undefined;
    }
    if (ts.isPropertyAccessExpression(node)) {
      const member = node.getText().replace(/^globalThis\./, '');
      return clockMembers.has(member) ? `${member}: take a Clock or a Random` : undefined;
    }
    const named = isValueName(node) && clockNames.has(node.text);
    return named ? `${node.text}: take a Clock` : undefined;
  });
};

/** Only files that handle sockets name `Buffer`. */
export const bufferRule: FileRule = (source) => {
  if (mayNameBuffer.test(source.path)) return [];
  return find(source, (node) =>
    ts.isIdentifier(node) && node.text === 'Buffer' ? 'Buffer: use Uint8Array' : undefined,
  );
};

/** A state machine runs only code of `base`, of other machines and of an `api.ts`. Through a driver it could wait or read a clock. */
export const machineRule: FileRule = ({ path, uses }) => {
  if (!path.includes('/machine/')) return [];
  return uses.flatMap(({ name, line, typeOnly }) => {
    if (name?.startsWith('.') !== true || typeOnly) return [];
    const isPure = /^src\/base\/|\/machine\/|\/api\.ts$/.test(importedPath(path, name));
    return isPure ? [] : [`${path}:${line} a state machine imports a driver: ${name}`];
  });
};

/** A state machine answers at once: nothing in a `machine` folder waits. */
export const asyncRule: FileRule = (source) => {
  if (!source.path.includes('/machine/')) return [];
  return find(source, (node) => {
    if (ts.isAwaitExpression(node)) return 'await: a state machine does not wait';
    const waits =
      node.kind === ts.SyntaxKind.AsyncKeyword ||
      node.kind === ts.SyntaxKind.AwaitKeyword ||
      (ts.isVariableDeclarationList(node) && node.getText().startsWith('await')) ||
      (ts.isIdentifier(node) && node.text === 'Promise');
    return waits ? `${node.getText()}: a state machine does not wait` : undefined;
  });
};

const publicNames = new Set(surfaceText().match(/(?<=^\w.* )\w+$/gm));

/** An exported declaration with the name of a public export has a doc comment right above it. */
export const docRule: FileRule = (source) => {
  const documented = new Set<string>();
  return source.ast.statements.flatMap((statement) => {
    const names = exportedNames(statement).filter((name) => publicNames.has(name));
    if (names.length === 0) return [];
    // Later overloads, and a type that shares its name with a value, are covered by the first.
    if (names.every((name) => documented.has(name))) return [];
    if (!hasDoc(source, statement)) {
      const line = lineOf(source.ast, statement);
      return [`${source.path}:${line} ${names.join(', ')} has no doc comment right above it`];
    }
    for (const name of names) documented.add(name);
    return [];
  });
};

/** The kinds of files that may be committed. This keeps the output of tools out. */
const keptFile =
  /(?:\.(?:tsx?|mts|css|html|m?js|py|java|go|xml|md|json|jsonl|ya?ml|conf|txt|hex|pem|svg|segment|gitignore|helmignore|gitattributes|editorconfig|nvmrc|python-version)|\/go\.(?:mod|sum)|^\.ci\/run|^LICENSE|^docs\/pictures\/console-\w+\.webp|^test\/fixtures\/releases\/\w+\/data\.tar\.zst|^deploy\/(?:Dockerfile|Dockerfile\.dockerignore|scalebus\.service))$/;

/**
 * Names what does not belong under version control: profiles, compiled code and other files that tools leave behind.
 *
 * @param paths - Tracked files, from the root of the checkout.
 */
export function leavingsRule(paths: readonly string[]): readonly string[] {
  return paths.filter((path) => !keptFile.test(path)).map((path) => `${path} is no file that this project keeps`);
}

/** The rules for each file of `src`. */
export const sourceRules: Readonly<Record<string, FileRule>> = {
  'imports only the folders above its own': importRule,
  'uses only the packages that are permitted to it': packageRule,
  'has no banned word': wordRule,
  'takes time and randomness as arguments': clockRule,
  'names Buffer only where sockets need it': bufferRule,
  'does not wait in a state machine': asyncRule,
  'imports no driver into a state machine': machineRule,
  'repeats no mechanism of base': copyRule,
  'documents its public exports': docRule,
};

/** The rules for tests, benches, examples and scripts. */
export const otherRules: Readonly<Record<string, FileRule>> = {
  'has no banned word': wordRule,
};

function isEntry(path: string): boolean {
  return path === 'src/index.ts' || path === 'src/testing/index.ts';
}

function find(source: Source, judge: (node: ts.Node) => string | undefined): readonly string[] {
  const wrong: string[] = [];
  visit(source.ast, (node) => {
    const why = judge(node);
    if (why !== undefined) wrong.push(`${source.path}:${lineOf(source.ast, node)} ${why}`);
  });
  return wrong;
}

/** An identifier that stands for a value in scope, not for a member or a key of its own. */
function isValueName(node: ts.Node): node is ts.Identifier {
  if (!ts.isIdentifier(node)) return false;
  const { parent } = node;
  if (ts.isPropertyAccessExpression(parent)) {
    return parent.expression === node || parent.expression.getText() === 'globalThis';
  }
  const names =
    ts.isPropertyAssignment(parent) ||
    ts.isPropertySignature(parent) ||
    ts.isPropertyDeclaration(parent) ||
    ts.isMethodSignature(parent) ||
    ts.isMethodDeclaration(parent);
  return !(names && parent.name === node);
}

function exportedNames(statement: ts.Statement): readonly string[] {
  if (!ts.canHaveModifiers(statement)) return [];
  const exported = ts.getModifiers(statement)?.some((modifier) => modifier.kind === ts.SyntaxKind.ExportKeyword);
  if (exported !== true) return [];
  if (ts.isVariableStatement(statement)) {
    return statement.declarationList.declarations.map((declaration) => declaration.name.getText());
  }
  const name =
    ts.isFunctionDeclaration(statement) ||
    ts.isClassDeclaration(statement) ||
    ts.isInterfaceDeclaration(statement) ||
    ts.isTypeAliasDeclaration(statement)
      ? statement.name?.text
      : undefined;
  return [name ?? 'an export'];
}

function hasDoc(source: Source, statement: ts.Statement): boolean {
  const comments = ts.getLeadingCommentRanges(source.text, statement.pos) ?? [];
  // A linter's line has to stand right above the export too; without it a rule would be off for the whole file.
  const last = comments.findLast(({ pos }) => !source.text.startsWith('// oxlint-disable-next-line ', pos));
  if (last === undefined || !source.text.startsWith('/**', last.pos)) return false;
  // A blank line in between makes it the comment of the file, not of the export.
  return !/\n\s*\n/.test(source.text.slice(last.end, statement.getStart(source.ast)));
}
