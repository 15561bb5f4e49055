import assert from 'node:assert/strict';
import { readdirSync, readFileSync } from 'node:fs';
import { findAllBlocks } from '../docs/snippets.ts';

describe('the example of services and events', () => {
  it('has exactly the files of its tutorial', () => {
    const folder = 'examples/services-and-events';
    const files = readdirSync(folder).filter((name) => name.endsWith('.mts'));
    const blocks = findAllBlocks('docs/tutorials/services-and-events.md').filter(({ info }) => info === 'ts check');
    assert.ok(files.length > 0);
    assert.deepEqual(
      Object.fromEntries(files.map((name) => [name, readFileSync(`${folder}/${name}`, 'utf8')])),
      Object.fromEntries(blocks.map(({ name = '', text }) => [name, `${text}\n`])),
    );
  });
});
