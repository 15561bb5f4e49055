/** A call or an event that has nobody to share a write with, beside the same in the last release. */
import assert from 'node:assert/strict';
import type { Entry } from '../contender.ts';
import { chooseEntries } from '../contenders.ts';
import { Crew } from '../harness/agents.ts';
import type { LoopResult } from '../harness/closed-loop.ts';
import type { Round } from '../harness/lines.ts';
import type { Bench, Case, Place, Run } from '../harness/run.ts';
import { compareRounds } from '../harness/stats.ts';
import { type Start, type Started, takeTurns } from '../harness/turns.ts';
import { assembleBus, type BusCase, floodOnce, measureBus, warmUpBus } from './bus.ts';
import { chooseReleased, released, withPackage } from './released.ts';
import { assembleRpc, measureCalls, roundOf, warmUp } from './rpc.ts';

const call: Case = { name: 'call', payload: 100, concurrency: 1 };
const event: BusCase = {
  name: 'event',
  payload: 'iot',
  concurrency: 1,
  publishers: 1,
  subscribers: 1,
  grouped: false,
  confirm: undefined,
};

/** Turns are short, because the speed of the machine changes from second to second. */
const turnSeconds = 0.025;
const ratioName = `p50 / ${released}`;

/** Starts the processes of one release. */
type Prepare = (run: Run, entry: Entry, place: Place) => Promise<Started<Round>>;

const prepareCalls: Prepare = async (run, entry, place) => {
  const { client } = await assembleRpc(run, entry, 100, place);
  return {
    warmUp: () => warmUp(run, client, { payload: 100, concurrency: 1 }),
    takeTurn: async () => roundOf(await client.ask<LoopResult>('run', { concurrency: 1, seconds: turnSeconds }), []),
  };
};

const prepareEvents: Prepare = async (run, entry, place) => {
  const crew = await assembleBus(run, entry, event, place);
  return {
    warmUp: () => warmUpBus(run, entry, crew, event),
    takeTurn: () => floodOnce(entry, crew, event, turnSeconds),
  };
};

/** The bench `lone`. */
export const loneBench: Bench = {
  name: 'lone',
  summary: 'one call or one event at a time between two nodes, beside an earlier release',
  cases: 4,
  async run(run) {
    const more = chooseReleased(run);
    await run.measure('rpc', [call], (entry) => measureCalls(run, withPackage(entry), call), more);
    await run.measure('bus', [event], (entry) => measureBus(run, withPackage(entry), event), more);
    for (const { name } of [call, event]) {
      const [now, before] = [run.line(name, 'scalebus')?.p50us, run.line(name, released)?.p50us];
      if (now !== undefined && before !== undefined) run.goal(name, ratioName, now / before, { atMost: 1 });
    }
    const entries = chooseEntries({ kind: 'rpc', ours: true, peers: [released], payload: undefined });
    const [ours, theirs] = ['scalebus', released].map((name) => entries.find((entry) => entry.name === name));
    if (ours === undefined || theirs === undefined || !run.options.ours || more.takesPart?.(theirs) !== true) return;
    await measureInTurns(run, call, prepareCalls, [ours, withPackage(theirs)]);
    await measureInTurns(run, event, prepareEvents, [ours, withPackage(theirs)]);
  },
};

/** Both releases have their processes at the same time, and take short turns. */
async function measureInTurns(run: Run, one: Case, prepare: Prepare, entries: readonly [Entry, Entry]): Promise<void> {
  const name = `${one.name}, in turns`;
  await run.alone({ ...one, name }, async () => {
    const toStart =
      (entry: Entry): Start<number> =>
      async (defer) => {
        const crew = new Crew();
        defer(() => crew.stop());
        const system = await prepare(run, entry, { crew, broker: await run.broker(crew, entry) });
        const takeTurn = async (): Promise<number> => {
          const { p50us } = await system.takeTurn();
          assert.ok(p50us !== undefined, `a turn of ${entry.name} has measured no delay`);
          return p50us;
        };
        return { ...system, takeTurn };
      };
    const plan = { batches: 1, roundsPerBatch: Math.ceil(run.options.seconds / turnSeconds), hasRestarts: false };
    const { results, failures } = await takeTurns(new Map(entries.map((entry) => [entry.name, toStart(entry)])), plan);
    if (failures.size > 0) throw new Error([...failures.values()].join('\n'));
    const [ours = [], theirs = []] = results.values();
    return { figures: { [ratioName]: compareRounds(ours, theirs).median } };
  });
  const ratio = run.line(name, 'scalebus')?.figures?.[ratioName];
  if (ratio !== undefined) run.goal(name, ratioName, ratio, { atMost: 1 });
}
