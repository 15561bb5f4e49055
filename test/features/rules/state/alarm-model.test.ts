import assert from 'node:assert/strict';
import * as fc from 'fast-check';
import { createTimedProtocol, SimFleet } from '../../../testing/scenarios/devices/sim-fleet.ts';
import { withReplication } from '../../../../src/testing/sim-cluster.ts';
import { clusterAlarms } from '../../../../src/features/rules/cluster/cluster-alarms.ts';
import { readKeyRecord, writeKeyRecord } from '../../../../src/features/rules/machine/key-record.ts';
import { KeyState } from '../../../../src/features/rules/machine/key-state.ts';
import { adaptState, shiftState } from '../../../../src/features/rules/machine/move-state.ts';
import { SimRules, yamlToRules } from '../../../testing/scenarios/rules/sim-rules.ts';
import { ByteWriter } from '../../../../src/base/bytes.ts';
import { createMsgpackCodec } from '../../../../src/io/codec/msgpack-codec.ts';
import { createMachine, toEvent } from '../machine/machine-fixture.ts';

/** A reading of a device. Without `t` it has only a pressure. Two readings of a device never have the same time. */
interface Reading {
  readonly second: number;
  readonly t: number | null | undefined;
}

interface Model {
  readonly forMs: number;
  readonly clearForMs: number;
  readonly clearsBelow: number;
}

const topicOf = (id: string): string => `/device/boiler/${id}/message/property/report`;
const head = `name: r\nfrom: ${topicOf('{device}')}\neach: device\n`;
const temperatures = fc.array(fc.constantFrom(undefined, null, 60, 78, 95), { minLength: 1, maxLength: 12 });

function toReport({ second, t }: Reading, startMs: number): { timeMs: number; properties: object } {
  return { timeMs: startMs + 1000 * second, properties: t === undefined ? { pressure: 2 } : { t } };
}

/** Whether the alarm is active at `nowMs`. It goes through all readings so far again, and skips those that are older than an earlier one. */
function isActive(arrived: readonly (Reading & { atMs: number })[], model: Model, nowMs: number): boolean {
  const known = arrived.flatMap(({ t, ...rest }) => (typeof t === 'number' ? [{ t, ...rest }] : []));
  let active = false;
  let sinceMs: number | undefined;
  let newestSecond = 0;
  for (const [at, { t, second, atMs }] of known.entries()) {
    if (second >= newestSecond) {
      newestSecond = second;
      sinceMs = (active ? t < model.clearsBelow : t > 80) ? (sinceMs ?? atMs) : undefined;
    }
    const untilMs = known[at + 1]?.atMs ?? nowMs;
    if (sinceMs !== undefined && untilMs - sinceMs >= (active ? model.clearForMs : model.forMs)) {
      [active, sinceMs] = [!active, undefined];
    }
  }
  return active;
}

/** Keeps the newest temperature of each device, and says whether its alarm changes. */
function takeReading(newest: Map<string, Reading>, id: string, reading: Reading): boolean {
  const last = newest.get(id);
  if (typeof reading.t !== 'number' || reading.second < (last?.second ?? 0)) return false;
  newest.set(id, reading);
  return (reading.t === 95) !== (last?.t === 95);
}

