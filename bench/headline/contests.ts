/** The cases whose systems take turns, except those of `jobs`. */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { Entry } from '../contender.ts';
import { entries, isProgram } from '../contenders.ts';
import { inFlight, recordBytes } from '../copies/client.ts';
import { type Place, startCluster } from '../copies/clusters.ts';
import { warmSeconds as copiesWarmSeconds } from '../copies/suite.ts';
import { toPlantCase } from '../goals.ts';
import { Crew } from '../harness/agents.ts';
import { pause } from '../harness/clock.ts';
import type { LoopResult } from '../harness/closed-loop.ts';
import { CpuMeter } from '../harness/cpu-meter.ts';
import { missing, serverOf } from '../harness/needs.ts';
import type { Run } from '../harness/run.ts';
import { compareRounds } from '../harness/stats.ts';
import { cases as mqttCases, cleanCase, pageNames, storedCase } from '../mqtt/mqtt-bench.ts';
import { startSide, warmUp as warmUpMqtt } from '../mqtt/sides.ts';
import { checkWithNewAlarms, measureLoad } from '../plant/costs.ts';
import { climb, lowRate, peers, toNotHeld, warmSeconds, withHeadings } from '../plant/plant-bench.ts';
import { findMissing, startSystem, type SystemName } from '../plant/systems.ts';
import {
  addBusGoals,
  assembleBus,
  type BusCase,
  comparedCase,
  fanOutCase,
  floodOnce,
  warmUpBus,
} from '../suite/bus.ts';
import { startPrograms } from '../suite/rpc-programs.ts';
import { addRpcGoals, assembleRpc, roundOf, warmUp } from '../suite/rpc.ts';
import type { Contest, Entrant, Metered } from './contest.ts';

type StartEntry = (run: Run, entry: Entry, defer: (end: () => unknown) => void) => Promise<Metered>;

function listEntries(run: Run, name: string, names: readonly string[], start: StartEntry): Entrant[] {
  return entries
    .filter((entry) => names.includes(entry.name))
    .map((entry) => ({
      peer: entry.name,
      case: name,
      ...serverOf(entry),
      findObstacle: () => missing(entry),
      start: (defer) => start(run, entry, defer),
    }));
}

function createCrew(defer: (end: () => unknown) => void): Crew {
  const crew = new Crew();
  defer(() => crew.stop());
  return crew;
}

let lastStart: Promise<unknown> = Promise.resolve();

/** Clusters start one after the other, because their first elections need an idle machine. */
function startAlone<Result>(start: () => Promise<Result>): Promise<Result> {
  const started = lastStart.then(start);
  lastStart = Promise.allSettled([started]);
  return started;
}

const load = { payload: 100, concurrency: 64 };

const startCalls: StartEntry = async (run, entry, defer) => {
  const crew = createCrew(defer);
  const broker = await run.broker(crew, entry);
  const { seconds } = run.options;
  // A turn is so short that one pause of the machine can fill it. If its calls are answered afterwards, it is slow and no failure.
  const toTurn = (answer: LoopResult) => ({
    ...roundOf({ ...answer, ops: answer.opsWithDrain }, []),
    opsPerSec: answer.ops / answer.seconds,
    ops: answer.opsWithDrain,
  });
  if (isProgram(entry)) {
    const programs = await startPrograms(entry, broker, { bytes: load.payload, concurrency: load.concurrency });
    defer(() => programs.stop());
    return {
      listPids: () => [...programs.pids.values(), ...broker.pids],
      warmUp: () => programs.warmUp(),
      takeTurn: async () => toTurn(await programs.run(seconds)),
    };
  }
  const { client, server } = await assembleRpc(run, entry, load.payload, { crew, broker });
  return {
    listPids: () => [client.pid, server.pid, ...broker.pids],
    warmUp: () => warmUp(run, client, load),
    takeTurn: async () => toTurn(await client.ask<LoopResult>('run', { concurrency: load.concurrency, seconds })),
  };
};

