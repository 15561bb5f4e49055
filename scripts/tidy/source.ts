/** Reads one TypeScript file into what the tidy rules ask about. Parsing only: no types, no other files. */
import { posix } from 'node:path';
import ts from 'typescript';

/** One module that a file names, in whatever form. */
export interface ModuleUse {
  /** As written; `undefined` where it is computed, which no rule can judge. */
  readonly name: string | undefined;
  readonly line: number;
  /** Erased by the compiler: `import type` and `export type`. */
  readonly typeOnly: boolean;
  /** Loaded while running: `import()` or `require()`. */
  readonly dynamic: boolean;
}

/** A parsed file. */
export interface Source {
  /** From the top of the checkout, with forward slashes. */
  readonly path: string;
  readonly text: string;
  readonly ast: ts.SourceFile;
  readonly uses: readonly ModuleUse[];
}

/** Parses a file when a rule first needs more than its text; `path` is from the top of the checkout. */
export function parseSource(path: string, text: string): Source {
  let parsed: Parsed | undefined;
  return {
    path,
    text,
    get ast() {
      return (parsed ??= parse(path, text)).ast;
    },
    get uses() {
      return (parsed ??= parse(path, text)).uses;
    },
  };
}

type Parsed = Pick<Source, 'ast' | 'uses'>;

function parse(path: string, text: string): Parsed {
  const options = { languageVersion: ts.ScriptTarget.ES2025, jsDocParsingMode: ts.JSDocParsingMode.ParseNone };
  const ast = ts.createSourceFile(path, text, options, true);
  const uses: ModuleUse[] = [];
  visit(ast, (node) => {
    const use = moduleUseOf(node);
    if (use !== undefined) uses.push({ ...use, line: lineOf(ast, node) });
  });
  return { ast, uses };
}

/** The files of the checkout that a file imports, in whatever form, as paths from its top. */
export function importedPaths(source: Source): readonly string[] {
  return source.uses
    .map((use) => use.name)
    .filter((name) => name?.startsWith('.') === true)
    .map((name) => importedPath(source.path, name ?? ''));
}

/** Resolves a relative import; the result may lie outside `src`. */
export function importedPath(from: string, name: string): string {
  return posix.normalize(posix.join(posix.dirname(from), name));
}

/** Calls back for `node` and every node below it. Of the keywords, only types and modifiers are nodes. */
export function visit(node: ts.Node, see: (node: ts.Node) => void): void {
  see(node);
  node.forEachChild((child) => visit(child, see));
}

/** The line of a node, counted from 1. */
export function lineOf(ast: ts.SourceFile, node: ts.Node): number {
  return ast.getLineAndCharacterOfPosition(node.getStart(ast)).line + 1;
}

function moduleUseOf(node: ts.Node): Omit<ModuleUse, 'line'> | undefined {
  if (ts.isImportDeclaration(node)) {
    const typeOnly = node.importClause?.phaseModifier === ts.SyntaxKind.TypeKeyword;
    return { name: textOf(node.moduleSpecifier), typeOnly, dynamic: false };
  }
  if (ts.isExportDeclaration(node) && node.moduleSpecifier !== undefined) {
    return { name: textOf(node.moduleSpecifier), typeOnly: node.isTypeOnly, dynamic: false };
  }
  if (ts.isImportTypeNode(node)) {
    const name = ts.isLiteralTypeNode(node.argument) ? textOf(node.argument.literal) : undefined;
    return { name, typeOnly: true, dynamic: false };
  }
  if (ts.isCallExpression(node)) {
    const { expression } = node;
    const loads =
      expression.kind === ts.SyntaxKind.ImportKeyword || (ts.isIdentifier(expression) && expression.text === 'require');
    if (loads) return { name: textOf(node.arguments[0]), typeOnly: false, dynamic: true };
  }
  return undefined;
}

function textOf(node: ts.Node | undefined): string | undefined {
  return node !== undefined && ts.isStringLiteralLike(node) ? node.text : undefined;
}
