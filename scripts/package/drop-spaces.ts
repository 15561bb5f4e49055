import ts from 'typescript';

/** A comment, which stays; the indent of a line; or a sign that needs no space beside it. */
const spaces = /(\/\/.*|\/\*[^]*?\*\/)|(?<=\n) +| *([(){}[\],;:=?&|>]) */g;

/** The same code without the spaces that mean nothing. Its lines stay, so a stack trace still names one statement. */
export function dropSpaces(code: string): string {
  const source = ts.createSourceFile('chunk.js', code, ts.ScriptTarget.Latest);
  const tighten = (start: number, end?: number): string => code.slice(start, end).replaceAll(spaces, '$1$2');
  let [result, done] = ['', 0];
  const visit = (node: ts.Node): void => {
    if (ts.isStringLiteral(node) || ts.isRegularExpressionLiteral(node) || ts.isTemplateLiteralToken(node)) {
      const start = node.getStart(source);
      result += tighten(done, start) + code.slice(start, node.end);
      done = node.end;
    }
    node.forEachChild(visit);
  };
  visit(source);
  return result + tighten(done);
}
