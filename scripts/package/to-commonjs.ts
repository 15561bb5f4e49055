/**
 * Turns the chunks that esbuild wrote into CommonJS. esbuild splits only ES modules, and its own conversion of a file reads each
 * imported name through a getter at each use. Here an import becomes a constant. See decision 0065.
 */
import assert from 'node:assert/strict';
import ts from 'typescript';

/** Where a file is in the package, and what it needs of others. */
export interface Conversion {
  /** Begins the messages. */
  readonly file: string;
  /** The path from this file to the module with `createLoader`. */
  readonly loader: string;
  /** The hash that all files of this build share. */
  readonly build: string;
  /** The file is a program: it may use `await` outside of functions, and exports the promise of its end. */
  readonly isProgram: boolean;
  /** The packages that `require()` cannot load. */
  isModuleOnly(name: string): boolean;
  /** Those of them that a chunk imports, also through other chunks. Without a path, those of this file. */
  findAwaited(path?: string): readonly string[];
}

/**
 * What the converted files share at run time. Jest refuses `import()`, so there a package is required. That call is hidden from
 * bundlers, which would otherwise take both formats of the package.
 * Most chunks keep their names from one release to the next. So each tells its build, and a process never runs a mix of two.
 * A chunk that the other release does not have gives the same error. A missing package of the user keeps its own.
 */
export const createLoader = (build: string): string => `"use strict";
const replaced = (options) =>
  Object.assign(new Error("The package scalebus was replaced while this process ran. Restart the process.", options), {
    code: "ERR_PACKAGE_REPLACED",
  });
exports.forBuild = (build) => {
  if (build === "${build}") return exports;
  throw replaced();
};
exports.explainMissing = (chunk) => (cause) => {
  throw cause?.code === "MODULE_NOT_FOUND" && String(cause.message).includes("'" + chunk + "'") ? replaced({ cause }) : cause;
};
const imported = new Map();
// A program that was bundled as an ES module has no __filename.
const fileUrl = require("node:url").pathToFileURL(typeof __filename === "string" ? __filename : process.argv[1] ?? "main.js").href;
exports.fileUrl = fileUrl;
exports.keep = (name) => (loaded) => void imported.set(name, loaded);
exports.kept = (name) => imported.get(name);
exports.requireInstead = (name) => (error) => {
  if (!String(error?.code).startsWith("ERR_VM_DYNAMIC_IMPORT_CALLBACK_MISSING")) throw error;
  const loaded = require("node:module").createRequire(fileUrl)(name);
  return { ...loaded, default: loaded };
};
`;

/** Node.js passes these to each CommonJS file. */
const reservedNames = new Set(['module', 'exports', 'require', '__filename', '__dirname', '$loader']);

interface Edit {
  readonly node: ts.Node;
  readonly text: string;
}

