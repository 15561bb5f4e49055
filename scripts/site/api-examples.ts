/** Finds an example for each function and method in the blocks of the manual, all of which the tests compile or run. */
import { existsSync, writeFileSync } from 'node:fs';
import { resolve } from 'node:path';
import ts from 'typescript';
import { findAllBlocks } from '../../test/docs/snippets.ts';

/** The statement of a block that has the call. */
export interface Example {
  readonly code: string;
  /** The page that has the whole program. */
  readonly page: string;
  /** The manual shows those with a lower number earlier. */
  readonly order: number;
}

const linesMax = 16;

/** Writes each block into the folder as a module. Returns the page of each file, in the order of the pages. */
export function writeTestedBlocks(pages: readonly string[], folder: string): Map<string, string> {
  const files = new Map<string, string>();
  for (const page of pages.filter((path) => existsSync(path))) {
    for (const { text } of findAllBlocks(page).filter(({ info }) => /^ts (?:run|check)\b/.test(info))) {
      const file = resolve(folder, `block-${files.size}.mts`);
      writeFileSync(file, text);
      files.set(file, page);
    }
  }
  return files;
}

/** The first call of each declaration. The compiler says what is called, so `stop` of a node is not taken for that of a consumer. */
export function findExamples(program: ts.Program, blocks: ReadonlyMap<string, string>): Map<ts.Declaration, Example> {
  const checker = program.getTypeChecker();
  const examples = new Map<ts.Declaration, Example>();
  const visit = (node: ts.Node, page: string): void => {
    if (ts.isCallExpression(node) || ts.isNewExpression(node)) {
      const called = checker.getTypeAtLocation(node.expression).getSymbol()?.declarations?.[0];
      const code = called === undefined || examples.has(called) ? undefined : findStatement(node);
      if (called !== undefined && code !== undefined) examples.set(called, { code, page, order: examples.size });
    }
    node.forEachChild((child) => visit(child, page));
  };
  for (const [file, page] of blocks) program.getSourceFile(file)?.forEachChild((node) => visit(node, page));
  return examples;
}

/** The outermost statement around a call that is short enough, without its indent. */
function findStatement(call: ts.Node): string | undefined {
  let found: string | undefined;
  for (let node = call; !ts.isSourceFile(node); node = node.parent) {
    if (!ts.isBlock(node.parent) && !ts.isSourceFile(node.parent)) continue;
    const { character } = node.getSourceFile().getLineAndCharacterOfPosition(node.getStart());
    const lines = node.getText().split(new RegExp(`\n {0,${character}}`));
    if (lines.length <= linesMax) found = lines.join('\n');
  }
  return found;
}
