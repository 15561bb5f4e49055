import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { createOptionTables, listRows } from '../../scripts/option-tables.ts';
import { loadDocumentKinds } from '../../src/cli/file-schemas.ts';
import { nodeFields } from '../../src/node/options/node-fields.ts';

describe('the option tables', function tables() {
  this.timeout(60_000);

  it('match the declarations; `npm run options` writes them', async () => {
    const pages = await createOptionTables();
    assert.match(
      pages.get('docs/reference/options.md') ?? '',
      /\| `drain` \| \*duration, 0ms to 10m\*\. .+ \*\*Default:\*\* `5s`/,
    );
    for (const [path, text] of pages) assert.equal(readFileSync(path, 'utf8'), text, path);
  });

  it('have every option of a node, on the page of options or on a page to which it links', () => {
    const page = readFileSync('docs/reference/options.md', 'utf8');
    const [own, linked] = [namesIn(page), namesBehindLinks(page)];
    // The hooks are explained by their interface, which `reference.test.ts` holds to its page.
    const missing = listRows(nodeFields, '')
      .filter(({ name }) => !name.startsWith('bus.hooks.'))
      .map(({ name }) => name)
      .filter((name) => !own.has(name) && !(name.includes('.') && linked.has(name.slice(name.indexOf('.') + 1))));
    assert.deepEqual(missing, []);
  });

  it('have the fields of every kind of resource, on a page to which the row of that kind links', async () => {
    const page = readFileSync('docs/reference/resources.md', 'utf8');
    const table = page.split('\n## Kinds\n')[1]?.split('\n## ')[0] ?? '';
    const rows = new Map(Array.from(table.matchAll(/^\| `(.+?)` \| (.+?) \|/gm), ([, kind, fields]) => [kind, fields]));
    const kinds = await loadDocumentKinds();
    assert.deepEqual(new Set(rows.keys()), new Set(kinds.keys()));
    const missing = [...kinds].flatMap(([kind, { fields }]) => {
      const listed = namesBehindLinks(rows.get(kind)?.replaceAll('](#', '](resources.md#') ?? '');
      const names = listRows(fields, '').map(({ name }) => name);
      return names.filter((name) => !name.includes('.') && !listed.has(name)).map((name) => `${kind}: ${name}`);
    });
    assert.deepEqual(missing, []);
  });
});

/** The options in the generated tables of a text, with the fields of the common groups that their rows link to. */
function namesIn(text: string): ReadonlySet<string> {
  const tables = text.match(/^<!-- options [^]*?^<!-- end -->/gm) ?? [];
  const common = readFileSync('docs/reference/common-options.md', 'utf8').split('\n## ');
  const rows = tables.join('\n').matchAll(/^\| `([^`]+)`(?:.*\[(.+?)\]\(common-options\.md#)?/gm);
  return new Set(
    [...rows].flatMap(([, name = '', title]) => {
      const section = common.find((one) => one.startsWith(`${title}\n`));
      const parts = section?.match(/(?<=^\| `(?:\w+\.)?)\w+(?=`)/gm) ?? [];
      return [name, ...parts.map((part) => `${name}.${part}`)];
    }),
  );
}

/** The options in the generated tables of the pages to which a text of the reference links. */
function namesBehindLinks(text: string): ReadonlySet<string> {
  const paths = text.match(/(?<=\]\()[\w-]+\.md/g) ?? [];
  return namesIn(paths.map((path) => readFileSync(join('docs/reference', path), 'utf8')).join('\n'));
}
