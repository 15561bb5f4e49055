import assert from 'node:assert/strict';
import { BrokerFixture } from './broker-fixture.ts';

describe('a client without an id', () => {
  const answerOf = async (assignClientIds: boolean, clientId: string, protocolVersion: 4 | 5): Promise<unknown> => {
    const fixture = await new BrokerFixture({ assignClientIds }).start();
    const [connack] = (await fixture.greet(clientId, { protocolVersion })).packets;
    assert.equal(connack?.cmd, 'connack');
    return connack.reasonCode ?? connack.returnCode;
  };

  it('is admitted unless assignClientIds is false', async () => {
    assert.deepEqual([await answerOf(true, '', 4), await answerOf(true, '', 5)], [0, 0]);
    assert.deepEqual([await answerOf(false, '', 4), await answerOf(false, '', 5)], [2, 0x85]);
    assert.equal(await answerOf(false, 'named', 5), 0);
  });
});
