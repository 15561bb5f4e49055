import assert from 'node:assert/strict';
import type { IAuthPacket } from 'mqtt-packet';
import type { BrokerAuthMethod } from '../../../src/features/broker/access.ts';
import { BrokerFixture } from './broker-fixture.ts';

/** The client has to answer each question with the same text in capitals. */
const echo: BrokerAuthMethod = ({ clientId }) => {
  let asked = '';
  return (data) => {
    const said = Buffer.from(data ?? []).toString();
    if (said === 'fail') throw new Error('a fault of the program');
    if (said === '' || asked === '') {
      asked = clientId;
      return { kind: 'continue', data: Buffer.from(asked) };
    }
    if (said !== asked.toUpperCase()) return { kind: 'refused', reason: 'bad-credentials' };
    asked = '';
    return { kind: 'admitted', data: Buffer.from('welcome') };
  };
};

const named = { properties: { authenticationMethod: 'echo' } };

function auth(reasonCode: number, text: string, method = 'echo'): IAuthPacket {
  const properties = { authenticationMethod: method, authenticationData: Buffer.from(text) };
  return { cmd: 'auth', reasonCode, properties };
}

describe('enhanced authentication of a broker', () => {
  it('[3.15.2-1 to -3, 4.12.0-2 to -5] exchanges AUTH until the program has decided', async () => {
    const fixture = await new BrokerFixture({ authMethods: { echo } }).start();
    const client = await fixture.greet('ann', named);
    const [question] = client.packets.splice(0);
    assert.ok(question?.cmd === 'auth');
    assert.equal(question.reasonCode, 0x18);
    assert.deepEqual(Object.keys(question.properties ?? {}), ['authenticationMethod', 'authenticationData']);
    assert.equal(question.properties?.authenticationData?.toString(), 'ann');
    client.send(auth(0x18, 'ANN'));
    await client.turn();
    const [connack] = client.packets.splice(0);
    assert.ok(connack?.cmd === 'connack');
    assert.deepEqual([connack.reasonCode, connack.properties?.authenticationMethod], [0, 'echo']);
    assert.equal(connack.properties?.authenticationData?.toString(), 'welcome');
    assert.deepEqual(await client.say({ cmd: 'pingreq' }), ['pingresp']);
  });

  it('refuses wrong responses, errors in the program, and other packets', async () => {
    for (const [text, method, answers] of [
      ['wrong', 'echo', ['connack 0x86']],
      ['fail', 'echo', []],
      ['ANN', 'other', ['connack 0x82']],
    ] as const) {
      const fixture = await new BrokerFixture({ authMethods: { echo } }).start();
      const client = await fixture.connect('ann', named);
      assert.deepEqual(await client.say(auth(0x18, text, method)), answers);
      assert.ok(client.closed);
    }
    const fixture = await new BrokerFixture({ authMethods: { echo } }).start();
    const client = await fixture.connect('ann', named);
    assert.deepEqual(await client.say({ cmd: 'pingreq' }), ['connack 0x82']);
  });

  it('[4.12.1-2] lets a connected client authenticate again', async () => {
    const fixture = await new BrokerFixture({ authMethods: { echo } }).start();
    const client = await fixture.connect('ann', named);
    await client.say(auth(0x18, 'ANN'));
    assert.deepEqual(await client.say(auth(0x19, '')), ['auth']);
    // Other packets go on.
    assert.deepEqual(await client.say({ cmd: 'pingreq' }), ['pingresp']);
    client.send(auth(0x18, 'ANN'));
    await client.turn();
    const [done] = client.packets.splice(0);
    assert.equal(done?.cmd === 'auth' && done.reasonCode, 0);
    await client.say(auth(0x19, ''));
    assert.deepEqual(await client.say(auth(0x18, 'wrong')), ['disconnect 0x87']);
    assert.ok(client.closed);
  });
});
