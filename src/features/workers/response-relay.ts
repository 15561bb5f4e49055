/**
 * Relays the server-sent events for an HTTP worker from one node to another. A load balancer may send the worker's
 * reconnect to any node, while its session stays on the node that accepted its first request.
 */
import { onAbort } from '../../base/abort-listener.ts';
import { CancelSource } from '../../base/cancel.ts';
import type { Clock } from '../../base/clock.ts';
import { sleep } from '../../base/time/waiting.ts';
import { bytesToText, textToBytes } from '../../base/text.ts';
import type { SendEvents } from '../../host/operations/live.ts';
import { joinBytes } from '../../io/storage/machine/record-cursor.ts';
import type { EventChunk } from './wires.ts';

/** A long event is split into chunks of this size, because its JSON can exceed the limit of a message. */
const chunkBytesMax = 256 * 1024;
/** Size of the queued events above which the session has to wait, as it does for a worker that reads slowly. */
const queuedBytesMax = 1024 * 1024;
const slowClientPauseMs = 20;

/** Runs a response on the node of its session, and yields its events until it ends or `signal` is aborted. */
export async function* responseToChunks(run: SendEvents, signal: AbortSignal): AsyncGenerator<EventChunk, void> {
  const queue: string[] = [];
  const disconnected = new CancelSource();
  const state = { queuedBytes: 0, hasEnded: false };
  let wake: (() => void) | undefined;
  const wait = (resolve: () => void): void => void (wake = resolve);
  const send = (event: string): boolean => {
    if (state.queuedBytes > queuedBytesMax) return false;
    state.queuedBytes += event.length;
    queue.push(event);
    wake?.();
    return true;
  };
  const running = run(send, disconnected).finally(() => {
    state.hasEnded = true;
    wake?.();
  });
  const unlisten = onAbort(signal, () => disconnected.cancel());
  try {
    while (!state.hasEnded || queue.length > 0) {
      if (queue.length === 0) await new Promise<void>(wait);
      for (const event of queue.splice(0)) {
        yield* event.length <= chunkBytesMax ? [event] : bytesToChunks(textToBytes(event));
        state.queuedBytes -= event.length;
      }
    }
  } finally {
    unlisten();
    disconnected.cancel();
    await running;
  }
}

function* bytesToChunks(event: Uint8Array): Generator<EventChunk, void> {
  for (let start = 0; start < event.length; start += chunkBytesMax) {
    yield { bytes: event.subarray(start, start + chunkBytesMax), isLast: start + chunkBytesMax >= event.length };
  }
}

/**
 * Writes relayed chunks to the worker's response, until they end or `signal` is aborted. It writes only whole events,
 * because a heartbeat may follow any write.
 */
export async function writeChunks(
  chunks: AsyncIterable<EventChunk>,
  send: Parameters<SendEvents>[0],
  clock: Clock,
  signal: AbortSignal,
): Promise<void> {
  const parts: Uint8Array[] = [];
  for await (const chunk of chunks) {
    if (typeof chunk !== 'string') {
      parts.push(chunk.bytes);
      if (!chunk.isLast) continue;
    }
    const event = typeof chunk === 'string' ? chunk : bytesToText(joinBytes(parts.splice(0)));
    while (!send(event)) {
      if (signal.aborted) return;
      await sleep(clock, slowClientPauseMs);
    }
  }
}
