/**
 * Warns about a common mistake in rules. Without the field `time`, a rule dates each event by its arrival. If devices
 * send their own timestamps, late readings then produce other windows and alarms than the history shows.
 */
import type { ParsedNode } from 'yaml';
import { parseYaml } from '../../../config/yaml.ts';
import { segmentToText } from '../../../base/topic.ts';
import { findChild, itemsOf, textOf } from '../fields/yaml-nodes.ts';

/**
 * Takes the YAML of a rule. If its results depend on time and it uses the arrival time of events, returns the products
 * whose messages it reads. `*` stands for all products.
 */
export function listArrivalProducts(text: string): readonly string[] {
  const rule = [...parseYaml(text)][0]?.tree.contents;
  const find = (name: string): ParsedNode | undefined => findChild(rule, name);
  const usesTime = (findChild(find('alarm'), 'raise') ?? find('window')) !== undefined || text.includes('elapsedMs');
  // A rule with `total`, which aggregates over many devices, cannot have the field `time`, so the advice would not
  // apply.
  if (!usesTime || (find('time') ?? find('total')) !== undefined) return [];
  return itemsOf(find('from')).flatMap((node) => {
    const [, product] = /^\/?device\/([^/]+)\/(?:\*\*|[^/]+\/(?:message\/|\*\*))/.exec(textOf(node)) ?? [];
    if (product === undefined) return [];
    return /[*{]/.test(product) ? '*' : segmentToText(product);
  });
}

/**
 * Returns a warning if a rule uses the arrival time for readings that have their own timestamps. `products` comes from
 * `listArrivalProducts`. `productsWithTimestamps` contains `*` if a protocol
 * profile, which converts the messages of devices, supplies timestamps for any product.
 */
export function findArrivalWarning(
  products: readonly string[],
  productsWithTimestamps: ReadonlySet<string>,
): string | undefined {
  const product = [...productsWithTimestamps].find(
    (name) => name !== '*' && (products.includes('*') || products.includes(name)),
  );
  if (products.length === 0 || (product === undefined && !productsWithTimestamps.has('*'))) return undefined;
  const readings = product === undefined ? 'readings that come through a profile' : `the readings of ${product}`;
  return (
    `${readings} have their own time, but the running rule uses their arrival, so for late ones its results differ from ` +
    'the history and from rule try --from. Add "time: value.timeMs", which resets its state once'
  );
}
