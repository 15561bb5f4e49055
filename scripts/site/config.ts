/** The configuration of VitePress. */
import { readFileSync } from 'node:fs';
import type { DefaultTheme, UserConfig } from 'vitepress';
import { findUnsearchedPages, readContents } from './contents.ts';
import { markdown } from './markdown.ts';
import { toPagePath } from './pages.ts';
import { miniSearch } from './search.ts';

const contents = readContents(readFileSync('docs/README.md', 'utf8'));
const aboutPages = new Map(contents.flatMap(({ pages }) => pages.map(({ path, about }) => [toPagePath(path), about])));
const unsearched = findUnsearchedPages(contents);

/** `scripts/site.ts` writes the folder that it applies to. */
export const config: UserConfig<DefaultTheme.Config> = {
  title: 'scalebus',
  description: 'A cluster runtime for Node.js and TypeScript',
  outDir: '../dist',
  srcExclude: ['public/**'],
  // findDeadLinks reports them all at once, with the anchors.
  ignoreDeadLinks: true,
  metaChunk: true,
  head: [['link', { rel: 'icon', href: 'data:,' }]],
  markdown,
  // The index of the search is one large file, which a browser loads at the first search.
  vite: { build: { chunkSizeWarningLimit: 4000 } },
  themeConfig: {
    nav: [
      { text: 'Manual', link: '/docs/', activeMatch: '^/docs/' },
      { text: 'API', link: '/api/', activeMatch: '^/api/' },
      { text: 'Benchmarks', link: '/bench/' },
      { text: 'Changelog', link: '/CHANGELOG' },
    ],
    sidebar: contents.map(({ title, pages }, at) => ({
      text: title,
      collapsed: at > 0,
      items: pages.map((page) => ({ text: page.title, link: `/${toPagePath(page.path).replace(/index\.md$/, '')}` })),
    })),
    outline: [2, 3],
    search: {
      provider: 'local',
      options: {
        detailedView: true,
        miniSearch,
        // What the index says about a page counts as part of its introduction.
        _render: (text, env, parser) =>
          unsearched.has(env.relativePath)
            ? ''
            : parser.render(
                text.replace('\n', () => `\n\n${aboutPages.get(env.relativePath) ?? ''}\n`),
                env,
              ),
      },
    },
  },
};
