import assert from 'node:assert/strict';
import { BridgeLab } from './bridge-lab.ts';

const refusals = [
  ['"not authorized"', 5, 0x87, /not authorized/],
  ['"quota exceeded"', 5, 0x97, /quota/],
  ['a closed connection in MQTT 3.1.1', 4, 'close', /close[sd] the connection/],
] as const;

describe('a refusal that counts only if other messages succeed @slow', function () {
  this.timeout(120_000);

  for (const [name, version, answer, words] of refusals) {
    const open = (): Promise<BridgeLab> =>
      new BridgeLab().open({ proto_ver: version, backup_server: [], retry: { attempts: 2 } });

    it(`dead-letters nothing while every message gets ${name}`, async () => {
      const lab = await open();
      lab.targets[0].chooseReasonCode = () => answer;
      lab.publish(30, 3);
      await lab.cluster.pass(120_000);
      const { ready, trouble = '' } = await lab.info();
      assert.equal(ready, false);
      assert.match(trouble, words);
      lab.targets[0].chooseReasonCode = () => 0;
      await lab.cluster.pass(45_000);
      const healed = await lab.info();
      assert.deepEqual([healed.counters.delivered, healed.ready, healed.trouble], [30, true, undefined]);
    });

    it(`dead-letters a single message that gets ${name}, and delays other devices by less than 5 s`, async () => {
      for (const pauseMs of [0, 3000, 20_000]) {
        const lab = await open();
        lab.targets[0].chooseReasonCode = ({ payload }) => (payload.toString() === '1' ? answer : 0);
        lab.publish(1, 2);
        await lab.cluster.pass(pauseMs);
        for (let round = 0; round < 4; round += 1) {
          lab.publish(2, 2);
          const other = String(lab.published.at(-2));
          assert.ok((await lab.time(() => lab.texts.includes(other))) < 5000, `${pauseMs} ${round}`);
          await lab.cluster.pass(400);
        }
        await lab.cluster.pass(31_000);
        const own = [...new Set(lab.texts)].filter((text) => Number(text) % 2 === 1);
        assert.deepEqual([own, (await lab.deadReasons()).length], [['3', '5', '7', '9'], 1]);
      }
    });
  }

  it("reports the server's error to a sender on any node whose message is still queued", async () => {
    const lab = await new BridgeLab(['a', 'b']).open({ ack: 'delivered', ack_timeout: '2s' });
    const { cluster } = lab;
    lab.targets[0].chooseReasonCode = () => 0x87;
    for (const name of cluster.running) {
      await assert.rejects(cluster.settle(cluster.node(name).bridges.send('up', '/alarm', 1)), {
        code: 'deadline-exceeded',
        message: /still has the message.*not authorized/,
      });
    }
  });

  it('uses up no attempts of a message while all messages fail', async () => {
    const lab = await new BridgeLab().open({ backup_server: [], retry: { attempts: 4, backoff_max: '1s' } });
    lab.targets[0].chooseReasonCode = () => 0x97;
    lab.publish(10, 10);
    await lab.cluster.pass(60_000);
    // The quota is back, and suffices for five messages at a time.
    for (let round = 0; round < 4; round += 1) {
      let left = 5;
      lab.targets[0].chooseReasonCode = () => ((left -= 1) >= 0 ? 0 : 0x97);
      await lab.cluster.pass(2000);
    }
    const { delivered, dropped } = (await lab.info()).counters;
    assert.deepEqual([delivered, dropped.attempts], [10, 0]);
  });

  it('isolates two messages in one batch that make an MQTT 3.1.1 server close the connection', async () => {
    const lab = await new BridgeLab().open({ proto_ver: 4, backup_server: [] });
    lab.targets[0].chooseReasonCode = ({ payload }) => (['30', '41'].includes(payload.toString()) ? 'close' : 0);
    lab.publish(60);
    await lab.cluster.pass(120_000);
    assert.deepEqual(
      [...new Set(lab.texts)].map(Number),
      lab.published.filter((value) => value !== 30 && value !== 41),
    );
    assert.equal((await lab.deadReasons()).length, 2);
  });

  it('delays other devices by less than 5 s for each further message that closes an MQTT 3.1.1 connection', async () => {
    const lab = await new BridgeLab().open({ proto_ver: 4, backup_server: [] });
    lab.targets[0].chooseReasonCode = ({ payload }) => (payload.toString() === '0' ? 'close' : 0);
    for (let round = 0; round < 4; round += 1) {
      lab.node.bus.publish(`/plant/bad${round}`, 0);
      for (let step = 0; step < 6; step += 1) {
        lab.publish(5, 5);
        const waitMs = await lab.time(() => lab.published.every((value) => lab.texts.includes(String(value))));
        assert.ok(waitMs < 5000, `${waitMs} ms in round ${round}`);
        await lab.cluster.pass(500);
      }
    }
    assert.equal((await lab.deadReasons()).length, 4);
  });

  it('keeps up with many devices whose topics are not allowed, on one connection', async () => {
    const lab = await new BridgeLab().open();
    lab.targets[0].chooseReasonCode = ({ payload }) => (Number(payload.toString()) % 2 === 1 ? 0x87 : 0);
    for (let round = 0; round < 10; round += 1) {
      lab.publish(100, 50);
      await lab.cluster.pass(200);
    }
    await lab.cluster.pass(1000);
    const { delivered, dropped } = (await lab.info()).counters;
    assert.deepEqual([delivered, lab.targets[0].logins.length], [500, 1]);
    assert.ok(dropped.refused >= 400, String(dropped.refused));
  });
});
