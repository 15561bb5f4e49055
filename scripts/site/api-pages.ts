/** Writes the reference of the API as Markdown: a page for each topic, and an index. */
import { headingToAnchor } from '../../test/docs/links.ts';
import { apiTopics, findTopic, topicToPath } from './api-topics.ts';
import type { Declared, Export, Property } from './api.ts';
import { toPagePath } from './pages.ts';

/** The address of each export by its name. */
type Addresses = ReadonlyMap<string, string>;

const introduction = `# API

These pages are made from the TypeScript declarations of the package, so they say what your editor says. Their examples are taken from the tested
programs of [the manual](../docs/index.md).

Begin with [createNode](./node.md#createnode). It returns a [ClusterNode](./node.md#clusternode), whose properties lead to the bus, calls, streams and all other parts.`;

/** Returns the text of each page by its path in the site. */
export function apiToPages(exports: readonly Export[]): Map<string, string> {
  const topics = apiTopics.map((topic) => {
    const own = exports.filter(({ file }) => findTopic(file) === topic);
    return { topic, own: own.toSorted((a, b) => rankOf(a) - rankOf(b) || a.name.localeCompare(b.name, 'en')) };
  });
  const places = topics.map(({ topic, own }) => placeExports(`./${topic.name}.md`, own));
  // Where two entry points have the same name, the page's own export wins, and then that of the earlier topic.
  const everywhere = places.flat().toReversed();
  const pages = topics.map(({ topic, own }, at) => {
    const addresses = new Map([...everywhere, ...(places[at] ?? [])]);
    const sections = own.map((one) => exportToText(one, addresses));
    return [topicToPath(topic), [`# API: ${topic.title}`, ...sections].join('\n\n')] as const;
  });
  const lists = topics.map(({ topic }, at) => {
    const links = (places[at] ?? []).map(([name, address]) => `[${name}](${address})`);
    return `## ${topic.title}\n\n${links.join(' · ')}`;
  });
  return new Map([['api/index.md', [introduction, ...lists].join('\n\n')], ...pages]);
}

/** What the manual shows comes first, in its order. Other functions and classes follow, then what has methods, then plain data. */
function rankOf({ isValue, isDeprecated, example, methods }: Export): number {
  const last = 1_000_000;
  if (isDeprecated) return last;
  const unshown = last - (isValue ? 3 : 1 + Math.min(methods.length, 1));
  return Math.min(unshown, example?.order ?? last, ...methods.map((one) => one.example?.order ?? last));
}

/** Names that differ only in their case get numbered anchors. */
function placeExports(page: string, exports: readonly Export[]): [name: string, address: string][] {
  const counts = new Map<string, number>();
  const place = (name: string): string => {
    const anchor = headingToAnchor(name);
    const count = counts.get(anchor) ?? 0;
    counts.set(anchor, count + 1);
    return `${page}#${anchor}${count === 0 ? '' : `-${count}`}`;
  };
  return exports.map(({ name, methods }) => {
    const address = place(name);
    for (const method of methods) place(method.name);
    return [name, address];
  });
}

function exportToText(one: Export, addresses: Addresses): string {
  const items = one.properties.map((property) => propertyToItem(property, addresses));
  return [
    `## ${one.name}`,
    `From ${one.entries.map((entry) => `\`${entry}\``).join(', ')}`,
    declaredToText(one, addresses),
    ...(items.length === 0 ? [] : [items.join('\n')]),
    ...one.methods.map((method) => `### ${method.name}\n\n${declaredToText(method, addresses)}`),
  ].join('\n\n');
}

function declaredToText({ name, signature, doc, example }: Declared, addresses: Addresses): string {
  const types = [...new Set(signature.match(/\b[A-Z]\w+/g))].filter((type) => type !== name && addresses.has(type));
  const parts = [
    signature === '' ? '' : toBlock(signature),
    doc,
    types.length === 0 ? '' : `Types: ${linkTypes(types.join(', '), addresses)}`,
    example === undefined
      ? ''
      : `Example, from [the manual](../${toPagePath(example.page)}):\n\n${toBlock(example.code)}`,
  ];
  return parts.filter((part) => part !== '').join('\n\n');
}

function propertyToItem({ name, type, doc }: Property, addresses: Addresses): string {
  const shown = linkTypes(type.replaceAll(/[\\[\]_*`<]/g, String.raw`\$&`), addresses);
  const indent = name.includes('.') ? '  ' : '';
  const meaning = doc === '' ? '' : `\\\n${indent}  ${doc.replaceAll(/\s+/g, ' ')}`;
  return `${indent}* \`${name}\`: ${shown}${meaning}`;
}

function linkTypes(text: string, addresses: Addresses): string {
  return text.replaceAll(/\b[A-Z]\w+/g, (name) => (addresses.has(name) ? `[${name}](${addresses.get(name)})` : name));
}

function toBlock(code: string): string {
  return `\`\`\`ts\n${code}\n\`\`\``;
}
