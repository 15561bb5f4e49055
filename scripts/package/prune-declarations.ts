/** Cuts declaration files down to what the public names need. A file that one public type uses would otherwise bring all its exports and their imports. */
import assert from 'node:assert/strict';
import { dirname, join } from 'node:path/posix';
import ts from 'typescript';

/** Stands for every name of a file. */
const all = '*';

type Specifier = ts.ImportSpecifier | ts.ExportSpecifier;
type Use = readonly [path: string, name: string];

/**
 * The text of each file that the entries need, by its path without extension. It goes by names and not by scopes, so it may keep too much, but
 * never too little.
 */
export function pruneDeclarations(entries: readonly string[], read: (path: string) => string): Map<string, string> {
  const files = new Map<string, { readonly source: ts.SourceFile; readonly names: Set<string> }>();
  const kept = new Set<ts.Node>();
  const uses = entries.map((path): Use => [path, all]);
  for (const [path, name] of uses) {
    const file = files.get(path) ?? { source: parse(path, read(path)), names: new Set<string>() };
    files.set(path, file);
    if (file.names.has(name)) continue;
    file.names.add(name);
    for (const part of file.source.statements.flatMap(partsOf)) {
      if (kept.has(part) || !(name === all || namesOf(part).includes(name))) continue;
      kept.add(part);
      uses.push(...usesOf(part, path));
    }
  }
  return new Map([...files].map(([path, { source }]) => [path, print(source, kept)]));
}

function parse(path: string, text: string): ts.SourceFile {
  return ts.createSourceFile(`${path}.d.ts`, text, ts.ScriptTarget.Latest, true);
}

/** The names in the braces of an import or export; `undefined` for another statement. */
function findSpecifiers(statement: ts.Statement): readonly Specifier[] | undefined {
  if (!ts.isImportDeclaration(statement) && !ts.isExportDeclaration(statement)) return undefined;
  const list = ts.isImportDeclaration(statement) ? statement.importClause?.namedBindings : statement.exportClause;
  const hasDefault = ts.isImportDeclaration(statement) && statement.importClause?.name !== undefined;
  assert.ok(list !== undefined && 'elements' in list && !hasDefault, `give names in braces: ${statement.getText()}`);
  return list.elements;
}

function partsOf(statement: ts.Statement): readonly (ts.Statement | Specifier)[] {
  return findSpecifiers(statement) ?? [statement];
}

function namesOf(part: ts.Statement | Specifier): readonly string[] {
  if (ts.isVariableStatement(part)) return part.declarationList.declarations.map(({ name }) => name.getText());
  const name = ts.getNameOfDeclaration(part as ts.Node as ts.Declaration);
  assert.ok(name !== undefined && ts.isIdentifier(name), `a declaration needs a name: ${part.getText()}`);
  return [name.text];
}

function usesOf(part: ts.Statement | Specifier, path: string): readonly Use[] {
  const inModule = (from: ts.Node, name: string): Use[] => {
    const target = from.getText().slice(1, -1);
    return target.startsWith('.') ? [[join(dirname(path), target.replace(/\.ts$/, '')), name]] : [];
  };
  if (ts.isImportSpecifier(part) || ts.isExportSpecifier(part)) {
    const { moduleSpecifier } = ts.isImportSpecifier(part) ? part.parent.parent.parent : part.parent.parent;
    const { text } = part.propertyName ?? part.name;
    return moduleSpecifier === undefined ? [[path, text]] : inModule(moduleSpecifier, text);
  }
  const uses: Use[] = [];
  const visit = (node: ts.Node): void => {
    // The name of a field or of a parameter refers to nothing.
    if (ts.isIdentifier(node) && !('name' in node.parent && node.parent.name === node)) uses.push([path, node.text]);
    if (ts.isImportTypeNode(node)) {
      uses.push(...inModule(node.argument, node.qualifier?.getText().split('.')[0] ?? all));
    }
    node.forEachChild(visit);
  };
  visit(part);
  return uses;
}

function print(source: ts.SourceFile, kept: ReadonlySet<ts.Node>): string {
  const texts = source.statements.map((statement) => {
    const specifiers = findSpecifiers(statement);
    if (specifiers === undefined) return kept.has(statement) ? statement.getFullText() : '';
    const used = specifiers.filter((one) => kept.has(one));
    const [first, last] = [specifiers[0], specifiers.at(-1)];
    if (used.length === 0 || first === undefined || last === undefined) return '';
    const middle = used.map((one) => one.getFullText()).join(',');
    return source.text.slice(statement.pos, first.pos) + middle + source.text.slice(last.end, statement.end);
  });
  // Without this line, a declaration file exports also the names that have no `export`.
  return `${texts.join('').trim()}\nexport {};\n`;
}
