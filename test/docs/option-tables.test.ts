import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { createOptionTables } from '../../scripts/option-tables.js';
import { unitNameOf } from '../../src/config/field.js';
import { nodeFields } from '../../src/node/options/node-fields.js';

describe('the tables of options', function tables() {
  this.timeout(60_000);

  it('are those of the declarations; `npm run options` writes them', async () => {
    const pages = await createOptionTables();
    assert.match(pages.get('docs/reference/options.md') ?? '', /\| `drain` \| time, 0ms to 10m \| `5s` \| Time that/);
    for (const [path, text] of pages) assert.equal(readFileSync(path, 'utf8'), text, path);
  });

  it('have every option of a node', () => {
    const { shape } = nodeFields;
    const page = readFileSync('docs/reference/options.md', 'utf8');
    const names = Object.entries(shape).map(([name, field]) => unitNameOf(shape, name, field) ?? name);
    assert.deepEqual(
      names.filter((name) => !page.includes(`\n| \`${name}\` |`)),
      [],
    );
  });
});
