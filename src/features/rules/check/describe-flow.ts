import { isMap, isSeq, type ParsedNode } from 'yaml';
import { simplify } from '../../../config/similar-names.ts';
import { parseYaml } from '../../../config/yaml.ts';
import { countSteps, type Sliced } from '../../../base/time/slices.ts';
import type { RuleSteps } from '../api.ts';
import { flowFields } from '../flow/flow-reader.ts';
import type { FlowBox, RuleFlow } from '../rule-view.ts';
import { findChild, itemsOf, pairsOf, textOf } from '../fields/yaml-nodes.ts';

/**
 * Builds the diagram that the console draws for a rule, from the YAML of a valid rule. Each top-level field becomes a
 * box: first the stages that an event passes in order, such as `where` and `window`, and then the actions, such as `to`
 * or `http`. Some fields contain a list of steps, each with its own action, and these become nested boxes.
 *
 * The second argument has the definitions of all available filters and actions by field name, both built-in and custom.
 * The generator yields regularly, because a rule can have thousands of steps.
 */
export function* describeFlow(text: string, stepDefinitions: RuleSteps): Sliced<RuleFlow> {
  const isSliceFull = countSteps(stepsPerSlice);
  const [document] = parseYaml(text);
  const rule = document?.tree.contents ?? null;
  const actions = flowFields(stepDefinitions).filter((name) => name !== 'retry' && name !== 'onFailure');
  const filters = [...new Set([...Object.keys(stepDefinitions), 'every'])].filter((name) => !actions.includes(name));
  // Builds the box for the YAML value of a field. `kind` is the name of the field, and `id` the path of the box in the
  // rule, such as `steps.2`. If the value is a list of steps, the ids of their boxes begin with the last argument. For
  // a top-level field, all three are the name of the field.
  function* toBox(node: ParsedNode, kind: string, id: string, childPath: string): Sliced<FlowBox> {
    // The built-in filter `everyMs` can also be written as `every`. The box gets the id under which the filter reports,
    // unless a custom step is called `every`.
    const box = {
      id: id === 'every' && !Object.hasOwn(stepDefinitions, id) ? 'everyMs' : id,
      kind,
      line: document?.positionAt(node.range[0]).line ?? 1,
    };
    // These fields contain a list of steps, unless a custom step has taken the name `escalate`.
    return kind === 'steps' || kind === 'parallel' || (kind === 'escalate' && !Object.hasOwn(stepDefinitions, kind))
      ? { ...box, text: '', steps: yield* toStepBoxes(node, childPath) }
      : { ...box, text: toLine(node) };
  }
  const kinds = [...actions, ...filters];
  // Builds the box for one item of a list of steps. Its kind is the first action or filter among its fields, or
  // `select` if it has none. Options such as `if` become text, and `else` and `onFailure` become nested boxes.
  function* toStepBox(item: ParsedNode, id: string): Sliced<FlowBox> {
    const kind = findFields(item, kinds)[0]?.[0] ?? 'select';
    const box = yield* toBox(findChild(item, kind) ?? item, kind, id, `${id}.${kind}`);
    const textOptions = findFields(item, ['name', 'after', 'if', 'forEach', 'retry']).map(([name, node]) => [
      name,
      toLine(node),
    ]);
    const nestedLists: [string, FlowBox[]][] = [];
    for (const [name, node] of findFields(item, ['else', 'onFailure'])) {
      nestedLists.push([name, yield* toStepBoxes(node, `${id}.${name}`)]);
    }
    return { ...box, ...Object.fromEntries(textOptions), ...Object.fromEntries(nestedLists) };
  }
  function* toStepBoxes(list: ParsedNode | undefined, path: string): Sliced<FlowBox[]> {
    const boxes: FlowBox[] = [];
    for (const item of itemsOf(list)) {
      boxes.push(yield* toStepBox(item, `${path}.${boxes.length + 1}`));
      if (isSliceFull()) yield;
    }
    return boxes;
  }
  function* toTopLevelBoxes(names: readonly string[]): Sliced<FlowBox[]> {
    const boxes: FlowBox[] = [];
    for (const [name, node] of findFields(rule, names)) boxes.push(yield* toBox(node, name, name, name));
    return boxes;
  }
  return {
    stages: yield* toTopLevelBoxes([...new Set([...stageFields, ...filters, 'select'])]),
    actions: yield* toTopLevelBoxes(actions),
    onFailure: yield* toStepBoxes(findChild(rule, 'onFailure'), 'onFailure'),
  };
}

const stepsPerSlice = 100;
const stageFields = ['from', 'at', 'total', 'time', 'each', 'with', 'where', 'window', 'aggregate', 'having', 'alarm'];

/**
 * Returns the name and the value of those fields among `names` that a YAML map has, in the order of `names`. Letter
 * case, `_` and `-` are ignored.
 */
function findFields(map: ParsedNode | null, names: readonly string[]): (readonly [string, ParsedNode])[] {
  // Index the fields by their normalized names. The list is reversed, so that the first of two spellings wins.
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