describe('alarms, compared with a naive model', () => {
  it('agree after each report, in any order, with repetitions, missing fields, restarts and other clocks', async () => {
    const codec = createMsgpackCodec();
    const step = fc.record({ pick: fc.nat(), pauseMs: fc.constantFrom(0, 400, 1500, 4000), move: fc.boolean() });
    const rules = fc.record({
      forMs: fc.constantFrom(0, 2000),
      clearForMs: fc.constantFrom(0, 3000),
      clearsBelow: fc.constantFrom(75, 80),
      guard: fc.constantFrom('', 'has(value.properties.t) && '),
    });
    const property = fc.property(rules, temperatures, fc.array(step, { maxLength: 14 }), (model, all, steps) => {
      const fields = [
        `raise: ${model.guard}value.properties.t > 80`,
        model.clearsBelow < 80 ? `clear: ${model.guard}value.properties.t < 75` : [],
        model.forMs > 0 ? `for: ${model.forMs}ms` : [],
        model.clearForMs > 0 ? `clearFor: ${model.clearForMs}ms` : [],
      ];
      const { machine, outputs } = createMachine(`${head}alarm: { ${fields.flat().join(', ')} }`);
      const startMs = Date.UTC(2026, 0, 5);
      const arrived: (Reading & { atMs: number })[] = [];
      let [state, passedMs, clockMs] = [new KeyState('k'), 0, startMs + 3_600_000];
      for (const { pick, pauseMs, move } of steps) {
        const reading = { second: pick % all.length, t: all[pick % all.length], atMs: passedMs };
        arrived.push(reading);
        machine.take(state, { ...toEvent(toReport(reading, startMs)), topic: topicOf('k') }, clockMs + passedMs);
        if (move) {
          const writer = new ByteWriter();
          writeKeyRecord(writer, { shape: 0, clock: 0 }, state, codec);
          state = readKeyRecord('k', writer.view(), codec);
          const shiftMs = (pick % 5000) - 2500;
          shiftState(machine.plan, state, shiftMs);
          state = adaptState(machine.plan, state, machine.plan.shape);
          clockMs += shiftMs;
        }
        passedMs += pauseMs;
        machine.advance(state, clockMs + passedMs);
        const expected = isActive(arrived, model, passedMs);
        assert.deepEqual([state.alarm?.active === true, outputs.length % 2 === 1], [expected, expected]);
      }
    });
    await fc.assert(property, { numRuns: 400 });
  });

  const names = ['a', 'b', 'c'];
  const ids = ['k1', 'k2', 'k3', 'k4'];
  const sources = {
    'a program': { data: '/data' },
    gateways: { data: '/data' },
    'gateways, with copies': withReplication(names),
  };
  for (const [source, node] of Object.entries(sources)) {
    it(`agree for the reports of ${source} in a cluster whose nodes stop, die and return @slow`, async () => {
      const text = `${head}alarm: { raise: value.properties.t > 80 }`;
      const round = fc.record({
        sent: fc.array(fc.tuple(fc.constantFrom(...ids), fc.nat(), fc.nat()), { minLength: 6, maxLength: 12 }),
        name: fc.constantFrom(...names),
        fault: fc.constantFrom('stop', 'kill', 'stop all', 'none'),
      });
      const given = fc.array(fc.constantFrom(undefined, null, 60, 95), { minLength: 4, maxLength: 12 });
      const property = fc.property(given, fc.array(round, { minLength: 4, maxLength: 4 }), async (all, rounds) => {
        const rules = new SimRules(1, names, { rules: (clock) => yamlToRules(text, clock), node });
        const { cluster } = rules;
        const fleet = new SimFleet(cluster, createTimedProtocol());
        const start = async (missing: readonly string[]): Promise<void> => {
          await rules.start(...missing);
          await cluster.settle(Promise.all(missing.map((name) => fleet.open(cluster.node(name)))));
          await rules.awaitStable();
        };
        const send = async (name: string, id: string, report: ReturnType<typeof toReport>): Promise<void> => {
          if (source === 'a program') return void cluster.node(name).bus.publish(topicOf(id), report);
          const device = fleet.connect(name, `boiler/${id}`);
          return assert.ok(await cluster.settle(device.report({ ...report.properties, ts: report.timeMs })));
        };
        await start(names);
        // An hour lies between two readings, so no three of them look like a clock that was set back.
        const startMs = cluster.simulator.wallMs() - 24 * 3_600_000;
        const newest = new Map<string, Reading>();
        for (const { sent, name, fault } of rounds) {
          const changes = { seen: [] as string[], due: [] as string[] };
          const watch = cluster
            .node(cluster.running[0] ?? '')
            .bus.subscribe('/alarm/r/*', ({ topic }) => void changes.seen.push(topic));
          await cluster.settle(watch.ready({ scope: 'cluster' }));
          for (const [id, pick, way] of sent) {
            const reading = { second: 3600 * (pick % all.length), t: all[pick % all.length] };
            if (takeReading(newest, id, reading)) changes.due.push(`/alarm/r/${id}`);
            await send(cluster.running[way % cluster.running.length] ?? '', id, toReport(reading, startMs));
            await cluster.pass(100);
          }
          await cluster.pass(2000);
          watch.stop();
          assert.deepEqual(changes.seen.toSorted(), changes.due.toSorted());
          // The node of the last fault returns only now, so the reports above have met the owners that took its keys over.
          const missing = names.filter((one) => !cluster.running.includes(one));
          if (missing.length > 0) await start(missing);
          if (fault === 'kill') cluster.kill(name, 'reset');
          else if (fault === 'stop') await cluster.settle(cluster.stop(name));
          else if (fault === 'stop all') await cluster.settle(Promise.all(names.map((one) => cluster.stop(one))));
          await (fault === 'stop all' ? start(names) : rules.awaitStable());
          const { alarms } = await cluster.settle(clusterAlarms(cluster.node(cluster.running[0] ?? '')).list());
          assert.deepEqual(
            alarms.map(({ key }) => key),
            ids.filter((id) => newest.get(id)?.t === 95),
          );
        }
      });
      // Few runs seldom give each device a `null` between two readings and a restart, so one run is made of that.
      const toRound = (picks: readonly number[]) => ({
        sent: picks.flatMap((pick) => ids.map((id): [string, number, number] => [id, pick, pick])),
        name: 'a',
        fault: 'stop all' as const,
      });
      const around = [[1, 3], [0], [2]].map(toRound);
      await fc.assert(property, { numRuns: 5, endOnFailure: true, examples: [[[95, 60, 95, null], around]] });
    });
  }
});