const inShortTurns = { ours: ['scalebus'], hasRestarts: true };

/** Calls between two processes. */
export const calls: Contest = {
  ...inShortTurns,
  bench: 'rpc',
  subject: { payload: '100 B', concurrency: load.concurrency },
  figure: 'ops/s',
  // A shared machine changes its speed several times in a second, and the turns of a round must meet the same speed.
  turnSeconds: 0.04,
  roundsPerBatch: 40,
  secondsMax: 280,
  listEntrants: (run) =>
    listEntries(run, '100 B x64', ['scalebus', 'limit', 'moleculer', 'nats', 'nats-go', 'rsocket-java'], startCalls),
  addGoals: addRpcGoals,
};

function toStartEvents(one: BusCase): StartEntry {
  return async (run, entry, defer) => {
    const crew = createCrew(defer);
    const broker = await run.broker(crew, entry);
    const ready = await assembleBus(run, entry, one, { crew, broker });
    return {
      listPids: () => [...[...ready.publishers, ...ready.subscribers].map(({ pid }) => pid), ...broker.pids],
      warmUp: () => warmUpBus(run, entry, ready, one),
      takeTurn: () => floodOnce(entry, ready, one, run.options.seconds),
    };
  };
}

export const events: Contest = {
  ...inShortTurns,
  bench: 'bus',
  subject: { payload: 'iot', concurrency: comparedCase.concurrency },
  figure: 'ops/s',
  // A turn ends when its last event has arrived, which would weigh too much in a shorter one.
  turnSeconds: 0.1,
  roundsPerBatch: 20,
  secondsMax: 240,
  listEntrants: (run) =>
    listEntries(
      run,
      comparedCase.name,
      [
        'scalebus',
        'scalebus-msgpackr',
        'limit',
        'moleculer',
        'nats',
        'nats-msgpackr',
        'nats-batched',
        'zeromq-batched',
      ],
      toStartEvents(comparedCase),
    ),
  addGoals: addBusGoals,
};

/** Each system has eleven processes here, so only those that come close take part. */
export const fanOut: Contest = {
  ...events,
  // The processes share the cores, so a turn must be long enough for each of them to run many times.
  turnSeconds: 0.3,
  roundsPerBatch: 8,
  secondsMax: 200,
  listEntrants: (run) =>
    listEntries(
      run,
      fanOutCase.name,
      ['scalebus', 'limit', 'nats-batched', 'zeromq-batched'],
      toStartEvents(fanOutCase),
    ),
};

const syncedCase = 'write, synced';

const startCopies: StartEntry = async ({ options }, entry, defer) => {
  const folder = mkdtempSync(join(tmpdir(), 'bench-copies-'));
  defer(() => rmSync(folder, { recursive: true, force: true }));
  const place: Place = { crew: createCrew(defer), folder, ends: [] };
  defer(() => Promise.all(place.ends.map((end) => end())));
  const client = await startAlone(async () => (await startCluster(entry, place))('synced'));
  await client.write(0.1);
  await client.read();
  return {
    listPids: () => client.pids,
    warmUp: () => client.write(Math.max(options.smoke ? 0 : (copiesWarmSeconds[entry.name] ?? 0), options.warmSeconds)),
    takeTurn: async () => {
      const { records, seconds } = await client.write(options.seconds);
      return { ops: records, opsPerSec: records / seconds };
    },
    check: () => client.read(),
  };
};

export const copies: Contest = {
  bench: 'copies',
  subject: { payload: `${recordBytes} B`, concurrency: inFlight },
  figure: 'ops/s',
  ours: ['scalebus'],
  // In a shorter turn, filling and emptying the window would weigh too much.
  turnSeconds: 1,
  roundsPerBatch: 4,
  hasRestarts: false,
  listEntrants: (run) => listEntries(run, syncedCase, ['scalebus', 'jetstream', 'kafka'], startCopies),
  addGoals: (run) => run.ratioGoal(syncedCase, 'jetstream', 2),
};

