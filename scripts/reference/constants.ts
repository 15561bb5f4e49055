import ts from 'typescript';
import { parseSourceFile } from './source-files.ts';

/** A number at the top level of a file, alone or in an object. */
export interface Constant {
  readonly path: string;
  /** With the names of the objects around it: `historyLimits.periodsMax`. */
  readonly name: string;
  /** NaN if it is calculated from a constant of another file, or from a call. */
  readonly value: number;
}

type Named = readonly [name: string, value: ts.Expression];

/** Most of these constants are private to their files, so they are read from the text. */
export function readConstants(path: string): readonly Constant[] {
  const all = parseSourceFile(path)
    .statements.filter(ts.isVariableStatement)
    .flatMap(({ declarationList }) => [...declarationList.declarations])
    .flatMap(({ name, initializer }) => listDeclared(name, initializer));
  const byName = new Map(all);
  return all.flatMap(([name, node]) => {
    const value = calculate(node, byName);
    return Number.isNaN(value) && !ts.isBinaryExpression(node) ? [] : { path, name, value };
  });
}

function listDeclared(name: ts.BindingName, value: ts.Expression | undefined): readonly Named[] {
  if (value === undefined) return [];
  if (ts.isIdentifier(name)) return listMembers(name.text, value);
  if (!ts.isArrayLiteralExpression(value)) return [];
  return name.elements.flatMap((one, at) =>
    ts.isBindingElement(one) ? listDeclared(one.name, value.elements[at]) : [],
  );
}

function listMembers(name: string, value: ts.Expression): readonly Named[] {
  if (ts.isAsExpression(value) || ts.isSatisfiesExpression(value)) return listMembers(name, value.expression);
  if (!ts.isObjectLiteralExpression(value)) return [[name, value]];
  return value.properties
    .filter(ts.isPropertyAssignment)
    .flatMap((member) => listMembers(`${name}.${member.name.getText()}`, member.initializer));
}

const operators: Readonly<Record<string, (left: number, right: number) => number>> = {
  '+': (left, right) => left + right,
  '-': (left, right) => left - right,
  '*': (left, right) => left * right,
  '/': (left, right) => left / right,
  '**': (left, right) => left ** right,
};

function calculate(node: ts.Expression | undefined, byName: ReadonlyMap<string, ts.Expression>): number {
  if (node === undefined) return Number.NaN;
  if (ts.isNumericLiteral(node)) return Number(node.text);
  if (ts.isIdentifier(node)) return calculate(byName.get(node.text), byName);
  if (ts.isParenthesizedExpression(node)) return calculate(node.expression, byName);
  if (!ts.isBinaryExpression(node)) return Number.NaN;
  const operate = operators[node.operatorToken.getText()];
  return operate?.(calculate(node.left, byName), calculate(node.right, byName)) ?? Number.NaN;
}
