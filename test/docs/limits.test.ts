/** A number on the page of limits can name its constant in a comment behind it: `16 KiB<!-- device-entry entryBytesMax -->`. */
import assert from 'node:assert/strict';
import { readdirSync, readFileSync } from 'node:fs';
import ts from 'typescript';

const page = readFileSync('docs/reference/limits.md', 'utf8');
const files = ['src', 'web'].flatMap((folder) =>
  readdirSync(folder, { recursive: true, encoding: 'utf8' }).map((name) => `${folder}/${name.replaceAll('\\', '/')}`),
);
const units: Readonly<Record<string, number>> = { KiB: 1024, MiB: 1_048_576, MB: 1_000_000, s: 1000, ms: 1 };

describe('the page of limits', () => {
  it('has the numbers of the constants that it names', () => {
    const stated = [...page.matchAll(/(?<![\d,])(\d[\d,]*)(?: (KiB|MiB|MB|s|ms))?<!-- (\S+) (\w+) -->/g)];
    assert.ok(stated.length > 100);
    assert.equal(stated.length, page.match(/<!-- (?!generated |end )/g)?.length, 'a comment follows no number');
    const wrong = stated.flatMap(([text, digits = '', unit = '', file = '', name = '']) => {
      const values = findValues(file, name);
      const value = Number(digits.replaceAll(',', '')) * (units[unit] ?? 1);
      return values.length === 1 && values[0] === value ? [] : `${text}: the source has [${values.join()}]`;
    });
    assert.deepEqual(wrong, []);
  });

  it('has each section in its contents', () => {
    const [contents = '', ...sections] = page.split('\n## ');
    const titles = sections.map((section) => section.slice(0, section.indexOf('\n')));
    assert.deepEqual(
      titles.filter((title) => !contents.includes(`[${title}](#`)),
      [],
    );
  });
});

/** Most of these constants are private to their files, so the test reads them from the text. */
function findValues(file: string, name: string): readonly number[] {
  return files
    .filter((path) => path.endsWith(`/${file}.ts`) || path.endsWith(`/${file}.tsx`))
    .flatMap((path) => {
      const source = ts.createSourceFile(path, readFileSync(path, 'utf8'), ts.ScriptTarget.Latest);
      const constant = findConstant(source, name);
      return constant === undefined ? [] : calculate(source, constant);
    });
}

function findConstant(source: ts.SourceFile, name: string): ts.Expression | undefined {
  return source.statements
    .filter(ts.isVariableStatement)
    .flatMap(({ declarationList }) => [...declarationList.declarations])
    .find((one) => ts.isIdentifier(one.name) && one.name.text === name)?.initializer;
}

/** Knows numbers, constants of the same file, `*` and `-`. Everything else gives NaN. */
function calculate(source: ts.SourceFile, node: ts.Expression | undefined): number {
  if (node === undefined) return Number.NaN;
  if (ts.isNumericLiteral(node)) return Number(node.text);
  if (ts.isIdentifier(node)) return calculate(source, findConstant(source, node.text));
  if (!ts.isBinaryExpression(node)) return Number.NaN;
  const [left, right] = [calculate(source, node.left), calculate(source, node.right)];
  if (node.operatorToken.kind === ts.SyntaxKind.AsteriskToken) return left * right;
  return node.operatorToken.kind === ts.SyntaxKind.MinusToken ? left - right : Number.NaN;
}
