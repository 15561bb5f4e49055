import assert from 'node:assert/strict';
import { ClusterError } from '../../../src/base/errors.ts';
import { BrokerFixture, message } from './broker-fixture.ts';
import { connect, startBrokers } from './cluster-fixture.ts';

/** A broker whose program fails until `state.isDown` is false. */
async function withProgram(): Promise<{ fixture: BrokerFixture; state: { isDown: boolean; handled: number } }> {
  const fixture = await new BrokerFixture({ confirm: 'handled', resendMaxMs: 20_000 }).start();
  const state = { isDown: true, handled: 0 };
  fixture.bus.subscribe('/mqtt/t', () => {
    if (state.isDown) throw new Error('the disk is full');
    state.handled += 1;
  });
  return { fixture, state };
}

function refuse(): never {
  throw new ClusterError('too-large', 'the record is too large');
}

/** The acknowledgements that a new connection gets for one message. */
async function tryOnce(fixture: BrokerFixture, version: 4 | 5, packet = message('t', 'x', 1)): Promise<string[]> {
  const client = await fixture.connect('p', { protocolVersion: version });
  const answers = (await client.say(packet)).filter((answer) => answer.startsWith('pub'));
  assert.equal(client.closed, answers.length === 0);
  return answers;
}

describe('an MQTT message that must be handled', function handled() {
  this.timeout(120_000);

  for (const [qos, answer] of [
    [1, 'puback'],
    [2, 'pubrec'],
  ] as const) {
    it(`is acknowledged in version 4 at QoS ${qos} only when its program works again`, async () => {
      const { fixture, state } = await withProgram();
      assert.deepEqual(await tryOnce(fixture, 4, message('t', 'x', qos)), []);
      state.isDown = false;
      const answers = await tryOnce(fixture, 4, message('t', 'x', qos));
      assert.deepEqual([answers, state.handled], [[`${answer} 1 0x0`], 1]);
    });

    it(`is refused immediately in version 5 at QoS ${qos} if its program fails`, async () => {
      const { fixture } = await withProgram();
      assert.deepEqual(await tryOnce(fixture, 5, message('t', 'x', qos)), [`${answer} 1 0x80`]);
    });
  }

  it('is dropped in version 4 if its program keeps failing for resendMax', async () => {
    const { fixture } = await withProgram();
    for (let count = 0; count < 2; count += 1) {
      assert.deepEqual(await tryOnce(fixture, 4), []);
      await (await fixture.dial()).turn(11_000);
    }
    assert.deepEqual(await tryOnce(fixture, 4), ['puback 1 0x0']);
    assert.deepEqual(await tryOnce(fixture, 4, message('t', 'another', 1)), []);
  });

  it('is dropped immediately if its program can never accept it', async () => {
    const fixture = await new BrokerFixture({ confirm: 'handled' }).start();
    fixture.bus.subscribe('/mqtt/t', refuse);
    assert.deepEqual([await tryOnce(fixture, 4), await tryOnce(fixture, 5)], [['puback 1 0x0'], ['puback 1 0x99']]);
    assert.equal(fixture.broker.counters.messagesRefused, 2);
  });

  it('can also be permanently refused by a program on another node', async () => {
    const brokers = await startBrokers({ confirm: 'handled' });
    brokers.cluster.node('b').bus.subscribe('/mqtt/t', refuse);
    const client = await connect(brokers, 'a', { clientId: 'p' });
    client.publish('t', 'x', 2);
    await brokers.cluster.pass(1000);
    assert.equal(brokers.cluster.running.filter((node) => brokers.broker(node).counters.messagesRefused > 0).length, 1);
  });

  it('is not acknowledged while there is no capacity to retain it', async () => {
    const fixture = await new BrokerFixture({ confirm: 'handled', retainedMax: 1 }).start();
    assert.equal((await tryOnce(fixture, 4, message('a', 'x', 1, true))).length, 1);
    assert.deepEqual(await tryOnce(fixture, 4, message('b', 'x', 1, true)), []);
    await tryOnce(fixture, 4, message('a', '', 1, true));
    assert.equal((await tryOnce(fixture, 4, message('b', 'x', 1, true))).length, 1);
  });

  it('is retried by the broker if a persistent session has stored it at QoS 2', async () => {
    const { fixture, state } = await withProgram();
    const client = await fixture.connect('p', { protocolVersion: 4, clean: false });
    assert.deepEqual(await client.say(message('t', 'x', 2)), ['pubrec 1 0x0']);
    await client.turn(3000);
    state.isDown = false;
    await client.turn(10_000);
    assert.equal(state.handled, 1);
  });

  for (const how of ['dies', 'hangs'] as const) {
    it(`is sent again if the node of its program ${how}`, async () => {
      const brokers = await startBrokers({ confirm: 'handled' });
      const { cluster } = brokers;
      let isWorking = false;
      cluster.node('b').bus.subscribe('/mqtt/t', () => new Promise(() => (isWorking = true)));
      const client = await connect(brokers, 'a', { clientId: 'p' });
      client.publish('t', 'x', 1);
      await cluster.until(() => isWorking);
      if (how === 'dies') cluster.kill('b', 'reset');
      await cluster.pass(31_000);
      assert.deepEqual([client.state, client.openCount, client.lastDisconnect?.reasonCode], ['away', 1, 0x89]);
    });
  }
});
