/** Links between the documents: each leads to a file and a heading that exist, and the index has every page. */
import assert from 'node:assert/strict';
import { findBrokenLinks, linksOf } from './links.ts';
import { findDocuments } from './snippets.ts';

describe('links in the docs', () => {
  const documents = [...findDocuments(), 'CHANGELOG.md'];
  const links = documents.flatMap((from) => linksOf('.', from));

  it('lead to a file and a heading', () => {
    assert.ok(links.length > 100);
    assert.deepEqual(findBrokenLinks('.', documents), []);
  });

  it('reach every page from the index', () => {
    const listed = new Set(links.filter(({ from }) => from === 'docs/README.md').map(({ target }) => target));
    const missing = documents.filter(
      (page) => page.startsWith('docs/') && !page.startsWith('docs/decisions/') && !listed.has(page),
    );
    assert.deepEqual(missing, ['docs/README.md']);
  });
});
