import { parsePattern } from '../../../base/topic.ts';

const deviceMessages = [
  ['device', '*', '*', 'message', 'property', 'report'],
  ['device', '*', '*', 'message', 'event', '*'],
];

/** Returns patterns for those reports and events of devices that an edge with these `publish` permissions may send. */
export function toOutboxTopics(publish: readonly string[]): readonly string[] {
  const allowed = publish.flatMap((text) => parsePattern(text));
  const common = allowed.flatMap(({ segments }) => deviceMessages.flatMap((shape) => intersect(segments, shape)));
  return [...new Set(common.map((segments) => `/${segments.join('/')}`))].toSorted();
}

/** Returns patterns for the topics that match both `pattern` and `shape`. `shape` MUST NOT contain `**`. */
function intersect(pattern: readonly string[], shape: readonly string[]): readonly (readonly string[])[] {
  const [[first, ...rest], [fixed, ...restOfShape]] = [pattern, shape];
  if (first === undefined) return fixed === undefined ? [[]] : [];
  const withoutFirst = first === '**' ? intersect(rest, shape) : [];
  if (fixed === undefined) return withoutFirst;
  if (first === '**') return [...withoutFirst, ...intersect(pattern, restOfShape).map((end) => [fixed].concat(end))];
  if (first !== '*' && fixed !== '*' && first !== fixed) return [];
  return intersect(rest, restOfShape).map((end) => [first === '*' ? fixed : first].concat(end));
}
