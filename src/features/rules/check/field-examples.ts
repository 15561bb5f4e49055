import { isMap, isScalar, isSeq, type ParsedNode } from 'yaml';
import { findSpelling } from '../../../config/similar-names.ts';

/** A valid example value for each field of a rule or a step. */
export const fieldExamples: Readonly<Record<string, string>> = {
  name: 'cool',
  from: '/device/boiler/{device}/message/property/report',
  at: "'0 7 * * 1-5'",
  total: '{ byLabel: site, maxAge: 15m, properties: { top: { max: temperature } } }',
  timeZone: 'Europe/Berlin',
  time: 'value.timeMs',
  late: '10s',
  each: 'device',
  with: '{ limit: { map: limits, key: device } }',
  where: 'value.properties.temperature > 30 && device != "test"',
  window: '5m',
  aggregate: '{ mean: { avg: value.properties.temperature }, samples: count }',
  having: 'samples >= 3',
  alarm: '{ raise: value.properties.temperature > 80, for: 30s }',
  escalate: '[{ after: 15m, to: /page/shift }, { after: 1h, to: /page/manager }]',
  every: '5s',
  key: 'device',
  select: `{ temperature: value.properties.temperature, unit: '"C"' }`,
  placement: 'spread',
  to: '/hot/{device}',
  command: "{ product: boiler, device: '{device}', name: fan, input: { on: true } }",
  call: '{ service: stock, method: count, input: { id: device } }',
  http: "{ url: 'https://example.com/boilers/{device}', headers: { authorization: { env: RULE_TOKEN } } }",
  notify: "{ webhook: https://example.com/hook, text: '{device} is hot', every: 15m }",
  stream: 'readings',
  bridge: 'cloud',
  set: '{ map: latest, key: device, value: value.properties }',
  steps: '[{ to: /first }, { delay: 1s }, { to: /second }]',
  parallel: '[{ to: /first }, { to: /second }]',
  retry: '{ attempts: 4, backoff: 1s }',
  onFailure: '[{ to: /failed, select: error }]',
  if: 'value.properties.temperature > 30',
  else: '[{ to: /other }]',
  forEach: 'value.readings',
  delay: '5s',
  optional: 'true',
};

/** A complete example rule, for errors outside of any known field. */
export const ruleExample = "{ name: hot, from: '/room/{device}', where: value.temperature > 30, to: '/hot/{device}' }";

/** Returns the example for the field of a rule or step that contains this file offset. */
export function findExample(node: ParsedNode | null, offset: number): string | undefined {
  if (isSeq(node)) return node.items.map((item) => findExample(item, offset)).find(Boolean);
  if (!isMap(node)) return undefined;
  const pair = node.items.findLast(({ key, value }) => key.range[1] <= offset && offset <= (value ?? key).range[1]);
  const name = isScalar(pair?.key)
    ? findSpelling(String(pair.key.value).replace(/_?ms$/i, ''), Object.keys(fieldExamples))
    : undefined;
  if (pair === undefined || name === undefined) return undefined;
  const inner = ['steps', 'parallel', 'else', 'onFailure', 'escalate'].includes(name)
    ? findExample(pair.value, offset)
    : undefined;
  return inner ?? `${name}: ${fieldExamples[name] ?? ''}`;
}
