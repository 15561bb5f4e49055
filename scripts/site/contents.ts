/** docs/README.md is the one list of the pages. The sidebar and llms.txt follow from it. */
import { posix } from 'node:path';
import { apiTopics, topicToPath } from './api-topics.ts';
import { toPagePath } from './pages.ts';

/** One item of the list. */
export interface ListedPage {
  readonly title: string;
  /** From the top of the checkout. */
  readonly path: string;
  readonly about: string;
}

/** The items below one heading. */
export interface Chapter {
  readonly title: string;
  readonly pages: readonly ListedPage[];
}

/** Reads the items `* [Title](page.md): what it has` below each `##`. The API comes before the last chapter, which is for maintainers. */
export function readContents(index: string): Chapter[] {
  const chapters = index
    .split(/^## /m)
    .slice(1)
    .map((part) => ({
      title: part.slice(0, part.indexOf('\n')),
      pages: [...part.matchAll(/^\* \[(.+?)\]\((.+?)\)(?:: (.+))?$/gm)].map(
        ([, title = '', link = '', about = '']) => ({
          title,
          path: posix.join('docs', link),
          about,
        }),
      ),
    }));
  const pages = apiTopics.map((topic) => ({ title: topic.title, path: topicToPath(topic), about: '' }));
  return chapters.toSpliced(-1, 0, {
    title: 'API',
    pages: [{ title: 'All exports', path: 'api/index.md', about: '' }, ...pages],
  });
}

/** The pages that the search skips: the last chapter, which is for maintainers, and the two indexes, which would match every query. */
export function findUnsearchedPages(contents: readonly Chapter[]): Set<string> {
  const forMaintainers = contents.at(-1)?.pages ?? [];
  return new Set(['docs/index.md', 'api/index.md', ...forMaintainers.map(({ path }) => toPagePath(path))]);
}

/** The index for language models, in the format of llmstxt.org. */
export function contentsToLlmsText(contents: readonly Chapter[]): string {
  const chapters = contents.map(({ title, pages }) => [`## ${title}`, '', ...pages.map(pageToItem)].join('\n'));
  const summary =
    '> A cluster runtime for Node.js and TypeScript: SWIM gossip, RPC over RSocket, an event bus with RxJS, replicated streams, a Raft registry, and an MQTT broker with devices and rules.';
  return `${['# scalebus', summary, 'Begin with [the README](index.md).', ...chapters].join('\n\n')}\n`;
}

function pageToItem({ title, path, about }: ListedPage): string {
  return `- [${title}](${toPagePath(path)})${about === '' ? '' : `: ${about}`}`;
}
