/** `npm run bench`: the headline figures. `npm run bench -- noise`: whether this machine shows a difference of 10 %. */
import { ordinaryCase } from '../goals.js';
import { isBeyondNoise, splitNoise } from '../harness/stats.js';
import { amount } from '../harness/table.js';
import type { BenchOptions } from '../options.js';
import { runPlantBench } from '../plant/plant-bench.js';
import { type Contest, type Entrant, runContest } from './contest.js';
import { calls, contests } from './contests.js';

/** Returns the exit code: 1 if scalebus or the bare sockets failed. Each case is kept as soon as it is done. */
export async function runHeadline(options: BenchOptions): Promise<number> {
  // The systems of the ordinary fleet take no turns: at its low rate, a cluster that waits would disturb the measured one.
  const ordinary: BenchOptions = { ...options, only: ordinaryCase, nodes: 3, peers: ['release', 'limit'] };
  const cases = [
    { name: 'ordinary', fails: async () => (await runPlantBench(ordinary)).isFailed },
    ...contests.map((contest) => ({
      name: contest.bench,
      fails: async () => (await runContest(contest, options)).run.failed,
    })),
  ];
  const chosen = cases.filter(({ name }) => name.includes(options.only ?? ''));
  if (chosen.length === 0) {
    console.error(`--case chooses among ${cases.map(({ name }) => name).join(', ')}`);
    return 1;
  }
  console.error(`The headline figures on Node.js ${process.version}. All of them take about 22 minutes on two cores.`);
  let isFailed = false;
  for (const { name, fails } of chosen) {
    try {
      if (await fails()) isFailed = true;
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
