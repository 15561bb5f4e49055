import type { CancelToken } from '../../base/cancel.js';
import { readField } from '../../base/errors.js';
import { sleep } from '../../base/time/waiting.js';
import type { WaitingRetained } from './api/bridge.js';
import { type BridgeParts, type FoundRetained, type QueueState, queueName } from './bridge-parts.js';
import type { BridgeFile } from './file/read-bridge.js';
import { untilSent } from './waiting-retained.js';

/** A bridge that is about to subscribe. */
interface Asker {
  readonly file: BridgeFile;
  readonly parts: BridgeParts;
  readonly place: string;
  readonly filters: readonly string[];
  readonly cancel: CancelToken;
}

const lookMs = 200;

/**
 * Queries the other bridges to the same server, on all nodes, for the retained messages in their queues. Logs a warning
 * for a bridge that does not respond.
 */
export async function findRetainedOfOthers(asker: Asker): Promise<readonly WaitingRetained[]> {
  const { file, parts, place } = asker;
  const { others, untilStarted } = parts;
  // The bridges of a node start one after the other.
  await untilStarted(file.sendTimeoutMs);
  const names = others.names(place).filter((name) => name !== file.name);
  return (await Promise.all(names.map((name) => askBridge(asker, name)))).flat();
}

async function askBridge(asker: Asker, name: string): Promise<readonly WaitingRetained[]> {
  const busy = (await findQueues(asker, name)).filter(({ oldest, end }) => oldest < end);
  const found = await Promise.all(busy.map((queue) => askQueue(asker, name, queue)));
  return found.filter((waiting) => waiting !== undefined);
}

/**
 * Polls until every queue of the bridge has reported its state. A queue has no runner while its node starts or its
 * leader moves.
 */
async function findQueues(asker: Asker, name: string): Promise<readonly QueueState[]> {
  const { file, parts, place, cancel } = asker;
  const { clock, others, queues } = parts;
  const untilMs = clock.now() + file.connectTimeoutMs;
  for (;;) {
    const { states, isSender, errors } = await others.queues(name, place);
    let missing = 0;
    while (states.some(({ part }) => part === missing)) missing += 1;
    const failure = isSender ? undefined : errors.find((error) => readField(error, 'code') !== 'not-found');
    if (failure !== undefined) warnUnasked(asker, name, failure);
    if (!isSender || !queues.has(queueName(name, missing)) || cancel.cancelled) return states;
    // `not-found` comes from an earlier release, which does not have this method.
    if (clock.now() >= untilMs || errors.some((error) => readField(error, 'code') === 'not-found')) {
      warnUnasked(asker, name, errors[0] ?? 'a part of it is offline');
      return states;
    }
    await sleep(clock, lookMs);
  }
}

async function askQueue(asker: Asker, name: string, queue: QueueState): Promise<WaitingRetained | undefined> {
  const { file, parts, place, filters, cancel } = asker;
  let found: FoundRetained | undefined;
  try {
    found = await parts.others.retained(name, queue, filters, file.sendTimeoutMs);
  } catch (error) {
    warnUnasked(asker, name, error);
  }
  if (found === undefined) return undefined;
  const findOldest = async (): Promise<number> =>
    (await parts.others.queues(name, place)).states.find(({ part }) => part === queue.part)?.oldest ?? 0;
  const sent = untilSent(
    { parts, last: found.last, findOldest, pollIntervalMs: lookMs, standstillMs: queue.standstillMs },
    cancel,
  );
  return { topics: new Set(found.topics), isPartial: found.isPartial, sent };
}

function warnUnasked({ parts }: Asker, other: string, error: unknown): void {
  parts.log.warn('a bridge cannot ask another one for its retained messages, so older ones may replace them', {
    bridge: parts.name,
    other,
    error,
  });
}
