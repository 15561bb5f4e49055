import type { CancelToken } from '../../core/cancel.js';
import { sleep } from '../../core/time/waiting.js';
import type { StreamEvent } from '../../state/streams/api.js';
import type { BridgeMessage, WaitingRetained, WantedRetained } from './api/bridge.js';
import type { BridgeParts, QueueHome } from './bridge-parts.js';
import type { BridgeFile } from './file/read-bridge.js';
import { Forwards } from './forwards.js';
import type { Progress, SendProgress } from './machine/progress.js';

/** The queue of a part, and how far it is sent. */
export interface Backlog {
  readonly file: BridgeFile;
  readonly parts: BridgeParts;
  readonly home: QueueHome;
  readonly past: Progress['past'];
  readonly progress: () => SendProgress;
}

const topicsMax = 100_000;
const lookMs = 20;

/** Reads the queue for the messages that `wanted` selects. Resolves with `undefined` if none waits. */
export async function findWaitingRetained(
  backlog: Backlog,
  wanted: WantedRetained,
  cancel: CancelToken,
): Promise<WaitingRetained | undefined> {
  const forwards = new Forwards(backlog.file.forwards, backlog.past);
  const topics = new Set<string>();
  let last = 0;
  for await (const records of readWaiting(backlog, cancel)) {
    for (const record of records) {
      if (!wanted.isFlagAdded && record.headers['mqtt-retain'] !== '1') continue;
      const message = findMessage(forwards, record);
      if (message === undefined || !wanted.has(message)) continue;
      if (topics.size < topicsMax) topics.add(message.topic);
      last = record.sequence;
    }
  }
  return last === 0 ? undefined : { topics, sent: untilSent(backlog, last, cancel) };
}

async function* readWaiting({ home, progress }: Backlog, cancel: CancelToken): AsyncIterable<readonly StreamEvent[]> {
  const { open, position } = progress();
  const { end, first } = home.log;
  let next = Math.max(first, open[0]?.[0] ?? position);
  if (next >= end) return;
  const isWaiting = (sequence: number): boolean =>
    sequence >= position || open.some(([from, to]) => sequence >= from && sequence < to);
  const reader = home.read(next);
  const unlisten = cancel.listen(() => reader.close());
  try {
    while (next < end) {
      const chunk = await reader.next();
      if (chunk === undefined) return;
      for (const entry of chunk) next = Math.max(next, 'sequence' in entry ? entry.sequence + 1 : entry.to);
      yield chunk.flatMap((entry) => ('sequence' in entry && isWaiting(entry.sequence) ? entry : []));
    }
  } finally {
    unlisten();
    reader.close();
  }
}

function findMessage(forwards: Forwards, record: StreamEvent): BridgeMessage | undefined {
  try {
    return forwards.toMessage(record, '');
  } catch {
    // The sender meets the same error, and makes a dead letter.
    return undefined;
  }
}

/** A backlog may take hours, so the deadline is for a standstill. */
async function untilSent({ file, parts, progress }: Backlog, last: number, cancel: CancelToken): Promise<void> {
  const { clock, log, name: bridge } = parts;
  let [oldest, movedMs] = [0, clock.now()];
  while (!cancel.cancelled) {
    const { open, position } = progress();
    const now = open[0]?.[0] ?? position;
    if (now > last) return;
    if (now > oldest) [oldest, movedMs] = [now, clock.now()];
    if (clock.now() - movedMs > file.sendTimeoutMs) {
      log.warn('a bridge subscribes although its retained messages still wait, so older ones may replace them', {
        bridge,
      });
      return;
    }
    await sleep(clock, lookMs);
  }
}
