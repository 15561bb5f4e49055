import assert from 'node:assert/strict';
import { type LogFields, silentLogger } from '../../../src/base/logger.ts';
import { clientToLines } from '../../../src/features/broker/commands/client-lines.ts';
import { brokerContract } from '../../../src/features/broker/operations.ts';
import type { BrokerLimits } from '../../../src/features/broker/options.ts';
import { SimBrokers } from '../../testing/scenarios/broker/sim-brokers.ts';
import { collect } from '../devices/directory/fleet-fixture.ts';
import { connect, numbers, publish } from './cluster-fixture.ts';

async function start(limits: BrokerLimits): Promise<{ brokers: SimBrokers; lines: LogFields[] }> {
  const lines: LogFields[] = [];
  const logger = { ...silentLogger, warn: (_text: string, fields: LogFields = {}) => void lines.push(fields) };
  const brokers = await new SimBrokers(1, ['a', 'b'], limits, { logger }).startAll();
  await brokers.cluster.pass(6000);
  lines.length = 0;
  return { brokers, lines };
}

describe('what a broker drops or refuses', () => {
  it('is logged once a minute with its client, and shown by client info on any node', async () => {
    const { brokers, lines } = await start({ queueMax: 2, subscriptionsMax: 1 });
    const { cluster } = brokers;
    const node = brokers.placeOf('slow').owner === 'a' ? 'b' : 'a';
    (await connect(brokers, node, { clientId: 'slow', filters: ['news', 'more'] })).drop();
    await publish(brokers, 'a', 'news', numbers(5));
    assert.deepEqual(
      lines.map(({ clientId, topic }) => [clientId, topic]),
      [
        ['slow', 'more'],
        ['slow', 'news'],
      ],
    );
    const [shown] = await cluster.settle(collect(cluster.node('a').rpc.client(brokerContract).clients('slow')));
    assert.ok(shown !== undefined);
    assert.match(
      clientToLines(shown).join('\n'),
      new RegExp(
        `filtersRefused 1 on ${node}, .* for more: .*subscriptionsMax.*\\n  droppedFull 3 on .* for news: .*queueMax`,
      ),
    );
  });

  it("includes a direct message for an absent client, and a program's topic that is invalid in MQTT", async () => {
    const { brokers, lines } = await start({});
    await publish(brokers, 'a', '$p2p/absent', ['hello']);
    brokers.cluster.node('a').bus.publish('/mqtt/a%2Fb', 1);
    await brokers.cluster.pass(100);
    assert.deepEqual(
      lines.map(({ clientId, topic }) => [clientId, topic]),
      [
        ['absent', '$p2p/absent'],
        [undefined, '/mqtt/a%2Fb'],
      ],
    );
  });
});