/** The CommonJS form of a chunk, and the names that it exports. Fails for code that would behave differently in that form. */
export function toCommonJs(code: string, conversion: Conversion): { code: string; names: readonly string[] } {
  const source = ts.createSourceFile('chunk.js', code.replace(/^#!.*/, ''), ts.ScriptTarget.Latest);
  const { edits, assigned } = scanExpressions(source, conversion);
  const exported = new Map<string, string>();
  for (const node of source.statements) {
    for (const name of declaredNames(node)) assert.ok(!reservedNames.has(name), `${conversion.file} declares ${name}`);
    if (ts.isImportDeclaration(node)) {
      edits.push({ node, text: importToRequire(node, conversion) });
    } else if (ts.isExportDeclaration(node)) {
      assert.equal(node, source.statements.at(-1), `${conversion.file} has code after its exports`);
      for (const [name, local] of readExports(node)) exported.set(name, local);
      edits.push({ node, text: '' });
    }
  }
  for (const local of exported.values()) {
    assert.ok(!assigned.has(local), `${conversion.file} changes its export ${local}, and importers would not see that`);
  }
  const fields = Array.from(exported, ([name, local]) => `  ${name === local ? name : `${name}: ${local}`},\n`);
  const body = `${applyEdits(source, edits).trimEnd()}\n`;
  const head = `"use strict";\nconst $loader = require("${conversion.loader}").forBuild("${conversion.build}");`;
  const whole = conversion.isProgram
    ? `${head} module.exports = (async () => { await ${importAll(conversion.findAwaited())};\n${body}})();\n`
    : `${head}\n${body}module.exports = {\n${fields.join('')}};\n`;
  return { code: whole, names: [...exported.keys()] };
}

/** esbuild gives no inner variable the name of an outer one, so a name is enough to know which one is assigned. */
function scanExpressions(source: ts.SourceFile, conversion: Conversion): { edits: Edit[]; assigned: Set<string> } {
  const edits: Edit[] = [];
  const assigned = new Set<string>();
  const visit = (node: ts.Node, isInFunction: boolean): void => {
    const target = isInFunction ? findAssigned(node) : undefined;
    if (target !== undefined && ts.isIdentifier(target)) assigned.add(target.text);
    if (ts.isCallExpression(node) && node.expression.kind === ts.SyntaxKind.ImportKeyword) {
      const [path] = node.arguments;
      if (path !== undefined && ts.isStringLiteral(path)) edits.push({ node, text: loadLater(path.text, conversion) });
    } else if (ts.isPropertyAccessExpression(node) && isImportMeta(node.expression) && node.name.text === 'url') {
      edits.push({ node, text: '$loader.fileUrl' });
      return;
    }
    assert.ok(!isImportMeta(node), `${conversion.file} uses more of import.meta than its url`);
    assert.ok(
      isInFunction || conversion.isProgram || !ts.isAwaitExpression(node),
      `${conversion.file} has await outside of a function, so it cannot be required`,
    );
    ts.forEachChild(node, (child) => visit(child, isInFunction || ts.isFunctionLike(node)));
  };
  visit(source, false);
  return { edits, assigned };
}

function isImportMeta(node: ts.Node): boolean {
  return ts.isMetaProperty(node) && node.keywordToken === ts.SyntaxKind.ImportKeyword;
}

function findAssigned(node: ts.Node): ts.Expression | undefined {
  const { FirstAssignment, LastAssignment, PlusPlusToken, MinusMinusToken } = ts.SyntaxKind;
  if (ts.isBinaryExpression(node)) {
    const { kind } = node.operatorToken;
    return kind >= FirstAssignment && kind <= LastAssignment ? node.left : undefined;
  }
  if (!ts.isPrefixUnaryExpression(node) && !ts.isPostfixUnaryExpression(node)) return undefined;
  return node.operator === PlusPlusToken || node.operator === MinusMinusToken ? node.operand : undefined;
}

function declaredNames(node: ts.Statement): string[] {
  const declarations = ts.isVariableStatement(node) ? node.declarationList.declarations : [];
  const own = ts.isFunctionDeclaration(node) || ts.isClassDeclaration(node) ? [node] : [];
  return [...declarations, ...own].flatMap(({ name }) =>
    name !== undefined && ts.isIdentifier(name) ? name.text : [],
  );
}

/** A package stays with `import()`, because the version that the user has may be an ES module. */
function importPackage(name: string): string {
  return `import("${name}").catch($loader.requireInstead("${name}"))`;
}

function loadLater(path: string, conversion: Conversion): string {
  if (!path.startsWith('.')) return importPackage(path);
  // The call stays in the chunk and names its file, so that bundlers find it.
  return `${importAll(conversion.findAwaited(path))}.then(() => require("${path}")).catch($loader.explainMissing("${path}"))`;
}

function importAll(names: readonly string[]): string {
  const loads = names.map((name) => `${importPackage(name)}.then($loader.keep("${name}"))`);
  return loads.length === 0 ? 'Promise.resolve()' : `Promise.all([${loads.join(', ')}])`;
}

function importToRequire({ importClause, moduleSpecifier }: ts.ImportDeclaration, conversion: Conversion): string {
  assert.ok(ts.isStringLiteral(moduleSpecifier));
  const path = moduleSpecifier.text;
  const isKept = conversion.isModuleOnly(path);
  const loaded = isKept ? `$loader.kept("${path}")` : `require("${path}")`;
  if (importClause === undefined) return `${loaded};`;
  const { name, namedBindings } = importClause;
  const byDefault = isKept ? `${loaded}.default` : loaded;
  const lines = name === undefined ? [] : [`const ${name.text} = ${byDefault};`];
  if (namedBindings !== undefined && ts.isNamespaceImport(namedBindings)) {
    lines.push(`const ${namedBindings.name.text} = ${loaded};`);
  } else if (namedBindings !== undefined) {
    const fields = namedBindings.elements.map(({ propertyName, name: local }) => {
      assert.ok(
        propertyName?.text !== 'default',
        `${conversion.file} must import the default of ${path} without braces`,
      );
      return propertyName === undefined ? local.text : `${propertyName.text}: ${local.text}`;
    });
    lines.push(`const { ${fields.join(', ')} } = ${loaded};`);
  }
  return lines.join(' ');
}

function readExports({ exportClause, moduleSpecifier }: ts.ExportDeclaration): [name: string, local: string][] {
  assert.ok(moduleSpecifier === undefined && exportClause !== undefined && ts.isNamedExports(exportClause));
  return exportClause.elements.map(({ name, propertyName = name }) => [name.text, propertyName.text]);
}

function applyEdits(source: ts.SourceFile, edits: readonly Edit[]): string {
  let result = '';
  let done = 0;
  for (const { node, text } of edits.toSorted((a, b) => a.node.end - b.node.end)) {
    result += source.text.slice(done, node.getStart(source)) + text;
    done = node.end;
  }
  return result + source.text.slice(done);
}
