import { isMap, isSeq, type ParsedNode } from 'yaml';
import { simplify } from '../../../config/similar-names.js';
import { parseYaml } from '../../../config/yaml.js';
import type { RuleSteps } from '../api.js';
import { flowFields } from '../flow/flow-reader.js';
import type { FlowBox, RuleFlow } from '../rule-view.js';
import { findChild, itemsOf, pairsOf, textOf } from '../fields/yaml-nodes.js';

/** The drawing of one correct rule. */
export function describeFlow(text: string, steps: RuleSteps): RuleFlow {
  const [document] = parseYaml(text);
  const rule = document?.tree.contents ?? null;
  const actions = flowFields(steps).filter((name) => name !== 'retry' && name !== 'onFailure');
  const filters = [...new Set([...Object.keys(steps), 'every'])].filter((name) => !actions.includes(name));
  const toBox = (node: ParsedNode, kind: string, id: string, path: string): FlowBox => {
    // The step `everyMs` is also written `every`, unless the program has a step of that name.
    const box = {
      id: id === 'every' && !Object.hasOwn(steps, id) ? 'everyMs' : id,
      kind,
      line: document?.placeAt(node.range[0]).line ?? 1,
    };
    return kind === 'steps' || kind === 'parallel'
      ? { ...box, text: '', steps: toList(node, path) }
      : { ...box, text: toLine(node) };
  };
  const toStep = (item: ParsedNode, id: string): FlowBox => {
    const kind = [...actions, ...filters].find((name) => findChild(item, name) !== undefined) ?? 'select';
    return {
      ...toBox(findChild(item, kind) ?? item, kind, id, `${id}.${kind}`),
      ...Object.fromEntries(
        present(item, ['name', 'if', 'forEach', 'retry']).map(([name, node]) => [name, toLine(node)]),
      ),
      ...Object.fromEntries(
        present(item, ['else', 'onFailure']).map(([name, node]) => [name, toList(node, `${id}.${name}`)]),
      ),
    };
  };
  const toList = (list: ParsedNode | undefined, path: string): FlowBox[] =>
    itemsOf(list).map((item, index) => toStep(item, `${path}.${index + 1}`));
  const toBoxes = (names: readonly string[]): FlowBox[] =>
    present(rule, names).map(([name, node]) => toBox(node, name, name, name));
  return {
    stages: toBoxes([...new Set([...stages, ...filters, 'select'])]),
    actions: toBoxes(actions),
    onFailure: toList(findChild(rule, 'onFailure'), 'onFailure'),
  };
}

const stages = ['from', 'at', 'time', 'each', 'with', 'where', 'window', 'aggregate', 'having', 'alarm'];

function present(map: ParsedNode | null, names: readonly string[]): (readonly [string, ParsedNode])[] {
  return names.flatMap((name) => {
    const node = findChild(map, name);
    return node === undefined ? [] : [[name, node] as const];
  });
}

function toLine(node: ParsedNode): string {
  const line = isMap(node) ? toText(node).slice(2, -2) : toText(node);
  return line.replaceAll(/\s+/g, ' ').trim().slice(0, 200);
}

/** More people see a drawing than the file, so it leaves out what may be secret. */
function toText(node: ParsedNode): string {
  if (isSeq(node)) return `[${node.items.map((item) => toText(item)).join(', ')}]`;
  if (!isMap(node)) return textOf(node).replace(/^(https?:\/\/[^/?]+).+/is, '$1/…');
  const fields = pairsOf(node).map(
    ([name, value]) => `${name}: ${/^(?:password|headers|tls)$/.test(simplify(name)) ? '…' : toText(value)}`,
  );
  return `{ ${fields.join(', ')} }`;
}
