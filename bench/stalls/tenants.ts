/** A tenant with many rules sends a burst that is within its rate. */
import assert from 'node:assert/strict';
import { setTimeout as pause } from 'node:timers/promises';
import { askApi, key, type MeasuredNode, type Rig, startBroker } from './rig.ts';

export async function tenants(rig: Rig, node: MeasuredNode): Promise<void> {
  const connect = await startBroker(node);
  const apply = (documents: readonly object[]): Promise<string> =>
    askApi(node, 'resources/apply', { text: documents.map((one) => JSON.stringify(one)).join('\n---\n') });
  const filters = (length: number, from: string): object[] =>
    rig.list(length, (at) => ({ from, where: `topic == "/${at}"`, to: '/out' }));
  const chain = [...rig.list(75, () => ({ from: '/mqtt/in', to: '/next' })), ...filters(75, '/next')];
  const cases = [
    ['1,000 messages for 150 rules of a tenant', filters(150, '/mqtt/in'), 1000],
    ['100 messages for 75 rules that feed 75 others', chain, 100],
  ] as const;
  for (const [index, [name, rules, messages]] of cases.entries()) {
    const tenant = `t${index}`;
    await apply([
      { kind: 'tenant', name: tenant, quotas: { messagesPerSecondMax: 2000 } },
      { kind: 'account', name: 'fleet', tenant, key, publish: ['/**'] },
      ...rules.map((rule, at) => ({ kind: 'rule', name: `r${at}`, tenant, ...rule })),
    ]);
    const end = performance.now() + 60_000;
    while ((await askApi(node, 'rules?limit=500')).split(`"name":"tenant--${tenant}.`).length <= rules.length) {
      assert.ok(performance.now() < end, 'the rules have not started');
      await pause(100);
    }
    const sender = await connect({ username: `fleet@${tenant}` });
    await rig.awaitQuiet();
    await rig.measure(name, async () => {
      await Promise.all(rig.list(messages, () => sender.publishAsync('in', '{"temperature":20}')));
      await sender.publishAsync('end', '', { qos: 1 });
    });
    await sender.endAsync();
  }
}
