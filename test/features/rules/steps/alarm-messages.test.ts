import assert from 'node:assert/strict';
import { actionServicesOf } from '../../../../src/features/rules/cluster/action-services.ts';
import { clusterAlarms } from '../../../../src/features/rules/cluster/cluster-alarms.ts';
import type { Alarm } from '../../../../src/features/rules/api/rule-state.ts';
import { Outbox } from '../../../../src/features/rules/state/outbox.ts';
import { OwnedSlot } from '../../../../src/features/rules/state/owned-slot.ts';
import { readList } from '../../../../src/features/rules/state/rule-role.ts';
import { heapToCapacity } from '../../../../src/features/rules/state/state-capacity.ts';
import { createMsgpackCodec } from '../../../../src/io/codec/msgpack-codec.ts';
import { Simulator } from '../../../../src/testing/simulator.ts';
import { toEvent } from '../machine/machine-fixture.ts';
import { SimRules, yamlToRules } from '../../../testing/scenarios/rules/sim-rules.ts';
import { head } from '../state/local-rule.ts';
import { outputsOf } from '../dry-run-fixture.ts';

const leak = `${head}alarm: { raise: value }\n`;
const notify = (more = ''): string =>
  `notify: { webhook: 'http://chat.test', text: '{key} {alarm.change}', body: text, every: 5m${more} }`;

/** The texts for these events, which come one second after the other. */
async function sentFor(text: string, ...events: readonly (readonly [string, boolean])[]): Promise<string[]> {
  const lines = await outputsOf(
    text,
    events.map(([key, value], at) => ({ topic: `/in/${key}`, value, atMs: 1000 * at })),
  );
  return lines.flatMap((line) => /^POST \S+ "(.*)"$/.exec(line)?.[1] ?? []);
}

/** A node at which the second raise of an alarm waits for the limit. */
async function startWithDelayed() {
  const rules = new SimRules(1, ['a'], { rules: (clock) => yamlToRules(leak + notify(), clock) });
  const { cluster } = rules;
  await rules.start('a');
  await rules.awaitStable();
  const sent: unknown[] = [];
  actionServicesOf(cluster.node('a')).fetch = async ({ body }) => {
    sent.push(body);
    return { status: 200, body: '' };
  };
  for (const value of [true, false, true]) {
    cluster.node('a').bus.publish('/in/k', value);
    await cluster.pass(2000);
  }
  return { cluster, sent };
}

describe('the rate limit for messages about an alarm', () => {
  const flaps = (count: number) => Array.from({ length: count }, (_, at) => ['a', at % 2 === 0] as const);

  it('delays the newest message, however often the alarm changes', async () => {
    assert.deepEqual(await sentFor(leak + notify(), ...flaps(21)), ['a raised', 'a cleared', 'a raised']);
    assert.deepEqual(await sentFor(leak + notify(), ...flaps(20)), ['a raised', 'a cleared', 'a cleared']);
  });

  it('sends no outdated message, even if the step does not run when the alarm clears', async () => {
    const steps = `steps: [{ if: alarm.active, ${notify()} }]`;
    assert.deepEqual(await sentFor(leak + steps, ...flaps(4)), ['a raised']);
  });

  it('combines the messages that a limit shared by all alarms has delayed', async () => {
    const sent = await sentFor(leak + notify(', key: 1'), ['a', true], ['b', true], ['c', true]);
    assert.deepEqual(sent, ['a raised', String.raw`b raised\nc raised`]);
  });

  it('sends the newest message of each alarm under a limit that they share', async () => {
    const sent = await sentFor(leak + notify(', key: 1'), ['a', true], ['b', true], ['a', false], ['b', false]);
    assert.deepEqual(sent, ['a raised', String.raw`a cleared\nb cleared`]);
  });

  it('does not combine messages for different addresses, and still applies', async () => {
    const step = notify(', key: 1').replace('chat.test', 'chat.test/{key}');
    const sent = await sentFor(leak + step, ['a', true], ['b', true], ['c', true]);
    assert.deepEqual(sent, ['a raised', 'b raised', 'c raised']);
  });

  it('also delays with a limit that names the key of the alarm', async () => {
    assert.deepEqual(await sentFor(leak + notify(', key: key'), ...flaps(2)), ['a raised', 'a cleared']);
  });

  it('holds a delayed message back during a mute that has begun since', async () => {
    const { cluster, sent } = await startWithDelayed();
    await cluster.settle(clusterAlarms(cluster.node('a')).mute({ rule: 'r', forMs: 600_000 }));
    await cluster.pass(590_000);
    assert.deepEqual(sent, ['k raised', 'k cleared']);
    await cluster.pass(20_000);
    assert.deepEqual(sent, ['k raised', 'k cleared', 'k raised']);
  });

  it('stores a delayed message as a muted reminder', () => {
    const [codec, slot, clock] = [createMsgpackCodec(), new OwnedSlot(0), new Simulator({ seed: 1 })];
    const ran: unknown[] = [];
    const run = (one: unknown): undefined => void ran.push(one);
    const parts = { clock, codec, capacity: heapToCapacity(undefined), concurrency: 1 };
    const outbox = new Outbox({
      ...parts,
      run,
      finished: () => undefined,
      expired: () => undefined,
      added: () => undefined,
    });
    const output = { ...toEvent(1), variables: {}, id: 'i', output: { change: 'raised', raisedMs: 1 } };
    outbox.delay({ slot, key: 'k', line: '', output }, 1000);
    const record = slot.changes[0]?.value ?? assert.fail();
    const [, , old] = readList<[string, number, { output: Alarm }]>(codec, record);
    assert.deepEqual([old.output.change, old.output.muted !== undefined], ['repeated', true]);
    outbox.adopt(slot, record);
    outbox.confirmed(slot.unconfirmed);
    assert.deepEqual(ran, [output]);
  });

  for (const fault of ['dies', 'stops'] as const) {
    it(`holds when the owner ${fault}, and repeats no other action @slow`, async () => {
      const names = ['a', 'b', 'c'];
      const rules = new SimRules(1, names, { rules: (clock) => yamlToRules(leak + notify(), clock) });
      const { cluster } = rules;
      await rules.start(...names);
      await rules.awaitStable();
      const sent: unknown[] = [];
      for (const name of names) {
        actionServicesOf(cluster.node(name)).fetch = async ({ body }) => {
          sent.push(body);
          return { status: 200, body: '' };
        };
      }
      const owner = rules.ownerOf('k') ?? assert.fail();
      const { bus } = cluster.node(names.find((name) => name !== owner) ?? assert.fail());
      let published = 0;
      bus.subscribe('/alarm/r/k', () => void (published += 1));
      for (const value of [true, false, true]) {
        await cluster.pass(2000);
        bus.publish('/in/k', value);
      }
      await cluster.pass(2000);
      if (fault === 'dies') cluster.kill(owner, 'reset');
      else await cluster.settle(cluster.stop(owner));
      await cluster.pass(300_000);
      assert.deepEqual([sent, published], [['k raised', 'k cleared', 'k raised'], 3]);
    });
  }
});
