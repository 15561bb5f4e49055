import {
  Alias,
  type Document,
  isAlias,
  isCollection,
  isMap,
  isPair,
  isScalar,
  type Scalar,
  type YAMLMap,
  YAMLParseError,
  type YAMLSeq,
} from 'yaml';
import { countSteps, type Sliced } from '../base/time/slices.js';
import { byOffset } from './yaml-pieces.js';

/** What one walk through a tree finds, so that no reader needs another one. */
export interface YamlSurvey {
  /** All scalars that are no keys. */
  readonly values: readonly Scalar[];
  /** The scalars with the tag `!file`. */
  readonly files: readonly Scalar[];
  /** YAML reads `*secret`, `&secret` and `!secret` as marks without a value. This is the offset of the first one. */
  readonly lostAt: number | undefined;
}

type Target = Scalar | YAMLMap | YAMLSeq;

const nodesPerSlice = 10_000;
const repeatedKeysMax = 1000;

/** Also adds repeated keys to the errors, and ties each alias to its anchor. The library would search the whole document for each key and each alias. */
export function* surveyYaml(tree: Document.Parsed): Sliced<YamlSurvey> {
  const [values, files, lost, repeated]: [Scalar[], Scalar[], number[], number[]] = [[], [], [], []];
  const anchors = new Map<string, Target>();
  const around = new Set<Target>();
  const isFull = countSteps(nodesPerSlice);
  const seeLeaf = (node: unknown, isKey: boolean): void => {
    if (isAlias(node)) {
      const target = anchors.get(node.source);
      if (target === undefined || around.has(target)) lost.push(startOf(node));
      tie(node, target);
    } else if (isScalar(node)) {
      const { type, source, tag, anchor } = node;
      if (anchor !== undefined) anchors.set(anchor, node);
      if (type === 'PLAIN' && source === '' && (tag ?? anchor) !== undefined) lost.push(startOf(node));
      if (tag === '!file') files.push(node);
      if (!isKey) values.push(node);
    }
  };
  function* walk(node: YAMLMap | YAMLSeq): Sliced<void> {
    if (node.anchor !== undefined) anchors.set(node.anchor, node);
    around.add(node);
    const keys = isMap(node) ? new Set<unknown>() : undefined;
    for (const item of node.items) {
      const [key, value] = isPair(item) ? [item.key, item.value] : [undefined, item];
      if (isScalar(key) && keys?.has(key.value) === true) repeated.push(startOf(key));
      if (isScalar(key)) keys?.add(key.value);
      if (isCollection(key)) yield* walk(key);
      else seeLeaf(key, true);
      if (isCollection(value)) yield* walk(value);
      else seeLeaf(value, false);
      if (isFull()) yield;
    }
    around.delete(node);
  }
  if (isCollection(tree.contents)) yield* walk(tree.contents);
  else seeLeaf(tree.contents, false);
  for (const offset of repeated.slice(0, repeatedKeysMax)) {
    tree.errors.push(new YAMLParseError([offset, offset + 1], 'DUPLICATE_KEY', 'Map keys must be unique'));
  }
  if (repeated.length > 0) tree.errors.sort(byOffset);
  return { values, files, lostAt: lost[0] };
}

/** With a context, the method of the library also counts the uses of the anchor. */
function tie(alias: Alias, target: Target | undefined): void {
  const aliasResolveCache = target === undefined ? [] : [target];
  alias.resolve = (tree, context) =>
    context === undefined ? target : Alias.prototype.resolve.call(alias, tree, { ...context, aliasResolveCache });
}

function startOf({ range }: Alias | Scalar): number {
  return range?.[0] ?? 0;
}
