import assert from 'node:assert/strict';
import { once } from 'node:events';
import { connect } from 'node:net';
import { generate } from 'mqtt-packet';
import { eventually } from './process-fixture.ts';
import { RealBrokers } from './real-brokers.ts';

describe('a CONNECT whose client has hung up before the broker reads it', function () {
  this.timeout(60_000);
  const brokers = new RealBrokers();

  it('does not end the connection of that client at another node', async () => {
    const late = await brokers.start();
    const other = await brokers.start({}, { seeds: [late.node.address] });
    await eventually('the brokers know each other', () =>
      [late, other].every(({ node }) => new Set(node.rpc.instances('scalebus.mqtt').map((one) => one.node)).size === 2),
    );
    for (const clientId of ['a', 'b', 'c', 'd', 'e', 'f']) {
      const client = await brokers.connect(other.url, { clientId });
      const socket = connect(Number(new URL(late.url).port), '127.0.0.1');
      await once(socket.end(generate({ cmd: 'connect', clientId })).resume(), 'close');
      // A shared subscription is stored in the slot of the client, which refuses it after a takeover.
      await client.subscribeAsync('$share/g/t');
    }
    assert.deepEqual([other.broker.stats().clients, other.broker.stats().takenOver], [6, 0]);
  });
});
