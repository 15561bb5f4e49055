import assert from 'node:assert/strict';
import { orderHeader } from '../../../../src/features/devices/api/machine/report-order.ts';
import { SimRules, yamlToRules } from '../../../testing/scenarios/rules/sim-rules.ts';
import { nodeSinksOf } from '../../../../src/state/sinks/api/node-sinks-of.ts';
import { withReplication } from '../../../../src/testing/sim-cluster.ts';

const names = ['a', 'b', 'c'];
const topic = '/device/boiler/b1/message/property/report';
const text = `name: r\nfrom: ${topic.replace('b1', '{device}')}\neach: device\nalarm: { raise: value.properties.t > 80 }`;

describe('a report that a device repeats with the same id on a new connection', () => {
  for (const [when, gapMs] of [
    ['together', 0],
    ['one after the other', 1000],
  ] as const) {
    it(`raises its alarm if the latest values have the repetition, and both reach the rule ${when}`, async () => {
      const toReport = (connection: number) => ({
        topic,
        value: { product: 'boiler', device: 'b1', timeMs, properties: { t: 90 } },
        headers: { [orderHeader]: `${connection} ${connection}` },
      });
      const rules = new SimRules(1, names, {
        rules: (clock) => yamlToRules(text, clock),
        node: withReplication(names),
        host: { readReports: async () => [toReport(2)] },
      });
      const { cluster } = rules;
      await rules.start(...names);
      await cluster.pass(6000);
      await rules.awaitStable();
      const timeMs: number = cluster.node('a').parts.clock.wallMs();
      const publisher = nodeSinksOf(cluster.node('a'));
      const keep = async ({ value, headers }: ReturnType<typeof toReport>): Promise<string> =>
        (await publisher.keep(topic, value, { headers, id: 'packet 1' })).kind;

      const first = keep(toReport(1));
      if (gapMs > 0) await cluster.pass(gapMs);
      assert.deepEqual(await cluster.settle(Promise.all([first, keep(toReport(2))])), ['kept', 'kept']);
      await cluster.pass(1000);
      assert.equal(
        names.reduce((sum, name) => sum + (rules.runner(name).stats()[0]?.state?.alarms ?? 0), 0),
        1,
      );
    });
  }
});