/** A goal divides persistent sessions by clean ones of the same run, so the page needs both. */
const sessionCases = mqttCases.filter(([name]) => name === cleanCase || name === storedCase);

/** Our broker leaves work to its next tick, and that work belongs to the turn. */
const brokerTickMs = 100;

export const mqtt: Contest = {
  ...inShortTurns,
  bench: 'mqtt',
  subject: { payload: '', concurrency: 1 },
  figure: 'CPU us',
  turnSeconds: 0.2,
  roundsPerBatch: 6,
  secondsMax: 220,
  listEntrants: ({ options }) =>
    sessionCases.flatMap(([name, traffic]) =>
      ['scalebus', '3 nodes', 'mosquitto', 'aedes'].map((sideName): Entrant => ({
        peer: pageNames[sideName] ?? sideName,
        case: name,
        findObstacle: () => entries.flatMap((entry) => (entry.name === sideName ? missing(entry) : [])).join(''),
        start: async (defer) => {
          const side = await startSide(sideName);
          defer(() => side.stop());
          const turn = { at: 0, durationMs: options.seconds * 1000 };
          return {
            listPids: () => side.pids,
            warmUp: () => warmUpMqtt(side, [traffic], options.warmSeconds),
            takeTurn: async () => {
              const ops = await side.clients.ask<number>('send', turn);
              await pause(brokerTickMs);
              return { ops };
            },
          };
        },
      })),
    ),
  addGoals: (run, read) => {
    for (const [name, , goals] of sessionCases) {
      const readSide = (side: string) =>
        read(pageNames[side.replace(/ clean$/, '')] ?? side, side.endsWith(' clean') ? cleanCase : name);
      for (const [one, other, atMost] of goals) {
        const { median } = compareRounds(readSide(one), readSide(other));
        if (!Number.isNaN(median)) run.goal(name, `${one} / ${other}`, median, { atMost });
      }
    }
  },
};

async function startPlant({ options }: Run, name: SystemName, defer: (end: () => unknown) => void): Promise<Metered> {
  const [devices, rate] = options.smoke ? [100, lowRate] : [3000, 3000];
  const { seconds } = options;
  const system = await startAlone(() => startSystem(name, { devices }));
  defer(() => system.stop());
  // This load is light, so all systems get it at the same time.
  await measureLoad(system, { rate: lowRate, seconds: options.smoke ? devices / lowRate : warmSeconds });
  const between = new CpuMeter(system.pids);
  return {
    listPids: system.pids,
    warmUp: async () => {
      const lag = options.smoke ? undefined : await climb(system, rate);
      if (lag !== undefined) throw new Error(toNotHeld(lag));
      between.takeUs();
    },
    // What a system does by timer would fall into a load that never pauses. So its time between the turns counts too.
    takeTurn: async () => {
      const [ops, betweenUs] = [rate * seconds, between.takeUs()];
      const costs = await measureLoad(system, { rate, seconds });
      between.takeUs();
      return { ops, figures: withHeadings({ ...costs, cpuUs: costs.cpuUs + betweenUs / ops }) };
    },
    check: () => checkWithNewAlarms(system, devices),
  };
}

export const plant: Contest = {
  bench: 'plant',
  subject: { payload: '', concurrency: 1 },
  figure: 'CPU us',
  ours: [peers['one node'], peers['three nodes']],
  // A turn ends with the wait for its last report, which would weigh too much in a shorter one.
  turnSeconds: 3,
  roundsPerBatch: 2,
  hasRestarts: false,
  listEntrants: (run) =>
    (['three nodes', 'one node', 'mosquitto', 'stack'] as const).map((name) => ({
      peer: peers[name],
      case: toPlantCase(3000),
      findObstacle: () => findMissing(name) ?? '',
      start: (defer) => startPlant(run, name, defer),
    })),
};
