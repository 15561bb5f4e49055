import assert from 'node:assert/strict';
import type { Traffic } from '../../bench/mqtt/clients.ts';
import { type Side, Sides } from '../../bench/mqtt/sides.ts';

const clean: Traffic = { topics: 1, subscribers: 1, qos: 1, burst: 1 };
const lengths = { rounds: 2, seconds: 1, warmSeconds: 0 };

describe('the contenders of the MQTT bench', () => {
  it('alternate between clean and persistent messages in each round', async () => {
    const turns: string[] = [];
    const sides = new Sides(async (name) => createSide((at) => turns.push(`${name} ${at}`)));
    const { costs } = await sides.measure(['a', 'b'], [clean, { ...clean, isStored: true }], lengths);
    const round = ['a 0', 'a 1', 'b 0', 'b 1'];
    assert.deepEqual(turns, [...round, ...round]);
    assert.equal(JSON.stringify(costs.get('a')), '[[10,10],[20,20]]');
  });

  it('fail independently, and join the next case with new processes', async () => {
    const [started, stopped]: [string[], string[]] = [[], []];
    const sides = new Sides(async (name) => {
      if (name === 'aedes') throw new Error('no start');
      const isFaulty = name === 'mosquitto' && !started.includes(name);
      started.push(name);
      return { ...createSide(() => assert.ok(!isFaulty, 'a loss')), stop: async () => void stopped.push(name) };
    });
    const names = ['mosquitto', 'aedes', 'scalebus'];
    const first = await sides.measure(names, [clean], lengths);
    assert.deepEqual([...first.costs], [['scalebus', [[10, 10]]]]);
    assert.deepEqual([...first.failures.keys()], ['aedes', 'mosquitto']);
    const second = await sides.measure(names, [clean], lengths);
    assert.deepEqual([...second.costs.keys()], ['mosquitto', 'scalebus']);
    assert.deepEqual(started, ['mosquitto', 'scalebus', 'mosquitto']);
    await sides.stop();
    assert.deepEqual(stopped, started);
  });
});

/** A turn has one delivery, which costs 10 µs in the first traffic and 20 µs in the second. */
function createSide(onTurn: (at: number) => void): Side {
  let cpuUs = 0;
  const ask = async <Answer>(verb: string, args?: unknown): Promise<Answer> => {
    if (verb !== 'send') return { cpuUs } as Answer;
    const { at, durationMs } = args as { at: number; durationMs: number };
    if (durationMs > 0) onTurn(at);
    cpuUs += 10 * (at + 1);
    return 1 as Answer;
  };
  return { brokers: [{ ask }], clients: { ask }, stop: () => Promise.resolve() };
}
