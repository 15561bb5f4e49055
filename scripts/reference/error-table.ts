import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { isErrorCode, mayHaveRun } from '../../src/base/errors.ts';
import { toCode, toMarkdownTable } from './markdown-table.ts';

/** The codes of `ErrorCode`, each with its line in the comment of that type. Throws if a code has no line. */
export function createErrorTable(source = readFileSync('src/base/errors.ts', 'utf8')): string {
  const [, comment = '', union = ''] =
    /\/\*\*((?:(?!\*\/)[^])*)\*\/\nexport type ErrorCode =([^;]+);/.exec(source) ?? [];
  const meanings = new Map(Array.from(comment.matchAll(/^ \* - `(.+?)`: (.+)$/gm), ([, code, text]) => [code, text]));
  const rows = Array.from(union.matchAll(/'(.+?)'/g), ([, code = '']) => {
    const meaning = meanings.get(code);
    assert.ok(meaning !== undefined, `the comment of ErrorCode does not explain ${code}`);
    assert.ok(isErrorCode(code), `isErrorCode does not know ${code}`);
    return [toCode(code), mayHaveRun(code) ? 'yes' : 'no', meaning];
  });
  assert.equal(rows.length, meanings.size, 'the comment of ErrorCode explains a code that does not exist');
  return toMarkdownTable(['code', 'may have run?', 'what happened, and what to do'], rows);
}
