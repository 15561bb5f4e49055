/**
 * When an MQTT bridge subscribes, the server sends its retained messages. They are outdated if another bridge of this
 * cluster still has newer ones for the same server in its queue, and would replace the newer local values. This file
 * finds those queued messages, so that the subscribing bridge can wait until they are sent.
 */
import type { CancelToken } from '../../base/cancel.ts';
import { readField } from '../../base/errors.ts';
import { sleep } from '../../base/time/waiting.ts';
import type { WaitingRetained } from './api/bridge.ts';
import { type RunningBridgeDeps, type FoundRetained, type QueueState, queueName } from './bridge-parts.ts';
import type { BridgeFile } from './file/read-bridge.ts';
import { untilSent } from './waiting-retained.ts';

/** A bridge that is about to subscribe to `filters` on the server that `serverId` identifies. */
interface Requester {
  readonly file: BridgeFile;
  readonly deps: RunningBridgeDeps;
  readonly serverId: string;
  readonly filters: readonly string[];
  readonly cancel: CancelToken;
}

const pollIntervalMs = 200;

/**
 * Queries the other bridges to the same server, on all nodes, for the retained messages in their queues. Logs a warning
 * for a bridge that does not respond.
 */
export async function findRetainedOfOthers(requester: Requester): Promise<readonly WaitingRetained[]> {
  const { file, deps: parts, serverId: place } = requester;
  const { otherBridges: others, untilStarted } = parts;
  // The bridges of a node start one after the other, so wait for the rest. One that has not started would be missed.
  await untilStarted(file.sendTimeoutMs);
  const names = others.names(place).filter((name) => name !== file.name);
  return (await Promise.all(names.map((name) => queryBridge(requester, name)))).flat();
}

async function queryBridge(requester: Requester, name: string): Promise<readonly WaitingRetained[]> {
  // A queue has unsent messages if its `oldest` unfinished sequence is before its `end`.
  const nonEmptyQueues = (await findQueues(requester, name)).filter(({ oldest, end }) => oldest < end);
  const found = await Promise.all(nonEmptyQueues.map((queue) => queryQueue(requester, name, queue)));
  return found.filter((waiting) => waiting !== undefined);
}

/**
 * Polls until every queue of the bridge has reported its state. A bridge has one queue per part, numbered from 0. A
 * queue does not report while its node starts or its leader moves.
 */
async function findQueues(requester: Requester, name: string): Promise<readonly QueueState[]> {
  const { file, deps: parts, serverId: place, cancel } = requester;
  const { clock, otherBridges: others, queues } = parts;
  const untilMs = clock.now() + file.connectTimeoutMs;
  for (;;) {
    const { states, sendsToServer: isSender, errors } = await others.queues(name, place);
    let firstMissingPart = 0;
    while (states.some(({ part }) => part === firstMissingPart)) firstMissingPart += 1;
    const failure = isSender ? undefined : errors.find((error) => readField(error, 'code') !== 'not-found');
    if (failure !== undefined) warnQueryFailed(requester, name, failure);
    // Done if the bridge sends to another server, or if no queue exists beyond those that have reported.
    if (!isSender || !queues.has(queueName(name, firstMissingPart)) || cancel.cancelled) return states;
    if (clock.now() >= untilMs) {
      warnQueryFailed(requester, name, errors[0] ?? 'a part of it is offline');
      return states;
    }
    await sleep(clock, pollIntervalMs);
  }
}

/** Finds the topics of the retained messages in one queue, with a promise that resolves once they are sent. */
async function queryQueue(requester: Requester, name: string, queue: QueueState): Promise<WaitingRetained | undefined> {
  const { file, deps: parts, serverId: place, filters, cancel } = requester;
  let found: FoundRetained | undefined;
  try {
    found = await parts.otherBridges.retained(name, queue, filters, file.sendTimeoutMs);
  } catch (error) {
    warnQueryFailed(requester, name, error);
  }
  if (found === undefined) return undefined;
  const findOldest = async (): Promise<number> =>
    (await parts.otherBridges.queues(name, place)).states.find(({ part }) => part === queue.part)?.oldest ?? 0;
  const sent = untilSent(
    { parts, last: found.last, findOldest, pollIntervalMs, standstillMs: queue.standstillMs },
    cancel,
  );
  return { topics: new Set(found.topics), isPartial: found.isPartial, sent };
}

function warnQueryFailed({ deps: parts }: Requester, other: string, error: unknown): void {
  parts.log.warn('a bridge cannot ask another one for its retained messages, so older ones may replace them', {
    bridge: parts.name,
    other,
    error,
  });
}
