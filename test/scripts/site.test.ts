import assert from 'node:assert/strict';
import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { entryPoints } from '../../scripts/api-surface.ts';
import { apiToPages } from '../../scripts/site/api-pages.ts';
import { readApi } from '../../scripts/site/api.ts';
import { contentsToLlmsText, findUnsearchedPages, readContents } from '../../scripts/site/contents.ts';
import { findDeadLinks } from '../../scripts/site/dead-links.ts';
import { markdown } from '../../scripts/site/markdown.ts';
import { collectPages } from '../../scripts/site/pages.ts';
import { miniSearch } from '../../scripts/site/search.ts';
import { linksOf } from '../docs/links.ts';

describe('the site', () => {
  let folder: string;
  const write = (files: Readonly<Record<string, string>>): void => {
    for (const [path, text] of Object.entries(files)) {
      mkdirSync(dirname(join(folder, path)), { recursive: true });
      writeFileSync(join(folder, path), text);
    }
  };

  beforeEach(() => {
    folder = mkdtempSync(join(tmpdir(), 'scalebus-site-'));
  });
  afterEach(() => rmSync(folder, { recursive: true }));

  it('has each page of the index in its sidebar and in llms.txt', () => {
    const contents = readContents(readFileSync('docs/README.md', 'utf8'));
    const listed = new Set(contents.flatMap(({ pages }) => pages.map(({ path }) => path)));
    const linked = linksOf('.', 'docs/README.md').map(({ target }) => target.replaceAll('\\', '/'));
    assert.deepEqual(
      linked.filter((path) => !listed.has(path)),
      [],
    );
    assert.match(contentsToLlmsText(contents), /^- \[Concepts\]\(docs\/concepts\.md\): \w/m);
  });

  it('generates a page for each linked file and directory, and leaves code unchanged', () => {
    write({
      'docs/a.md':
        '[top](../README.md#x) [f](../deploy) ![p](p.svg) <!-- mark -->`[c](b.md) <!-- c -->`\n```ts run=a/1\n[c](b.md)\n```',
      'docs/b.md': '',
      'docs/p.svg': '',
      'README.md': '[gone](gone.md)',
      'deploy/values.yaml': 'a: 1\n',
    });
    const { pages, pictures } = collectPages(folder, ['docs/a.md']);
    assert.deepEqual(Object.fromEntries(pages), {
      'docs/a.md':
        '[top](./../index.md#x) [f](./../deploy.md) ![p](./p.svg) `[c](b.md) <!-- c -->`\n```ts\n[c](b.md)\n```',
      'index.md': '[gone](gone.md)',
      'deploy.md': '# deploy\n\n* [values.yaml](./deploy/values-yaml.md)\n',
      'deploy/values-yaml.md': '# deploy/values.yaml\n\n```yaml\na: 1\n```\n',
    });
    assert.deepEqual([...pictures], ['docs/p.svg']);
  });

  it('finds links to a missing page, anchor or picture', () => {
    const links = ['/', '../index.html#here', '#own', 'https://example.com/', 'gone.html', '/#gone', '#here'];
    write({
      'index.html': '<h2 id="here">',
      'docs/a.html': `<h2 id="own">${links.map((link) => `<a class="x" href="${link}">`).join('')}<img src="gone.svg">`,
    });
    assert.deepEqual(
      findDeadLinks(folder),
      ['gone.html', '/#gone', '#here', 'gone.svg'].map((link) => `/docs/a.html: ${link}`),
    );
  });

  it('ignores stop words and word endings in a search', () => {
    const { tokenize, processTerm } = miniSearch.options;
    const terms = (text: string): string[] => tokenize(text).flatMap((word) => processTerm(word) ?? []);
    assert.deepEqual(terms('Why are the retained messages retried?'), terms('retain message retry'));
    assert.deepEqual(terms('stopping gracefully'), terms('stop graceful'));
    assert.deepEqual(terms('back up Postgres'), terms('backups PostgreSQL'));
    assert.deepEqual(terms('forgot emails'), terms('forgotten mail'));
    assert.deepEqual(terms('OTA data folders DLQ'), terms('firmware data directories dead letters'));
    assert.deepEqual(terms('createNode()'), [...terms('createnode'), ...terms('create node')]);
  });

  it('excludes the pages for maintainers from the search', () => {
    const unsearched = findUnsearchedPages(readContents(readFileSync('docs/README.md', 'utf8')));
    const pages = ['reference/formats', 'architecture', 'style', 'internals/raft', 'guide/jobs', 'troubleshooting'];
    assert.deepEqual(
      pages.filter((page) => !unsearched.has(`docs/${page}.md`)),
      ['guide/jobs', 'troubleshooting'],
    );
  });

  it('shows angle brackets and braces as text, and uses the same anchors as GitHub @slow', async () => {
    const { createMarkdownRenderer } = await import('vitepress');
    const parser = await createMarkdownRenderer(folder, markdown);
    const html = parser.render('## 1. `a.b` & c\n\nA <name>, {{ one }}, `{{ two }}`, :x: and {id}');
    assert.match(html, /<h2 id="1-ab--c"/);
    const text = html.slice(html.indexOf('<p>'));
    assert.doesNotMatch(text, /\{/);
    assert.equal(
      text.replaceAll('&#123;', '{'),
      '<p>A &lt;name&gt;, {{ one }}, <code>{{ two }}</code>, :x: and {id}</p>\n',
    );
  });

  it('documents the exports with their comments, members and an example from the manual @slow', () => {
    const entries = Object.values(entryPoints).map((path) => path.replace(/^src\/(.*)\.ts$/, '$1.d.cts'));
    write({
      ...Object.fromEntries(entries.map((path) => [path, 'export {};'])),
      'index.d.cts': "export * from './node/node.cjs';",
      'node/node.d.cts': `/** Makes one. */ export declare function createNode(options: object): ClusterNode;
        export interface ClusterNode {
          readonly limits?: {
            /** A size. @defaultValue 3 */ readonly size: 1 | 3;
          };
          /** Ends it. */ stop(): Promise<void>;
        }`,
    });
    const page = apiToPages(readApi(folder, ['README.md'])).get('api/node.md') ?? '';
    assert.match(page, /## createNode\n[^#]*Makes one\.\n\nTypes: \[ClusterNode\]\(\.\/node\.md#clusternode\)/);
    assert.ok(page.includes('* `limits?`: object\n  * `limits.size`: 1 | 3\\\n    A size. Default: 3'), page);
    assert.match(page, /### ClusterNode\.stop\n[^#]*Ends it\.[^#]*```ts\nawait node\.stop\(\);\n```/);
  });
});
