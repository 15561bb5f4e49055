import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { readMetrics } from '../../scripts/monitoring.ts';
import { readMetricDeclarations } from '../../scripts/reference/metric-tables.ts';
import { listSourceFiles } from '../../scripts/reference/source-files.ts';

/** A metric, the type that has the values of one of its labels, and the members of that type that are no such value. */
const valueTypes = [
  ['link_events_total', 'LinkCount', ''],
  ['table_events_total', 'TableCounts', ''],
  ['strangers_dropped_total', 'UnauthenticatedDropReason', ''],
  ['bus_faults_total', 'BusFaultKind', ''],
  ['stream_index_forgotten_total', 'IndexKind', ''],
  ['objects_events_total', 'ObjectCounts', ''],
  ['registry_state', 'RegistryState', ''],
  ['devices_events_total', 'DirectoryEvent', ''],
  ['gateway_events_total', 'GatewayCounters', 'devices commandsPending'],
  ['network_events_total', 'MqttCounters', 'connections clients'],
  ['rule_events_total', 'RuleCounters', 'out'],
  ['bridge_messages', 'BridgeCounters', 'dropped'],
  ['bridge_dropped', 'BridgeDropReason', ''],
  ['bridge_received_total', 'BridgeReceiveCounters', ''],
  [
    'mqtt_events_total',
    'BrokerCounters',
    'clients sessions sessionsAway subscriptions retained retainedBytes delayed delayedBytes',
  ],
] as const;

describe('the metrics reference', () => {
  const source = listSourceFiles('src')
    .map((path) => readFileSync(path, 'utf8'))
    .join('\n');
  const rows = readMetrics(readFileSync('docs/reference/metrics.md', 'utf8'));
  const names = rows.map(({ name }) => name).toSorted();
  const declarations = readMetricDeclarations('src');

  it('has a row for each series that the source names, and no other', () => {
    const literal = Array.from(source.matchAll(/'(scalebus_[a-z_]+)'/g), ([, name = '']) => name);
    assert.deepEqual(names, [...new Set(literal)].toSorted());
  });

  it('has one declaration for each row', () => {
    assert.deepEqual(declarations.map(({ name }) => name).toSorted(), names);
  });

  it('uses name suffixes that match the kind of each metric', () => {
    for (const { name, kind } of declarations) {
      assert.equal(kind === 'counter', name.endsWith('_total'), name);
      assert.equal(kind === 'histogram', name.endsWith('_duration_seconds'), name);
    }
  });

  it('covers every series, because none is created without a declaration', () => {
    assert.equal(/\.(?:counter|gauge|histogram)\(\s*['`].*/.exec(source)?.[0], undefined);
  });

  for (const [metric, type, others] of valueTypes) {
    it(`names each value of ${type} in the row of ${metric}`, () => {
      const union = new RegExp(`^export type ${type} =([^;]*);`, 'm').exec(source)?.[1];
      const fields = new RegExp(`^export interface ${type} \\{([^]*?)^\\}`, 'm').exec(source)?.[1];
      const values = union?.match(/(?<=')[\w-]+(?=')/g) ?? fields?.match(/(?<=^ {2}(?:readonly )?)\w+(?=\??:)/gm) ?? [];
      assert.ok(values.length > 1, `the source has no ${type}`);
      const description = rows.find(({ name }) => name === `scalebus_${metric}`)?.description ?? '';
      const missing = values.filter((one) => !others.split(' ').includes(one) && !description.includes(`\`${one}\``));
      assert.deepEqual(missing, []);
    });
  }
});
