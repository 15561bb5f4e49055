import type { BridgeInfo } from '../../../src/features/bridges/api.js';
import type { StreamInfo } from '../../../src/state/streams/api.js';

/** One queue, and how much waits in it. */
export interface Backlog {
  readonly kind: 'Bridge' | 'Consumer' | 'To the hub' | 'From an edge';
  readonly name: string;
  /** The stream whose page shows more; absent for a bridge. */
  readonly stream?: string;
  readonly waiting?: number;
  readonly oldestMs?: number;
  /** A word for a queue that does not move as it should. */
  readonly state?: string | undefined;
}

type Stream = Pick<StreamInfo, 'name' | 'consumers' | 'upstream' | 'stoppedSources'>;

/** The alert `ConsumerBehind` has the same limit. */
const slowMs = 600_000;

/** All queues. Those that do not move come first, and then the longest. */
export function listBacklogs(
  bridges: readonly Pick<BridgeInfo, 'name' | 'state' | 'ready' | 'counters'>[],
  streams: readonly Stream[],
): readonly Backlog[] {
  const ofBridges = bridges.map(({ name, state, ready, counters }): Backlog => {
    const ifConnected = ready === false ? 'not ready' : undefined;
    const waiting = counters.waiting + counters.inFlight;
    return { kind: 'Bridge', name, waiting, state: state === 'connected' ? ifConnected : state };
  });
  // The queue of a bridge is a stream too.
  const ofStreams = streams.filter(({ name }) => !name.startsWith('bridge.')).flatMap(streamToBacklogs);
  return [...ofBridges, ...ofStreams].toSorted(
    (left, right) =>
      Number(left.state === undefined) - Number(right.state === undefined) ||
      (right.waiting ?? 0) - (left.waiting ?? 0),
  );
}

function stateOf(oldestMs: number): string | undefined {
  return oldestMs > slowMs ? 'slow' : undefined;
}

function streamToBacklogs({ name: stream, consumers = [], upstream = [], stoppedSources = [] }: Stream): Backlog[] {
  return [
    // A consumer with a dollar sign only keeps records from deletion.
    ...consumers
      .filter(({ name }) => !name.startsWith('$'))
      .map(({ name, pending: waiting, oldestMs }): Backlog => {
        return { kind: 'Consumer', name: `${name} of ${stream}`, stream, waiting, oldestMs, state: stateOf(oldestMs) };
      }),
    ...upstream.map(({ waiting, oldestMs, stopped, unknownSinceMs }): Backlog => {
      const ifRunning = unknownSinceMs === undefined ? stateOf(oldestMs) : 'away';
      const state = stopped === undefined ? ifRunning : 'stopped';
      return { kind: 'To the hub', name: stream, stream, waiting, oldestMs, state };
    }),
    ...stoppedSources.map(({ source }): Backlog => ({ kind: 'From an edge', name: source, stream, state: 'stopped' })),
  ];
}
