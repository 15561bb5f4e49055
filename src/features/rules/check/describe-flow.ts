import { isMap, isSeq, type ParsedNode } from 'yaml';
import { simplify } from '../../../config/similar-names.js';
import { parseYaml } from '../../../config/yaml.js';
import { countSteps, type Sliced } from '../../../base/time/slices.js';
import type { RuleSteps } from '../api.js';
import { flowFields } from '../flow/flow-reader.js';
import type { FlowBox, RuleFlow } from '../rule-view.js';
import { findChild, itemsOf, pairsOf, textOf } from '../fields/yaml-nodes.js';

/**
 * Builds the diagram that the console draws for a rule, from the YAML of a valid rule. Each field becomes a box: first
 * the stages that an event passes in order, such as `where` and `window`, and then the actions. `steps` has the
 * available filters and actions by name. It yields regularly, because a rule can have thousands of steps.
 */
export function* describeFlow(text: string, steps: RuleSteps): Sliced<RuleFlow> {
  const isSliceFull = countSteps(stepsPerSlice);
  const [document] = parseYaml(text);
  const rule = document?.tree.contents ?? null;
  const actions = flowFields(steps).filter((name) => name !== 'retry' && name !== 'onFailure');
  const filters = [...new Set([...Object.keys(steps), 'every'])].filter((name) => !actions.includes(name));
  function* toBox(node: ParsedNode, kind: string, id: string, path: string): Sliced<FlowBox> {
    // The step `everyMs` can also be written as `every`, unless the program has a custom step of that name.
    const box = {
      id: id === 'every' && !Object.hasOwn(steps, id) ? 'everyMs' : id,
      kind,
      line: document?.placeAt(node.range[0]).line ?? 1,
    };
    return kind === 'steps' || kind === 'parallel' || (kind === 'escalate' && !Object.hasOwn(steps, kind))
      ? { ...box, text: '', steps: yield* toList(node, path) }
      : { ...box, text: toLine(node) };
  }
  const kinds = [...actions, ...filters];
  // Builds the box for one item of a list of steps. An item without an action or filter is a `select`.
  function* toStep(item: ParsedNode, id: string): Sliced<FlowBox> {
    const kind = findFields(item, kinds)[0]?.[0] ?? 'select';
    const box = yield* toBox(findChild(item, kind) ?? item, kind, id, `${id}.${kind}`);
    const lines = findFields(item, ['name', 'after', 'if', 'forEach', 'retry']).map(([name, node]) => [
      name,
      toLine(node),
    ]);
    const lists: [string, FlowBox[]][] = [];
    for (const [name, node] of findFields(item, ['else', 'onFailure'])) {
      lists.push([name, yield* toList(node, `${id}.${name}`)]);
    }
    return { ...box, ...Object.fromEntries(lines), ...Object.fromEntries(lists) };
  }
  function* toList(list: ParsedNode | undefined, path: string): Sliced<FlowBox[]> {
    const boxes: FlowBox[] = [];
    for (const item of itemsOf(list)) {
      boxes.push(yield* toStep(item, `${path}.${boxes.length + 1}`));
      if (isSliceFull()) yield;
    }
    return boxes;
  }
  function* toBoxes(names: readonly string[]): Sliced<FlowBox[]> {
    const boxes: FlowBox[] = [];
    for (const [name, node] of findFields(rule, names)) boxes.push(yield* toBox(node, name, name, name));
    return boxes;
  }
  return {
    stages: yield* toBoxes([...new Set([...stages, ...filters, 'select'])]),
    actions: yield* toBoxes(actions),
    onFailure: yield* toList(findChild(rule, 'onFailure'), 'onFailure'),
  };
}

const stepsPerSlice = 100;
const stages = ['from', 'at', 'total', 'time', 'each', 'with', 'where', 'window', 'aggregate', 'having', 'alarm'];

function findFields(map: ParsedNode | null, names: readonly string[]): (readonly [string, ParsedNode])[] {
  // A rule can have thousands of steps, so each name is normalized only once. The first of two spellings wins.
  const byName = new Map(
    pairsOf(map)
      .toReversed()
      .map(([name, node]) => [simplify(name), node]),
  );
  return names.flatMap((name) => {
    const node = byName.get(simplify(name));
    return node === undefined ? [] : [[name, node] as const];
  });
}

function toLine(node: ParsedNode): string {
  // Strip the outer braces of a map.
  const line = isMap(node) ? toText(node).slice(2, -2) : toText(node);
  return line.replaceAll(/\s+/g, ' ').trim().slice(0, 200);
}

/** Formats a value and masks what may be secret, because more users can see the diagram than the rule's source. */
function toText(node: ParsedNode): string {
  if (isSeq(node)) return `[${node.items.map((item) => toText(item)).join(', ')}]`;
  if (!isMap(node)) return textOf(node).replace(/^(https?:\/\/[^/?]+).+/is, '$1/…');
  const fields = pairsOf(node).map(
    ([name, value]) => `${name}: ${/^(?:password|headers|tls)$/.test(simplify(name)) ? '…' : toText(value)}`,
  );
  return `{ ${fields.join(', ')} }`;
}
