import assert from 'node:assert/strict';
import { readdirSync, readFileSync } from 'node:fs';
import { basename, join } from 'node:path';
import { type Block, findAllBlocks, findDocuments } from './snippets.ts';

const tests = readdirSync('test', { recursive: true, encoding: 'utf8' })
  .filter((name) => name.endsWith('.ts') && !name.endsWith('tested-blocks.test.ts'))
  .map((name) => readFileSync(join('test', name), 'utf8'));

/** Texts by which a test names a page. */
function signsOf(page: string): string[] {
  const name = basename(page, '.md');
  return [`${name}.md`, `'${name}'`, ...(name === 'databases' ? ["guideFile('sql'"] : [])];
}

/** It reads only the text of the tests, so it finds a block that was forgotten, and not a test that checks too little. */
function isTested(page: string, { info, name }: Omit<Block, 'place' | 'text'>): boolean {
  if (/^(?:ts run|text of=)/.test(info)) return true;
  if (name === undefined) return false;
  // A test takes all files of a tutorial, and derives the name of an output or a table from that of its step.
  const picks = name.endsWith('.mts') ? ["'.mts'"] : [`'${name}'`, `'${name.replace(/-(?:output|table)$/, '')}'`];
  return tests.some((text) => [signsOf(page), picks].every((texts) => texts.some((one) => text.includes(one))));
}

describe('each code block in the guides, the tutorials, the concepts and the README', () => {
  it('is marked with run, or has a name by which a test picks it', () => {
    const pages = findDocuments().filter((path) =>
      /^(?:README|docs\/(?:guide|tutorials|concepts|guarantees))\b/.test(path),
    );
    assert.ok(pages.length > 40);
    assert.deepEqual(
      pages.flatMap((page) => findAllBlocks(page).flatMap((block) => (isTested(page, block) ? [] : block.place))),
      [],
    );
  });

  it('would be reported as untested without a name, or with a name that no test uses', () => {
    assert.deepEqual(
      [undefined, 'forgotten', 'lock'].map((name) => isTested('docs/guide/registry.md', { info: 'sh', name })),
      [false, false, true],
    );
  });
});
