/** `npm run bench`: the headline figures. `npm run bench -- noise`: whether this machine shows a difference of 10 %. */
import { measureStorms } from '../fleet/storm/suite.ts';
import { jobCases, ordinaryCase, shortLingerCase } from '../goals.ts';
import { isBeyondNoise, splitNoise } from '../harness/stats.ts';
import { amount } from '../harness/table.ts';
import { runJobsBench } from '../jobs/jobs-bench.ts';
import type { BenchOptions } from '../options.ts';
import { runPlantBench } from '../plant/plant-bench.ts';
import { type Contest, type Entrant, runContest } from './contest.ts';
import { calls, copies, events, fanOut, mqtt, plant } from './contests.ts';

/** A part of `npm run bench`. It keeps its lines as soon as it is done. */
interface Part {
  readonly name: string;
  /** About how long it takes on two cores. */
  readonly minutes: number;
  /** Resolves to true if scalebus or the bare sockets failed. */
  readonly fails: (options: BenchOptions) => Promise<boolean> | boolean;
}

function inTurns(contest: Contest): Part['fails'] {
  return async (options) => (await runContest(contest, options)).run.failed;
}

/** These systems take no turns: at the low rate of a fleet, a cluster that waits would disturb the measured one. */
function withFleet(only: string, peers: readonly string[]): Part['fails'] {
  return async (options) => (await runPlantBench({ ...options, only, nodes: 3, peers })).isFailed;
}

async function failsInJobs(options: BenchOptions): Promise<boolean> {
  let isFailed = false;
  for (const only of Object.values(jobCases)) {
    if ((await runJobsBench({ ...options, only, peers: ['bullmq-synced'] })).isFailed) isFailed = true;
  }
  return isFailed;
}

/** What the README shows. `copies` is the last, because the disk stays busy after it. */
const readmeParts: readonly Part[] = [
  { name: 'ordinary', minutes: 9, fails: withFleet(ordinaryCase, ['mosquitto', 'rabbitmq']) },
  { name: 'linger', minutes: 6, fails: withFleet(shortLingerCase, ['rabbitmq']) },
  { name: 'storms', minutes: 5, fails: (options) => measureStorms(options).isFailed },
  { name: 'rpc', minutes: 4, fails: inTurns(calls) },
  { name: 'fanout', minutes: 3, fails: inTurns(fanOut) },
  { name: 'bus', minutes: 3.5, fails: inTurns(events) },
  { name: 'jobs', minutes: 1.5, fails: failsInJobs },
  { name: 'copies', minutes: 3, fails: inTurns(copies) },
];

/** These run only if `--case` names them. */
const furtherParts: readonly Part[] = [
  { name: 'mqtt', minutes: 3.5, fails: inTurns(mqtt) },
  { name: 'plant', minutes: 4, fails: inTurns(plant) },
];

/** Returns the exit code: 1 if scalebus or the bare sockets failed. A part that fails does not end the others. */
export async function runHeadline(options: BenchOptions): Promise<number> {
  const known = [...readmeParts, ...furtherParts];
  const names = options.only?.split(',') ?? readmeParts.map(({ name }) => name);
  if (!names.every((name) => known.some((part) => part.name === name))) {
    console.error(`--case takes some of ${known.map(({ name }) => name).join()}`);
    return 1;
  }
  const chosen = known.filter(({ name }) => names.includes(name));
  const totalMinutes = Math.ceil(chosen.reduce((sum, { minutes }) => sum + minutes, 0));
  const plan = chosen.map(({ name, minutes }) => `${name} ${minutes}`).join(', ');
  console.error(`This takes about ${totalMinutes} minutes on two cores, with Node.js ${process.version}: ${plan}.`);
  let isFailed = false;
  for (const { name, fails } of chosen) {
    try {
      if (await fails(options)) isFailed = true;
    } catch (cause) {
      console.error(name, cause);
      isFailed = true;
    }
  }
  console.error(
    '`npm run bench -- report` puts the figures on the pages. `npm run bench -- --list` has the other benches.',
  );
  return isFailed ? 1 : 0;
}

const [again, burdened] = ['scalebus-again', 'scalebus-more-work'];
const workFactor = 1.1;

/** It makes eleven calls for ten that count. So the true ratio is known, which it would not be with a busy loop. */
function withMoreWork(entrant: Entrant): Entrant {
  const start: Entrant['start'] = async (defer) => {
    const system = await entrant.start(defer);
    const takeTurn: typeof system.takeTurn = async () => {
      const { ops, opsPerSec = NaN, ...round } = await system.takeTurn();
      return { ...round, ops: ops / workFactor, opsPerSec: opsPerSec / workFactor };
    };
    return { ...system, takeTurn };
  };
  return { ...entrant, peer: burdened, start };
}

/** The page has no section of this name, so it never shows these lines. */
const noise: Contest = {
  ...calls,
  bench: 'noise',
  listEntrants: (run) =>
    calls
      .listEntrants(run)
      .filter(({ peer }) => peer === 'scalebus')
      .flatMap((entrant) => [entrant, { ...entrant, peer: again }, withMoreWork(entrant)]),
};

/** Returns the exit code: 1 unless scalebus is as fast as itself, and faster than itself with 10 % more work. */
export async function runNoise(options: BenchOptions): Promise<number> {
  const { run, read } = await runContest(noise, options);
  if (run.failed || options.smoke) return run.failed ? 1 : 0;
  const [same, more] = [again, burdened].map(
    (peer) => run.lines.filter((line) => line.kind === 'figure').find((line) => line.peer === peer)?.ratios?.[0],
  );
  const isVisible = same !== undefined && !isBeyondNoise(same) && (more?.low ?? 0) > 1;
  const parts = Object.entries(splitNoise(read('scalebus'), read(again)));
  console.error(
    `Standard deviation of a rate: ${parts.map(([name, share]) => `${name} ${amount(share * 100)} %`).join(', ')}.`,
  );
  console.error(`A difference of 10 % is ${isVisible ? 'visible' : 'NOT reliably visible'} on this machine.`);
  return isVisible ? 0 : 1;
}
