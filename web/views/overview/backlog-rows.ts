/**
 * Builds the rows of the Backlogs table on the Overview page, which shows in one list where work is piling up. It
 * merges three sources: the status of the bridges to external systems, the status of the streams, and the lags that
 * nodes report. A lag is the number of events that wait for a rule, history, job or bridge, with the age of the oldest.
 * A stream contributes its consumers, and the transfer of its records from a remote site (edge) to the central cluster
 * (hub).
 */
import type { BridgeInfo } from '../../../src/features/bridges/api.ts';
import { type Lag, mergeLags } from '../../../src/host/lag.ts';
import type { StreamInfo } from '../../../src/state/streams/api.ts';

/** One queue and its lag, as a row of the Backlogs table. */
export interface Backlog {
  readonly kind: 'Rule' | 'History' | 'Job' | 'Bridge' | 'Consumer' | 'To the hub' | 'From an edge';
  readonly name: string;
  /** Name of the stream to link to. Undefined for a rule, history, job or bridge. */
  readonly stream?: string;
  readonly waiting?: number;
  /** Age of the oldest waiting item. */
  readonly oldestMs?: number;
  /** Badge of a queue that is not draining normally. Undefined if the queue is healthy. */
  readonly state?: string | undefined;
}

type Stream = Pick<StreamInfo, 'name' | 'consumers' | 'upstream' | 'stoppedSources'>;

/**
 * Age of the oldest message above which a queue is marked as slow. The alert `ConsumerBehind` has the same threshold.
 */
const slowMs = 600_000;

const titles = { rule: 'Rule', history: 'History', bridge: 'Bridge', job: 'Job' } as const;

/** Lists all queues: unhealthy ones first, then by length, longest first. */
export function listBacklogs(
  bridges: readonly Pick<BridgeInfo, 'name' | 'state' | 'ready' | 'counters'>[],
  streams: readonly Stream[],
  lagsOfNodes: readonly Lag[] = [],
): readonly Backlog[] {
  const lags = mergeLags(lagsOfNodes);
  const bridgeRows = bridges.map(({ name, state, ready, counters }): Backlog => {
    const stateIfConnected = ready ? undefined : 'not ready';
    const waiting = counters.waiting + counters.inFlight;
    const row = { kind: 'Bridge', name, waiting, state: state === 'connected' ? stateIfConnected : state } as const;
    // While a bridge is stuck, device reports for it can wait in a separate stream instead of its queue. The bridge's
    // counters miss those, but its lag includes them, so prefer the lag.
    const lag = lags.find((one) => one.kind === 'bridge' && one.name === name);
    return lag === undefined ? row : { ...row, waiting: lag.waiting, oldestMs: lag.oldestMs };
  });
  const lagRows = lags.flatMap(({ kind, name, waiting, oldestMs }): Backlog[] => {
    if (kind === 'consumer' || (kind === 'bridge' && bridges.some((one) => one.name === name))) return [];
    // A bridge that has a lag but no status is shown as `away`, the state of a queue that nothing sends from.
    return [{ kind: titles[kind], name, waiting, oldestMs, state: kind === 'bridge' ? 'away' : stateOf(oldestMs) }];
  });
  // The queue of a bridge is also a stream. Skip it, because the bridge already has a row.
  const streamRows = streams.filter(({ name }) => !name.startsWith('bridge.')).flatMap(streamToBacklogs);
  return [...bridgeRows, ...lagRows, ...streamRows].toSorted(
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
    // Skip the consumers whose name begins with `$`. They only protect records from deletion.
    ...consumers
      .filter(({ name }) => !name.startsWith('$'))
      .map(({ name, pending: waiting, oldestMs }): Backlog => {
        return { kind: 'Consumer', name: `${name} of ${stream}`, stream, waiting, oldestMs, state: stateOf(oldestMs) };
      }),
    // `upstream` lists the transfers from this edge to its hub. `unknownSinceMs` is set while the hub is unreachable.
    ...upstream.map(({ waiting, oldestMs, stopped, unknownSinceMs }): Backlog => {
      const stateIfRunning = unknownSinceMs === undefined ? stateOf(oldestMs) : 'away';
      const state = stopped === undefined ? stateIfRunning : 'stopped';
      return { kind: 'To the hub', name: stream, stream, waiting, oldestMs, state };
    }),
    // `stoppedSources` lists the streams from which this one has stopped copying records until an operator intervenes.
    ...stoppedSources.map(({ source }): Backlog => ({ kind: 'From an edge', name: source, stream, state: 'stopped' })),
  ];
}
