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
import { countSteps, type Sliced } from '../base/time/slices.ts';
import { byOffset } from './yaml-chunked-composer.ts';

/**
 * The results of a single walk over a parsed YAML document. `YamlDocument` uses them to read values and report errors,
 * without walking the tree again.
 */
export interface YamlSurvey {
  /** All scalars that are not keys. */
  readonly values: readonly Scalar[];
  /** The scalars with the tag `!file`. */
  readonly files: readonly Scalar[];
  /**
   * Offset of the first value that was lost because YAML read it as an alias, an anchor or a tag, as in `*secret`,
   * `&secret` or `!secret`.
   */
  readonly lostValueOffset: number | undefined;
}

type AnchorTarget = Scalar | YAMLMap | YAMLSeq;

const nodesPerSlice = 10_000;
const repeatedKeysMax = 1000;

/**
 * Walks a tree once. It also adds duplicate keys to `tree.errors`, and binds each alias to its anchor, because the
 * library would search the whole document for each key and each alias.
 */
export function* surveyYaml(tree: Document.Parsed): Sliced<YamlSurvey> {
  const [values, files, lostValueOffsets, duplicateKeyOffsets]: [Scalar[], Scalar[], number[], number[]] = [
    [],
    [],
    [],
    [],
  ];
  const anchors = new Map<string, AnchorTarget>();
  const ancestors = new Set<AnchorTarget>();
  const isSliceOver = countSteps(nodesPerSlice);
  const visitLeaf = (node: unknown, isKey: boolean): void => {
    if (isAlias(node)) {
      const target = anchors.get(node.source);
      // An alias without an anchor, or inside its own anchor, was probably meant as a string that begins with `*`.
      if (target === undefined || ancestors.has(target)) lostValueOffsets.push(startOf(node));
      bindAlias(node, target);
    } else if (isScalar(node)) {
      const { type, source, tag, anchor } = node;
      if (anchor !== undefined) anchors.set(anchor, node);
      // A tag or anchor without a value was probably meant as a string that begins with `!` or `&`.
      if (type === 'PLAIN' && source === '' && (tag ?? anchor) !== undefined) lostValueOffsets.push(startOf(node));
      if (tag === '!file') files.push(node);
      if (!isKey) values.push(node);
    }
  };
  function* walk(node: YAMLMap | YAMLSeq): Sliced<void> {
    if (node.anchor !== undefined) anchors.set(node.anchor, node);
    ancestors.add(node);
    const keys = isMap(node) ? new Set<unknown>() : undefined;
    for (const item of node.items) {
      const [key, value] = isPair(item) ? [item.key, item.value] : [undefined, item];
      if (isScalar(key) && keys?.has(key.value) === true) duplicateKeyOffsets.push(startOf(key));
      if (isScalar(key)) keys?.add(key.value);
      if (isCollection(key)) yield* walk(key);
      else visitLeaf(key, true);
      if (isCollection(value)) yield* walk(value);
      else visitLeaf(value, false);
      if (isSliceOver()) yield;
    }
    ancestors.delete(node);
  }
  if (isCollection(tree.contents)) yield* walk(tree.contents);
  else visitLeaf(tree.contents, false);
  for (const offset of duplicateKeyOffsets.slice(0, repeatedKeysMax)) {
    tree.errors.push(new YAMLParseError([offset, offset + 1], 'DUPLICATE_KEY', 'Map keys must be unique'));
  }
  if (duplicateKeyOffsets.length > 0) tree.errors.sort(byOffset);
  return { values, files, lostValueOffset: lostValueOffsets[0] };
}

/**
 * Makes an alias resolve to `target` without a search. With a context it still calls the library's method, which also
 * counts the uses of the anchor.
 */
function bindAlias(alias: Alias, target: AnchorTarget | undefined): void {
  const aliasResolveCache = target === undefined ? [] : [target];
  alias.resolve = (tree, context) =>
    context === undefined ? target : Alias.prototype.resolve.call(alias, tree, { ...context, aliasResolveCache });
}

function startOf({ range }: Alias | Scalar): number {
  return range?.[0] ?? 0;
}
