/** Many nodes on one machine: total throughput in a ring, what interest costs, how long it takes to converge. */
import { type Agent, Crew } from '../harness/agents.ts';
import { until } from '../harness/clock.ts';
import type { Round } from '../harness/lines.ts';
import { type Bench, type Run } from '../harness/run.ts';
import type { Entry } from '../contender.ts';
import type { RingResult } from '../child/cluster.ts';
import { everyone, startCluster } from './cluster.ts';

const topicsEach = 100;
const windowOf = 256;
/** Up to 16 processes share the cores. After a shorter warm-up, a round would mostly measure their JIT compilers. */
const warmSecondsMin = 4;

/** The bench `scale`. */
export const scaleBench: Bench = {
  name: 'scale',
  summary: '2 to 16 nodes: total events a second, bytes of interest, convergence',
  cases: 4,
  async run(run) {
    for (const count of run.options.smoke ? [3] : [2, 4, 8, 16]) {
      const one = { name: `${count.toString()} nodes`, payload: undefined, concurrency: windowOf };
      await run.measure('cluster', [one], async (entry) => measure(run, entry, count), { takesPart: isCluster });
    }
  },
};

function isCluster({ name }: Entry): boolean {
  return name !== 'bare-node';
}

async function measure(run: Run, entry: Entry, count: number): Promise<Round> {
  const crew = new Crew();
  try {
    const broker = await run.broker(crew, entry);
    const { nodes, joinedMs } = await startCluster(run, entry, { crew, broker }, count);

    const topicsOf = (index: number): string[] =>
      Array.from({ length: topicsEach }, (_, topic) => `interest/${index.toString()}/${topic.toString()}`);
    await crew.begin(nodes);
    const interestAt = performance.now();
    await everyone(nodes, 'interest', (index) => ({ topics: topicsOf(index) }));
    const bytes = await spread(crew, nodes, (index) => topicsOf(index).slice(-1));
    const interestMs = performance.now() - interestAt;
    await reached(nodes, topicsEach, topicsOf);

    await everyone(nodes, 'prepareRing', (self) => ({ self }));
    // Acknowledgements go the other way round.
    await reached(nodes, topicsEach + 1, (index) => [`ring/${index.toString()}`]);
    await reached(nodes, topicsEach + 2, (index) => [`ack/${((index + count - 2) % count).toString()}`]);
    const ring = async (seconds: number): Promise<RingResult[]> =>
      everyone<RingResult>(nodes, 'ring', (self) => ({
        self,
        next: (self + 1) % count,
        window: windowOf,
        seconds,
      }));
    const { seconds, warmSeconds, smoke } = run.options;
    await ring(smoke ? warmSeconds : Math.max(warmSeconds, warmSecondsMin));
    await crew.begin(nodes);
    const results = await ring(seconds);
    const usages = await crew.end(nodes);
    const received = results.reduce((sum, result) => sum + result.received, 0);
    if (received === 0) throw new Error('no event went round the ring');
    const cpuUs = usages.reduce((sum, usage) => sum + usage.cpuUs, 0);
    return {
      opsPerSec: results.reduce((sum, result) => sum + result.received / result.seconds, 0),
      cpuUsPerOpBySide: { nodes: cpuUs / received },
      rssPeakMiB: Math.max(...usages.map(({ rssPeakBytes }) => rssPeakBytes)) / 2 ** 20,
      figures: {
        'joined ms': joinedMs,
        'interest ms': interestMs,
        'interest B/topic': bytes / (count * topicsEach),
      },
    };
  } finally {
    await crew.stop();
  }
}

/**
 * Waits until all nodes know all interests, and returns the bytes that they read for that. A probe event checks it after the
 * traffic has ended. The bytes of the probe do not count.
 */
async function spread(crew: Crew, nodes: readonly Agent[], lastOf: TopicsOf): Promise<number> {
  let bytes = 0;
  await until('all interest to spread', async () => {
    const before = bytes;
    const usages = await crew.end(nodes);
    bytes = usages.reduce((sum, { readBytes }) => sum + readBytes, 0);
    return bytes > 0 && bytes === before && (await probe(nodes, 1, lastOf));
  });
  return bytes;
}

/** Sends probes until every node has seen the given number of topics. */
async function reached(nodes: readonly Agent[], topics: number, topicsOf: TopicsOf): Promise<void> {
  await until('all interest to be known', async () => probe(nodes, topics, topicsOf));
}

/** Each node publishes to the topics of the next one. Returns true if every node has seen the given number. */
async function probe(nodes: readonly Agent[], topics: number, topicsOf: TopicsOf): Promise<boolean> {
  await everyone(nodes, 'reach', (index) => ({ topics: topicsOf((index + 1) % nodes.length) }));
  const seen = await everyone<number>(nodes, 'reached');
  return seen.every((some) => some >= topics);
}

type TopicsOf = (index: number) => string[];
