/**
 * When an MQTT bridge subscribes, the server sends its retained messages. They are outdated if newer ones still wait in
 * the bridge's queue, and would replace the newer local values. This file finds those queued messages, and waits until
 * they are finished, which means delivered or dropped.
 */
import type { CancelToken } from '../../base/cancel.ts';
import type { Clock } from '../../base/clock.ts';
import { sleep } from '../../base/time/waiting.ts';
import type { StreamEvent } from '../../state/streams/api.ts';
import type { BridgeMessage, WaitingRetained, WantedRetained } from './api/bridge.ts';
import type { RunningBridgeDeps, FoundRetained, QueueLeader } from './bridge-parts.ts';
import type { BridgeFile } from './file/read-bridge.ts';
import { Forwards, mappingQueueOf } from './forwards.ts';
import type { Progress, SendProgress } from './machine/progress.ts';

/**
 * One queue of a bridge, with its send progress. `past` has the earlier versions of the bridge's `forwards`, under
 * which older records were queued.
 */
export interface QueueView {
  readonly file: BridgeFile;
  readonly deps: RunningBridgeDeps;
  readonly leader: QueueLeader;
  readonly pastForwards: Progress['past'];
  readonly progress: () => SendProgress;
}

interface Wait {
  readonly parts: RunningBridgeDeps;
  /** The sequence of the last record to wait for. */
  readonly last: number;
  /** Returns the sequence of the first record that is not finished. */
  readonly findOldest: () => number | Promise<number>;
  readonly pollIntervalMs: number;
  /** How long the queue may make no progress before the wait is abandoned. */
  readonly standstillMs: number;
}

const topicsMax = 100_000;
const pollIntervalMs = 20;

/**
 * Finds the retained messages in the queue that `selector` selects, with a promise that resolves once they are sent.
 * Resolves with `undefined` if there are none.
 */
export async function findWaitingRetained(
  backlog: QueueView,
  selector: WantedRetained,
  cancel: CancelToken,
): Promise<WaitingRetained | undefined> {
  const found = await readRetained(backlog, selector, cancel);
  if (found === undefined) return undefined;
  const { file, deps: parts, progress } = backlog;
  const findOldest = (): number => firstUnfinishedOf(progress());
  const sent = untilSent(
    { parts, last: found.last, findOldest, pollIntervalMs, standstillMs: file.sendTimeoutMs },
    cancel,
  );
  return { topics: new Set(found.topics), isPartial: found.isPartial, sent };
}

/**
 * Like `findWaitingRetained`, without the promise. `charsMax` limits the total length of the topics. In the result,
 * `isPartial` means that topics were omitted, and `last` is the sequence of the last selected message.
 */
export async function readRetained(
  backlog: QueueView,
  selector: WantedRetained,
  cancel: CancelToken,
  charsMax = Infinity,
): Promise<FoundRetained | undefined> {
  const forwards = new Forwards(backlog.file.forwards, backlog.pastForwards);
  const topics = new Set<string>();
  let [last, chars, isPartial] = [0, 0, false];
  for await (const records of readWaiting(backlog, cancel)) {
    for (const record of records) {
      // Skip the mapping of records that cannot be retained. With `isFlagAdded`, the bridge may set the retain flag
      // itself.
      if (!selector.isFlagAdded && record.headers['mqtt-retain'] !== '1') continue;
      const message = await findMessage(backlog.deps.clock, forwards, record);
      if (message === undefined || !selector.has(message)) continue;
      last = record.sequence;
      if (topics.has(message.topic)) continue;
      chars += message.topic.length;
      isPartial = topics.size >= topicsMax || chars > charsMax;
      if (!isPartial) topics.add(message.topic);
    }
  }
  return last === 0 ? undefined : { topics: [...topics], isPartial, last };
}

/** Merges the results of several queues. */
export function joinWaiting(all: readonly WaitingRetained[]): WaitingRetained | undefined {
  if (all.length <= 1) return all[0];
  return {
    topics: new Set(all.flatMap(({ topics }) => [...topics])),
    isPartial: all.some(({ isPartial }) => isPartial === true),
    sent: Promise.all(all.map(({ sent }) => sent)).then(() => undefined),
  };
}

/**
 * The first sequence that is not finished. All records before `position` are finished, except for the ranges
 * `[first, next)` in `open`.
 */
export function firstUnfinishedOf({ open, position }: SendProgress): number {
  return open[0]?.[0] ?? position;
}

async function* readWaiting(
  { leader, progress }: QueueView,
  cancel: CancelToken,
): AsyncIterable<readonly StreamEvent[]> {
  const { open, position } = progress();
  const { end, first } = leader.log;
  let next = Math.max(first, open[0]?.[0] ?? position);
  if (next >= end) return;
  const isWaiting = (sequence: number): boolean =>
    sequence >= position || open.some(([from, to]) => sequence >= from && sequence < to);
  const reader = leader.read(next);
  const unlisten = cancel.listen(() => reader.close());
  try {
    while (next < end) {
      const chunk = await reader.next();
      if (chunk === undefined) return;
      // An entry without a `sequence` is a gap in the queue, which ends at `to`.
      for (const entry of chunk) next = Math.max(next, 'sequence' in entry ? entry.sequence + 1 : entry.to);
      yield chunk.flatMap((entry) => ('sequence' in entry && isWaiting(entry.sequence) ? entry : []));
    }
  } finally {
    unlisten();
    reader.close();
  }
}

async function findMessage(clock: Clock, forwards: Forwards, record: StreamEvent): Promise<BridgeMessage | undefined> {
  try {
    // The origin only affects the headers for loop detection, so it can be empty. A large value is mapped in time
    // slices.
    const message = forwards.toMessage(record, '');
    return 'payload' in message ? message : await mappingQueueOf(clock).run(message);
  } catch {
    // The sender will hit the same error, and create a dead letter.
    return undefined;
  }
}

/**
 * Waits until all records up to `last` are finished. A backlog may take hours, so it only times out after
 * `standstillMs` without progress.
 */
export async function untilSent(wait: Wait, cancel: CancelToken): Promise<void> {
  const { parts, last, findOldest, standstillMs } = wait;
  const { clock, log, name: bridge } = parts;
  let [oldest, lastProgressMs] = [0, clock.now()];
  while (!cancel.cancelled) {
    const currentOldest = await findOldest();
    if (currentOldest > last) return;
    if (currentOldest > oldest) [oldest, lastProgressMs] = [currentOldest, clock.now()];
    if (clock.now() - lastProgressMs > standstillMs) {
      log.warn('a bridge subscribes although its retained messages still wait, so older ones may replace them', {
        bridge,
      });
      return;
    }
    await sleep(clock, wait.pollIntervalMs);
  }
}
